//! Starts an application's worker with a master candidate, and ends each when the other ends.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt, try_join};
use pinfold_client::{Client, Error, ErrorCode, ErrorKind};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::jobs::app::host::AppHost;
use crate::jobs::app::host::declarations::Declarations;
use crate::jobs::app::host::provider::Provider;
use crate::jobs::master::master::{Master, MasterOptions};
use crate::jobs::settle::interruption::WORKER_STOPS;
use crate::jobs::worker::assignment::WorkerOptions;
use crate::jobs::worker::definitions::WorkerDefinitions;
use crate::jobs::worker::worker::{Worker, drain_for};

const DEFAULT_CAPACITY: u32 = 8;
/// How long running handlers may continue after a request to stop or the failure of the master.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(8);
/// How long handlers have for their clean-up after a grace period.
const CLEANUP_TIME: Duration = Duration::from_secs(1);

/// The treatment of a handler that is still running when its worker stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stragglers {
    /// After [`CLEANUP_TIME`], its job returns to the queue.
    Abandoned,
    /// The worker keeps its job until it has returned.
    Awaited,
    /// The caller kills it.
    Killed,
}

/// Configures and starts an [`AppWorker`]. [`AppHost::worker`] returns one.
#[derive(Clone, Debug)]
#[must_use]
pub struct AppWorkerBuilder<'a> {
    app: &'a AppHost,
    id: String,
    capacity: u32,
    only: Option<Vec<String>>,
    stragglers: Stragglers,
}

impl<'a> AppWorkerBuilder<'a> {
    pub(super) fn new(app: &'a AppHost) -> Self {
        AppWorkerBuilder {
            app,
            id: String::new(),
            capacity: DEFAULT_CAPACITY,
            only: None,
            stragglers: Stragglers::Abandoned,
        }
    }

    /// Sets the ID of the worker and its master. By default, or if it is empty, one is generated.
    pub fn id(self, id: impl Into<String>) -> Self {
        AppWorkerBuilder { id: id.into(), ..self }
    }

    /// Sets the number of jobs that the worker runs at once. The default is 8.
    pub fn capacity(self, capacity: u32) -> Self {
        AppWorkerBuilder { capacity, ..self }
    }

    /// Runs only the tasks with these names. The worker still stores the schedules of all tasks.
    pub fn only(self, names: impl IntoIterator<Item: Into<String>>) -> Self {
        AppWorkerBuilder { only: Some(names.into_iter().map(Into::into).collect()), ..self }
    }

    /// Declares that the handlers run in processes that the caller can kill.
    ///
    /// The caller must then [isolate suspects](crate::internal::HostHandle::isolate_suspects), and
    /// end the handlers itself once [`AppWorker::is_draining`] returns `true`. The worker sets no
    /// limit on that drain, because a job must not return to the queue while its process lives.
    pub fn supervised(self) -> Self {
        AppWorkerBuilder { stragglers: Stragglers::Killed, ..self }
    }

    /// Makes a stopping worker keep each job until its handler has returned, without a time limit.
    pub(crate) fn wait_for_handlers(self) -> Self {
        AppWorkerBuilder { stragglers: Stragglers::Awaited, ..self }
    }

    /// Stores the application's schedules, and starts the worker and its master candidate.
    ///
    /// The worker needs a `client` of its own, because it makes the client
    /// [outlast outages](crate::internal::HostHandle::outlast_outages).
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if another running application has the name of a schedule, and
    /// the errors of [`crate::Schedules::declare_definitions`], [`Worker::start`] and
    /// [`Master::start`].
    pub fn start(self, client: &'a Client) -> BoxFuture<'a, Result<AppWorker, Error>> {
        // Without the box, each crate that awaits the future would compile it again.
        self.register(client).boxed()
    }

    async fn register(self, client: &Client) -> Result<AppWorker, Error> {
        let AppWorkerBuilder { app, id, capacity, only, stragglers } = self;
        let names = only.as_ref().unwrap_or(&app.tasks);
        let mut options =
            WorkerOptions::new(id, capacity).with_functions(names.iter().map(String::as_str));
        options.abilities.extend_from_slice(&app.abilities);
        let definitions = WorkerDefinitions::new(&app.definitions, names, app.keep_results);
        let registered = Worker::register(client, &app.root, options, Some(definitions));
        let declared = Declarations::store(app, client);
        let (declarations, worker) = if app.aliases.is_empty() {
            // No handler runs before the caller has the worker, so these two can share round trips.
            try_join(declared, registered).await?
        } else {
            // The master must not assign the jobs of a new name before it has its pause and limit.
            (declared.await?, registered.await?)
        };
        let worker = Arc::new(worker);
        if stragglers == Stragglers::Killed {
            worker.host().isolate_suspects();
        }

        let options = MasterOptions {
            retention: app.keep_results,
            dead_retention: app.keep_failed,
            max_results: app.max_results,
            ..MasterOptions::new(worker.id())
        };
        let master = Master::start(client, &app.root, options).await?;
        master.mute_job_events(true);

        let (candidacy, resigned) = oneshot::channel();
        let run = run_master(master, Arc::clone(&worker), declarations, resigned, stragglers);
        Ok(AppWorker {
            worker,
            candidacy: Some(candidacy),
            master: tokio::spawn(run),
            stragglers,
            outcome: watch::Sender::default(),
        })
    }
}

/// A running worker of an [`AppHost`], and its master candidate. Both continue across sessions.
///
/// If the worker ends, the master resigns. If the master fails, the worker drains for up to 8 s and
/// stops, and [`AppWorker::stop`] returns the error. Dropping the handle stops both in the
/// background.
#[derive(Debug)]
#[must_use = "the worker stops when its handle is dropped"]
pub struct AppWorker {
    /// The task `master` holds the only other reference.
    worker: Arc<Worker>,
    /// Ends the task `master` when it is dropped.
    candidacy: Option<oneshot::Sender<()>>,
    master: JoinHandle<Result<(), Error>>,
    stragglers: Stragglers,
    /// Tells each [`Provider`] the result of [`AppWorker::stop`].
    outcome: watch::Sender<Option<Result<(), Error>>>,
}

impl AppWorker {
    /// Returns `true` if a worker that has failed to start with `error` should try again.
    pub fn is_transient(error: &Error) -> bool {
        error.kind() == ErrorKind::NotConnected
            || error.is(ErrorCode::SessionExpired)
            || error.is(ErrorCode::ConnectionLoss)
    }

    /// Returns the worker, from which the caller receives the jobs.
    pub fn worker(&self) -> &Worker {
        &self.worker
    }

    /// Returns the handle through which the worker provides abilities.
    pub fn provider(&self) -> Provider {
        Provider {
            host: Arc::clone(self.worker.host()),
            outcome: self.outcome.subscribe(),
            awaits_handlers: self.stragglers == Stragglers::Awaited,
        }
    }

    /// Returns `true` if the worker will accept no more jobs, for example because its master has
    /// failed.
    pub fn is_draining(&self) -> bool {
        self.worker.is_draining()
    }

    /// Stops the master candidate in the background, so that another one can take over while the
    /// caller ends its handlers.
    pub fn resign(&mut self) {
        self.candidacy = None;
    }

    /// Starts no more jobs, and gives the running handlers `grace` to finish. The remaining jobs
    /// are then revoked, and their handlers have one second to return.
    ///
    /// Returns `true` if the worker has settled all jobs and has unregistered.
    pub async fn drain_within(&self, grace: Duration) -> bool {
        drain_within(&self.worker, grace, self.stragglers).await
    }

    /// Stops the master and the worker. Unfinished jobs return to the queue without using an
    /// attempt, but a job whose only attempt has begun fails. The call gives up with a warning
    /// after 2 s without a response, or after 10 s.
    ///
    /// # Errors
    /// Returns the error that had ended the worker or the master, if any.
    pub async fn stop(mut self) -> Result<(), Error> {
        self.resign();
        self.worker.request_stop();

        let give_up = self.worker.wait_to_give_up();
        let stop = async {
            let resigned = self.master.await.unwrap_or(Ok(()));
            if let Some(worker) = Arc::into_inner(self.worker) {
                worker.stop().await?;
            }
            resigned
        };
        let outcome = tokio::select! {
            biased;
            stopped = stop => stopped,
            () = give_up => Ok(()),
        };
        self.outcome.send_replace(Some(outcome.clone()));
        outcome
    }

    /// Stops like [`AppWorker::stop`], except that each running job uses up its attempt.
    ///
    /// # Errors
    /// Returns the same errors as [`AppWorker::stop`].
    pub async fn abandon(self) -> Result<(), Error> {
        self.worker.host().fail_running_jobs();
        self.stop().await
    }
}

/// Runs `master` until it resigns or `worker` ends, and maintains `declarations` meanwhile.
/// If the master fails first, stops the worker.
async fn run_master(
    master: Master,
    worker: Arc<Worker>,
    declarations: Declarations,
    mut resigned: oneshot::Receiver<()>,
    stragglers: Stragglers,
) -> Result<(), Error> {
    tokio::select! {
        biased;
        _ = &mut resigned => return master.stop().await,
        () = worker.wait_for_end() => return master.stop().await,
        () = async { while master.next().await.is_some() {} } => {}
        never = Box::pin(declarations.maintain(&worker)) => match never {},
    }
    // A master ends without an error if its client was closed, which also ends the worker.
    let Err(error) = master.stop().await else { return Ok(()) };
    tracing::error!(%error, worker = worker.id(), "the master has failed; stopping its worker");
    worker.request_drain();
    if stragglers != Stragglers::Killed {
        tokio::select! {
            _ = resigned => {}
            _ = drain_within(&worker, GRACE_PERIOD, stragglers) => worker.request_stop(),
        }
    }
    Err(error)
}

async fn drain_within(worker: &Worker, grace: Duration, stragglers: Stragglers) -> bool {
    worker.request_drain();
    worker.host().withdraw_uncalled();
    let drain = |limit| drain_for(worker, limit);
    if drain(grace).await {
        return true;
    }

    let has_interrupted = worker.host().interrupt_handlers(WORKER_STOPS);
    if stragglers != Stragglers::Awaited {
        return has_interrupted && drain(CLEANUP_TIME).await;
    }

    if timeout(CLEANUP_TIME, worker.host().wait_for_handlers()).await.is_err() {
        tracing::warn!(
            worker = worker.id(),
            "a cancelled handler has not returned; waiting for it"
        );
        worker.host().wait_for_handlers().await;
    }
    drain(CLEANUP_TIME).await
}
