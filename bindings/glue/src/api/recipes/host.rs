//! Operations for the SDKs that call handlers and hooks themselves.
//!
//! These operations are private to the SDKs. No generator lists them, so they have no C symbol and
//! can change with any release.

mod worker;

use super::election::{LAYOUT, PRIORITY};
use super::{Default, Kind, Operation, Ordering, PARTICIPANT_DATA, PATH, RECIPE, ROOT, arg, opt};

/// Returns the private operations of a recipe.
pub(in crate::api) fn operations(recipe: &str) -> &'static [Operation] {
    match recipe {
        "cache" => CACHE,
        "election" => ELECTION,
        "partitioner" => super::partitioner::HOST_OPERATIONS,
        "task_queue" => TASK_QUEUE,
        "worker" => worker::OPERATIONS,
        _ => &[],
    }
}

static CACHE: &[Operation] = &[
    Operation {
        name: "cache_watch_data",
        doc: "Starts following a znode's data, and waits until it has been read.",
        args: &[PATH],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "NO_AUTH"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "cache_watch_children",
        doc: "Starts following the names of a znode's children, and waits until they are listed.",
        args: &[PATH],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "NO_AUTH"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "cache_watch_owners",
        doc: "Starts following the owners of a partitioner's items, and waits until they are read. \
              A state has a record for each owned item, with `item`, `id`, `data` and `token`. \
              `data` is null if an earlier record has the same `id`, so that it is copied once.",
        args: &[PATH],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "NO_AUTH"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "cache_next_state",
        doc: "Waits for a new state of a watch. Data and children are returned as by `cache_get` \
              and `cache_children`. If the watch cannot continue, it ends, and the call fails.",
        args: &[RECIPE],
        result: "nullable_data",
        errors: &["INVALID_HANDLE", "NO_AUTH"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "cache_unwatch",
        doc: "Stops a watch of data, children or owners.",
        args: &[RECIPE],
        result: "done",
        errors: &["INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
];

static ELECTION: &[Operation] = &[
    Operation {
        name: "election_run",
        doc: "Returns a handle like `election_terms`, which never leads with an expired client.",
        args: &[PATH, PARTICIPANT_DATA, LAYOUT, PRIORITY],
        result: "recipe",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "election_stop",
        doc: "Makes `election_next_term` return null. The current term reports a loss, but keeps \
              its znode until it is resigned.",
        args: &[RECIPE],
        result: "done",
        errors: &["INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "election_begin_work",
        doc: "Keeps a closing client from releasing a term until `election_end_work`. A term of \
              `election_run` needs neither operation.",
        args: &[RECIPE],
        result: "done",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "election_end_work",
        doc: "Reports that work has ended. This has its effect even if it fails with `CLOSED`.",
        args: &[arg("work", Kind::I64, "The ticket of `election_begin_work`.")],
        result: "done",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "election_wait_lost",
        doc: "Waits until a term's work must stop.",
        args: &[RECIPE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "election_log_failure",
        doc: "Logs that an error of the leader's work ends the run.",
        args: &[PATH, arg("error", Kind::Text, "The text of the error.")],
        result: "done",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "election_log_overrun",
        doc: "Logs an error some time after a term has ended. Cancel it when the work returns.",
        args: &[RECIPE],
        result: "done",
        errors: &["CANCELLED"],
        ordering: Ordering::Plain,
    },
];

static TASK_QUEUE: &[Operation] = &[
    Operation {
        name: "task_queue_expect_retention",
        doc: "Logs a warning, now or later, if the masters keep finished jobs for less time.",
        args: &[
            ROOT,
            arg("keep_results_ms", Kind::I64, "The period for results, or 0 for no limit."),
            arg("keep_failed_ms", Kind::I64, "The period for failed jobs, or 0 for no limit."),
        ],
        result: "done",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_relay",
        doc: "Starts the relay of an outbox, whose queries `task_queue_relay_next` returns.",
        args: &[
            ROOT,
            arg("table", Kind::Text, "The name of the outbox among those of its App."),
            arg("max_receipts", Kind::U32, "The number of receipts to keep, or 0 for the default."),
            arg("aliases", Kind::Properties, "The current name for each former name of a task."),
            opt(
                "ids",
                Kind::TextList,
                Default::Empty,
                "If given, the relay makes one attempt for these rows, and ends.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_relay_next",
        doc: "Waits for a relay's next query. Returns it as text, or null after the relay's end.",
        args: &[RECIPE, arg("answer", Kind::Text, "The answer to the previous query, if any.")],
        result: "task",
        errors: &["INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_relay_stop",
        doc: "Stops a relay, which is safe at any point.",
        args: &[RECIPE],
        result: "done",
        errors: &["INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
];
