//! Operations for claiming jobs without a master, and the arguments that they share with workers.

use crate::api::{Arg, Default, Kind, Operation, arg, opt};
use crate::operations::{Entry, HANDLE, Ordering, ROOT};

pub(crate) const TOKEN: Arg = opt(
    "token",
    Kind::I64,
    Default::Number(0),
    "The fencing token from the `assigned` event, which identifies one assignment of the job. 0 \
     selects the worker's current assignment.",
);
pub(crate) const REASON: Arg = arg("reason", Kind::Text, "A description of the failure.");
pub(crate) const RETRYABLE: Arg = opt(
    "retryable",
    Kind::Bool,
    Default::Bool(true),
    "Whether another attempt could succeed. If false, the job becomes a dead letter immediately.",
);
pub(crate) const TRACE: Arg = opt(
    "trace",
    Kind::Text,
    Default::Empty,
    "A stack trace to record in the log and in the dead letter. The dead letter keeps up to 8 KiB \
     of the trace.",
);
pub(crate) const PROGRESS: Arg =
    arg("data", Kind::Bytes, "Application-defined progress data, up to 16 KiB.");
pub(crate) const RESULT: Arg =
    arg("result", Kind::Bytes, "The result of the job, up to 1,000,000 bytes.");

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "task_queue_claim",
        doc: "Waits until a job is available and claims it, without involving a master.{events: \
              The {loss:returned handle emits a `revoked` event} if this client loses the job.}",
        args: &[
            ROOT,
            arg(
                "worker",
                Kind::Text,
                "The worker ID to claim under, which must be unique among live workers. If another \
                 client is using the ID, the call waits until that client is gone. If empty, a \
                 unique ID is generated.",
            ),
            opt(
                "abilities",
                Kind::TextList,
                Default::Empty,
                "The abilities of this worker, which are matched against each job's `needs`. \
                 Include `resize()`, for example, to accept jobs named `resize`.",
            ),
        ],
        result: "claim",
        errors: &["CLOSED"],
    }
    .ordered(Ordering::Plain)
    .methods(&["TaskQueue.claim"]),
    Operation {
        name: "claim_complete",
        doc: "Commits the result of a claimed job. A job's result is committed at most once. Fails \
              with `CLAIM_LOST` if this client has lost the job.",
        args: &[HANDLE, RESULT],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain)
    .ends_handle(),
    Operation {
        name: "claim_fail",
        doc: "Reports that a claimed job failed. The job is retried until it runs out of attempts, \
              and then becomes a dead letter that records the reason.",
        args: &[HANDLE, REASON, RETRYABLE, TRACE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .ends_handle(),
    Operation {
        name: "claim_release",
        doc: "Returns a claimed job to the queue without counting the attempt.",
        args: &[HANDLE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .ends_handle(),
    Operation {
        name: "claim_progress",
        doc: "Reports progress on a claimed job. Frequent reports are coalesced, and only the \
              newest one is written. Fails with `CLAIM_LOST` if this client has lost the job, in \
              which case the caller should stop working on it.",
        args: &[HANDLE, PROGRESS],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Inline),
];
