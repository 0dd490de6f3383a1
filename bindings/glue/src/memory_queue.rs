//! Runs the operations of an App on a queue in memory, for the test modes.
//!
//! The operations and their results are those of a client. They complete inside the call, without
//! the runtime or an inbox.

use std::sync::{Arc, Mutex};

use pinfold_recipes::internal::testing::{self, Agenda};
use pinfold_system::internal::lock;

use crate::fork::without_forks;
use crate::invocation::job_id;
use crate::operations::described;
use crate::{Error, Op, Value};

/// A handle to a queue in memory, which any thread can use. A forked child has its own copy of the
/// queue.
///
/// A call can leave steps for its handle, such as a job to run. Every method returns at once, so
/// no lock is held while the host takes a step.
pub struct MemoryQueue {
    queue: Arc<Mutex<testing::MemoryQueue>>,
    agenda: Mutex<Agenda>,
}

impl MemoryQueue {
    /// Creates an empty queue. Only an eager queue asks its callers to run jobs.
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
    /// Returns the errors of the operation, and `TIMEOUT` if it would have to wait for a job.
    pub fn call(&self, now_ms: i64, op: Op) -> Result<Value, Error> {
        let Op::Recipe(call) = op else {
            return Err(Error::invalid_argument("a queue in memory has no session"));
        };
        self.at(now_ms, |queue, agenda| call.run_in_memory(queue, agenda))
    }

    /// Returns the next step of this handle as a description in JSON and a payload, or null.
    pub fn next_step(&self, now_ms: i64) -> Value {
        let step = self.at(now_ms, |queue, agenda| queue.next_step(agenda));
        step.map_or(Value::Null, |step| Value::Record(described(&step, Some(step.payload()))))
    }

    /// Starts an attempt, and returns its `Start` in JSON and its payload. Returns null if the job
    /// is no longer ready. The attempt ends with `worker_complete` or `worker_settle`.
    ///
    /// # Errors
    ///
    /// Returns `INVALID_ARGUMENT` if `job` is not an ID.
    pub fn start(&self, now_ms: i64, job: &str) -> Result<Value, Error> {
        let job = job_id(job)?;
        let started = self.at(now_ms, |queue, agenda| queue.start(agenda, &job));
        let record = |(start, payload)| Value::Record(described(&start, Some(payload)));
        Ok(started.map_or(Value::Null, record))
    }

    /// Leaves a job that is ready waiting, with `reason` in its status.
    ///
    /// # Errors
    ///
    /// Returns `INVALID_ARGUMENT` if `job` is not an ID.
    pub fn skip(&self, job: &str, reason: &str) -> Result<Value, Error> {
        let job = job_id(job)?;
        without_forks(|| lock(&self.queue).skip(&job, reason));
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
