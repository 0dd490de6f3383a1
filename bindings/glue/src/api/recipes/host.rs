//! Worker operations for the SDKs that call handlers themselves.
//!
//! These operations are private to the SDKs. No generator lists them, so they have no C symbol and
//! can change with any release.

use super::claim::{RETRYABLE, TOKEN, TRACE};
use super::{Default, Kind, Operation, RECIPE, ROOT, TASK, arg, opt};

pub(in crate::api) static OPERATIONS: &[Operation] = &[
    Operation {
        name: "worker_serve",
        doc: "Registers a worker like `worker_start`, and derives abilities from its handlers.",
        args: &[
            ROOT,
            arg("id", Kind::Text, "The ID of this worker. If empty, a unique ID is generated."),
            arg("capacity", Kind::U32, "The maximum number of tasks that run at the same time."),
            arg("abilities", Kind::TextList, "The abilities that the application declares."),
            arg(
                "handlers",
                Kind::TextList,
                "The name of each handler. An empty name is the handler of unnamed tasks.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT"],
    },
    Operation {
        name: "worker_settle",
        doc: "Fails, retries or releases a task whose handler ended without a result.",
        args: &[
            RECIPE,
            TASK,
            TOKEN,
            arg("ending", Kind::Text, "How the handler ended, one of `failed` or `give_back`."),
            opt("reason", Kind::Text, Default::Empty, "A description of the failure."),
            TRACE,
            RETRYABLE,
            opt(
                "delay_ms",
                Kind::I64,
                Default::Number(-1),
                "The delay before the next attempt, in milliseconds, or -1 for the task's backoff.",
            ),
        ],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE", "INVALID_ARGUMENT"],
    },
];
