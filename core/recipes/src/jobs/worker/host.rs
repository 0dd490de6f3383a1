//! The jobs that a worker holds, as a host sees them.
//!
//! A host runs handlers where the worker cannot observe them: in another language or process. It
//! therefore takes each step of an attempt itself, from the offer to the outcome. The methods of
//! [`Worker`](crate::Worker) combine the same steps.

mod declining;
mod left_work;
pub(crate) mod providing;
mod settling;
pub(crate) mod supervision;

use std::convert::identity;
use std::sync::Arc;
use std::time::Duration;

use pinfold_client::{Client, Error};
use tokio::sync::{oneshot, watch};

use crate::base::events::EventQueue;
use crate::base::guard::is_alive;
use crate::base::payload::check_size_limit;
use crate::base::session::{ErrorClass, claim_lost, classify};
use crate::jobs::layout::Layout;
use crate::jobs::model::offers::{OFFER_TIMEOUT, delivery_timeout};
use crate::jobs::record::{JobId, MAX_PROGRESS};
use crate::jobs::settle::settlement::HeldJob;
use crate::jobs::worker::assignment::{Assignment, FailedAttempt, JobRef, WorkerEvent};
use crate::jobs::worker::definitions::WorkerDefinitions;
use crate::jobs::worker::details::AttemptDetails;
use crate::jobs::worker::held_jobs::HeldJobs;
use crate::jobs::worker::settler::Settlements;
use crate::jobs::worker::start::Start;
use crate::jobs::worker::table::{Handover, JobTable};

/// How long after its revocation a handler keeps its job from starting again on the same worker.
/// A master can assign the job before it has seen the handler in the worker's registration.
const RETURN_TIMEOUT: Duration = Duration::from_secs(8);

/// A host's handle to the jobs of a worker. It does not keep the worker running.
#[derive(Debug)]
pub struct HostHandle {
    pub(super) layout: Layout,
    pub(super) id: String,
    pub(super) definitions: Arc<WorkerDefinitions>,
    pub(super) events: Arc<EventQueue<WorkerEvent>>,
    pub(super) held_jobs: Arc<HeldJobs>,
    pub(super) settlements: Settlements,
    /// The client of the worker's current session.
    pub(super) current: watch::Receiver<Client>,
}

impl HostHandle {
    /// Returns the ID of the worker.
    pub fn worker_id(&self) -> &str {
        &self.id
    }

    /// Returns the next event like [`crate::Worker::next`], except that an assignment is only an
    /// offer. Call [`HostHandle::begin`] when the handler is about to run.
    ///
    /// Each offer takes one of the worker's slots, and no offer is returned while all are taken.
    /// The slot stays taken after a revocation. It is freed when [`HostHandle::begin`] fails, when
    /// a call tries to settle the job, or by [`HostHandle::free_slot`].
    ///
    /// This method is cancel safe.
    pub async fn next_offer(&self) -> Option<WorkerEvent> {
        self.next_event(|table| table.next_offer().map(WorkerEvent::Assigned), identity).await
    }

    /// Returns the next item for a host in this process that may block. The worker starts each job
    /// itself, and the host calls [`HostHandle::admit`] for each job that it receives.
    ///
    /// This method is cancel safe.
    pub async fn next_handover(&self) -> Option<Handover> {
        self.next_event(JobTable::next_handover, Handover::Event).await
    }

    /// Answers [`Handover::Probe`].
    pub fn confirm_responsive(&self) {
        self.held_jobs.update(JobTable::on_host_response);
    }

    /// Begins a job from [`Handover::Jobs`], and describes its attempt. Call this just before
    /// the handler.
    ///
    /// Returns `None` if the worker has lost the job or has taken it back. The handler must not
    /// run then, and no [`WorkerEvent::Revoked`] follows.
    pub fn admit(&self, job: &JobId, token: i64) -> Option<Start> {
        self.update_in_batch(|table| Some(Start::of(job, token, &table.admit(job, token)?.head)))
    }

    /// Changes the table for a host, and only wakes the runtime after the last job of a batch.
    fn update_in_batch<T>(&self, update: impl FnOnce(&mut JobTable) -> T) -> T {
        let (outcome, is_busy) =
            self.held_jobs.apply(|table| (update(table), table.is_host_busy()));
        if !is_busy {
            self.held_jobs.notify_changed();
            self.settlements.flush();
        }
        outcome
    }

    pub(super) async fn next_event<T>(
        &self,
        next_job: fn(&mut JobTable) -> Option<T>,
        convert: fn(WorkerEvent) -> T,
    ) -> Option<T> {
        tokio::select! {
            biased;
            event = self.events.next() => event.map(convert),
            job = self.held_jobs.wait_for(next_job) => Some(job),
        }
    }

    /// Starts the attempt of a job from [`HostHandle::next_offer`], and waits until its handler
    /// may run, with the payload from [`HostHandle::resolved`]. Unless the assignment is ordinary,
    /// that is when the start is durable.
    ///
    /// The start is queued before this method returns its future. Starts that are queued together
    /// share one write.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the job was cancelled or has gone to another worker. The handler
    /// must not run, and no [`WorkerEvent::Revoked`] follows.
    pub fn begin(
        &self,
        held: &dyn JobRef,
    ) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        let (started, durable) = oneshot::channel();
        self.held_jobs.update(|table| table.begin(held.job(), held.token(), Some(started)));
        let layout = self.layout.clone();
        let id = self.id.clone();
        let job = held.job().clone();
        async move { durable.await.map_err(|_| not_held_error(&layout, &id, &job)) }
    }

    /// Returns an offer with the payload that its handler must receive. Call it after
    /// [`HostHandle::begin`], which inserts the results of the job's inputs.
    ///
    /// Returns `None` if the worker has lost the job. The handler must not run then.
    pub fn resolved(&self, offer: &Assignment) -> Option<Assignment> {
        self.held_jobs.read(|table| table.assignment(&offer.task, offer.token))
    }

    /// Returns `true` if a handler is still running although its job has been revoked.
    pub fn has_revoked_handlers(&self) -> bool {
        self.held_jobs.read(JobTable::has_revoked_handlers)
    }

    /// Returns `true` if the handler of an earlier attempt of `job` still has time to return. A
    /// host that cannot kill handlers then releases the job, so that the two do not overlap.
    pub fn must_wait(&self, job: &JobId) -> bool {
        let waited = self.held_jobs.read(|table| table.revoked_at(job)).map(|at| at.elapsed());
        if waited >= Some(RETURN_TIMEOUT) {
            tracing::warn!(
                task = %job,
                "a job starts again, although its stopped handler has not returned"
            );
        }
        waited.is_some_and(|waited| waited < RETURN_TIMEOUT)
    }

    /// Frees the slot of a job from [`HostHandle::next_offer`], because its handler has returned
    /// or will never run. An offer that was not started returns to the queue.
    ///
    /// Does nothing if the slot is already free.
    pub fn free_slot(&self, held: &impl JobRef) {
        self.held_jobs.update(|table| table.free_slot(held.job(), held.token()));
    }

    /// Returns the jobs whose handlers have not been called to the queue, and starts no more.
    pub(crate) fn withdraw_uncalled(&self) {
        self.held_jobs.update(JobTable::withdraw_uncalled);
    }

    /// Waits until every slot is free, including those of revoked jobs.
    pub(crate) async fn wait_for_handlers(&self) {
        self.held_jobs.wait_until(JobTable::are_slots_free).await;
    }

    /// Waits for the next failed attempt of this worker.
    ///
    /// Failures are only queued after the first call to this method. They are always logged.
    ///
    /// This method is cancel safe.
    pub async fn next_failure(&self) -> FailedAttempt {
        match self.held_jobs.failures.get_or_init(EventQueue::new).next().await {
            Some(failed) => failed,
            // The failure queue is never closed.
            None => std::future::pending().await,
        }
    }

    /// Returns `true` if the worker may continue to work on the job, judging by the local clock.
    pub fn holds(&self, held: &impl JobRef) -> bool {
        self.inspect(held, |_, client| is_alive(client)).unwrap_or(false)
    }

    /// Returns the details of a job, or `None` if the worker does not hold it.
    pub fn details(&self, held: &impl JobRef) -> Option<AttemptDetails> {
        self.inspect(held, |held_job, _| AttemptDetails::of(&held_job.head))
    }

    /// Describes the attempt of a job, or returns `None` if the worker does not hold it.
    pub fn start_of(&self, held: &impl JobRef) -> Option<Start> {
        self.inspect(held, |held_job, _| Start::of(&held_job.job, held_job.czxid, &held_job.head))
    }

    /// Calls `inspect` with a job that is held and not being settled, and with its session.
    fn inspect<T>(
        &self,
        held: &impl JobRef,
        inspect: impl FnOnce(&Arc<HeldJob>, &Client) -> T,
    ) -> Option<T> {
        self.held_jobs.read(|table| {
            let (held_job, client) = table.find(held.job(), held.token())?;
            Some(inspect(held_job, client))
        })
    }

    /// Returns how long the handler of a job may be delayed after [`HostHandle::begin`].
    ///
    /// The job's time limits run during that delay. If the handler cannot run in time, call
    /// [`HostHandle::release`], so that the job does not lose an attempt.
    pub fn delivery_timeout(&self, held: &impl JobRef) -> Duration {
        let limits = self.inspect(held, |held_job, _| held_job.head.options.timeouts);
        limits.map_or(OFFER_TIMEOUT, delivery_timeout)
    }

    /// Reports progress on a job.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Worker::progress`].
    pub async fn progress(&self, held: &impl JobRef, data: &[u8]) -> Result<(), Error> {
        let job = held.job();
        check_size_limit(format_args!("the progress of job {job}"), data, MAX_PROGRESS)?;
        let found = self.inspect(held, |held_job, client| (held_job.clone(), client.clone()));
        let (held_job, client) = found.ok_or_else(|| self.not_held_error(job))?;
        match held_job.progress(&client, data).await {
            Err(error) if classify(&error) == ErrorClass::Session => {
                Err(held_job.claim_lost_error())
            }
            outcome => outcome,
        }
    }

    pub(super) fn not_held_error(&self, job: &JobId) -> Error {
        not_held_error(&self.layout, &self.id, job)
    }
}

fn not_held_error(layout: &Layout, worker: &str, job: &JobId) -> Error {
    claim_lost(&layout.assignment(worker, job), format!("job {job} is not held by this worker"))
}
