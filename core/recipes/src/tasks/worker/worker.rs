//! The worker's public handle. It receives tasks and commits their results. A commit only succeeds
//! while the worker holds the task.

pub(crate) mod declining;
pub(crate) mod details;
pub(crate) mod settling;
pub(crate) mod supervision;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, Error};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::base::events::EventQueue;
use crate::base::guard::is_alive;
use crate::base::payload::check_size_limit;
use crate::base::session::{ErrorClass, claim_lost, classify};
use crate::tasks::layout::Layout;
use crate::tasks::model::offers::{OFFER_TIMEOUT, delivery_timeout};
use crate::tasks::operations::identity::resolve_id;
use crate::tasks::operations::reclaim::vanished_failure;
use crate::tasks::operations::settlement::{AttemptFailure, Failure, HeldTask, Settlement};
use crate::tasks::record::{Cause, DEFAULT_MAX_ATTEMPTS, MAX_PROGRESS, TaskId};
use crate::tasks::worker::assignment::{
    Assignment, FailedAttempt, TaskRef, WorkerEvent, WorkerOptions,
};
use crate::tasks::worker::held_tasks::HeldTasks;
use crate::tasks::worker::prefetch::Prefetch;
use crate::tasks::worker::settler::{OnRejection, Request, Settler};
use crate::tasks::worker::table::TaskTable;
use crate::tasks::worker::worker_loop::{Demand, Intake, WorkerLoop, register};

/// The extra time that `stop_within` allows after its limit has elapsed. It uses this time to
/// return unfinished tasks to the queue.
const STOP_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// A registered worker that receives tasks from the master.
///
/// Dropping the handle stops the worker in the background.
#[derive(Debug)]
#[must_use = "the worker stops when its handle is dropped"]
pub struct Worker {
    layout: Layout,
    id: String,
    events: Arc<EventQueue<WorkerEvent>>,
    held_tasks: Arc<HeldTasks>,
    settler: mpsc::UnboundedSender<Request>,
    current: watch::Receiver<Client>,
    demand: watch::Sender<Demand>,
    /// The latest `Demand` that the worker loop has published. It tells the master whether the
    /// worker accepts new tasks.
    published: watch::Receiver<Demand>,
    stop: watch::Sender<bool>,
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
        let options = WorkerOptions { id: resolve_id(client, &options.id)?, ..options };
        let (layout, id) = (Layout::new(root), options.id.clone());
        let client = &client.living();
        let registered = register(client, &layout, &options).await?;
        let events = Arc::new(EventQueue::new());
        let held_tasks =
            Arc::new(HeldTasks::new(options.capacity, Prefetch::new(client.options())));
        let (current_tx, current) = watch::channel(client.clone());
        let (stop, stopped) = watch::channel(false);
        let (demand, demand_rx) = watch::channel(Demand::default());
        let (published_tx, published) = watch::channel(Demand::default());
        let worker_loop = WorkerLoop {
            layout: layout.clone(),
            options,
            events: Arc::clone(&events),
            held_tasks: Arc::clone(&held_tasks),
            client: client.clone(),
            current_tx,
            demand: demand_rx,
            published: published_tx,
            owns_pause_marker: AtomicBool::new(false),
        };
        let task = Some(worker_loop.spawn(registered, stopped.clone()));
        let settler =
            Settler { held_tasks: Arc::clone(&held_tasks), current: current.clone(), stopped };
        let settler = settler.spawn();
        Ok(Worker {
            layout,
            id,
            events,
            held_tasks,
            settler,
            current,
            demand,
            published,
            stop,
            task,
        })
    }

    fn not_held_error(&self, task: &TaskId) -> Error {
        not_held_error(&self.layout, &self.id, task)
    }

    /// Returns the ID of the worker, which was either configured or generated.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the next event, or `None` once the worker has stopped and all events have been
    /// received.
    ///
    /// This call starts a task's attempt before it returns [`WorkerEvent::Assigned`]. A task that
    /// the application does not ask for within [`OFFER_TIMEOUT`](crate::OFFER_TIMEOUT) goes to
    /// another worker. The task counts against the capacity until it is settled or this method has
    /// returned its revocation.
    ///
    /// This method is cancel safe.
    pub async fn next(&self) -> Option<WorkerEvent> {
        let event = self.next_event(TaskTable::next_started).await?;
        if let WorkerEvent::Revoked { task, token, .. } = &event {
            self.free_slot(&(task.clone(), *token));
        }
        Some(event)
    }

    /// Returns the next event like [`Worker::next`], except that an assignment is only an offer.
    ///
    /// Use this method instead of [`Worker::next`] if handlers run elsewhere, for example in an
    /// interpreter that can hang. Call [`Worker::begin`] when the handler is about to run.
    ///
    /// Each offer takes one of the worker's slots, and no offer is returned while all are taken.
    /// The slot stays taken after a revocation. It is freed when [`Worker::begin`] fails, when a
    /// call tries to settle the task, or by [`Worker::free_slot`].
    ///
    /// This method is cancel safe.
    #[doc(hidden)]
    pub async fn next_offer(&self) -> Option<WorkerEvent> {
        self.next_event(TaskTable::next_offer).await
    }

    async fn next_event(
        &self,
        next_task: fn(&mut TaskTable) -> Option<Assignment>,
    ) -> Option<WorkerEvent> {
        tokio::select! {
            biased;
            event = self.events.next() => event,
            task = self.held_tasks.wait_for(next_task) => Some(WorkerEvent::Assigned(task)),
        }
    }

    /// Starts the attempt of a task from [`Worker::next_offer`], and waits until the start is
    /// durable. Only then may the handler run, with the payload from [`Worker::resolved`].
    ///
    /// The start is queued before this method returns its future. Starts that are queued together
    /// share one write.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the task was cancelled or has gone to another worker. The handler
    /// must not run, and no [`WorkerEvent::Revoked`] follows.
    #[doc(hidden)]
    pub fn begin(
        &self,
        held: &dyn TaskRef,
    ) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        let (started, durable) = oneshot::channel();
        self.held_tasks.update(|table| table.begin(held.task(), held.token(), started));
        let (layout, id, task) = (self.layout.clone(), self.id.clone(), held.task().clone());
        async move { durable.await.map_err(|_| not_held_error(&layout, &id, &task)) }
    }

    /// Frees the slot of a task from [`Worker::next_offer`], because its handler has returned or
    /// will never run. An offer that was not started returns to the queue.
    ///
    /// Does nothing if the slot is already free.
    #[doc(hidden)]
    pub fn free_slot(&self, held: &impl TaskRef) {
        self.held_tasks.update(|table| table.free_slot(held.task(), held.token()));
    }

    /// Waits for the next failed attempt of this worker.
    ///
    /// Failures are only queued after the first call to this method. They are always logged.
    ///
    /// This method is cancel safe.
    #[doc(hidden)]
    pub async fn next_failure(&self) -> FailedAttempt {
        match self.held_tasks.failures.get_or_init(EventQueue::new).next().await {
            Some(failed) => failed,
            // The failure queue is never closed.
            None => std::future::pending().await,
        }
    }

    /// Returns `true` if the worker may continue to work on the task. The session is checked
    /// against the local monotonic clock, without sending a request.
    pub fn holds(&self, held: &impl TaskRef) -> bool {
        self.inspect(held, |_, client| is_alive(client)).unwrap_or(false)
    }

    /// Calls `inspect` with a task that is held and not being settled, and with its session.
    fn inspect<T>(
        &self,
        held: &impl TaskRef,
        inspect: impl FnOnce(&Arc<HeldTask>, &Client) -> T,
    ) -> Option<T> {
        self.held_tasks.read(|table| {
            let (held_task, client) = table.find(held.task(), held.token())?;
            Some(inspect(held_task, client))
        })
    }

    /// Returns how long the handler of a task may be delayed after [`Worker::begin`].
    ///
    /// The task's time limits run during that delay. If the handler cannot run in time, call
    /// [`Worker::release`], so that the task does not lose an attempt.
    #[doc(hidden)]
    pub fn delivery_timeout(&self, held: &impl TaskRef) -> Duration {
        let limits = self.inspect(held, |held_task, _| held_task.head.options.limits);
        limits.map_or(OFFER_TIMEOUT, delivery_timeout)
    }

    /// Commits the result of a task. The commit continues in the background if the future is
    /// dropped.
    ///
    /// If a quota, the servers' limit or an ACL rejects a result, a failure or a release, the
    /// worker repeats the write until it succeeds or the worker stops. The task's time limits do
    /// not apply meanwhile. Only the denied result of an unnamed task fails with `NO_AUTH`.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the task has been reassigned or this worker does not hold it. The
    /// result has not been committed, unless the error's outcome is `MaybeApplied`. That outcome
    /// means that the reply was lost and the task was forgotten before the worker could check.
    ///
    /// Returns `INVALID_ARGUMENT` if the result exceeds [`crate::max_payload`] bytes. The worker
    /// still holds the task.
    pub async fn complete(&self, held: &impl TaskRef, result: Bytes) -> Result<(), Error> {
        self.check_result(held, &result).inspect_err(|_| self.free_slot(held))?;
        self.settle(held, Settlement::Done(result)).await
    }

    /// Fails the current attempt of a task.
    ///
    /// The task is retried after a delay that grows with each attempt. If this was the last attempt
    /// or the failure is not retryable, the task becomes a dead letter with the failure's reason.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` under the same conditions as [`Worker::complete`].
    pub async fn fail(
        &self,
        held: &impl TaskRef,
        failure: impl Into<Failure>,
    ) -> Result<(), Error> {
        self.fail_traced(held, failure, "").await
    }

    /// Fails the current attempt like [`Worker::fail`], and records a stack trace in the log and in
    /// the dead letter.
    ///
    /// # Errors
    /// Returns the same errors as [`Worker::fail`].
    pub async fn fail_traced(
        &self,
        held: &impl TaskRef,
        failure: impl Into<Failure>,
        trace: impl Into<String>,
    ) -> Result<(), Error> {
        self.settle(held, failure.into().into_settlement(trace.into())).await
    }

    /// Fails the current attempt like [`Worker::fail_traced`], and delays the next attempt by
    /// `delay` instead of the task's backoff.
    ///
    /// The attempt counts, so the task becomes a dead letter if it was the last one. The master
    /// does not avoid this worker for the next attempt.
    ///
    /// # Errors
    /// Returns the same errors as [`Worker::fail`].
    pub async fn retry_after(
        &self,
        held: &impl TaskRef,
        delay: Duration,
        reason: impl Into<String>,
        trace: impl Into<String>,
    ) -> Result<(), Error> {
        let delay_ms = Some(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX));
        let failure = AttemptFailure::new(Cause::Failed, reason.into(), DEFAULT_MAX_ATTEMPTS);
        let failure = AttemptFailure { trace: trace.into(), delay_ms, ..failure };
        self.settle(held, Settlement::Failed(failure)).await
    }

    /// Returns a task to the queue without counting the attempt. The master assigns it to a
    /// different worker if one is available.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` under the same conditions as [`Worker::complete`].
    pub async fn release(&self, held: &impl TaskRef) -> Result<(), Error> {
        self.settle(held, Settlement::Declined).await
    }

    /// Reports progress on a task.
    ///
    /// The report resets the task's heartbeat deadline, and clients receive it through
    /// [`crate::TaskQueue::progress`].
    ///
    /// Reports are coalesced. A report that is still waiting is replaced by a newer one, and is
    /// discarded when the task is settled. The call waits for its write, unless the task reports
    /// more than ten times per second after a burst of 16 reports.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the worker has lost the task, in which case it must stop working on
    /// it. Returns `INVALID_ARGUMENT` if `data` exceeds [`MAX_PROGRESS`] bytes.
    pub async fn progress(&self, held: &impl TaskRef, data: &[u8]) -> Result<(), Error> {
        let task = held.task();
        check_size_limit(format_args!("the progress of task {task}"), data, MAX_PROGRESS)?;
        let found = self.inspect(held, |held_task, client| (held_task.clone(), client.clone()));
        let (held_task, client) = found.ok_or_else(|| self.not_held_error(task))?;
        match held_task.progress(&client, data).await {
            Err(error) if classify(&error) == ErrorClass::Session => {
                Err(held_task.claim_lost_error())
            }
            outcome => outcome,
        }
    }

    /// Stops accepting new tasks until [`Worker::resume`] is called.
    ///
    /// The worker keeps the tasks that it holds, and stays paused across sessions. When this method
    /// returns, the pause has been published to the master, but a concurrent assignment may still
    /// arrive.
    pub async fn pause(&self) {
        self.update_demand(|demand| demand.intake = Intake::Paused);
        self.wait_until_published().await;
    }

    /// Starts accepting new tasks again. Does nothing if the worker is not paused or is draining.
    pub async fn resume(&self) {
        self.update_demand(|demand| demand.intake = Intake::Open);
        self.wait_until_published().await;
    }

    /// Sets whether the application is currently able to receive new tasks.
    ///
    /// While this is `false`, the worker accepts no tasks, regardless of [`Worker::pause`] and
    /// [`Worker::resume`]. This is useful when a handler is blocking the thread that receives
    /// events.
    pub fn set_responsive(&self, is_responsive: bool) {
        self.update_demand(|demand| demand.can_receive = is_responsive);
    }

    /// An alias of [`Worker::set_responsive`].
    #[doc(hidden)]
    pub fn hears(&self, hears: bool) {
        self.set_responsive(hears);
    }

    fn update_demand(&self, change: impl FnOnce(&mut Demand)) {
        self.demand.send_if_modified(|current| {
            let mut demand = *current;
            change(&mut demand);
            let changes = demand != *current && current.intake != Intake::Leaving;
            if changes {
                *current = Demand { number: current.number + 1, ..demand };
            }
            changes
        });
    }

    /// Waits until all earlier calls to [`Worker::pause`], [`Worker::resume`] and
    /// [`Worker::set_responsive`] have been published to the master.
    pub async fn wait_until_published(&self) {
        let demand = self.demand.borrow().number;
        let mut published = self.published.clone();
        // The wait fails if the worker has stopped, in which case there is nothing left to publish.
        drop(published.wait_for(|published| published.number >= demand).await);
    }

    /// An alias of [`Worker::wait_until_published`].
    #[doc(hidden)]
    pub async fn understood(&self) {
        self.wait_until_published().await;
    }

    /// Stops accepting new tasks, and waits until all held tasks are settled and the worker has
    /// unregistered.
    ///
    /// The call also returns if the session is lost, which revokes the held tasks. Events are still
    /// delivered while the worker drains, and the event stream ends afterwards.
    pub async fn drain(&self) {
        self.demand.send_modify(|demand| {
            demand.number += 1;
            demand.intake = Intake::Leaving;
        });
        let mut current = self.current.clone();
        while current.changed().await.is_ok() {}
    }

    /// Drains the worker for at most `limit`, then stops it.
    ///
    /// While it drains, the worker accepts no new tasks and still delivers events. Tasks that are
    /// unfinished after `limit` return to the queue without counting the attempt. If the servers
    /// are unreachable, the call waits for at most one second beyond the limit.
    ///
    /// # Errors
    /// Returns the same errors as [`Worker::stop`].
    pub async fn stop_within(self, limit: Duration) -> Result<(), Error> {
        // Stop the worker whether or not draining finished in time.
        drop(timeout(limit, self.drain()).await);
        timeout(STOP_GRACE_PERIOD, self.stop()).await.unwrap_or(Ok(()))
    }

    /// Stops the worker as if it had vanished, but without waiting for its session to end.
    ///
    /// Each running task uses up its attempt. Use this method if one of them may be the reason why
    /// the application has to stop.
    ///
    /// # Errors
    /// Returns the same errors as [`Worker::stop`].
    pub async fn abandon(self) -> Result<(), Error> {
        for task in self.held_tasks.read(TaskTable::running_tasks) {
            let failure = vanished_failure(&self.id, DEFAULT_MAX_ATTEMPTS);
            self.begin_settlement(&task, Settlement::Failed(failure), OnRejection::Keep, None);
        }
        self.stop().await
    }

    /// Stops and unregisters the worker.
    ///
    /// Commits that are in progress are completed. All other tasks return to the queue without
    /// counting the attempt. The call also succeeds if the worker has already stopped because it
    /// was drained or its client was closed.
    ///
    /// # Errors
    /// If the worker had already stopped because the server rejected a request or its credentials,
    /// returns that error.
    pub async fn stop(mut self) -> Result<(), Error> {
        self.stop.send_replace(true);
        match self.task.take() {
            Some(task) => task.await.unwrap_or(Ok(())),
            None => Ok(()),
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.stop.send_replace(true);
    }
}

fn not_held_error(layout: &Layout, worker: &str, task: &TaskId) -> Error {
    claim_lost(&layout.assignment(worker, task), format!("task {task} is not held by this worker"))
}
