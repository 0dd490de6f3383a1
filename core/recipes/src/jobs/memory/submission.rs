//! Submits jobs to a queue in memory.

use std::collections::VecDeque;

use bytes::Bytes;
use pinfold_client::Error;

use super::{Agenda, MemoryQueue, Step};
use crate::base::payload::MAX_PAYLOAD;
use crate::base::session::invalid_argument;
use crate::jobs::model::job_key::TaskKeys;
use crate::jobs::model::options::key_policy::{HolderStage, KeyDecision, KeyPolicy};
use crate::jobs::queue::batch::{CallOrder, JobBatch};
use crate::jobs::record::call_receipt::parent_of;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{JobHead, JobId};
use crate::jobs::submit::call_receipts::check_closed;
use crate::jobs::submit::inputs::missing_input;
use crate::jobs::submit::submission::{SubmittedJob, check_payload_of_batch, is_first_attempt};

/// A valid batch whose jobs have not all been stored.
#[derive(Debug)]
pub(super) struct PendingBatch {
    unstored: VecDeque<NewJob>,
    stored: Vec<SubmittedJob>,
    order: CallOrder,
}

#[derive(Debug)]
pub(super) struct NewJob {
    pub(super) head: JobHead,
    pub(super) payload: Bytes,
    pub(super) policy: KeyPolicy,
}

impl MemoryQueue {
    /// Accepts or rejects a batch as a whole. Its jobs are stored as the caller takes its steps.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` like [`crate::TaskQueue::submit_batch_with`].
    pub fn submit(&self, agenda: &mut Agenda, batch: JobBatch) -> Result<(), Error> {
        let JobBatch { jobs, order, .. } = batch;
        if let Some(parent) = jobs.first().and_then(|(_, options)| parent_of(&options.receipt))
            && self.closed.contains(&parent)
        {
            let is_detached = jobs.iter().all(|(_, options)| options.detached);
            check_closed(&self.layout, &parent, self.found(&parent).as_ref(), is_detached)?;
        }

        let count = jobs.len();
        let mut unstored = VecDeque::new();
        for (index, (payload, options)) in jobs.into_iter().enumerate() {
            let policy = options.key_policy()?;
            let mut head = options.head(&payload, self.now_ms, MAX_PAYLOAD)?;
            if let Some(key) = options.task_keys().and_then(|keys| self.former_key(&keys, policy)) {
                head.options.key = key;
            }
            let holder = self.holder(&head.options.key).and_then(|job| self.name_of(job));
            if let Some(holder) = &holder {
                head.options.check_key_holder(holder)?;
            }

            // A repeated submission is accepted even if its inputs have been deleted since.
            let is_repeated = self.receipts.contains_key(&head.id) || holder.is_some();
            let outputs = head.options.links.outputs();
            let is_missing = |input: &CompactId| {
                let is_enough = self.expired.contains(&input.expand()) && !outputs.contains(input);
                !is_enough && self.record(&input.expand()).is_none()
            };
            if !is_repeated && let Some(input) = head.awaited().into_iter().find(is_missing) {
                return Err(invalid_argument(missing_input(input)).with_path(self.layout.root()));
            }

            let mut expired = head.options.links.inputs();
            expired.retain(|input| self.expired.contains(&input.expand()));
            head.options.links = head.options.links.without_after(&expired);
            check_payload_of_batch(&self.layout, index, count, &payload, MAX_PAYLOAD)?;
            unstored.push_back(NewJob { head, payload, policy });
        }

        agenda.batch = Some(PendingBatch { unstored, stored: Vec::new(), order });
        Ok(())
    }

    /// Submits the next job of `batch`, or reports the IDs if none is left.
    pub(super) fn continue_batch(&mut self, agenda: &mut Agenda, mut batch: PendingBatch) {
        let Some(new) = batch.unstored.pop_front() else {
            let jobs = batch.order.job_of_each_call(batch.stored).into_iter();
            let (jobs, existed) = jobs.map(|job| (job.id.to_string(), job.existed)).unzip();
            return agenda.changes.push_back(Step::Submitted { jobs, existed });
        };
        let call = batch.order.call_of(batch.stored.len());
        let receipt = new.head.id.clone();
        let is_closed = parent_of(&receipt).is_some_and(|parent| self.closed.contains(&parent));
        let known =
            self.receipts.get(&receipt).filter(|job| !is_closed || !self.is_repeatable(job));
        let known = known.cloned().map(SubmittedJob::found);
        let job = known.unwrap_or_else(|| self.submit_one(agenda, new, Some(call)));
        if !receipt.is_empty() {
            self.receipts.insert(receipt, job.id.clone());
        }
        self.follow_dependencies(agenda);
        batch.stored.push(job);
        agenda.batch = Some(batch);
    }

    /// Applies the policy of a job's key. `call` is the job's position in the caller's batch.
    pub(super) fn submit_one(
        &mut self,
        agenda: &mut Agenda,
        new: NewJob,
        call: Option<usize>,
    ) -> SubmittedJob {
        let NewJob { mut head, payload, policy } = new;
        let key = Some(head.options.key.clone()).filter(|key| !key.is_empty());
        head.history.submitted_ms = self.now_ms;
        let holder = key.as_ref().and_then(|key| self.holder(key));
        let holder = holder.filter(|job| !self.is_repeatable(job)).cloned();
        let job = match holder.map(|job| (policy.decide(self.stage_of(&job)), job)) {
            Some((KeyDecision::Keep, job)) => return SubmittedJob::found(job),
            Some((KeyDecision::Replace, job)) => SubmittedJob::found(job),
            Some((KeyDecision::TakeOver, _)) | None => SubmittedJob::created(self.new_id()),
        };
        self.keys.extend(key.map(|key| (key, job.id.clone())));
        self.store(agenda, &job.id, &head, &payload, call);
        job
    }

    /// Returns the job that has `key`.
    pub(super) fn holder(&self, key: &str) -> Option<&JobId> {
        self.keys.get(key).filter(|job| self.jobs.contains_key(*job))
    }

    /// Returns the key under a former name of the task, if a job with it affects a submission.
    fn former_key(&self, keys: &TaskKeys, policy: KeyPolicy) -> Option<String> {
        let is_affected = |job: &JobId| {
            self.name_of(job).is_some_and(|task| keys.has_name(&task))
                && (!self.is_finished(job)
                    || policy.decide(HolderStage::Finished) == KeyDecision::Keep)
        };
        keys.former().find(|key| self.holder(key).is_some_and(is_affected)).map(str::to_owned)
    }

    fn is_repeatable(&self, job: &JobId) -> bool {
        self.dead_job(job).is_some_and(|letter| letter.head.is_repeatable())
    }

    fn stage_of(&self, holder: &JobId) -> HolderStage {
        match self.waiting_job(holder) {
            Some((head, _)) if is_first_attempt(&head) => HolderStage::Unstarted,
            _ if self.is_finished(holder) => HolderStage::Finished,
            _ => HolderStage::Started,
        }
    }

    fn new_id(&mut self) -> JobId {
        self.created += 1;
        JobId::parse(&format!("t-{:010}", self.created - 1)).expect("digits form a valid job ID")
    }

    /// Creates or replaces a waiting job. `call` is its position in the caller's batch.
    fn store(
        &mut self,
        agenda: &mut Agenda,
        job: &JobId,
        head: &JobHead,
        payload: &Bytes,
        call: Option<usize>,
    ) {
        self.write(agenda, job, self.creator.job_ops(self.layout.job(job), head, payload));
        let (payload, pending) = self.with_available_results(head, payload);
        agenda.changes.push_back(Step::Stored {
            job: job.to_string(),
            name: self.name_of(job).unwrap_or_default(),
            call,
            metadata: head.options.metadata.clone(),
            pending: pending.into_iter().map(|input| input.expand().to_string()).collect(),
            payload,
        });
    }
}
