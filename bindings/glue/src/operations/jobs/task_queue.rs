//! Operations for submitting jobs and for inspecting and managing a task queue.

use crate::api::{Arg, Default, Kind, Operation, SUBMIT_OPTIONS, arg, opt, with_submit_options};
use crate::operations::{Entry, HANDLE, JOB_ID, Ordering, ROOT};

const PAYLOADS: Arg =
    arg("payloads", Kind::BytesList, "The payloads of the jobs, each up to 1,000,000 bytes.");
const WORKER: Arg = arg("worker", Kind::Text, "The ID of the worker.");

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "task_queue_submit",
        doc: "Submits a job and returns its ID. A lost response never causes a duplicate. If the \
              call cannot tell whether it created the job, the outcome of its error says that the \
              write may have been applied.",
        args: &with_submit_options::<2, { 2 + SUBMIT_OPTIONS.len() }>([
            ROOT,
            arg("payload", Kind::Bytes, "The payload of the job, up to 1,000,000 bytes."),
        ]),
        result: "task",
        errors: &["INVALID_ARGUMENT", "QUEUE_FULL"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_queue_submit_many",
        doc: "Submits several jobs with pipelined requests, and returns their IDs in the order of \
              the payloads. The `key` option is rejected if there is more than one payload.",
        args: &with_submit_options::<2, { 2 + SUBMIT_OPTIONS.len() }>([ROOT, PAYLOADS]),
        result: "paths",
        errors: &["INVALID_ARGUMENT", "QUEUE_FULL"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_queue_submit_many_keyed",
        doc: "Submits several jobs, each with its own idempotency key, and returns their IDs in \
              the order of the payloads. The call can be repeated without creating duplicates. The \
              `key` option must be empty.",
        args: &with_submit_options::<3, { 3 + SUBMIT_OPTIONS.len() }>([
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
    }
    .ordered(Ordering::Plain)
    .option_of("TaskQueue.submit_many"),
    Operation {
        name: "task_queue_result",
        doc: "Waits until the result of a job is committed, and returns the result. Fails with \
              `TASK_FAILED` if the job became a dead letter, and with `NO_NODE` if the job does \
              not exist or is deleted. The call continues in a new session if the session expires.",
        args: &[ROOT, JOB_ID],
        result: "task_result",
        errors: &["TASK_FAILED", "NO_NODE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_queue_results",
        doc: "Starts watching for finished jobs.{events: The returned {handle} {emits} an event \
              for each existing result and dead letter, and then for each new one.} It reads only \
              a limited number of results ahead of the application, and misses a result that is \
              deleted before it is read.{events: If the watch fails, the {failure:handle emits \
              `session_lost` and ends}.}",
        args: &[ROOT],
        result: "recipe",
        errors: &[],
    }
    .ordered(Ordering::Plain)
    .needs_listener(),
    Operation {
        name: "task_queue_limit_events",
        doc: "Limits the total number of events that a watch on results or progress emits. An \
              application that stores events for later raises the limit as it consumes them. Does \
              nothing if the watch has ended.",
        args: &[
            HANDLE,
            arg(
                "max_events",
                Kind::I64,
                "The maximum number of events, counted from the start of the watch. After the \
                 first call, a lower limit is ignored.",
            ),
        ],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain)
    .without_method(),
    Operation {
        name: "task_queue_ignore",
        doc: "Stops watching the results of a queue or the progress of a job.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .methods(&["Results.close"])
    .in_node(&["EventStream.close"])
    .ends_handle(),
    Operation {
        name: "task_queue_counts",
        doc: "Returns the number of waiting, assigned, completed and dead jobs, the number of \
              workers and the ID of the leading master.",
        args: &[ROOT],
        result: "queue_counts",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_queue_status",
        doc: "Returns the state of a job and the outcome of its last attempt. Returns {null} if \
              the job does not exist or its result has been deleted.",
        args: &[ROOT, JOB_ID],
        result: "nullable_task_status",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_queue_cancel",
        doc: "Cancels a waiting or assigned job, which becomes a dead letter. If the job is \
              assigned, its worker is notified. Returns {false} if the job had already finished or \
              does not exist.",
        args: &[
            ROOT,
            JOB_ID,
            opt("reason", Kind::Text, Default::Empty, "The reason to record in the dead letter."),
        ],
        result: "truth",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_queue_progress",
        doc: "Starts watching the progress of a job.{events: The returned {handle} {emits} the \
              worker's progress reports until the job finishes.} A report may be skipped if a \
              newer report quickly replaces it.{events: If the watch fails, for example because \
              the job does not exist, the {failure:handle emits `session_lost` and ends}.}",
        args: &[ROOT, JOB_ID],
        result: "recipe",
        errors: &[],
    }
    .ordered(Ordering::Plain)
    .needs_listener(),
    Operation {
        name: "task_queue_last_progress",
        doc: "Returns the latest progress report of a job as a `task_progress` event. Returns \
              {null} if the job has not reported progress, has finished or does not exist.",
        args: &[ROOT, JOB_ID],
        result: "nullable_recipe_event",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain)
    .without_method(),
    Operation {
        name: "task_queue_pause",
        doc: "Pauses a queue. No jobs are assigned or claimed until the queue is resumed.",
        args: &[ROOT],
        result: "done",
        errors: &[],
    }
    .ordered(Ordering::Switch),
    Operation {
        name: "task_queue_resume",
        doc: "Resumes a paused queue.",
        args: &[ROOT],
        result: "done",
        errors: &[],
    }
    .ordered(Ordering::Switch),
    Operation {
        name: "task_queue_is_paused",
        doc: "Returns whether the queue is paused.",
        args: &[ROOT],
        result: "truth",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_queue_pause_worker",
        doc: "Stops assigning new jobs to a worker until it is resumed. The worker continues its \
              current jobs. The pause also applies to any later worker with the same ID.",
        args: &[ROOT, WORKER],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Switch),
    Operation {
        name: "task_queue_resume_worker",
        doc: "Resumes assigning jobs to a paused worker.",
        args: &[ROOT, WORKER],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Switch),
    Operation {
        name: "task_queue_drain_worker",
        doc: "Pauses a worker and waits until it has no assigned jobs or is not registered.",
        args: &[ROOT, WORKER],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Switch)
    .drains(),
    Operation {
        name: "task_queue_drain",
        doc: "Waits until the queue has no waiting or assigned jobs, and returns the job counts.",
        args: &[ROOT],
        result: "queue_counts",
        errors: &[],
    }
    .ordered(Ordering::Plain)
    .drains(),
    Operation {
        name: "task_queue_metrics",
        doc: "Returns the depth of a queue, the age of its oldest waiting job and its latency \
              statistics.",
        args: &[ROOT],
        result: "queue_metrics",
        errors: &[],
    }
    .ordered(Ordering::Plain),
];
