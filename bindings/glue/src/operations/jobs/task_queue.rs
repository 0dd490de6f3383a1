//! Operations for submitting jobs and for inspecting and managing a task queue.

use super::options::{batch, task_options};
use super::records::{counts, job_ids, metrics, result, status};
use super::subscription::{Source, Subscription, progress_event};
use crate::Value;
use crate::api::{Arg, Default, Kind, Operation, SUBMIT_OPTIONS, arg, opt, with_submit_options};
use crate::operations::{Entry, HANDLE, JOB_ID, ROOT};
use crate::running::Ordering;

const PAYLOADS: Arg =
    arg("payloads", Kind::BytesList, "The payloads of the jobs, each up to 1,000,000 bytes.");
const WORKER: Arg = arg("worker", Kind::Text, "The ID of the worker.");

const SUBMIT_ARGS: &[Arg] = &with_submit_options::<2, { 2 + SUBMIT_OPTIONS.len() }>([
    ROOT,
    arg("payload", Kind::Bytes, "The payload of the job, up to 1,000,000 bytes."),
]);
const SUBMIT_MANY_ARGS: &[Arg] =
    &with_submit_options::<2, { 2 + SUBMIT_OPTIONS.len() }>([ROOT, PAYLOADS]);
const SUBMIT_KEYED_ARGS: &[Arg] = &with_submit_options::<3, { 3 + SUBMIT_OPTIONS.len() }>([
    ROOT,
    PAYLOADS,
    arg(
        "keys",
        Kind::TextList,
        "One idempotency key for each payload. Different payloads must have different keys.",
    ),
]);

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "task_queue_submit",
        doc: "Submits a job and returns its ID. A lost response never causes a duplicate. If the \
              call cannot tell whether it created the job, the outcome of its error says that the \
              write may have been applied.",
        args: SUBMIT_ARGS,
        result: "task",
        errors: &["INVALID_ARGUMENT", "QUEUE_FULL"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let queue = recipes.task_queue(&mut call)?;
        let job = queue.submit_with(call.bytes("payload")?, task_options(&mut call)?).await?;
        Ok(Value::Job(job.to_string()))
    }),
    Operation {
        name: "task_queue_submit_many",
        doc: "Submits several jobs with pipelined requests, and returns their IDs in the order of \
              the payloads. The `key` option is rejected if there is more than one payload.",
        args: SUBMIT_MANY_ARGS,
        result: "paths",
        errors: &["INVALID_ARGUMENT", "QUEUE_FULL"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let queue = recipes.task_queue(&mut call)?;
        let batch = batch(call.payloads("payloads")?, None, &mut call)?;
        Ok(job_ids(&queue.submit_batch_with(batch).await?))
    }),
    Operation {
        name: "task_queue_submit_many_keyed",
        doc: "Submits several jobs, each with its own idempotency key, and returns their IDs in \
              the order of the payloads. The call can be repeated without creating duplicates. The \
              `key` option must be empty.",
        args: SUBMIT_KEYED_ARGS,
        result: "paths",
        errors: &["INVALID_ARGUMENT", "QUEUE_FULL"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let queue = recipes.task_queue(&mut call)?;
        let batch = batch(call.payloads("payloads")?, Some(call.strings("keys")?), &mut call)?;
        Ok(job_ids(&queue.submit_batch_with(batch).await?))
    })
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
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let job = call.job_id()?;
        let root = call.text("root")?;
        let (done, cause) = recipes.task_queue_at(root.clone()).result_with_cause(&job).await?;
        result(&root, done, cause)
    }),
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
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let results = recipes.task_queue(&mut call)?.results();
        Ok(recipes.subscribe(call.ticket, Source::Results(results)))
    })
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
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let limit = call.non_negative("max_events")?;
        if let Ok(subscription) = recipes.find::<Subscription>(call.handle()?) {
            subscription.try_inspect(|subscription| subscription.raise_limit(limit));
        }
        Ok(Value::Done)
    })
    .without_method(),
    Operation {
        name: "task_queue_ignore",
        doc: "Stops watching the results of a queue or the progress of a job.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        recipes.stop::<Subscription>(call.handle()?).await
    })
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
    .runs(Ordering::Plain, &async |recipes, mut call| {
        Ok(Value::Record(counts(recipes.task_queue(&mut call)?.counts().await?)))
    }),
    Operation {
        name: "task_queue_status",
        doc: "Returns the state of a job and the outcome of its last attempt. Returns {null} if \
              the job does not exist or its result has been deleted.",
        args: &[ROOT, JOB_ID],
        result: "nullable_task_status",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let job = call.job_id()?;
        let found = recipes.task_queue(&mut call)?.status(&job).await?;
        Ok(found.map_or(Value::Null, |found| Value::Record(status(found))))
    }),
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
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let job = call.job_id()?;
        Ok(Value::Bool(recipes.task_queue(&mut call)?.cancel(&job, &call.text("reason")?).await?))
    }),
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
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let job = call.job_id()?;
        let progress = recipes.task_queue(&mut call)?.progress(&job);
        Ok(recipes.subscribe(call.ticket, Source::Progress(progress)))
    })
    .needs_listener(),
    Operation {
        name: "task_queue_last_progress",
        doc: "Returns the latest progress report of a job as a `task_progress` event. Returns \
              {null} if the job has not reported progress, has finished or does not exist.",
        args: &[ROOT, JOB_ID],
        result: "nullable_recipe_event",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let job = call.job_id()?;
        let found = recipes.task_queue(&mut call)?.last_progress(&job).await?;
        Ok(found.map_or(Value::Null, |found| Value::Record(progress_event(found).into())))
    })
    .without_method(),
    Operation {
        name: "task_queue_pause",
        doc: "Pauses a queue. No jobs are assigned or claimed until the queue is resumed.",
        args: &[ROOT],
        result: "done",
        errors: &[],
    }
    .runs(Ordering::Switch, &async |recipes, mut call| {
        recipes.task_queue(&mut call)?.pause().await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "task_queue_resume",
        doc: "Resumes a paused queue.",
        args: &[ROOT],
        result: "done",
        errors: &[],
    }
    .runs(Ordering::Switch, &async |recipes, mut call| {
        recipes.task_queue(&mut call)?.resume().await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "task_queue_is_paused",
        doc: "Returns whether the queue is paused.",
        args: &[ROOT],
        result: "truth",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        Ok(Value::Bool(recipes.task_queue(&mut call)?.is_paused().await?))
    }),
    Operation {
        name: "task_queue_pause_worker",
        doc: "Stops assigning new jobs to a worker until it is resumed. The worker continues its \
              current jobs. The pause also applies to any later worker with the same ID.",
        args: &[ROOT, WORKER],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Switch, &async |recipes, mut call| {
        recipes.task_queue(&mut call)?.pause_worker(&call.text("worker")?).await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "task_queue_resume_worker",
        doc: "Resumes assigning jobs to a paused worker.",
        args: &[ROOT, WORKER],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Switch, &async |recipes, mut call| {
        recipes.task_queue(&mut call)?.resume_worker(&call.text("worker")?).await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "task_queue_drain_worker",
        doc: "Pauses a worker and waits until it has no assigned jobs or is not registered.",
        args: &[ROOT, WORKER],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Switch, &async |recipes, mut call| {
        recipes.task_queue(&mut call)?.drain_worker(&call.text("worker")?).await?;
        Ok(Value::Done)
    })
    .drains(),
    Operation {
        name: "task_queue_drain",
        doc: "Waits until the queue has no waiting or assigned jobs, and returns the job counts.",
        args: &[ROOT],
        result: "queue_counts",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        Ok(Value::Record(counts(recipes.task_queue(&mut call)?.drain().await?)))
    })
    .drains(),
    Operation {
        name: "task_queue_metrics",
        doc: "Returns the depth of a queue, the age of its oldest waiting job and its latency \
              statistics.",
        args: &[ROOT],
        result: "queue_metrics",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        Ok(Value::Record(metrics(&recipes.task_queue(&mut call)?.metrics().await?)))
    }),
];
