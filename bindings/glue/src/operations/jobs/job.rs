//! The operations on one job of an App.

use crate::api::{Arg, Default, Kind, Operation, arg, opt};
use crate::operations::{Entry, Ordering, ROOT};

const JOB: Arg = arg("job", Kind::Job, "The job, and the task to which it must belong.");
const REASON: Arg =
    opt("reason", Kind::Text, Default::Empty, "The reason to store with each cancelled job.");

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "job_result",
        doc: "Waits for a job to finish. Returns its result, or else its failure in JSON.",
        args: &[ROOT, JOB, arg("timeout_ms", Kind::I64, "How long to wait, or -1 for no limit.")],
        result: "record",
        errors: &["NO_NODE", "TIMEOUT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "job_confirm",
        doc: "Confirms that a job exists and belongs to its task.",
        args: &[ROOT, JOB],
        result: "done",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "job_status",
        doc: "Returns the status of a job like `task_queue_status`.",
        args: &[ROOT, JOB],
        result: "record",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "job_info",
        doc: "Returns a description in JSON and the payload of a job.",
        args: &[ROOT, JOB],
        result: "record",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "job_workflow",
        doc: "Counts the jobs of a job's workflow by state, as a description in JSON.",
        args: &[ROOT, JOB],
        result: "record",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "job_next_counts",
        doc: "Waits for new counts like those of `job_workflow`, through a handle that follows its \
              job. Returns null after the first counts in which the job has finished.",
        args: &[ROOT, JOB],
        result: "record",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "job_progress",
        doc: "Returns the data of a job's latest progress report, or null.",
        args: &[ROOT, JOB],
        result: "record",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "job_next_progress",
        doc: "Waits for a new progress report, and returns its position and data. Returns null \
              once the job has finished.",
        args: &[ROOT, JOB, arg("after", Kind::Text, "The position of the previous report.")],
        result: "record",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "job_cancel",
        doc: "Cancels a job. Returns false if it had finished.",
        args: &[ROOT, JOB, REASON],
        result: "truth",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "job_cancel_workflow",
        doc: "Cancels a job and every unfinished job that only this one needs. Returns false if \
              there was nothing to cancel.",
        args: &[ROOT, JOB, REASON],
        result: "truth",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "job_retry",
        doc: "Runs a failed job again under its ID. Returns false if it is not revived.",
        args: &[ROOT, JOB],
        result: "truth",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "job_run_now",
        doc: "Ends the delay or the backoff of a job. Returns false if it has none.",
        args: &[ROOT, JOB],
        result: "truth",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "job_forget",
        doc: "Deletes a finished job. Returns false if it is unfinished.",
        args: &[ROOT, JOB],
        result: "truth",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Plain),
];
