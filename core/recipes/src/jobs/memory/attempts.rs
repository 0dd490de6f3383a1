//! Starts and settles the attempts of a queue in memory.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Serialize;

use super::{Agenda, MemoryQueue};
use crate::base::payload::{MAX_PAYLOAD, check_size_limit, decode};
use crate::internal::HandlerOutcome;
use crate::jobs::read::locate::Location;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{JobHead, JobId, assigned_head};
use crate::jobs::settle::payload::Unresolved;
use crate::jobs::settle::payload::end_of_replaced;
use crate::jobs::settle::settlement::{AttemptFailure, HeldJob, Misfit, Settlement};
use crate::{AttemptDetails, Failure, JobProgress};

/// The ID of the worker that stands for all callers.
const WORKER: &str = "eager";

/// The attempt after which a job stays waiting, so that endless retries cannot hang a test.
const MAX_ATTEMPTS: u32 = 100;

/// An attempt that has started.
#[derive(Clone, Debug, Serialize)]
pub struct Attempt {
    /// The attempt number, starting at 1.
    pub attempt: u32,
    /// The fencing token, which increases each time the job is started.
    pub token: i64,
    /// The payload, with the results of the job's inputs.
    #[serde(skip)]
    pub payload: Bytes,
    /// The other details that a handler can read.
    #[serde(flatten)]
    pub details: AttemptDetails,
}

impl MemoryQueue {
    /// Starts an attempt of a job that was reported as ready.
    ///
    /// Returns `None` if another caller has since changed the job, if a later job has replaced
    /// it, or if it has failed because it cannot receive the results of its inputs.
    pub fn start(&mut self, agenda: &mut Agenda, job: &JobId) -> Option<Attempt> {
        if !self.can_start(job) {
            return None;
        }
        let (head, payload) = self.waiting_job(job)?;
        let head = assigned_head(&head, self.now_ms);
        let path = self.layout.assignment(WORKER, job);
        self.write(agenda, job, self.creator.assignment_ops(path, &head, &payload));
        let token = self.jobs.get(job)?.token;
        let details = AttemptDetails::of(&head);
        let holder = self.holder(&head.options.key);
        if head.may_be_replaced() && holder != Some(job) {
            let settlement = end_of_replaced(holder);
            self.settle(agenda, job, token, &settlement);
            return None;
        }
        match self.with_results(&head, &payload) {
            Ok(payload) => Some(Attempt { attempt: head.attempt, token, payload, details }),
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
        let settlement = match outcome {
            HandlerOutcome::Done(result) => {
                let what = format_args!("the result of job {job}");
                match check_size_limit(what, &result, MAX_PAYLOAD) {
                    Ok(()) => Settlement::Done(result),
                    Err(error) => Failure::from_rejection(&error).without_exception(),
                }
            }
            HandlerOutcome::Forwarded(other) => CompactId::of(&other).map_or_else(
                || Failure::fatal(format!("invalid output {other}")).without_exception(),
                Settlement::Forwarded,
            ),
            HandlerOutcome::Failed { failure, trace, error_type, .. } => {
                // The next attempt is due at once.
                let delay_ms = Some(0);
                Settlement::Failed(AttemptFailure { trace, error_type, delay_ms, ..failure.into() })
            }
            HandlerOutcome::GivenBack => Settlement::Declined,
            // No other worker could accept the original payload.
            HandlerOutcome::Declined { fallback: Some(payload), .. } => {
                let declined_by = BTreeMap::new();
                let payload = Some(payload);
                Settlement::Unfit(Box::new(Misfit { declined_by, payload, is_delayed: false }))
            }
            HandlerOutcome::Declined { reason, fallback: None } => {
                Failure::fatal(reason).into_settlement(String::new())
            }
        };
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
