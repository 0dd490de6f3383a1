//! The operations on all jobs of one task of an App.

use crate::api::{Arg, Default, Kind, Operation, arg, opt};
use crate::operations::{Entry, Ordering, ROOT};

const NAMES: Arg = arg("names", Kind::TextList, "The name of the task, and its aliases.");
const ERROR_TYPES: Arg =
    arg("error_types", Kind::TextList, "The types of the jobs' last errors, or empty for all.");

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "task_submit",
        doc: "Submits calls of a task. Returns the ID of each job, and whether it existed.",
        args: &[
            ROOT,
            arg("template", Kind::Template, "The task and its options."),
            arg("calls", Kind::Calls, "The calls, each of which becomes a job."),
            opt("receipts", Kind::TextList, Default::Empty, "The receipts for `submit_once`."),
            opt("is_many", Kind::Bool, Default::Bool(false), "Whether this is `submit_many`."),
        ],
        result: "records",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_pause",
        doc: "Keeps the jobs of a task from starting.",
        args: &[ROOT, NAMES],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Switch),
    Operation {
        name: "task_resume",
        doc: "Ends the pause of a task.",
        args: &[ROOT, NAMES],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Switch),
    Operation {
        name: "task_limit",
        doc: "Replaces the limit of a task. A limit whose terms are all 0 is removed.",
        args: &[
            ROOT,
            NAMES,
            arg("max_running", Kind::U32, "The maximum number of running jobs, or 0."),
            arg("max_starts", Kind::U32, "The maximum number of starts per period, or 0."),
            arg("period_ms", Kind::I64, "The period of `max_starts`, or 0."),
        ],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Switch),
    Operation {
        name: "task_counts",
        doc: "Counts the jobs of a task like `app_counts`.",
        args: &[ROOT, NAMES],
        result: "record",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_find",
        doc: "Returns the ID of the job of a task that has a key, or null.",
        args: &[ROOT, NAMES, arg("key", Kind::Text, "The key, as the submitter has given it.")],
        result: "task",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_purge",
        doc: "Deletes the jobs of a task that are in one state, and returns their number.",
        args: &[ROOT, NAMES, arg("state", Kind::Text, "The state of the jobs."), ERROR_TYPES],
        result: "number",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_retry",
        doc: "Retries the failed jobs of a task, and returns how many are waiting again.",
        args: &[ROOT, NAMES, ERROR_TYPES],
        result: "number",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_run_delayed",
        doc: "Ends the delays of the jobs of a task, and returns their number.",
        args: &[ROOT, NAMES, ERROR_TYPES],
        result: "number",
        errors: &[],
    }
    .ordered(Ordering::Plain),
];
