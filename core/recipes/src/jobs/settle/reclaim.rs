//! Reclaims a job from a worker that has vanished, missed a deadline or left an offer unstarted.
//!
//! Only an assignment whose start was recorded uses up an attempt. A missed deadline is left to a
//! live supervisor, which kills the handler before it ends the attempt.

use bytes::Bytes;
use pinfold_client::{Client, Error, MultiOp, Stat};

use crate::base::bulk;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::decode;
use crate::base::znode::none_if_unreadable;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::read::clock::now;
use crate::jobs::record::starts::StartRecord;
use crate::jobs::record::{Cause, JobHead, JobId, worker_head};
use crate::jobs::settle::job_log;
use crate::jobs::settle::marked::MarkedJob;
use crate::jobs::settle::new_dead_letter::unreadable_letter_op;
use crate::jobs::settle::settlement::{
    AttemptFailure, HeldJob, Settlement, commit_settlement, is_conflict_at,
};

/// Returns the failure to record for a job whose worker has vanished.
pub(crate) fn vanished_failure(worker: &str, max_attempts: u32) -> AttemptFailure {
    AttemptFailure::new(Cause::Vanished, format!("worker {worker} vanished"), max_attempts)
}

/// Warns that a job is revoked because it has missed a deadline.
pub(crate) fn log_missed_deadline(job: &JobId, worker: &str, reason: &str) {
    tracing::warn!(task = %job, worker, reason, "an attempt missed its deadline and is revoked");
}

/// Selects the assignments that must not be reclaimed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Keep {
    Nothing,
    /// Keeps assignments that are newer than the worker's current registration.
    Registered,
    /// Keeps assignments that were created after this czxid.
    Since(i64),
    /// Keeps assignments that have been started.
    Started,
}

/// The outcome of reclaiming an assignment.
pub(crate) enum Reclaimed {
    /// The job waits for its next attempt or has become a dead letter.
    Returned,
    /// The job had not been started, and waits for the same attempt again.
    Withdrawn,
    /// Another client has already settled the assignment.
    Gone,
    /// The assignment belongs to the worker's current registration.
    Kept,
    /// The assignment was kept because the worker has started it, or will store its outcome.
    Started,
}

/// The arguments for reclaiming one job from one worker.
pub(crate) struct Reclaim<'a> {
    pub(crate) client: &'a Client,
    pub(crate) layout: &'a Layout,
    pub(crate) worker: &'a str,
    pub(crate) job: &'a JobId,
    /// The guard operations, which run first in the multi. They make the multi fail if the caller
    /// is not allowed to reclaim the job.
    pub(crate) guard: Vec<MultiOp>,
    pub(crate) keep: Keep,
    pub(crate) failure: AttemptFailure,
}

impl Reclaim<'_> {
    /// Reclaims the job. If the assignment changes concurrently, for example because the worker
    /// reports progress, it is read again.
    ///
    /// # Errors
    /// Returns an error if the connection is lost, the session ends or the server rejects a
    /// request.
    pub(crate) async fn run(&self) -> Result<Reclaimed, Error> {
        let &Reclaim { client, layout, worker, job, .. } = self;
        let path = layout.assignment(worker, job);
        let registered =
            matches!(self.keep, Keep::Registered).then(|| client.exists(&layout.worker(worker)));
        let assigned = client.exists(&path);
        let since = match (self.keep, registered) {
            (Keep::Since(czxid), _) => Some(czxid),
            (_, Some(registered)) => registered.await?.map(|stat| stat.czxid),
            _ => None,
        };

        let Some(assigned) = none_if_unreadable(assigned.await)?.flatten() else {
            return Ok(Reclaimed::Gone);
        };
        if since.is_some_and(|since| since < assigned.czxid) {
            return Ok(Reclaimed::Kept);
        }
        if self.failure.cause == Cause::Deadline && self.is_supervised(&assigned).await? {
            return Ok(Reclaimed::Started);
        }

        loop {
            let found = none_if_unreadable(bulk::get_sized(client, &path, &assigned).await)?;
            // The job may have been assigned to the same worker again.
            let Some((data, stat)) = found.filter(|(_, stat)| stat.czxid == assigned.czxid) else {
                return Ok(Reclaimed::Gone);
            };
            // The handler has returned, so running it again would not help.
            if self.failure.cause == Cause::Deadline
                && decode::<JobHead>(&data).is_ok_and(|(head, _)| head.has_ended())
            {
                return Ok(Reclaimed::Started);
            }

            let unstarted = self.check_unstarted(&data, &stat).await?;
            if unstarted.is_none() && matches!(self.keep, Keep::Started) {
                return Ok(Reclaimed::Started);
            }
            if let Some(marked) = MarkedJob::decode(job, worker, &data, &stat) {
                if Box::pin(marked.end(client, layout, &self.guard, false)).await? {
                    return Ok(Reclaimed::Returned);
                } else {
                    continue;
                }
            }

            let mut ops = self.guard.clone();
            let is_started = unstarted.is_none();
            ops.extend(unstarted);
            let delete_at = ops.len();
            let creator = layout.creator(client).await?;
            ops.extend(self.ops(&creator, &data, &stat, is_started));
            match commit_settlement(client, layout, job, ops).await {
                Ok(_) => {
                    if self.failure.cause == Cause::Deadline {
                        log_missed_deadline(job, worker, &self.failure.reason);
                    }
                    job_log::reclaimed(job, worker, self.reason(), is_started);
                    return Ok(if is_started { Reclaimed::Returned } else { Reclaimed::Withdrawn });
                }
                // The start record or the assignment has changed. A conflict in the caller's guard
                // is returned instead.
                Err(error)
                    if (self.guard.len()..=delete_at).any(|at| is_conflict_at(&error, at)) => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn reason(&self) -> &str {
        match self.keep {
            Keep::Started => "the worker did not start the offer in time",
            _ => &self.failure.reason,
        }
    }

    /// Returns `true` if the assignment belongs to a live worker that enforces time limits itself.
    async fn is_supervised(&self, assignment: &Stat) -> Result<bool, Error> {
        let found = none_if_unreadable(self.client.get(&self.layout.worker(self.worker)).await)?;
        let found = found.filter(|(_, stat)| stat.czxid < assignment.czxid);
        Ok(found
            .and_then(|(data, _)| worker_head(&data))
            .is_some_and(|head| head.handles_marks && head.isolates))
    }

    /// Returns `None` if the assignment has been started. Otherwise, returns the operation that
    /// fails a multi if the worker records a start in the meantime.
    async fn check_unstarted(&self, data: &Bytes, stat: &Stat) -> Result<Option<MultiOp>, Error> {
        let &Reclaim { client, layout, worker, job, .. } = self;
        if !decode::<JobHead>(data).is_ok_and(|(head, _)| head.counts_from_start()) {
            return Ok(None);
        }
        let (starts, version) = StartRecord::read(client, layout, worker).await?;
        let is_started =
            starts.covers(job, stat.czxid) && !is_planted(client, Failpoint::IgnoreStartRecord);
        Ok((!is_started).then(|| MultiOp::Check { path: layout.assignments(worker), version }))
    }

    /// Returns the operations that delete the assignment and either requeue the job or create its
    /// dead letter.
    fn ops(&self, creator: &Creator, data: &Bytes, stat: &Stat, is_started: bool) -> Vec<MultiOp> {
        let &Reclaim { client, layout, worker, job, .. } = self;
        let path = layout.assignment(worker, job);
        let mut ops = vec![MultiOp::Delete { path, version: stat.version }];
        match decode::<JobHead>(data) {
            Ok((mut head, payload)) => {
                head.scheduling.ended = false;
                if !is_started && is_planted(client, Failpoint::RepeatOrdinary) {
                    head.scheduling.assignments = 0;
                }
                let settlement = if is_started {
                    let mut failure = self.failure.clone();
                    failure.reason.push_str(&format!(" during attempt {}", head.attempt));
                    // Only the workers of an App, whose jobs have names, outlast an outage.
                    if failure.cause == Cause::Vanished
                        && head.may_run_through_outage()
                        && !head.options.needs.task().is_empty()
                    {
                        failure
                            .reason
                            .push_str("; if it is only cut off, the handler may still be running");
                    }
                    Settlement::Failed(failure)
                } else {
                    Settlement::Returned
                };

                let held_job = HeldJob::new(layout, worker, job, (head, payload), stat);
                let progress = held_job.head.scheduling.has_progress;
                ops.extend(held_job.destination_ops(creator, &settlement, progress, now(client)));
            }
            Err(reason) => {
                ops.push(unreadable_letter_op(creator, client, layout, job, data, reason))
            }
        }
        ops
    }
}
