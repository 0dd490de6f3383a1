//! The handle of a job that a worker has claimed without a master.

use std::future::{pending, ready};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::ErrorKind::ClaimLost;
use pinfold_client::internal::runtime_of;
use pinfold_client::{Client, Error};
use pinfold_system::internal::lock;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::base::driven::driven;
use crate::base::guard::{is_alive, wait_for_removal, wait_for_session_lapse};
use crate::base::in_transit::InTransit;
use crate::base::payload::{check_payload, check_size_limit};
use crate::base::registration::Registration;
use crate::base::session::{ErrorClass, classify, has_ended};
use crate::jobs::claim::policy::ClaimTicket;
use crate::jobs::model::deadlines::{Deadlines, Overdue};
use crate::jobs::model::offers::delivery_timeout;
use crate::jobs::read::locate::revocation_reason;
use crate::jobs::record::{Cause, DEFAULT_MAX_ATTEMPTS, JobId, MAX_PROGRESS};
use crate::jobs::settle::interruption::interruption_settlement;
use crate::jobs::settle::reclaim::{log_missed_deadline, vanished_failure};
use crate::jobs::settle::settlement::{AttemptFailure, Failure, HeldJob, Settlement};
use crate::jobs::worker::details::AttemptDetails;

/// A job that a worker has claimed.
///
/// Settle the claim with [`Claim::complete`], [`Claim::fail`], [`Claim::release`] or
/// [`Claim::leave`].
///
/// Dropping an unsettled claim fails the attempt in the background, and the attempt is counted. The
/// failure reason states that the claim was dropped, and includes the error of the last rejected
/// settlement, if any. If the failure cannot be written, the job stays assigned to the worker
/// until the session ends.
#[derive(Debug)]
#[must_use = "dropping a claim fails the attempt"]
pub struct Claim {
    /// The ID of the job.
    pub job: JobId,
    /// The payload that was submitted.
    pub payload: Bytes,
    /// The attempt number, starting at 1.
    pub attempt: u32,
    /// The name of the job's task. Empty if the job has no name.
    pub name: String,
    held_job: Arc<HeldJob>,
    client: Client,
    /// Keeps the worker registered while the claim exists.
    registration: Arc<Registration>,
    /// Whether the caller has received the claim. If this is `true`, dropping the claim uses up one
    /// of the job's attempts.
    delivered: AtomicBool,
    /// Whether the claim has been settled. We need this flag in case the caller settles the claim
    /// twice. The second call could otherwise find the first call's outcome and wrongly report
    /// success.
    settled: Arc<AtomicBool>,
    /// Set when the job has been reassigned, a deadline has passed or the session has ended.
    lost: Arc<AtomicBool>,
    /// Whether the claim has signalled its caller to stop because the session may expire.
    has_lapsed: AtomicBool,
    /// The error from the last time that the server rejected a request to settle the job. We only
    /// store the error if the job is still assigned to this worker.
    rejection: Mutex<Option<Error>>,
    /// Notifies the deadline job each time the worker reports progress.
    heartbeats: watch::Sender<()>,
    /// Tells the dispatcher when and how the claim ends.
    ticket: ClaimTicket,
    /// Keeps [`crate::TaskQueue::settled`] from returning.
    in_transit: InTransit,
}

/// Fails the attempt when one of the job's deadlines passes. Returns early if the claim is
/// dropped.
///
/// Without a master, nothing else enforces the deadlines of a claimed job.
async fn enforce_deadlines(
    client: Client,
    held_job: Arc<HeldJob>,
    settled: Arc<AtomicBool>,
    lost: Arc<AtomicBool>,
    mut heartbeats: watch::Receiver<()>,
) {
    let job = &held_job.job;
    let mut deadlines = Deadlines::default();
    let limits = held_job.head.options.timeouts.into();
    deadlines.start(job, &held_job.worker, limits, Duration::ZERO, Instant::now());
    while let Some(at) = deadlines.next_timer() {
        tokio::select! {
            () = sleep_until(at) => {}
            heartbeat = heartbeats.changed() => match heartbeat {
                Ok(()) => deadlines.heartbeat(job, -1, Instant::now()),
                Err(_) => return,
            }
        }
        let Some(Overdue { reason, .. }) = deadlines.tick(Instant::now()).pop() else { continue };
        // The time that an outcome waits for room does not count against the attempt.
        held_job.wait_for_repetition().await;
        if settled.load(Ordering::Acquire) {
            return;
        }
        // Flag the claim as lost before another worker can receive the job.
        lost.store(true, Ordering::Release);
        log_missed_deadline(job, &held_job.worker, &reason);
        let settlement =
            Settlement::Failed(AttemptFailure::new(Cause::Deadline, reason, DEFAULT_MAX_ATTEMPTS));
        if let Err(error) = held_job.settle_persistently(&client, &settlement, pending()).await
            && !has_ended(client.state())
        {
            tracing::warn!(%error, task = %job, "cannot return an overdue claim");
        }
        return;
    }
}

impl Claim {
    /// Creates the handle for a job that has just been claimed.
    ///
    /// If the handle is dropped before `deliver` is called, the job returns to the queue
    /// and the attempt is not counted.
    pub(crate) fn new(
        client: &Client,
        held_job: HeldJob,
        registration: Arc<Registration>,
        ticket: ClaimTicket,
        in_transit: InTransit,
    ) -> Claim {
        let held_job = Arc::new(held_job);
        let (heartbeats, receiver) = watch::channel(());
        let settled = Arc::default();
        let lost = Arc::default();
        runtime_of(client).spawn(enforce_deadlines(
            client.clone(),
            held_job.clone(),
            Arc::clone(&settled),
            Arc::clone(&lost),
            receiver,
        ));

        Claim {
            job: held_job.job.clone(),
            payload: held_job.payload.clone(),
            attempt: held_job.head.attempt,
            name: held_job.head.options.needs.task().to_owned(),
            held_job,
            client: client.clone(),
            registration,
            delivered: AtomicBool::new(false),
            settled,
            lost,
            has_lapsed: AtomicBool::new(false),
            rejection: Mutex::default(),
            heartbeats,
            ticket,
            in_transit,
        }
    }

    /// Flags the claim as delivered. There must be no `.await` between this call and returning the
    /// claim to the application.
    pub(crate) fn deliver(self) -> Claim {
        self.delivered.store(true, Ordering::Release);
        self
    }

    /// Returns the fencing token, which increases each time the job is assigned.
    pub fn token(&self) -> i64 {
        self.held_job.czxid
    }

    /// Returns the job's metadata, its attempt limit and its time of submission.
    pub fn details(&self) -> AttemptDetails {
        AttemptDetails::of(&self.held_job.head)
    }

    /// Returns how long the work on the job may be delayed after the claim.
    ///
    /// The job's time limits run during that delay. If the work cannot begin in time, call
    /// [`Claim::leave`], so that the job does not lose an attempt.
    pub fn delivery_timeout(&self) -> Duration {
        delivery_timeout(self.held_job.head.options.timeouts)
    }

    /// Returns `true` if the worker may continue to work on the job.
    ///
    /// This method sends no request. It checks the session against the local monotonic clock. Note
    /// that it keeps returning `true` for a revoked job until [`Claim::lost`] or a rejected call
    /// has detected the revocation.
    pub fn is_held(&self) -> bool {
        let is_alive = is_alive(&self.client);
        self.has_lapsed.fetch_or(!is_alive, Ordering::AcqRel);
        is_alive && self.is_open()
    }

    /// Returns `true` if the claim is not settled and not known to be lost.
    fn is_open(&self) -> bool {
        !self.settled.load(Ordering::Acquire) && !self.lost.load(Ordering::Acquire)
    }

    /// Replaces the return of a job with its failure, if an outage has stopped its only attempt.
    fn prevent_second_start(&self, settlement: Settlement) -> Settlement {
        let is_stopped = matches!(settlement, Settlement::Returned | Settlement::Declined)
            && self.has_lapsed.load(Ordering::Acquire)
            && self.delivered.load(Ordering::Acquire);
        if is_stopped && self.held_job.head.runs_once() {
            interruption_settlement(&self.held_job.head, "of an outage")
        } else {
            settlement
        }
    }

    /// Settles the claim, and repeats a rejected write until `give_up` completes.
    async fn settle(
        &self,
        settlement: Settlement,
        give_up: impl Future<Output = ()> + Send + 'static,
    ) -> Result<(), Error> {
        if self.settled.load(Ordering::Acquire) {
            return Err(self.held_job.claim_lost_error());
        }
        let is_lost = self.lost.load(Ordering::Acquire) && !has_ended(self.client.state());
        let settlement = self.prevent_second_start(settlement);
        self.ticket.record(&settlement);

        let client = self.client.clone();
        let held_job = self.held_job.clone();
        // We must not settle a lost claim, because another worker may hold the job. We only check
        // whether an earlier call has already committed our result.
        let write = async move {
            match settlement {
                Settlement::Done(_) if is_lost => held_job.was_committed(&client).await,
                _ if is_lost => Ok(()),
                _ => held_job.settle_persistently(&client, &settlement, give_up).await,
            }
        };
        // Progress reports and other settlements of the claim wait for this write.
        match driven(&self.client, write).await {
            Ok(()) => self.settled.store(true, Ordering::Release),
            Err(error) => return Err(self.record_error(error)),
        }
        self.ticket.end();
        Ok(())
    }

    /// Records the error of a failed settlement, and returns the error.
    ///
    /// If the server rejected the settlement, we store the error. It becomes the job's failure
    /// reason if the claim is later dropped.
    fn record_error(&self, error: Error) -> Error {
        if error.kind() == ClaimLost || classify(&error) == ErrorClass::Session {
            self.lost.store(true, Ordering::Release);
        } else {
            let mut rejection = lock(&self.rejection);
            *rejection = Some(error.clone());
        }
        error
    }

    /// Returns the settlement to apply when the claim is dropped, or `None` if the job is not
    /// held.
    fn drop_settlement(&self) -> Option<Settlement> {
        if !self.is_open() || has_ended(self.client.state()) {
            return None;
        }
        if !self.delivered.load(Ordering::Acquire) {
            return Some(Settlement::Returned);
        }
        let rejection = lock(&self.rejection);
        let reason = "the worker dropped the claim without settling it";
        let failure = match rejection.as_ref() {
            None => Failure::from(reason),
            Some(error) => {
                let failure = Failure::from_rejection(error);
                Failure { reason: format!("{reason}: {}", failure.reason), ..failure }
            }
        };
        Some(failure.without_exception())
    }

    /// Returns the job to the queue, for example when the worker shuts down.
    ///
    /// Normally, this does not count as an attempt. However, if the server rejected an earlier
    /// request to settle the job, the attempt fails with that error as its reason. This method
    /// does nothing if the claim is already settled or lost. After an outage, it can fail the job
    /// as [`Claim::release`] does.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects the request.
    pub async fn leave(self) -> Result<(), Error> {
        let was_rejected = lock(&self.rejection).is_some();
        match self.drop_settlement() {
            None => Ok(()),
            Some(settlement) if was_rejected => self.settle(settlement, ready(())).await,
            Some(_) => self.settle(Settlement::Returned, ready(())).await,
        }
    }

    /// Fails the attempt as if the worker had vanished. See [`crate::Worker::abandon`].
    ///
    /// This method does nothing if the claim is already settled or lost.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects the request.
    pub async fn abandon(self) -> Result<(), Error> {
        if self.drop_settlement().is_none() {
            return Ok(());
        }
        let failure = vanished_failure(&self.held_job.worker, DEFAULT_MAX_ATTEMPTS);
        self.settle(Settlement::Failed(failure), ready(())).await
    }

    /// Waits until work on the job must stop, and returns the cause and the reason.
    ///
    /// Work must stop when the job is cancelled, when a deadline passes, or when the session is
    /// lost or about to expire ([`Cause::Vanished`]). The future also completes after the claim is
    /// settled, with a reason that states this.
    ///
    /// This method is cancel safe.
    pub async fn lost(&self) -> (Cause, String) {
        let held_job = &self.held_job;
        let path = held_job.layout.assignment(&held_job.worker, &held_job.job);
        tokio::select! {
            reason = wait_for_session_lapse(&self.client) => {
                self.has_lapsed.store(true, Ordering::Release);
                return (Cause::Vanished, reason);
            }
            () = wait_for_removal(&self.client, &path, held_job.czxid) => {}
        }
        if self.settled.load(Ordering::Acquire) {
            return (Cause::Vanished, "the claim has been settled".to_owned());
        }
        self.lost.store(true, Ordering::Release);
        revocation_reason(&self.client, &held_job.layout, &held_job.job).await
    }

    /// Reports progress on the job. See [`crate::Worker::progress`].
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the worker has lost the job, and `INVALID_ARGUMENT` if `data`
    /// exceeds [`MAX_PROGRESS`] bytes. Also fails if the session ends.
    pub async fn progress(&self, data: &[u8]) -> Result<(), Error> {
        check_size_limit(format_args!("the progress of job {}", self.job), data, MAX_PROGRESS)?;
        if !self.is_open() {
            return Err(self.held_job.claim_lost_error());
        }
        self.held_job.progress(&self.client, data).await?;
        self.heartbeats.send_replace(());
        Ok(())
    }

    /// Commits the result of the job.
    ///
    /// Like [`crate::Worker::complete`], this method, [`Claim::fail`] and [`Claim::release`] wait
    /// while there is no room for the outcome. Drop the future to stop waiting.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the worker has lost the job. [`crate::Worker::complete`] explains
    /// the outcome of this error.
    ///
    /// Returns `INVALID_ARGUMENT` if the result exceeds [`crate::max_payload`] bytes. The claim
    /// remains valid.
    ///
    /// Also fails if the session ends. Another worker then runs the job, unless the result was
    /// committed just before the session ended.
    pub async fn complete(&self, result: Bytes) -> Result<(), Error> {
        let checked =
            check_payload(&self.client, format_args!("the result of job {}", self.job), &result);
        checked.map_err(|error| self.record_error(error.with_path(self.held_job.path())))?;
        self.settle(Settlement::Done(result), pending()).await
    }

    /// Fails the current attempt. See [`crate::Worker::fail`].
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects the request.
    pub async fn fail(&self, failure: impl Into<Failure>) -> Result<(), Error> {
        self.fail_traced(failure, "").await
    }

    /// Fails the current attempt and records a stack trace. See [`crate::Worker::fail_traced`].
    ///
    /// # Errors
    /// Returns the same errors as [`Claim::fail`].
    pub async fn fail_traced(
        &self,
        failure: impl Into<Failure>,
        trace: impl Into<String>,
    ) -> Result<(), Error> {
        self.settle(failure.into().into_settlement(trace.into()), pending()).await
    }

    /// Returns the job to the queue without counting the attempt.
    ///
    /// If [`Claim::lost`] or [`Claim::is_held`] has reported that the session may expire, a job
    /// with only one attempt fails instead, because it must not start twice.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects the request.
    pub async fn release(&self) -> Result<(), Error> {
        self.settle(Settlement::Declined, pending()).await
    }
}

/// Releases a claim whose work its worker has stopped, or fails the job if it has only one attempt.
/// `why` completes "stopped because ...".
///
/// # Errors
/// Returns the same errors as [`Claim::release`].
pub async fn settle_stopped_claim(claim: &Claim, why: &str) -> Result<(), Error> {
    match interruption_settlement(&claim.held_job.head, why) {
        Settlement::Returned => claim.release().await,
        failure => claim.settle(failure, pending()).await,
    }
}

/// Drops a claim that the application has never received. Its job returns to the queue in the
/// background, and the attempt is not counted.
pub fn drop_undelivered(claim: Claim) {
    claim.delivered.store(false, Ordering::Release);
}

impl Drop for Claim {
    fn drop(&mut self) {
        let Some(settlement) = self.drop_settlement() else { return };
        self.ticket.record(&settlement);
        let held_job = self.held_job.clone();
        let client = self.client.clone();
        let registration = Arc::clone(&self.registration);
        let in_transit = self.in_transit.clone();
        // A runtime that is shutting down never runs this future. In that case, the job is
        // reclaimed after the session ends.
        runtime_of(&self.client).spawn(async move {
            // `TaskQueue::settled` does not wait for a write that has to be repeated.
            let never = async {
                drop(in_transit);
                pending().await
            };
            if let Err(error) = held_job.settle_persistently(&client, &settlement, never).await {
                let job = &held_job.job;
                tracing::warn!(%error, task = %job, "cannot settle a dropped claim");
            }
            drop(registration);
        });
    }
}
