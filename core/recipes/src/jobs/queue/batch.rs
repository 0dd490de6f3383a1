//! Batches whose calls can share a key or have receipts.

use std::collections::HashMap;

use bytes::Bytes;
use pinfold_client::Error;

use crate::base::driven::driven;
use crate::base::session::invalid_argument;
use crate::jobs::model::options::TaskOptions;
use crate::jobs::queue::TaskQueue;
use crate::jobs::record::JobId;
use crate::jobs::record::call_receipt::parent_of;
use crate::jobs::submit::submission::{SubmittedJob, check_distinct_keys};

/// The calls that an App submits together. Calls with the same key become one job.
#[derive(Debug)]
pub struct JobBatch {
    pub(crate) jobs: Vec<(Bytes, TaskOptions)>,
    pub(crate) order: CallOrder,
    /// For each job, another name under which an earlier attempt may have written its receipt.
    foreign_receipts: Vec<String>,
}

/// Relates the calls of a batch to its jobs, both by position.
#[derive(Debug, Default)]
pub(crate) struct CallOrder {
    job_of_call: Vec<usize>,
    /// The call whose payload and options each job has.
    call_of_job: Vec<usize>,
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
        let mut jobs: Vec<(Bytes, TaskOptions)> = Vec::with_capacity(calls.len());
        let mut order = CallOrder::default();
        let mut job_of_key = HashMap::new();
        for (call, (payload, options)) in calls.into_iter().enumerate() {
            let next = jobs.len();
            let job =
                options.key.clone().map_or(next, |key| *job_of_key.entry(key).or_insert(next));
            order.job_of_call.push(job);
            if job == next {
                jobs.push((payload, options));
                order.call_of_job.push(call);
            } else if options.replace {
                jobs[job] = (payload, options);
                order.call_of_job[job] = call;
            } else if !options.has_same_inputs(&jobs[job].1) {
                // The payloads are equal, because every input has the same placeholder.
                return Err(invalid_argument(format!(
                    "calls {} and {} take the outputs of different jobs, but have the same key; \
                     give each job its own key",
                    order.call_of_job[job] + 1,
                    call + 1
                )));
            }
        }
        Ok(JobBatch { jobs, order, foreign_receipts: Vec::new() })
    }

    /// Gives each call a name from [`crate::internal::CallReceipts`]. A call that an earlier
    /// attempt has made under that name then returns its job, even if the job has been deleted
    /// since.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` unless there is one name for each call, all from one attempt.
    pub fn with_receipts(mut self, names: &[String]) -> Result<JobBatch, Error> {
        let parent = names.first().and_then(|name| parent_of(name));
        let calls = self.order.job_of_call.len();
        if names.len() != calls
            || names.iter().any(|name| parent.is_none() || parent_of(name) != parent)
        {
            return Err(invalid_argument(format!(
                "{calls} calls need as many receipts of one job"
            )));
        }
        for ((_, options), call) in self.jobs.iter_mut().zip(&self.order.call_of_job) {
            options.receipt.clone_from(&names[*call]);
        }
        Ok(self)
    }

    /// Gives each call a second name that is only looked up.
    pub(crate) fn with_foreign_receipts(self, names: &[String]) -> JobBatch {
        let of_jobs = self.order.call_of_job.iter().filter_map(|call| names.get(*call).cloned());
        JobBatch { foreign_receipts: of_jobs.collect(), ..self }
    }

    /// Submits the batch, and returns the job of each call.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::submit_batch_with`]. With receipts, it returns
    /// `CLAIM_LOST` if the submitting job has ended.
    pub async fn submit(self, queue: &TaskQueue) -> Result<Vec<JobId>, Error> {
        self.find_or_submit(queue).await.map(SubmittedJob::ids)
    }

    /// Submits the batch like [`JobBatch::submit`], and also returns whether each job existed.
    ///
    /// # Errors
    /// Returns the same errors as [`JobBatch::submit`].
    pub async fn find_or_submit(self, queue: &TaskQueue) -> Result<Vec<SubmittedJob>, Error> {
        let jobs = match self.jobs.first().and_then(|(_, options)| parent_of(&options.receipt)) {
            Some(parent) => {
                let (client, _) = queue.session();
                let queue = queue.clone();
                let submit = async move {
                    queue.submit_once(&parent, &self.jobs, &self.foreign_receipts).await
                };
                driven(&client, submit).await?
            }
            None => queue.find_or_submit(self.jobs).await?,
        };
        Ok(self.order.job_of_each_call(jobs))
    }
}

impl CallOrder {
    pub(crate) fn call_of(&self, job: usize) -> usize {
        self.call_of_job[job]
    }

    /// Returns the job of each call. It has existed for every call but the first with its key.
    pub(crate) fn job_of_each_call(&self, mut jobs: Vec<SubmittedJob>) -> Vec<SubmittedJob> {
        let next_call = |job: &usize| {
            let later = SubmittedJob::found(jobs[*job].id.clone());
            std::mem::replace(&mut jobs[*job], later)
        };
        self.job_of_call.iter().map(next_call).collect()
    }
}
