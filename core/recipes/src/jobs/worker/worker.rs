//! The worker's public handle. It receives jobs and commits their results. A commit only succeeds
//! while the worker holds the job.

use std::convert::identity;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, Error};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::base::events::EventQueue;
use crate::jobs::layout::Layout;
use crate::jobs::layout::identity::resolve_id;
use crate::jobs::record::WorkerHead;
use crate::jobs::settle::job_log;
use crate::jobs::settle::settlement::Failure;
use crate::jobs::worker::assignment::{JobRef, WorkerEvent, WorkerOptions};
use crate::jobs::worker::definitions::WorkerDefinitions;
use crate::jobs::worker::details::AttemptDetails;
use crate::jobs::worker::held_jobs::HeldJobs;
use crate::jobs::worker::host::HostHandle;
use crate::jobs::worker::outcome::HandlerOutcome;
use crate::jobs::worker::prefetch::Prefetch;
use crate::jobs::worker::provisions::Provisions;
use crate::jobs::worker::returning::wait_for_return_limit;
use crate::jobs::worker::settler::{Settler, Urgency};
use crate::jobs::worker::table::JobTable;
use crate::jobs::worker::worker_loop::{Demand, Intake, WorkerLoop, register};

/// How long the return of unfinished jobs waits for each response.
const RETURN_LIMIT: Duration = Duration::from_secs(1);
/// The [`RETURN_LIMIT`] of an App's worker.
const APP_RETURN_LIMIT: Duration = Duration::from_secs(2);

/// A registered worker that receives jobs from the master.
///
/// Dropping the handle stops the worker in the background.
#[derive(Debug)]
#[must_use = "the worker stops when its handle is dropped"]
pub struct Worker {
    host: Arc<HostHandle>,
    demand: watch::Sender<Demand>,
    /// The latest `Demand` that the worker loop has published. It tells the master whether the
    /// worker accepts new jobs.
    published: watch::Receiver<Demand>,
    registered_again: Arc<Notify>,
    stop: watch::Sender<bool>,
    return_limit: Duration,
    /// Whether a drain has already waited for `return_limit` in vain, while it held no job.
    has_given_up: AtomicBool,
    task: Option<JoinHandle<Result<(), Error>>>,
}

impl Worker {
    /// Registers a worker with the queue under `root`, creating the root if it does not exist.
    ///
    /// If the ID is in use, for example because a previous process crashed, this waits until the
    /// other worker stops or its session ends. If this worker's session expires, it continues on a
    /// new session until the client is closed. If a quota or the servers are full, it waits for
    /// room to register.
    ///
    /// This function must be called from within a Tokio runtime.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the ID is not a valid znode name. Also fails if the session
    /// ends or the server rejects a request.
    pub async fn start(
        client: &Client,
        root: &str,
        options: WorkerOptions,
    ) -> Result<Worker, Error> {
        Worker::register(client, root, options, None).await
    }

    /// Starts a worker like [`Worker::start`]. The worker of an App has `definitions`, and
    /// [outlasts outages](HostHandle::outlast_outages), which even its first registration shows.
    pub(crate) async fn register(
        client: &Client,
        root: &str,
        options: WorkerOptions,
        definitions: Option<WorkerDefinitions>,
    ) -> Result<Worker, Error> {
        let is_for_app = definitions.is_some();
        let definitions = Arc::new(definitions.unwrap_or_default());
        let options = WorkerOptions { id: resolve_id(client, &options.id)?, ..options };
        let layout = Layout::new(root);
        let id = options.id.clone();
        let client = &client.living();
        let head = WorkerHead {
            handles_marks: is_for_app,
            definitions: definitions.published.clone(),
            ..options.head(options.capacity)
        };
        let registered = register(client, &layout, &id, &head).await?;

        let events = Arc::new(EventQueue::new());
        let held_jobs = Arc::new(HeldJobs::new(options.capacity, Prefetch::new(client.options())));
        if is_for_app {
            held_jobs.apply(|table| *table.provisions_mut() = Provisions::new(&options.abilities));
        }
        let (current_tx, current) = watch::channel(client.clone());
        let (stop, stopped) = watch::channel(false);
        let demand = watch::Sender::new(Demand::default());
        let (published_tx, published) = watch::channel(Demand::default());
        let registered_again = Arc::<Notify>::default();

        let settler = Settler {
            held_jobs: Arc::clone(&held_jobs),
            current: current.clone(),
            stopped: stopped.clone(),
        };
        let settlements = settler.spawn();
        let worker_loop = WorkerLoop {
            layout: layout.clone(),
            options,
            definitions: Arc::clone(&definitions),
            events: Arc::clone(&events),
            held_jobs: Arc::clone(&held_jobs),
            settlements: settlements.clone(),
            client: client.clone(),
            current_tx,
            demand: demand.clone(),
            published: published_tx,
            registered_again: Arc::clone(&registered_again),
            owns_pause_marker: AtomicBool::new(false),
            has_own_master: is_for_app,
        };

        let host = Arc::new(HostHandle {
            layout,
            id,
            definitions,
            events,
            held_jobs,
            settlements,
            current,
        });
        if is_for_app {
            host.outlast_outages();
        }
        let task = Some(worker_loop.spawn(registered, stopped));
        let return_limit = if is_for_app { APP_RETURN_LIMIT } else { RETURN_LIMIT };
        Ok(Worker {
            host,
            demand,
            published,
            registered_again,
            stop,
            return_limit,
            has_given_up: AtomicBool::new(false),
            task,
        })
    }

    /// Returns the handle with which a host runs the worker's jobs outside this runtime.
    #[doc(hidden)]
    pub fn host(&self) -> &Arc<HostHandle> {
        &self.host
    }

    /// Returns the ID of the worker, which was either configured or generated.
    pub fn id(&self) -> &str {
        &self.host.id
    }

    /// Returns the next event, or `None` once the worker has stopped and all events have been
    /// received.
    ///
    /// This call starts a job's attempt before it returns [`WorkerEvent::Assigned`]. A job that
    /// the application does not ask for within 3 seconds goes to another worker. The job counts
    /// against the capacity until it is settled or this method has returned its revocation.
    ///
    /// This method is cancel safe.
    pub async fn next(&self) -> Option<WorkerEvent> {
        let event = self
            .host
            .next_event(|table| table.next_started().map(WorkerEvent::Assigned), identity)
            .await?;
        match &event {
            WorkerEvent::Assigned(assignment) => {
                job_log::started(
                    &assignment.task,
                    self.host.worker_id(),
                    "the application has taken it",
                );
            }
            WorkerEvent::Revoked { task: job, token, .. } => {
                self.host.free_slot(&(job.clone(), *token))
            }
            WorkerEvent::SessionLost | WorkerEvent::SessionRenewed => {}
        }
        Some(event)
    }

    /// Returns `true` if the worker may continue to work on the job. The session is checked
    /// against the local monotonic clock, without sending a request.
    pub fn holds(&self, held: &impl JobRef) -> bool {
        self.host.holds(held)
    }

    /// Returns the details of a job, or `None` if the worker does not hold it.
    pub fn details(&self, held: &impl JobRef) -> Option<AttemptDetails> {
        self.host.details(held)
    }

    /// Commits the result of a job. The commit continues in the background if the future is
    /// dropped.
    ///
    /// If a quota, the servers' limit or an ACL rejects a result, a failure or a release, the
    /// worker repeats the write until it succeeds or the worker stops. The job's time limits do
    /// not apply meanwhile. Only the denied result of an unnamed job fails with `NO_AUTH`.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the job has been reassigned or this worker does not hold it. The
    /// result has not been committed, unless the error's outcome is `MaybeApplied`. That outcome
    /// means that the reply was lost and the job was forgotten before the worker could check.
    ///
    /// Returns `INVALID_ARGUMENT` if the result exceeds [`crate::max_payload`] bytes. The worker
    /// still holds the job.
    pub async fn complete(&self, held: &impl JobRef, result: Bytes) -> Result<(), Error> {
        self.host.complete(held, result).await
    }

    /// Completes or fails a job, depending on `outcome`.
    ///
    /// If [`Worker::complete`] rejects the result, for example because of its size, the attempt
    /// fails with the rejection as its reason.
    ///
    /// # Errors
    /// Returns the same errors as [`Worker::complete`] and [`Worker::fail`]. After `CLAIM_LOST`,
    /// another worker runs the job.
    pub async fn report(
        &self,
        held: impl JobRef,
        outcome: Result<Bytes, Failure>,
    ) -> Result<(), Error> {
        match outcome {
            Ok(result) => self.host.report(&held, result, Urgency::Urgent).await,
            Err(failure) => self.fail(&held, failure).await,
        }
    }

    /// Fails the current attempt of a job.
    ///
    /// The job is retried after a delay that grows with each attempt. If this was the last attempt
    /// or the failure is not retryable, the job becomes a dead letter with the failure's reason.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` under the same conditions as [`Worker::complete`].
    pub async fn fail(&self, held: &impl JobRef, failure: impl Into<Failure>) -> Result<(), Error> {
        self.fail_traced(held, failure, "").await
    }

    /// Fails the current attempt like [`Worker::fail`], and records a stack trace in the log and in
    /// the dead letter.
    ///
    /// # Errors
    /// Returns the same errors as [`Worker::fail`].
    pub async fn fail_traced(
        &self,
        held: &impl JobRef,
        failure: impl Into<Failure>,
        trace: impl Into<String>,
    ) -> Result<(), Error> {
        self.host.fail(held, failure.into(), trace.into()).await
    }

    /// Fails the current attempt like [`Worker::fail_traced`], and delays the next attempt by
    /// `delay` instead of the job's backoff.
    ///
    /// The attempt counts, so the job becomes a dead letter if it was the last one. The master
    /// does not avoid this worker for the next attempt.
    ///
    /// # Errors
    /// Returns the same errors as [`Worker::fail`].
    pub async fn retry_after(
        &self,
        held: &impl JobRef,
        delay: Duration,
        reason: impl Into<String>,
        trace: impl Into<String>,
    ) -> Result<(), Error> {
        let failure = Failure::from(reason);
        let trace = trace.into();
        let delay = Some(delay);
        self.host
            .finish(held, HandlerOutcome::Failed { failure, trace, error_type: None, delay })
            .await
    }

    /// Returns a job to the queue without counting the attempt. The master assigns it to a
    /// different worker if one is available.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` under the same conditions as [`Worker::complete`].
    pub async fn release(&self, held: &impl JobRef) -> Result<(), Error> {
        self.host.release(held).await
    }

    /// Reports progress on a job.
    ///
    /// The report resets the job's heartbeat deadline, and clients receive it through
    /// [`crate::TaskQueue::progress`].
    ///
    /// Reports are coalesced. A report that is still waiting is replaced by a newer one, and is
    /// discarded when the job is settled. The call waits for its write, unless the job reports
    /// more than ten times per second after a burst of 16 reports.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the worker has lost the job, in which case it must stop working on
    /// it. Returns `INVALID_ARGUMENT` if `data` exceeds [`crate::MAX_PROGRESS`] bytes.
    pub async fn progress(&self, held: &impl JobRef, data: &[u8]) -> Result<(), Error> {
        self.host.progress(held, data).await
    }

    /// Stops accepting new jobs until [`Worker::resume`] is called.
    ///
    /// The worker keeps the jobs that it holds, and stays paused across sessions. When this method
    /// returns, the pause has been published to the master, but a concurrent assignment may still
    /// arrive.
    pub async fn pause(&self) {
        self.set_intake(Intake::Paused);
        self.wait_until_published().await;
    }

    /// Starts accepting new jobs again. Does nothing if the worker is not paused or is draining.
    pub async fn resume(&self) {
        self.set_intake(Intake::Open);
        self.wait_until_published().await;
    }

    fn set_intake(&self, intake: Intake) {
        self.demand.send_if_modified(|current| {
            let changes = current.intake != intake && current.intake != Intake::Leaving;
            if changes {
                *current = Demand { number: current.number + 1, intake };
            }
            changes
        });
    }

    /// Waits until all earlier calls to [`Worker::pause`] and [`Worker::resume`] have been
    /// published to the master.
    pub async fn wait_until_published(&self) {
        let demand = self.demand.borrow().number;
        let mut published = self.published.clone();
        // The wait fails if the worker has stopped, in which case there is nothing left to publish.
        drop(published.wait_for(|published| published.number >= demand).await);
    }

    /// Stops accepting new jobs, and waits until all held jobs are settled and the worker has
    /// unregistered.
    ///
    /// The call also returns if the session is lost, which revokes the held jobs. Events are still
    /// delivered while the worker drains, and the event stream ends afterwards.
    pub async fn drain(&self) {
        self.request_drain();
        self.wait_for_end().await;
    }

    /// Starts to [`drain`](Worker::drain) the worker, without waiting.
    pub(crate) fn request_drain(&self) {
        self.demand.send_modify(Demand::leave);
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.demand.borrow().intake == Intake::Leaving
    }

    /// Waits until the worker has registered again since the last call, and returns the client of
    /// its session.
    pub(crate) async fn wait_for_registration(&self) -> Client {
        self.registered_again.notified().await;
        self.host.current.borrow().clone()
    }

    /// Waits until the worker has ended, for any reason.
    pub(crate) fn wait_for_end(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut current = self.host.current.clone();
        async move { while current.changed().await.is_ok() {} }
    }

    /// Waits until a stop that starts now must give up, and then warns of any unconfirmed jobs.
    pub(crate) fn wait_to_give_up(&self) -> impl Future<Output = ()> + Send + use<> {
        let host = Arc::clone(&self.host);
        let limit = wait_for_return_limit(host.current.borrow().clone(), self.return_limit);
        let has_given_up = self.has_given_up.load(Ordering::Relaxed);
        async move {
            if !has_given_up {
                limit.await;
            }
            host.held_jobs.warn_if_unconfirmed(&host.id);
        }
    }

    /// Waits until a draining worker holds no job, and has given up on unregistering.
    async fn wait_to_give_up_idle(&self) {
        let held_jobs = &self.host.held_jobs;
        while !self.has_given_up.load(Ordering::Relaxed) {
            held_jobs.wait_until(JobTable::is_empty).await;
            let client = self.host.current.borrow().clone();
            tokio::select! {
                biased;
                // The master has assigned a job before it has learned of the drain.
                () = held_jobs.wait_until(|table| !table.is_empty()) => {}
                () = wait_for_return_limit(client, self.return_limit) => {
                    self.has_given_up.store(true, Ordering::Relaxed);
                }
            }
        }
    }

    /// Drains the worker for at most `limit`, then stops it.
    ///
    /// While it drains, the worker accepts no new jobs and still delivers events. Jobs that are
    /// unfinished after `limit` are settled as by [`Worker::stop`]. That takes up to 10 more
    /// seconds. If no server responds for one second, the call logs a warning and returns. A worker
    /// that holds no job gives up after that second, without waiting for `limit`.
    ///
    /// # Errors
    /// Returns the same errors as [`Worker::stop`].
    pub async fn stop_within(self, limit: Duration) -> Result<(), Error> {
        // Stop the worker whether or not draining finished in time.
        drain_for(&self, limit).await;
        let give_up = self.wait_to_give_up();
        tokio::select! {
            biased;
            stopped = self.stop() => stopped,
            () = give_up => Ok(()),
        }
    }

    /// Stops the worker as if it had vanished, but without waiting for its session to end.
    ///
    /// Each running job uses up its attempt. Use this method if one of them may be the reason why
    /// the application has to stop.
    ///
    /// # Errors
    /// Returns the same errors as [`Worker::stop`].
    pub async fn abandon(self) -> Result<(), Error> {
        self.host.fail_running_jobs();
        self.stop().await
    }

    /// Stops and unregisters the worker.
    ///
    /// Commits that are in progress are completed. All other jobs return to the queue without
    /// counting the attempt, except that a job whose only attempt has begun fails. The call also
    /// succeeds if the worker has already stopped because it was drained or its client was closed.
    ///
    /// # Errors
    /// If the worker had already stopped because the server rejected a request or its credentials,
    /// returns that error.
    pub async fn stop(mut self) -> Result<(), Error> {
        self.request_stop();
        match self.task.take() {
            Some(task) => task.await.unwrap_or(Ok(())),
            None => Ok(()),
        }
    }

    /// Starts to [`stop`](Worker::stop) the worker, without waiting.
    pub(crate) fn request_stop(&self) {
        self.stop.send_replace(true);
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.request_stop();
    }
}

/// Drains a worker for at most `limit`, and returns `true` if it has ended.
///
/// The time is meant for its jobs and their outcomes. Once it holds none, the drain gives up
/// within the limits of [`Worker::stop_within`], and the stop that follows does not wait again.
pub async fn drain_for(worker: &Worker, limit: Duration) -> bool {
    tokio::select! {
        biased;
        drained = timeout(limit, worker.drain()) => drained.is_ok(),
        () = worker.wait_to_give_up_idle() => false,
    }
}

/// Waits until a worker that is about to be stopped has ended, within the limits of
/// [`Worker::stop_within`]. The future outlives the worker's handle.
pub fn wait_for_return(worker: &Worker) -> impl Future<Output = ()> + Send + use<> {
    let ended = worker.wait_for_end();
    let give_up = worker.wait_to_give_up();
    async {
        tokio::select! {
            biased;
            () = ended => {}
            () = give_up => {}
        }
    }
}
