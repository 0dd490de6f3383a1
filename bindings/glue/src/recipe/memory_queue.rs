//! Runs the operations of an App on a queue in memory, for the test modes.
//!
//! The operations and their results are those of a client. They complete inside the call, without
//! the runtime or an inbox.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use pinfold_client::ErrorCode::NoNode;
use pinfold_recipes::internal::testing::{self, Agenda};
use pinfold_recipes::{JobId, Place};
use pinfold_system::internal::lock;
use serde::Serialize;
use serde_json::json;

use super::not_implemented;
use super::retention::dead_letter;
use super::schedule::{descriptions, json_definition};
use super::task_queue::subscription::progress_event;
use super::task_queue::{functions, jobs, keyed_task, result, status};
use super::worker::outcome;
use crate::argument::{RecipeCall, task_id};
use crate::error::code;
use crate::fork::without_forks;
use crate::template::job_batch;
use crate::value::{Field, Record};
use crate::{Error, Op, Value};

/// A handle to a queue in memory, which any thread can use. A forked child has its own copy of the
/// queue.
///
/// A call can leave steps for its handle, such as a task to run. Every method returns at once, so
/// no lock is held while the host takes a step.
pub struct MemoryQueue {
    queue: Arc<Mutex<testing::MemoryQueue>>,
    agenda: Mutex<Agenda>,
}

impl MemoryQueue {
    /// Creates an empty queue. Only an eager queue asks its callers to run tasks.
    pub fn new(root: &str, is_eager: bool) -> MemoryQueue {
        let queue = Arc::new(Mutex::new(testing::MemoryQueue::new(root, is_eager)));
        MemoryQueue { queue, agenda: Mutex::default() }
    }

    /// Returns a handle to the same queue, with steps of its own.
    #[must_use]
    pub fn for_caller(&self) -> MemoryQueue {
        MemoryQueue { queue: self.queue.clone(), agenda: Mutex::default() }
    }

    /// Applies an operation at the time `now_ms`. The IDs of a submission arrive as its last step.
    ///
    /// # Errors
    ///
    /// Returns the errors of the operation, and `TIMEOUT` if it would have to wait for a task.
    pub fn call(&self, now_ms: i64, op: Op) -> Result<Value, Error> {
        let Op::Recipe(call) = op else {
            return Err(Error::invalid_argument("a queue in memory has no session"));
        };
        self.at(now_ms, |queue, agenda| run(queue, agenda, call))
    }

    /// Returns the next step of this handle as a description in JSON and a payload, or null.
    pub fn next_step(&self, now_ms: i64) -> Value {
        let step = self.at(now_ms, |queue, agenda| queue.next_step(agenda));
        step.map_or(Value::Null, |step| described(&step, step.payload()))
    }

    /// Starts an attempt, and returns its `Start` in JSON and its payload. Returns null if the job
    /// is no longer ready. The attempt ends with `worker_complete` or `worker_settle`.
    ///
    /// # Errors
    ///
    /// Returns `INVALID_ARGUMENT` if `task` is not an ID.
    pub fn start(&self, now_ms: i64, task: &str) -> Result<Value, Error> {
        let task = task_id(task)?;
        let started = self.at(now_ms, |queue, agenda| queue.start(agenda, &task));
        Ok(started.map_or(Value::Null, |(start, payload)| described(&start, payload)))
    }

    /// Leaves a task that is ready waiting, with `reason` in its status.
    ///
    /// # Errors
    ///
    /// Returns `INVALID_ARGUMENT` if `task` is not an ID.
    pub fn skip(&self, task: &str, reason: &str) -> Result<Value, Error> {
        let task = task_id(task)?;
        without_forks(|| lock(&self.queue).skip(&task, reason));
        Ok(Value::Done)
    }

    fn at<T>(
        &self,
        now_ms: i64,
        work: impl FnOnce(&mut testing::MemoryQueue, &mut Agenda) -> T,
    ) -> T {
        without_forks(|| {
            let mut queue = lock(&self.queue);
            queue.set_time(now_ms);
            work(&mut queue, &mut lock(&self.agenda))
        })
    }
}

fn run(
    queue: &mut testing::MemoryQueue,
    agenda: &mut Agenda,
    mut call: RecipeCall,
) -> Result<Value, Error> {
    match call.operation().name {
        "schedule_add_undeclared" => queue.add_schedule(&json_definition(&mut call)?)?,
        "schedule_remove_undeclared" => {
            return Ok(Value::Bool(queue.remove_schedule(&call.text("schedule")?)?));
        }
        "schedule_describe" => return Ok(descriptions(&queue.schedules())),
        "task_queue_submit_calls" => queue.submit(agenda, job_batch(&mut call)?)?,
        "task_queue_pause" => queue.pause(),
        "task_queue_resume" => queue.resume(agenda),
        "task_queue_find" => {
            return Ok(queue.find(&call.text("key")?).map_or(Value::Null, keyed_task));
        }
        "task_queue_job_counts" => return Ok(jobs::counts(&queue.counts())),
        "task_queue_jobs" => {
            let (query, range) = jobs::page(&mut call)?;
            let page = queue.jobs(&query, &range)?;
            return Ok(Value::Records(page.into_iter().map(jobs::record).collect()));
        }
        "task_queue_dead_letters_of" => {
            let mut letters = Vec::new();
            for task in call.strings("tasks")? {
                letters.extend(queue.dead_letter(&task_id(&task)?).map(dead_letter));
            }
            return Ok(Value::Records(letters));
        }
        name if name.starts_with("task_queue_function_") => {
            return functions::run_in_memory(queue, agenda, call);
        }
        _ => return run_on_task(queue, agenda, &task_id(&call.text("task")?)?, call),
    }
    Ok(Value::Done)
}

fn run_on_task(
    queue: &mut testing::MemoryQueue,
    agenda: &mut Agenda,
    task: &JobId,
    mut call: RecipeCall,
) -> Result<Value, Error> {
    let optional = |record: Option<Record>| record.map_or(Value::Null, Value::Record);
    Ok(match call.operation().name {
        "task_queue_cancel" => Value::Bool(queue.cancel(agenda, task, &call.text("reason")?)),
        "task_queue_cancel_workflow" => {
            Value::Bool(queue.cancel_workflow(agenda, task, &call.text("reason")?))
        }
        "task_queue_workflow" => queue.workflow(task).as_ref().map_or(Value::Null, jobs::counts),
        "task_queue_retry" => Value::Bool(queue.retry(agenda, task)),
        "task_queue_run_now" => Value::Bool(queue.run_now(agenda, task)),
        "task_queue_forget" => Value::Bool(queue.forget(task)),
        "task_queue_name_of" => queue.name_of(task).map_or(Value::Null, Value::Task),
        "task_queue_status" => optional(queue.status(task).map(status)),
        "task_queue_job" => optional(queue.job(task).map(jobs::record)),
        "task_queue_last_progress" => {
            optional(queue.last_progress(task).map(|report| progress_event(report).into()))
        }
        "task_queue_result" => {
            let (done, cause) = queue.result(task).ok_or_else(|| unfinished(queue, task))?;
            return result(&call.text("root")?, done, cause);
        }
        "task_queue_next_progress" => {
            return queue.result(task).map(|_| Value::Null).ok_or_else(|| unfinished(queue, task));
        }
        "worker_progress" => {
            queue.report(task, call.number("token")?, call.bytes("data")?);
            Value::Done
        }
        "worker_complete" | "worker_settle" => {
            queue.finish(agenda, task, call.number("token")?, outcome(call.verb(), &mut call)?);
            Value::Done
        }
        _ => return Err(not_implemented(&call)),
    })
}

/// Returns the error for a call that would wait for `task`. No worker could finish it later.
fn unfinished(queue: &testing::MemoryQueue, task: &JobId) -> Error {
    let Some(status) = queue.status(task) else {
        return Error::new(NoNode as i32, format!("task {task} does not exist"));
    };
    let reason = match status.state {
        Place::Assigned => "it is still running",
        _ if status.waits_for.is_empty() => "an earlier job is still running",
        _ => &status.waits_for,
    };
    Error::new(code::TIMEOUT, format!("job {task} has not finished: {reason}"))
}

fn described(description: &impl Serialize, data: Bytes) -> Value {
    let description = Field::Text(json!(description).to_string());
    Value::Record(Record::new([("description", description), ("data", Field::Bytes(data))]))
}
