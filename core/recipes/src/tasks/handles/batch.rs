//! Batches whose calls can share a key or have receipts.

use std::collections::HashMap;

use bytes::Bytes;
use pinfold_client::Error;

use crate::base::driven::driven;
use crate::base::session::invalid_argument;
use crate::tasks::handles::queue::TaskQueue;
use crate::tasks::model::options::TaskOptions;
use crate::tasks::operations::submission::{SubmittedTask, check_distinct_keys};
use crate::tasks::record::TaskId;
use crate::tasks::record::call_receipt::parent_of;

/// The calls that an App submits together. Calls with the same key become one task.
#[derive(Debug)]
pub struct JobBatch {
    pub(crate) tasks: Vec<(Bytes, TaskOptions)>,
    pub(crate) order: CallOrder,
    /// For each task, another name under which an earlier attempt may have written its receipt.
    foreign_receipts: Vec<String>,
}

/// Relates the calls of a batch to its tasks, both by position.
#[derive(Debug, Default)]
pub(crate) struct CallOrder {
    task_of_call: Vec<usize>,
    /// The call whose payload and options each task has.
    call_of_task: Vec<usize>,
}

impl JobBatch {
    /// Merges the calls that share a key. As with separate submissions, the last of them counts if
    /// it sets [`TaskOptions::replace`], and otherwise the first.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if that would drop different arguments without `replace`.
    pub fn new(calls: Vec<(Bytes, TaskOptions)>) -> Result<JobBatch, Error> {
        if !calls.iter().any(|(_, options)| options.replace) {
            check_distinct_keys(&calls)?;
        }
        let mut tasks: Vec<(Bytes, TaskOptions)> = Vec::with_capacity(calls.len());
        let mut order = CallOrder::default();
        let mut task_of_key = HashMap::new();
        for (call, (payload, options)) in calls.into_iter().enumerate() {
            let next = tasks.len();
            let task =
                options.key.clone().map_or(next, |key| *task_of_key.entry(key).or_insert(next));
            order.task_of_call.push(task);
            if task == next {
                tasks.push((payload, options));
                order.call_of_task.push(call);
            } else if options.replace {
                tasks[task] = (payload, options);
                order.call_of_task[task] = call;
            } else if !options.has_same_inputs(&tasks[task].1) {
                // The payloads are equal, because every input has the same placeholder.
                return Err(invalid_argument(format!(
                    "calls {} and {} take the outputs of different jobs, but have the same key; \
                     give each job its own key",
                    order.call_of_task[task] + 1,
                    call + 1
                )));
            }
        }
        Ok(JobBatch { tasks, order, foreign_receipts: Vec::new() })
    }

    /// Gives each call a name from [`crate::internal::CallReceipts`]. A call that an earlier
    /// attempt has made under that name then returns its task, even if the task has been deleted
    /// since.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` unless there is one name for each call, all from one attempt.
    pub fn with_receipts(mut self, names: &[String]) -> Result<JobBatch, Error> {
        let parent = names.first().and_then(|name| parent_of(name));
        let calls = self.order.task_of_call.len();
        if names.len() != calls
            || names.iter().any(|name| parent.is_none() || parent_of(name) != parent)
        {
            return Err(invalid_argument(format!(
                "{calls} calls need as many receipts of one task"
            )));
        }
        for ((_, options), call) in self.tasks.iter_mut().zip(&self.order.call_of_task) {
            options.receipt.clone_from(&names[*call]);
        }
        Ok(self)
    }

    /// Gives each call a second name that is only looked up.
    pub(crate) fn with_foreign_receipts(self, names: &[String]) -> JobBatch {
        let of_tasks = self.order.call_of_task.iter().filter_map(|call| names.get(*call).cloned());
        JobBatch { foreign_receipts: of_tasks.collect(), ..self }
    }

    /// Submits the batch, and returns the task of each call.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::submit_batch_with`]. With receipts, it returns
    /// `CLAIM_LOST` if the submitting task has ended.
    pub async fn submit(self, queue: &TaskQueue) -> Result<Vec<TaskId>, Error> {
        self.find_or_submit(queue).await.map(SubmittedTask::ids)
    }

    /// Submits the batch like [`JobBatch::submit`], and also returns whether each task existed.
    ///
    /// # Errors
    /// Returns the same errors as [`JobBatch::submit`].
    pub async fn find_or_submit(self, queue: &TaskQueue) -> Result<Vec<SubmittedTask>, Error> {
        let tasks = match self.tasks.first().and_then(|(_, options)| parent_of(&options.receipt)) {
            Some(parent) => {
                let (client, _) = queue.session();
                let queue = queue.clone();
                let submit = async move {
                    queue.submit_once(&parent, &self.tasks, &self.foreign_receipts).await
                };
                driven(&client, submit).await?
            }
            None => queue.find_or_submit(self.tasks).await?,
        };
        Ok(self.order.task_of_each_call(tasks))
    }
}

impl CallOrder {
    pub(crate) fn call_of(&self, task: usize) -> usize {
        self.call_of_task[task]
    }

    /// Returns the task of each call. It has existed for every call but the first with its key.
    pub(crate) fn task_of_each_call(&self, mut tasks: Vec<SubmittedTask>) -> Vec<SubmittedTask> {
        let next_call = |task: &usize| {
            let later = SubmittedTask::found(tasks[*task].id.clone());
            std::mem::replace(&mut tasks[*task], later)
        };
        self.task_of_call.iter().map(next_call).collect()
    }
}
