//! Operations that list, replay and delete the results and dead letters of finished jobs.

use crate::api::{Arg, Default, Kind, Operation, arg, opt};
use crate::operations::{Entry, JOB_ID, Ordering, ROOT};

const AGE: Arg =
    arg("age_ms", Kind::I64, "The minimum age of the entries to delete, in milliseconds.");

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "task_queue_dead_letters",
        doc: "Returns the dead letters of a task queue, oldest job first.",
        args: &[
            ROOT,
            opt(
                "after",
                Kind::Text,
                Default::Empty,
                "The ID of the last job of the previous page. Only dead letters of later jobs are \
                 returned. If empty, the list starts at the oldest job.",
            ),
            opt(
                "limit",
                Kind::U32,
                Default::Number(100),
                "The maximum number of dead letters to return.",
            ),
        ],
        result: "dead_letters",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_queue_dead_letters_of",
        doc: "Returns the dead letters of the given jobs, in the same order. Jobs without a dead \
              letter are skipped.",
        args: &[ROOT, arg("tasks", Kind::TextList, "The IDs of the jobs.")],
        result: "dead_letters",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain)
    .without_method(),
    Operation {
        name: "task_queue_replay",
        doc: "Resubmits a dead letter as a new job and returns the new job's ID. The dead letter \
              is deleted in the same multi. Fails with `NO_NODE` if the job has no dead letter.",
        args: &[ROOT, JOB_ID],
        result: "task",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_queue_replay_dead",
        doc: "Resubmits the dead letters that have one of the given causes, and returns the IDs of \
              the new jobs.",
        args: &[
            ROOT,
            opt(
                "causes",
                Kind::TextList,
                Default::Empty,
                "The causes to select: `failed`, `vanished`, `deadline`, `cancelled` or \
                 `unreadable`. If empty, all dead letters are replayed, including those of \
                 cancelled jobs.",
            ),
        ],
        result: "paths",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_queue_forget",
        doc: "Deletes the result or dead letter of a job, along with its idempotency key. Returns \
              whether a result or dead letter existed.",
        args: &[ROOT, JOB_ID],
        result: "truth",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_queue_forget_results",
        doc: "Deletes all results that have reached the given age. Returns the number of results \
              deleted.",
        args: &[ROOT, AGE],
        result: "number",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_queue_forget_dead",
        doc: "Deletes all dead letters that have reached the given age. Returns the number of dead \
              letters deleted.",
        args: &[ROOT, AGE],
        result: "number",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
];
