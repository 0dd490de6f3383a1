//! The private operations of a worker.

use crate::api::{Arg, Kind, Operation, arg};
use crate::operations::jobs::claim::TOKEN;
use crate::operations::{Entry, HANDLE, JOB_ID, Ordering, ROOT};

const WORKER_ID: Arg =
    arg("id", Kind::Text, "The ID of this worker. If empty, a unique ID is generated.");
const CAPACITY: Arg =
    arg("capacity", Kind::U32, "The maximum number of jobs that run at the same time.");
const ABILITIES: Arg =
    arg("abilities", Kind::TextList, "The abilities that the application declares.");

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "worker_serve",
        doc: "Registers a worker like `worker_start`, and derives abilities from its handlers.",
        args: &[
            ROOT,
            WORKER_ID,
            CAPACITY,
            ABILITIES,
            arg(
                "handlers",
                Kind::TextList,
                "The name of each handler. An empty name is the handler of unnamed jobs.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "worker_serve_app",
        doc: "Stores an App's schedules, and starts its worker with a master candidate. The worker \
              needs a client of its own.",
        args: &[
            ROOT,
            WORKER_ID,
            CAPACITY,
            ABILITIES,
            arg("tasks", Kind::TextList, "The names of the App's tasks."),
            arg("schedules", Kind::Text, "The App's schedules, as for `schedule_declare`."),
            arg("keep_results_ms", Kind::I64, "How long results are kept, or 0 for no limit."),
            arg("keep_failed_ms", Kind::I64, "How long failed jobs are kept, or 0 for no limit."),
            arg("max_results", Kind::U32, "The maximum number of results, or 0 for no limit."),
            arg("aliases", Kind::Properties, "The current name for each former name of a task."),
            arg("definitions", Kind::Text, "The definitions of the tasks, as JSON."),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "worker_provide",
        doc: "Gives an App's worker an ability during a hold. Completes once the hold has ended \
              and every handler that needs the ability has returned.",
        args: &[
            HANDLE,
            arg("ability", Kind::Text, "The ability, which is matched against each job's `needs`."),
            arg("hold", Kind::Hold, "The hold."),
            arg("grace_ms", Kind::I64, "How long handlers may continue after a move or a stop."),
        ],
        result: "done",
        errors: &["INVALID_ARGUMENT", "INVALID_STATE"],
    }
    .ordered(Ordering::OutlastsClose),
    Operation {
        name: "worker_left_work",
        doc: "Reports that a stopped handler leaves work running, or that this work has ended. \
              Returns false if the attempt must instead last until the work has ended.",
        args: &[
            HANDLE,
            JOB_ID,
            TOKEN,
            arg("is_running", Kind::Bool, "Whether the work is running."),
        ],
        result: "truth",
        errors: &["INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "worker_settle",
        doc: "Settles a job whose handler ended without a result.",
        args: &[
            HANDLE,
            JOB_ID,
            TOKEN,
            arg(
                "ending",
                Kind::Text,
                "How the handler ended, as the core's `HandlerEnding` in JSON.",
            ),
        ],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
];
