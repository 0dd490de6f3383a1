//! Operations for the SDKs that call handlers and hooks themselves.
//!
//! These operations are private to the SDKs. No generator lists them, so they have no C symbol and
//! can change with any release.

mod worker;

use super::election::{LAYOUT, PRIORITY};
use super::{
    Arg, Default, Kind, Operation, Ordering, PARTICIPANT_DATA, PATH, RECIPE, ROOT, TASK, arg, opt,
};

/// Returns the private operations of a recipe.
pub(in crate::api) fn operations(recipe: &str) -> &'static [Operation] {
    match recipe {
        "cache" => CACHE,
        "election" => ELECTION,
        "partitioner" => super::partitioner::HOST_OPERATIONS,
        "schedule" => SCHEDULE,
        "task_queue" => TASK_QUEUE,
        "worker" => worker::OPERATIONS,
        _ => &[],
    }
}

const NAMES: Arg = arg("names", Kind::TextList, "The name of an App's task, and its aliases.");
const ERROR_TYPES: Arg =
    arg("error_types", Kind::TextList, "The types of the jobs' last errors, or empty for all.");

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

static SCHEDULE: &[Operation] = &[
    Operation {
        name: "schedule_add_undeclared",
        doc: "Adds or replaces a schedule, unless a declared schedule has its name.",
        args: &[ROOT, arg("definition", Kind::Text, "One schedule, as for `schedule_declare`.")],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Switch,
    },
    Operation {
        name: "schedule_remove_undeclared",
        doc: "Removes a schedule unless it is declared, and returns whether it existed.",
        args: &[ROOT, arg("schedule", Kind::Text, "The name of the schedule.")],
        result: "truth",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Switch,
    },
    Operation {
        name: "schedule_describe",
        doc: "Returns a description in JSON and the payload of each schedule, sorted by name.",
        args: &[ROOT],
        result: "records",
        errors: &[],
        ordering: Ordering::Plain,
    },
];

static TASK_QUEUE: &[Operation] = &[
    Operation {
        name: "task_queue_find",
        doc: "Returns a description in JSON and the data of the task with a key, or null.",
        args: &[ROOT, arg("key", Kind::Text, "The idempotency key of the task.")],
        result: "record",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_job",
        doc: "Returns a description in JSON and the payload of an App's job, or null.",
        args: &[ROOT, TASK],
        result: "record",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_jobs",
        doc: "Returns a page of jobs, each like `task_queue_job`.",
        args: &[
            ROOT,
            arg("state", Kind::Text, "The state of the jobs, or empty for all states."),
            arg("names", Kind::TextList, "The names of the jobs' tasks, or empty for all tasks."),
            arg("after", Kind::Text, "The last job of the previous page, or empty."),
            arg("limit", Kind::U32, "The maximum number of jobs."),
            arg("newest_first", Kind::Bool, "Whether to list the highest ID first."),
        ],
        result: "records",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_job_counts",
        doc: "Returns the number of jobs in each state, as a description in JSON.",
        args: &[ROOT],
        result: "record",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_next_progress",
        doc: "Waits for a new progress report, and returns its position and data. Returns null \
              once the task has finished.",
        args: &[ROOT, TASK, arg("after", Kind::Text, "The position of the previous report.")],
        result: "record",
        errors: &["INVALID_ARGUMENT", "NO_NODE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_name_of",
        doc: "Returns the name of a task's handler, or null if the task does not exist.",
        args: &[ROOT, TASK],
        result: "task",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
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
        name: "task_queue_retry",
        doc: "Runs a failed task again under its ID. Returns false if it is not revived.",
        args: &[ROOT, TASK],
        result: "truth",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_workflow",
        doc: "Counts a job and everything that it depends on by state, as a description in JSON. \
              Returns null if the job does not exist.",
        args: &[ROOT, TASK],
        result: "record",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_cancel_workflow",
        doc: "Cancels a job and every unfinished job that only this one needs. Returns false if \
              there was nothing to cancel.",
        args: &[ROOT, TASK, arg("reason", Kind::Text, "The reason for the dead letters.")],
        result: "truth",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_relay",
        doc: "Starts the relay of an outbox, whose queries `task_queue_relay_next` returns.",
        args: &[
            ROOT,
            arg("table", Kind::Text, "The name of the outbox among those of its App."),
            arg("max_receipts", Kind::U32, "The number of receipts to keep, or 0 for the default."),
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
    Operation {
        name: "task_queue_run_now",
        doc: "Ends the delay or the backoff of a task. Returns false if it has none.",
        args: &[ROOT, TASK],
        result: "truth",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_function_pause",
        doc: "Keeps the jobs of an App's task from starting.",
        args: &[ROOT, NAMES],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Switch,
    },
    Operation {
        name: "task_queue_function_resume",
        doc: "Ends the pause of an App's task.",
        args: &[ROOT, NAMES],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Switch,
    },
    Operation {
        name: "task_queue_function_limit",
        doc: "Replaces the limit of an App's task. A limit whose terms are all 0 is removed.",
        args: &[
            ROOT,
            NAMES,
            arg("max_running", Kind::U32, "The maximum number of running jobs, or 0."),
            arg("max_starts", Kind::U32, "The maximum number of starts per period, or 0."),
            arg("period_ms", Kind::I64, "The period of `max_starts`, or 0."),
        ],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Switch,
    },
    Operation {
        name: "task_queue_function_counts",
        doc: "Counts the jobs of an App's task like `task_queue_job_counts`.",
        args: &[ROOT, NAMES],
        result: "record",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_function_find",
        doc: "Returns the ID of the job of an App's task that has a key, or null.",
        args: &[ROOT, NAMES, arg("key", Kind::Text, "The key, as the submitter has given it.")],
        result: "task",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_function_purge",
        doc: "Deletes the jobs of an App's task that are in one state, and returns their number.",
        args: &[ROOT, NAMES, arg("state", Kind::Text, "The state of the jobs."), ERROR_TYPES],
        result: "number",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_function_retry",
        doc: "Retries the failed jobs of an App's task, and returns how many are waiting again.",
        args: &[ROOT, NAMES, ERROR_TYPES],
        result: "number",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_function_run_delayed",
        doc: "Ends the delays of the jobs of an App's task, and returns their number.",
        args: &[ROOT, NAMES, ERROR_TYPES],
        result: "number",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_submit_calls",
        doc: "Submits calls of an App's task. Returns the ID of each job, and whether it existed. \
              `Calls` in the core describes the arguments.",
        args: &[
            ROOT,
            arg("template", Kind::Template, "The task and its options."),
            arg("payloads", Kind::BytesList, "The payloads."),
            arg("keys", Kind::TextList, "The results of the key functions."),
            arg("inputs", Kind::TextList, "The outputs among the arguments of each call."),
            arg("metadata", Kind::TextList, "The metadata of each call, if hooks have set it."),
            opt("receipts", Kind::TextList, Default::Empty, "The receipts for `submit_once`."),
            opt("is_many", Kind::Bool, Default::Bool(false), "Whether this is `submit_many`."),
            opt("id", Kind::Text, Default::Empty, "A framework's ID for the job."),
        ],
        result: "records",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
];
