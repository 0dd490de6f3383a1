//! Settles a worker's jobs.
//!
//! The settlements run in the background, so that they finish if the caller stops waiting. One
//! Tokio task runs all of them. It ends when the last [`Settlements`] is dropped and the last
//! settlement is done.
//!
//! The settlements that are waiting at the same moment share one multi. A settlement only gets a
//! future of its own if it needs more than that multi, or if that multi fails.
//!
//! While the worker has enough prefetched jobs, results that nothing waits for are held back for a
//! [`CommitInterval`], so that more of them share a multi.

use std::sync::{Arc, Mutex, MutexGuard};

use futures::stream::{FuturesUnordered, StreamExt};
use pinfold_client::ErrorKind::ClaimLost;
use pinfold_client::{Client, Error};
use pinfold_system::internal::lock;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, timeout_at};

use crate::base::bulk::Batches;
use crate::base::session::{ErrorClass, classify, wait_for_stop};
use crate::jobs::manage::cancellation::workflow::cancel_late_output;
use crate::jobs::settle::job_log;
use crate::jobs::settle::settlement::{Failure, HeldJob, Settlement};
use crate::jobs::worker::commit_interval::{CommitInterval, FULL_COMMIT};
use crate::jobs::worker::held_jobs::HeldJobs;
use crate::jobs::worker::table::JobTable;

/// The action that a worker takes if the server permanently rejects a settlement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnRejection {
    /// The worker keeps the job, and the caller can settle it in another way.
    Keep,
    /// The attempt fails with the rejection as its reason.
    Fail,
}

/// Whether the caller of a settlement can bear a delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    /// The caller may start no further job until the settlement is done.
    Urgent,
    /// The caller starts further jobs meanwhile.
    Patient,
}

/// The sender of a settlement's outcome.
pub(super) type Reply = oneshot::Sender<Result<(), Error>>;

/// A settlement of a job that the table has begun to settle.
#[derive(Debug)]
pub(super) struct SettlementRequest {
    pub(super) held_job: Arc<HeldJob>,
    /// The session in which the worker received the job.
    pub(super) client: Client,
    pub(super) settlement: Settlement,
    pub(super) on_rejection: OnRejection,
    pub(super) urgency: Urgency,
    pub(super) reply: Option<Reply>,
}

impl SettlementRequest {
    /// Returns `true` if neither the caller nor another job waits for this settlement. A job with a
    /// limit or with a single attempt is never ordinary.
    fn may_wait(&self) -> bool {
        let head = &self.held_job.head;
        self.urgency == Urgency::Patient
            && matches!(self.settlement, Settlement::Done(_))
            && head.is_ordinary()
            && !head.scheduling.awaited
    }
}

/// The settlements that the settler has not taken yet.
#[derive(Debug, Default)]
struct Outbox(Mutex<Vec<SettlementRequest>>);

impl Outbox {
    fn lock(&self) -> MutexGuard<'_, Vec<SettlementRequest>> {
        lock(&self.0)
    }

    /// Returns `true` if there are some settlements, which may all wait for further ones.
    fn may_wait(&self) -> bool {
        let requests = self.lock();
        (1..FULL_COMMIT).contains(&requests.len())
            && requests.iter().all(SettlementRequest::may_wait)
    }
}

/// A handle that passes settlements to the settler.
#[derive(Clone, Debug)]
pub(super) struct Settlements {
    outbox: Arc<Outbox>,
    wake: mpsc::Sender<()>,
}

impl Settlements {
    /// Adds a settlement, which waits for the next call to [`Settlements::flush`].
    pub(super) fn push(&self, request: SettlementRequest) {
        self.outbox.lock().push(request);
    }

    /// Wakes the settler if settlements are waiting.
    pub(super) fn flush(&self) {
        if !self.outbox.lock().is_empty() {
            // The channel is full if the settler has already been woken.
            let _ = self.wake.try_send(());
        }
    }

    /// Returns jobs to the queue that the table has begun to settle.
    pub(super) fn give_back(&self, jobs: Vec<(Arc<HeldJob>, Client)>) {
        self.outbox.lock().extend(jobs.into_iter().map(|(held_job, client)| SettlementRequest {
            held_job,
            client,
            settlement: Settlement::Returned,
            on_rejection: OnRejection::Keep,
            urgency: Urgency::Urgent,
            reply: None,
        }));
        self.flush();
    }
}

pub(super) struct Settler {
    pub(super) held_jobs: Arc<HeldJobs>,
    /// The client of the worker's current session.
    pub(super) current: watch::Receiver<Client>,
    pub(super) stopped: watch::Receiver<bool>,
}

impl Settler {
    /// Spawns the background task, and returns the handle that feeds it.
    pub(super) fn spawn(self) -> Settlements {
        let outbox = Arc::<Outbox>::default();
        let (wake, woken) = mpsc::channel(1);
        // The number of held jobs bounds the work of one poll. With a cooperative budget, each
        // poll would visit all ready settlements but advance only a few.
        tokio::spawn(unconstrained(self.run(Arc::clone(&outbox), woken)));
        Settlements { outbox, wake }
    }

    async fn run(self, outbox: Arc<Outbox>, mut woken: mpsc::Receiver<()>) {
        let mut batches = Batches::new();
        let mut singles = FuturesUnordered::new();
        let mut interval = CommitInterval::default();
        // The end of the interval, while the settlements in the outbox are held back.
        let mut held_until = None;
        loop {
            tokio::select! {
                biased;
                Some(()) = woken.recv() => {}
                Some(()) = self.wait_for_commit(held_until) => {}
                Some((requests, outcome)) = batches.next() => {
                    interval.on_reply(Instant::now());
                    match outcome {
                        Ok(()) => self.finish_batch(requests),
                        Err(error) => {
                            // A rejection does not say which settlements would succeed alone.
                            let doubt = (classify(&error) != ErrorClass::Rejected).then_some(error);
                            let again = |request| self.settle_alone(request, doubt.clone());
                            singles.extend(requests.into_iter().map(again));
                        }
                    }
                    continue;
                }
                Some(()) = singles.next() => continue,
                else => return,
            }

            let now = Instant::now();
            let may_wait = || outbox.may_wait() && self.held_jobs.read(JobTable::is_well_supplied);
            held_until = interval.end(now).filter(|_| may_wait());
            if held_until.is_some() {
                continue;
            }
            let requests = std::mem::take(&mut *outbox.lock());
            if !requests.is_empty() {
                interval.on_commit(now, batches.is_empty());
            }
            for request in requests {
                if let Some(request) = add_to_batch(&mut batches, request) {
                    singles.push(self.settle_alone(request, None));
                }
            }
        }
    }

    /// Waits until the settlements that are held back must be committed. Returns `None` if there
    /// are none. A stop also ends the worker's supply of jobs.
    async fn wait_for_commit(&self, held_until: Option<Instant>) -> Option<()> {
        let end = held_until?;
        let is_running_low = |table: &JobTable| !table.is_well_supplied();
        // Both outcomes end the wait.
        drop(timeout_at(end, self.held_jobs.wait_until(is_running_low)).await);
        Some(())
    }

    fn finish_batch(&self, requests: Vec<SettlementRequest>) {
        for SettlementRequest { held_job, settlement, .. } in &requests {
            job_log::settled(held_job, settlement, None);
            // A job with inputs is likely to be an input itself.
            if let Settlement::Done(result) = settlement
                && held_job.has_placeholders()
            {
                lock(&self.held_jobs.recent_results).insert(held_job, result);
            }
        }

        // The table changes first, so that a caller that has its reply finds the job gone.
        self.held_jobs.update(|table| {
            for request in &requests {
                table.finish_settlement(&request.held_job, false);
            }
        });
        // The callers may have stopped waiting.
        for reply in requests.into_iter().filter_map(|request| request.reply) {
            drop(reply.send(Ok(())));
        }
    }

    /// Settles one job. `doubt` is the error of a batch that may already have done so.
    async fn settle_alone(&self, request: SettlementRequest, doubt: Option<Error>) {
        let SettlementRequest { mut held_job, client, settlement, on_rejection, reply, .. } =
            request;
        if matches!(settlement, Settlement::Forwarded(_)) {
            Arc::make_mut(&mut held_job).on_late_output = Some(cancel_late_output);
        }
        let outcome = self.settle(&held_job, &client, &settlement, doubt).await;

        let rejection = outcome.as_ref().err().filter(|error| is_rejection(error));
        let mut is_kept = rejection.is_some();
        if on_rejection == OnRejection::Fail
            && let Some(failure) = rejection.map(failure_for)
            && !*self.stopped.borrow()
        {
            is_kept = self.fail_instead(&held_job, &client, &failure).await.is_some();
        }

        // The table changes before the reply, so that the caller can settle a kept job again.
        self.held_jobs.update(|table| table.finish_settlement(&held_job, is_kept));
        if let Some(reply) = reply {
            // The caller may have stopped waiting.
            drop(reply.send(outcome));
        }
    }

    /// Fails an attempt whose result has been rejected. Returns the error if that is rejected too.
    async fn fail_instead(
        &self,
        held_job: &HeldJob,
        client: &Client,
        failure: &Settlement,
    ) -> Option<Error> {
        self.held_jobs.update(|table| table.record_outcome(&held_job.job, failure));
        self.held_jobs.announce_failure(held_job, failure);
        let failing = Box::pin(self.settle(held_job, client, failure, None));
        failing.await.err().filter(is_rejection).inspect(|error| {
            let job = &held_job.job;
            let effect = "it is held until the worker stops";
            tracing::warn!(%error, task = %job, "cannot fail a job; {effect}");
        })
    }

    /// Settles a job, using the session in which the worker received the job.
    async fn settle(
        &self,
        held_job: &HeldJob,
        client: &Client,
        settlement: &Settlement,
        doubt: Option<Error>,
    ) -> Result<(), Error> {
        let outcome = match doubt {
            Some(error) => held_job.resume(client, settlement, error).await,
            None => held_job.settle(client, settlement).await,
        };
        let give_up = async { wait_for_stop(&mut self.stopped.clone()).await };
        match held_job.repeat_if_rejected(client, settlement, outcome, give_up).await {
            Err(error) if classify(&error) == ErrorClass::Session => match settlement {
                Settlement::Done(_) => Box::pin(self.verify(held_job, client, error)).await,
                // The master reclaims the job, which ends the attempt.
                _ => Ok(()),
            },
            outcome => outcome,
        }
    }

    /// Uses the next session to check whether a result was committed before the session of `client`
    /// ended with `error`. If the result is missing, the check also ensures that the old commit
    /// cannot succeed later.
    async fn verify(&self, held_job: &HeldJob, client: &Client, error: Error) -> Result<(), Error> {
        let mut client = client.clone();
        let mut current = self.current.clone();
        loop {
            let known = client.session().map(|session| session.id);
            let next = current.wait_for(|next| next.session().map(|session| session.id) != known);
            match next.await {
                Ok(next) => client = next.clone(),
                Err(_) => return Err(error),
            }
            match held_job.was_committed(&client).await {
                Err(error) if classify(&error) == ErrorClass::Session => {}
                outcome => return outcome,
            }
        }
    }
}

/// Adds a settlement to a batch, or returns it if it needs a future of its own.
fn add_to_batch(
    batches: &mut Batches<SettlementRequest>,
    request: SettlementRequest,
) -> Option<SettlementRequest> {
    let client = request.client.clone();
    match request.held_job.batch_ops(&client, &request.settlement) {
        Some(ops) => batches.push(&client, ops, request),
        None => Some(request),
    }
}

/// Returns `true` if the worker still holds a job whose settlement has failed with `error`.
fn is_rejection(error: &Error) -> bool {
    classify(error) == ErrorClass::Rejected && error.kind() != ClaimLost
}

/// Returns the settlement of an attempt whose result has been rejected.
pub(super) fn failure_for(rejection: &Error) -> Settlement {
    Failure::from_rejection(rejection).without_exception()
}
