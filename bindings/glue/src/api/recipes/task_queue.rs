//! Operations for submitting tasks and for inspecting and managing a task queue.

use super::{Arg, Default, Kind, Operation, Ordering, RECIPE, ROOT, TASK, arg, opt};

const fn number(name: &'static str, kind: Kind, default: i64, doc: &'static str) -> Arg {
    opt(name, kind, Default::Number(default), doc)
}

/// The options accepted by every operation that submits tasks.
pub(super) const SUBMIT_OPTIONS: &[Arg] = &[
    number(
        "max_attempts",
        Kind::U32,
        0,
        "The maximum number of attempts before the job becomes a dead letter. 0 uses the master's \
         setting, or 3 in a queue without a master.",
    ),
    number(
        "initial_backoff_ms",
        Kind::I64,
        1_000,
        "The delay after the first failed attempt, in milliseconds.",
    ),
    opt(
        "backoff_factor",
        Kind::F64,
        Default::Real(2.0),
        "The factor by which the retry delay grows after each failed attempt. Must be at least 1.",
    ),
    number(
        "max_backoff_ms",
        Kind::I64,
        60_000,
        "The maximum delay between attempts, in milliseconds. While it has the default value, a \
         longer initial delay replaces it.",
    ),
    number(
        "delay_ms",
        Kind::I64,
        0,
        "The time after submission before the job can be assigned, in milliseconds.",
    ),
    number(
        "not_before_ms",
        Kind::I64,
        0,
        "The earliest time at which the job can be assigned, in milliseconds since the Unix epoch. \
         0 sets no such time.",
    ),
    number(
        "priority",
        Kind::I32,
        0,
        "The priority of the job. Higher priorities are assigned first, and jobs of equal priority \
         are assigned oldest first. Low-priority jobs are never starved indefinitely.",
    ),
    opt(
        "needs",
        Kind::TextList,
        Default::Empty,
        "The abilities that the job requires. Only a worker that has all of them receives the job.",
    ),
    opt(
        "key",
        Kind::Text,
        Default::Empty,
        "An idempotency key. While a job with this key is waiting or assigned, or its result or \
         dead letter is kept, submitting with the same key returns that job. If empty, the job has \
         no key.",
    ),
    number(
        "schedule_to_start_ms",
        Kind::I64,
        0,
        "How long the job may wait for a worker once it is due, in milliseconds. After this time \
         it becomes a dead letter. 0 means no limit.",
    ),
    number(
        "start_to_close_ms",
        Kind::I64,
        0,
        "The time limit for one attempt, in milliseconds. After this time the job is revoked and \
         the attempt counts as failed. With 0, the job stays assigned for as long as its worker is \
         alive.",
    ),
    number(
        "heartbeat_ms",
        Kind::I64,
        0,
        "The maximum time between progress reports, in milliseconds. After this time the job is \
         revoked and the attempt counts as failed. With 0, a hung worker is not detected.",
    ),
    opt(
        "name",
        Kind::Text,
        Default::Empty,
        "The name of the handler for the job. Only a worker that has a handler with this name \
         receives the job. If empty, the unnamed handler is used.",
    ),
    opt(
        "limit_key",
        Kind::Text,
        Default::Empty,
        "The key for `max_running` and `max_starts`. Jobs with the same key share these limits, \
         which the master enforces across all workers. If empty, the job's name is the key.",
    ),
    number(
        "max_running",
        Kind::U32,
        0,
        "The maximum number of jobs with the same `limit_key` that run at once. 0 means no limit.",
    ),
    number(
        "max_starts",
        Kind::U32,
        0,
        "The maximum number of attempts with the same `limit_key` that start within any \
         `period_ms`. 0 means no limit.",
    ),
    number(
        "period_ms",
        Kind::I64,
        0,
        "The period of `max_starts`, in milliseconds. The two options must be set together.",
    ),
    opt(
        "metadata",
        Kind::Properties,
        Default::Empty,
        "Strings that the queue keeps with the job and never reads, such as a request ID. They \
         take at most 4,096 bytes as JSON. A name must not be empty or contain `=`.",
    ),
    opt(
        "max_waiting",
        Kind::U32,
        Default::Number(0),
        "Makes the submission fail with `QUEUE_FULL` if more than this number of jobs would be \
         waiting in the queue. Concurrent submitters can exceed it slightly. 0 means no limit.",
    ),
    number(
        "keep_result_ms",
        Kind::I64,
        0,
        "The age at which the master deletes this job's result, in milliseconds. 0 uses the \
         master's `keep_results_ms`, and -1 keeps the result forever.",
    ),
    opt(
        "backoff_jitter",
        Kind::F64,
        Default::Real(0.0),
        "The largest fraction by which each retry delay is shortened at random, from 0 to 1.",
    ),
    opt(
        "key_until",
        Kind::Text,
        Default::Empty,
        "How long an earlier job with the same `key` prevents a new one: until it is `started`, \
         `finished` or `deleted`. The default is `deleted`, or `started` with `replace`.",
    ),
    opt(
        "replace",
        Kind::Bool,
        Default::Bool(false),
        "Whether to replace the payload, the delay and the other options of the job with the same \
         `key`, if that job has not started.",
    ),
    opt(
        "after",
        Kind::TextList,
        Default::Empty,
        "The IDs of up to 10,000 jobs of the same queue that must be done before this job starts. \
         If one of them fails or is cancelled, this job fails and names it.",
    ),
    opt(
        "on_failure",
        Kind::Text,
        Default::Empty,
        "The name of a handler for which a job is submitted when this job becomes a dead letter, \
         whatever the cause. Its payload describes the failure in JSON.",
    ),
    opt(
        "share_last_attempt",
        Kind::Bool,
        Default::Bool(false),
        "Whether the last attempt may share a process under `pinfold work --concurrency`. A job \
         with only one attempt then fails if that process ends because of another job.",
    ),
    opt(
        "fairness_key",
        Kind::Text,
        Default::Empty,
        "A key such as a customer, of at most 255 bytes. Within a priority, the keys that have \
         waiting jobs take turns. Each name's keyless jobs share a turn.",
    ),
];

/// Returns `leading` followed by [`SUBMIT_OPTIONS`].
pub(super) const fn with_options<const LEADING: usize, const TOTAL: usize>(
    leading: [Arg; LEADING],
) -> [Arg; TOTAL] {
    assert!(TOTAL == LEADING + SUBMIT_OPTIONS.len());
    let mut all = [leading[0]; TOTAL];
    let mut index = 0;
    while index < TOTAL {
        all[index] = if index < LEADING { leading[index] } else { SUBMIT_OPTIONS[index - LEADING] };
        index += 1;
    }
    all
}

const PAYLOADS: Arg =
    arg("payloads", Kind::BytesList, "The payloads of the jobs, each up to 1,000,000 bytes.");
const WORKER: Arg = arg("worker", Kind::Text, "The ID of the worker.");

pub(super) static OPERATIONS: &[Operation] = &[
    Operation {
        name: "task_queue_submit",
        doc: "Submits a job and returns its ID. A lost response never causes a duplicate. If the \
              call cannot tell whether it created the job, the outcome of its error says that the \
              write may have been applied.",
        args: &with_options::<2, { 2 + SUBMIT_OPTIONS.len() }>([
            ROOT,
            arg("payload", Kind::Bytes, "The payload of the job, up to 1,000,000 bytes."),
        ]),
        result: "task",
        errors: &["INVALID_ARGUMENT", "QUEUE_FULL"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_submit_many",
        doc: "Submits several jobs with pipelined requests, and returns their IDs in the order of \
              the payloads. The `key` option is rejected if there is more than one payload.",
        args: &with_options::<2, { 2 + SUBMIT_OPTIONS.len() }>([ROOT, PAYLOADS]),
        result: "paths",
        errors: &["INVALID_ARGUMENT", "QUEUE_FULL"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_submit_many_keyed",
        doc: "Submits several jobs, each with its own idempotency key, and returns their IDs in \
              the order of the payloads. The call can be repeated without creating duplicates. The \
              `key` option must be empty.",
        args: &with_options::<3, { 3 + SUBMIT_OPTIONS.len() }>([
            ROOT,
            PAYLOADS,
            arg(
                "keys",
                Kind::TextList,
                "One idempotency key for each payload. Different payloads must have different \
                 keys.",
            ),
        ]),
        result: "paths",
        errors: &["INVALID_ARGUMENT", "QUEUE_FULL"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_result",
        doc: "Waits until the result of a job is committed, and returns the result. Fails with \
              `TASK_FAILED` if the job became a dead letter, and with `NO_NODE` if the job does \
              not exist or is deleted. The call continues in a new session if the session expires.",
        args: &[ROOT, TASK],
        result: "task_result",
        errors: &["TASK_FAILED", "NO_NODE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_results",
        doc: "Starts watching for finished jobs. The returned handle emits an event for each \
              existing result and dead letter, and then for each new one. It reads only a limited \
              number of results ahead of the application, and misses a result that is deleted \
              before it is read. If the watch fails, the handle emits `session_lost` and ends.",
        args: &[ROOT],
        result: "recipe",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_limit_events",
        doc: "Limits the total number of events that a watch on results or progress emits. An \
              application that stores events for later raises the limit as it consumes them. Does \
              nothing if the watch has ended.",
        args: &[
            RECIPE,
            arg(
                "max_events",
                Kind::I64,
                "The maximum number of events, counted from the start of the watch. After the \
                 first call, a lower limit is ignored.",
            ),
        ],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_ignore",
        doc: "Stops watching the results of a queue or the progress of a job.",
        args: &[RECIPE],
        result: "done",
        errors: &["INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_counts",
        doc: "Returns the number of waiting, assigned, completed and dead jobs, the number of \
              workers and the ID of the leading master.",
        args: &[ROOT],
        result: "queue_counts",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_status",
        doc: "Returns the state of a job and the outcome of its last attempt. Returns null if the \
              job does not exist or its result has been deleted.",
        args: &[ROOT, TASK],
        result: "nullable_task_status",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_cancel",
        doc: "Cancels a waiting or assigned job, which becomes a dead letter. If the job is \
              assigned, its worker is notified. Returns false if the job had already finished or \
              does not exist.",
        args: &[
            ROOT,
            TASK,
            opt("reason", Kind::Text, Default::Empty, "The reason to record in the dead letter."),
        ],
        result: "truth",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_progress",
        doc: "Starts watching the progress of a job. The returned handle emits the worker's \
              progress reports until the job finishes. A report may be skipped if a newer report \
              quickly replaces it. If the watch fails, for example because the job does not exist, \
              the handle emits `session_lost` and ends.",
        args: &[ROOT, TASK],
        result: "recipe",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_last_progress",
        doc: "Returns the latest progress report of a job as a `task_progress` event. Returns null \
              if the job has not reported progress, has finished or does not exist.",
        args: &[ROOT, TASK],
        result: "nullable_recipe_event",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_pause",
        doc: "Pauses a queue. No jobs are assigned or claimed until the queue is resumed.",
        args: &[ROOT],
        result: "done",
        errors: &[],
        ordering: Ordering::Switch,
    },
    Operation {
        name: "task_queue_resume",
        doc: "Resumes a paused queue.",
        args: &[ROOT],
        result: "done",
        errors: &[],
        ordering: Ordering::Switch,
    },
    Operation {
        name: "task_queue_is_paused",
        doc: "Returns whether the queue is paused.",
        args: &[ROOT],
        result: "truth",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_pause_worker",
        doc: "Stops assigning new jobs to a worker until it is resumed. The worker continues its \
              current jobs. The pause also applies to any later worker with the same ID.",
        args: &[ROOT, WORKER],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Switch,
    },
    Operation {
        name: "task_queue_resume_worker",
        doc: "Resumes assigning jobs to a paused worker.",
        args: &[ROOT, WORKER],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Switch,
    },
    Operation {
        name: "task_queue_drain_worker",
        doc: "Pauses a worker and waits until it has no assigned jobs or is not registered.",
        args: &[ROOT, WORKER],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Switch,
    },
    Operation {
        name: "task_queue_drain",
        doc: "Waits until the queue has no waiting or assigned jobs, and returns the job counts.",
        args: &[ROOT],
        result: "queue_counts",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "task_queue_metrics",
        doc: "Returns the depth of a queue, the age of its oldest waiting job and its latency \
              statistics.",
        args: &[ROOT],
        result: "queue_metrics",
        errors: &[],
        ordering: Ordering::Plain,
    },
];
