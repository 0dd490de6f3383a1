//! Starts and settles the attempts of a queue in memory.

use bytes::Bytes;

use super::{Agenda, MemoryQueue};
use crate::base::payload::{MAX_PAYLOAD, check_size_limit, decode};
use crate::internal::{HandlerOutcome, Start};
use crate::jobs::read::locate::Location;
use crate::jobs::record::{JobHead, JobId, assigned_head};
use crate::jobs::settle::payload::Unresolved;
use crate::jobs::settle::payload::end_of_replaced;
use crate::jobs::settle::settlement::{HeldJob, Settlement};
use crate::{Failure, JobProgress};

/// The ID of the worker that stands for all callers.
const WORKER: &str = "eager";

/// The attempt after which a job stays waiting, so that endless retries cannot hang a test.
const MAX_ATTEMPTS: u32 = 100;

impl MemoryQueue {
    /// Starts an attempt of a job that was reported as ready. The payload that it returns has the
    /// results of the job's inputs.
    ///
    /// Returns `None` if another caller has since changed the job, if a later job has replaced
    /// it, or if it has failed because it cannot receive the results of its inputs.
    pub fn start(&mut self, agenda: &mut Agenda, job: &JobId) -> Option<(Start, Bytes)> {
        if !self.can_start(job) {
            return None;
        }
        let (head, payload) = self.waiting_job(job)?;
        let head = assigned_head(&head, self.now_ms);
        let path = self.layout.assignment(WORKER, job);
        self.write(agenda, job, self.creator.assignment_ops(path, &head, &payload));
        let token = self.jobs.get(job)?.token;
        let holder = self.holder(&head.options.key);
        if head.may_be_replaced() && holder != Some(job) {
            let settlement = end_of_replaced(holder);
            self.settle(agenda, job, token, &settlement);
            return None;
        }
        match self.with_results(&head, &payload) {
            Ok(payload) => Some((Start::of(job, token, &head), payload)),
            Err(Unresolved::Ended(settlement)) => {
                self.settle(agenda, job, token, &settlement);
                None
            }
            Err(Unresolved::Interrupted(_)) => None,
        }
    }

    /// Leaves a job that was reported as ready waiting, with `reason` in its status.
    pub fn skip(&mut self, job: &JobId, reason: &str) {
        if let Some(entry) = self.jobs.get_mut(job) {
            entry.skipped = Some(reason.to_owned());
        }
    }

    /// Stores a progress report, unless the attempt with `token` has ended.
    pub fn report(&mut self, job: &JobId, token: i64, data: Bytes) {
        let Some(HeldJob { job, worker, head, .. }) = self.held_job(job, token) else { return };
        if let Some(entry) = self.jobs.get_mut(&job) {
            let attempt = head.attempt;
            let at_ms = self.now_ms;
            entry.progress = Some(JobProgress { job, attempt, worker, at_ms, data });
        }
    }

    /// Settles the attempt with `token`. The outcome is discarded if the job was cancelled.
    pub fn finish(
        &mut self,
        agenda: &mut Agenda,
        job: &JobId,
        token: i64,
        outcome: HandlerOutcome,
    ) {
        if let Some(output) = outcome.output() {
            self.cancel_late_output(agenda, job, output);
        }
        let mut settlement = outcome.into_settlement();
        match &mut settlement {
            Settlement::Done(result) => {
                let what = format_args!("the result of job {job}");
                if let Err(error) = check_size_limit(what, result, MAX_PAYLOAD) {
                    settlement = Failure::from_rejection(&error).without_exception();
                }
            }
            // The next attempt is due at once.
            Settlement::Failed(failure) => failure.delay_ms = Some(0),
            _ => {}
        }
        self.settle(agenda, job, token, &settlement);
    }

    fn settle(&mut self, agenda: &mut Agenda, job: &JobId, token: i64, settlement: &Settlement) {
        let Some(held) = self.held_job(job, token) else { return };
        self.write(
            agenda,
            job,
            held.destination_ops(&self.creator, settlement, false, self.now_ms),
        );
        if *settlement == Settlement::Declined {
            self.skip(job, "its handler gave it back");
        } else if agenda.ready.back() == Some(job) {
            // The next attempt precedes the caller's other jobs.
            agenda.ready.rotate_right(1);
        }
        self.follow_dependencies(agenda);
    }

    fn held_job(&self, job: &JobId, token: i64) -> Option<HeldJob> {
        let entry = self.jobs.get(job).filter(|entry| entry.token == token)?;
        let Location::Assigned { worker, data, stat } = &entry.record else { return None };
        Some(HeldJob::new(&self.layout, worker, job, decode(data).ok()?, stat))
    }

    pub(super) fn can_start(&mut self, job: &JobId) -> bool {
        let Some((head, _)) = self.waiting_job(job) else { return false };
        let is_paused = self.is_paused || self.paused_tasks.contains(head.options.needs.task());
        !is_paused && self.obstacle(job, &head).is_none() && self.track(job)
    }

    /// Returns why a waiting job does not start although a real queue would assign it.
    pub(super) fn obstacle(&self, job: &JobId, head: &JobHead) -> Option<String> {
        if !self.is_eager {
            Some("recording mode runs no jobs".to_owned())
        } else if head.attempt > MAX_ATTEMPTS {
            Some(format!("eager mode makes at most {MAX_ATTEMPTS} attempts"))
        } else {
            self.jobs.get(job)?.skipped.clone()
        }
    }
}
