//! The calls with which a host ends an attempt. They pass the settlement to the settler.

use bytes::Bytes;
use pinfold_client::Error;
use tokio::sync::oneshot;

use super::HostHandle;
use crate::base::payload::check_payload;
use crate::base::session::claim_lost;
use crate::jobs::record::DEFAULT_MAX_ATTEMPTS;
use crate::jobs::settle::interruption::interruption_settlement;
use crate::jobs::settle::reclaim::vanished_failure;
use crate::jobs::settle::settlement::{Failure, Settlement};
use crate::jobs::worker::assignment::JobRef;
use crate::jobs::worker::settler::{OnRejection, Reply, SettlementRequest, Urgency, failure_for};
use crate::jobs::worker::table::JobTable;

impl HostHandle {
    /// Commits a result. If it is rejected, the worker keeps the job.
    pub(in crate::jobs::worker) async fn complete(
        &self,
        held: &impl JobRef,
        result: Bytes,
    ) -> Result<(), Error> {
        self.check_result(held, &result).inspect_err(|_| self.free_slot(held))?;
        self.settle(held, Settlement::Done(result)).await
    }

    /// Commits a result. If it is rejected, the attempt fails with the rejection as its reason.
    pub(in crate::jobs::worker) async fn report(
        &self,
        held: &impl JobRef,
        result: Bytes,
        urgency: Urgency,
    ) -> Result<(), Error> {
        match self.check_result(held, &result) {
            Ok(()) => {
                self.settle_or(held, Settlement::Done(result), OnRejection::Fail, urgency).await
            }
            Err(rejection) => {
                drop(self.settle(held, failure_for(&rejection)).await);
                Err(rejection)
            }
        }
    }

    /// Starts to commit a result like [`crate::Worker::report`], for a caller that needs no
    /// outcome. If the host has further jobs to begin, their results share one write.
    pub fn report_detached(&self, held: &impl JobRef, result: Bytes) {
        let (settlement, on_rejection) = match self.check_result(held, &result) {
            Ok(()) => (Settlement::Done(result), OnRejection::Fail),
            Err(rejection) => (failure_for(&rejection), OnRejection::Keep),
        };
        self.begin_settlement(held, settlement, on_rejection, Urgency::Patient, None);
    }

    pub(in crate::jobs::worker) async fn fail(
        &self,
        held: &impl JobRef,
        failure: Failure,
        trace: String,
    ) -> Result<(), Error> {
        self.settle(held, failure.into_settlement(trace)).await
    }

    /// Returns a job to the queue without counting the attempt.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Worker::release`].
    pub async fn release(&self, held: &impl JobRef) -> Result<(), Error> {
        self.settle(held, Settlement::Declined).await
    }

    /// Releases a job whose called handler has been stopped, or fails it if it has only one
    /// attempt. `why` completes "stopped because ...".
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Worker::release`].
    pub async fn settle_stopped(&self, held: &impl JobRef, why: &str) -> Result<(), Error> {
        match self.inspect(held, |held_job, _| interruption_settlement(&held_job.head, why)) {
            Some(Settlement::Returned) => self.release(held).await,
            Some(failure) => self.settle(held, failure).await,
            // The job is lost, or the worker has interrupted it and chosen its settlement.
            None => {
                self.free_slot(held);
                Err(self.not_held_error(held.job()))
            }
        }
    }

    /// Returns `true` if the worker has stopped the job's handler because of a mark.
    pub(in crate::jobs::worker) fn is_cancelled(&self, held: &impl JobRef) -> bool {
        self.held_jobs.read(|table| table.is_cancelled(held.job(), held.token()))
    }

    /// Starts to fail each running attempt as if the worker had vanished.
    pub(crate) fn fail_running_jobs(&self) {
        for job in self.held_jobs.read(JobTable::running_jobs) {
            let failure = vanished_failure(&self.id, DEFAULT_MAX_ATTEMPTS);
            self.begin_settlement(
                &job,
                Settlement::Failed(failure),
                OnRejection::Keep,
                Urgency::Urgent,
                None,
            );
        }
    }

    fn check_result(&self, held: &impl JobRef, result: &[u8]) -> Result<(), Error> {
        let job = held.job();
        check_payload(&self.current.borrow(), format_args!("the result of job {job}"), result)
            .map_err(|error| error.with_path(self.layout.assignment(&self.id, job)))
    }

    pub(in crate::jobs::worker) async fn settle(
        &self,
        held: &impl JobRef,
        settlement: Settlement,
    ) -> Result<(), Error> {
        self.settle_or(held, settlement, OnRejection::Keep, Urgency::Urgent).await
    }

    async fn settle_or(
        &self,
        held: &impl JobRef,
        settlement: Settlement,
        on_rejection: OnRejection,
        urgency: Urgency,
    ) -> Result<(), Error> {
        let job = held.job();
        let (reply, outcome) = oneshot::channel();
        if !self.begin_settlement(held, settlement, on_rejection, urgency, Some(reply)) {
            return Err(self.not_held_error(job));
        }
        let interrupted = |_| Err(claim_lost(job.as_str(), "the runtime is shutting down"));
        outcome.await.unwrap_or_else(interrupted)
    }

    /// Frees the job's slot and starts its settlement. Returns `false` if the job is not held.
    fn begin_settlement(
        &self,
        held: &impl JobRef,
        settlement: Settlement,
        on_rejection: OnRejection,
        urgency: Urgency,
        reply: Option<Reply>,
    ) -> bool {
        let job = held.job();
        let token = held.token();
        self.update_in_batch(|table| {
            // This must precede `free_slot`, because only a job whose handler still has its slot
            // can be resumed.
            if table.has_interrupted() {
                match settlement {
                    Settlement::Done(_) | Settlement::Forwarded(_) => table.resume(job, token),
                    Settlement::Declined => table.allow_restart(job, token),
                    _ => {}
                }
            }

            let is_failure = matches!(settlement, Settlement::Failed(_));
            let excused = is_failure.then(|| table.excuse_failure(job, token)).flatten();
            let settlement = excused.unwrap_or(settlement);

            // The handler has returned, so its slot is freed even if the job has been revoked.
            table.free_slot(job, token);
            let Some((held_job, client)) = table.begin_settlement(job, token) else {
                return false;
            };

            table.record_outcome(job, &settlement);
            self.held_jobs.announce_failure(&held_job, &settlement);
            let request =
                SettlementRequest { held_job, client, settlement, on_rejection, urgency, reply };
            self.settlements.push(request);
            true
        })
    }
}
