//! Operations on a worker, which processes the jobs that a master assigns.

pub(crate) mod host;

use super::claim::{PROGRESS, REASON, RESULT, RETRYABLE, TOKEN, TRACE};
use crate::api::{Default, Kind, Operation, arg, opt};
use crate::operations::{Entry, HANDLE, JOB_ID, Ordering, ROOT};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "worker_start",
        doc: "Registers a worker.{events: The returned {handle} {emits} an `assigned` event for \
              each job that the worker receives.} If a live worker has the same ID, the call waits \
              until that worker is gone.",
        args: &[
            ROOT,
            arg(
                "id",
                Kind::Text,
                "The ID of this worker, which must be unique among live workers. If empty, a \
                 unique ID is generated.",
            ),
            opt(
                "capacity",
                Kind::U32,
                Default::Number(1),
                "The maximum number of jobs that the worker processes at the same time.",
            ),
            opt(
                "abilities",
                Kind::TextList,
                Default::Empty,
                "The abilities of this worker, which are matched against each job's `needs`. An \
                 entry such as `resize()` declares a handler for jobs named `resize`. A worker \
                 with named handlers receives unnamed jobs only if it also lists `()`.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain)
    .needs_listener(),
    Operation {
        name: "worker_complete",
        doc: "Commits the result of an assigned job. A job's result is committed at most once. If \
              the result is rejected while the worker still owns the job, the attempt fails with \
              the rejection as its reason.",
        args: &[HANDLE, JOB_ID, RESULT, TOKEN],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain)
    .without_method(),
    Operation {
        name: "worker_fail",
        doc: "Reports that an assigned job failed. The job is retried until it runs out of \
              attempts.{events: The worker's {handle} also {emits} a `task_failed` event.}",
        args: &[HANDLE, JOB_ID, REASON, TOKEN, RETRYABLE, TRACE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .without_method(),
    Operation {
        name: "worker_retry",
        doc: "Reports that an assigned job failed, and sets the delay before its next attempt. The \
              attempt counts, so the job becomes a dead letter if it was the last one.{events: The \
              worker's {handle} also {emits} a `task_failed` event.}",
        args: &[
            HANDLE,
            JOB_ID,
            arg(
                "delay_ms",
                Kind::I64,
                "The delay before the next attempt, in milliseconds. It replaces the job's \
                 backoff.",
            ),
            REASON,
            TRACE,
            TOKEN,
        ],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain)
    .without_method(),
    Operation {
        name: "worker_release",
        doc: "Returns an assigned job to the queue for other workers, without counting the \
              attempt.",
        args: &[HANDLE, JOB_ID, TOKEN],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .without_method(),
    Operation {
        name: "worker_progress",
        doc: "Reports progress on an assigned job. The report also counts as a heartbeat. Frequent \
              reports are coalesced, and only the newest one is written.",
        args: &[HANDLE, JOB_ID, PROGRESS, TOKEN],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Inline)
    .without_method(),
    Operation {
        name: "worker_pause",
        doc: "Stops accepting new jobs until the worker is resumed. The worker continues its \
              current jobs. The pause is visible to the master once the call completes, but a job \
              that was being assigned at that moment may still arrive.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "worker_resume",
        doc: "Resumes accepting new jobs.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "worker_drain",
        doc: "Stops accepting new jobs, and waits until the current jobs have finished and the \
              worker has unregistered. Do not wait for this call in a handler, because the handler \
              would wait for itself.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .drains()
    .ends_handle(),
    Operation {
        name: "worker_stop",
        doc: "Stops the worker and returns its unfinished jobs to the queue without counting their \
              attempts. A job whose only attempt has begun fails instead. Succeeds if the worker \
              has already stopped.",
        args: &[
            HANDLE,
            opt(
                "grace_ms",
                Kind::I64,
                Default::Number(0),
                "How long to wait for the current jobs to finish before stopping, in milliseconds. \
                 The worker accepts no new jobs during this time.",
            ),
        ],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .ends_handle(),
];
