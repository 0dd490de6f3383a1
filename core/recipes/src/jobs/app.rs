//! Background jobs with typed arguments and results.
//!
//! A [`Task`] names a function and its types. [`App::submit`] creates a [`Job`] of a task, and
//! [`App::work`] runs jobs with [`Handlers`]. Arguments and results are JSON, so the other side can
//! be an App in Python, Node, C or C++.
//!
//! ```
//! use pinfold_recipes::app::{App, Handlers, Task};
//!
//! const ADD: Task<(i64, i64), i64> = Task::new("add");
//!
//! # pinfold_testkit::process::remove_production_variables!();
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let server = pinfold_server::Server::start()?;
//! # let hosts = server.address();
//! let app = App::builder("/shop").hosts(hosts).build()?;
//!
//! let worker = app.clone();
//! let handlers = Handlers::new().task(ADD, async |_attempt, (x, y)| Ok(x + y));
//! tokio::spawn(async move { worker.work(handlers, 4).await });
//!
//! let first = app.submit(ADD, (1, 2)).await?;
//! let second = app.submit(ADD, (first.output(), 10)).await?;
//! assert_eq!(second.result().await?, 13);
//! # Ok(())
//! # }
//! ```

mod attempt;
mod binary;
mod builder;
mod child;
pub(crate) mod failed_job;
mod finite;
mod following;
pub(crate) mod handle;
mod handlers;
pub(crate) mod host;
mod job;
mod json_text;
mod local;
pub(crate) mod origin;
mod output;
#[doc(hidden)]
pub mod protocol;
mod providing;
mod settings;
pub(crate) mod store;
mod task;
pub(crate) mod template;
mod threads;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::FutureExt;
use futures::stream::{self, Stream, StreamExt};
pub use pinfold_client::Error;
use pinfold_client::{Client, ClientBuilder, ErrorCode, ErrorKind};
use pinfold_system::internal::StopRequests;
use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

pub use self::attempt::{Attempt, AttemptError};
pub use self::binary::Binary;
pub use self::builder::AppBuilder;
use self::handle::{JobHandle, parse_job_id};
pub use self::handlers::Handlers;
pub use self::job::{Job, JobInfo};
use self::origin::queue_identity;
pub use self::output::Output;
use self::output::OutputParts;
use self::protocol::AppDefinition;
use self::providing::Workers;
#[doc(hidden)]
pub use self::settings::ClientSettings;
use self::store::JobStore;
pub use self::task::{Arguments, Parameters, Task};
use crate::base::session::invalid_argument;
pub use crate::jobs::model::options::TaskOptions;
use crate::jobs::model::options::check_name;
pub use crate::jobs::model::state::JobState;
use crate::jobs::queue::TaskQueue;
use crate::jobs::queue::batch::JobBatch;
use crate::jobs::submit::submission::SubmittedJob;

/// The largest number of jobs that one worker runs at once.
const MAX_CONCURRENCY: u32 = 10_000;
/// How long to try to close a session. After that, it is left to expire.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// An application, which submits and runs the jobs of one queue.
///
/// It connects on first use, and continues in a new session if its session expires. Clones share
/// the session, which closes when the last clone and the last [`Job`] are dropped.
///
/// Every asynchronous method must be called from within a Tokio runtime, which must live as long as
/// the App is used.
#[derive(Clone)]
pub struct App(Arc<Inner>);

struct Inner {
    /// The settings that a worker needs, without any tasks.
    definition: AppDefinition,
    client_builder: ClientBuilder,
    /// How long running handlers may continue after a request to stop.
    grace: Duration,
    /// Holds `None` if the App was closed before its first use.
    connection: OnceLock<Option<(Client, TaskQueue)>>,
    workers: Workers,
}

impl App {
    /// Creates an application with the default options, whose queue is under `root`.
    ///
    /// The servers are those in `PINFOLD_HOSTS`, or `127.0.0.1:2181`. Credentials come from
    /// `PINFOLD_AUTH`, `PINFOLD_TLS_*` and `PINFOLD_SASL_*`.
    ///
    /// # Errors
    /// Returns the same errors as [`AppBuilder::build`].
    pub fn new(root: impl Into<String>) -> Result<App, Error> {
        App::builder(root).build()
    }

    /// Returns a builder for an application whose queue is under `root`.
    pub fn builder(root: impl Into<String>) -> AppBuilder {
        AppBuilder::new(root.into())
    }

    /// Submits a job with the default options, and returns once the servers have stored it.
    ///
    /// # Errors
    /// Returns the same errors as [`App::submit_with`].
    pub async fn submit<P, R>(
        &self,
        task: Task<P, R>,
        arguments: impl Arguments<P>,
    ) -> Result<Job<R>, Error> {
        self.submit_with(task, arguments, TaskOptions::new()).await
    }

    /// Submits a job, and returns once the servers have stored it. A lost reply never causes a
    /// duplicate. If the arguments contain the [output](Job::output) of other jobs, the job waits
    /// for those.
    ///
    /// A [key](TaskOptions::key) only applies among the jobs of `task`.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if JSON cannot represent an argument, if an output belongs to
    /// another queue, or if `options` has inputs or another name. Also returns the errors of
    /// [`TaskQueue::submit_with`].
    pub async fn submit_with<P, R>(
        &self,
        task: Task<P, R>,
        arguments: impl Arguments<P>,
        options: TaskOptions,
    ) -> Result<Job<R>, Error> {
        self.submit_by_name(task.name(), arguments.into_array(), options).await.map(Job::cast)
    }

    /// Submits one job for each pair of arguments and options, in batches, and returns the jobs in
    /// order. All calls are checked before anything is sent. With a key for each job, the call is
    /// safe to repeat.
    ///
    /// # Errors
    /// Returns the same errors as [`App::submit_with`], and `INVALID_ARGUMENT` if calls with
    /// different arguments have the same key without [`TaskOptions::replace`]. If the outcome of
    /// the error is `MaybeApplied`, some of the jobs may exist.
    pub async fn submit_many<P, R>(
        &self,
        task: Task<P, R>,
        calls: impl IntoIterator<Item = (impl Arguments<P>, TaskOptions)>,
    ) -> Result<Vec<Job<R>>, Error> {
        let calls = calls.into_iter().map(|(arguments, options)| (arguments.into_array(), options));
        let jobs = self.submit_many_by_name(task.name(), calls.collect()).await?;
        Ok(jobs.into_iter().map(Job::cast).collect())
    }

    /// Submits a job whose `arguments` are a JSON array.
    #[doc(hidden)]
    pub async fn submit_by_name(
        &self,
        name: &str,
        arguments: Output<Value>,
        options: TaskOptions,
    ) -> Result<Job<Value>, Error> {
        Ok(self.submit_many_by_name(name, vec![(arguments, options)]).await?.remove(0))
    }

    /// Submits jobs whose arguments are JSON arrays.
    #[doc(hidden)]
    pub async fn submit_many_by_name(
        &self,
        name: &str,
        calls: Vec<(Output<Value>, TaskOptions)>,
    ) -> Result<Vec<Job<Value>>, Error> {
        check_name(name)?;
        let jobs =
            calls.into_iter().map(|(arguments, options)| self.prepare(name, arguments, options));
        let batch = JobBatch::new(jobs.collect::<Result<_, _>>()?)?;
        let jobs = batch.find_or_submit(self.queue()?).boxed().await?;
        Ok(jobs.into_iter().map(|job| Job::untyped(self.clone(), job)).collect())
    }

    /// Returns the payload and the stored options of one call.
    fn prepare(
        &self,
        name: &str,
        arguments: Output<Value>,
        options: TaskOptions,
    ) -> Result<(Bytes, TaskOptions), Error> {
        let invalid = |problem| invalid_argument(format!("task {name}: {problem}"));
        if let Some(other) = options.name.as_deref().filter(|other| *other != name) {
            return Err(invalid(format!("the option name is {other:?}; leave it unset")));
        }
        if !options.inputs.is_empty() {
            return Err(invalid("pass each input as an argument, not as an option".to_owned()));
        }
        let OutputParts { json, inputs } = arguments.into_parts(self).map_err(invalid)?;
        let inputs = inputs.into_iter().map(|(pointer, job)| (format!("/args{pointer}"), job));
        let options = options.name(name).with_job_key(name).inputs(inputs);
        Ok((format!(r#"{{"args":{json}}}"#).into(), options))
    }

    /// Finds the job of `task` that has this ID, for example in another process.
    ///
    /// IDs can be guessed, so check who owns a job before you show or cancel it for a user.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the ID is malformed, and `NO_NODE` if the job does not exist
    /// or belongs to another task. Also fails if no server responds.
    pub async fn job<P, R>(&self, task: Task<P, R>, id: &str) -> Result<Job<R>, Error> {
        let id = parse_job_id(id)?;
        let handle = JobHandle::new(id.clone(), vec![task.name().to_owned()]);
        handle.confirm(&mut self.store()?).boxed().await?;
        Ok(Job::untyped(self.clone(), SubmittedJob::created(id)).cast())
    }

    /// Returns the job with this ID, without checking that it exists.
    #[doc(hidden)]
    pub fn any_job(&self, id: &str) -> Result<Job<Value>, Error> {
        Ok(Job::untyped(self.clone(), SubmittedJob::created(parse_job_id(id)?)))
    }

    /// Runs jobs like [`App::work_until`], until the process receives SIGTERM or SIGINT. A second
    /// signal, at least 500 ms later, ends the grace period. Under `pinfold work --exec`, the
    /// worker ignores those signals, because the supervisor handles them.
    ///
    /// Tokio never restores the default action of the two signals.
    ///
    /// # Errors
    /// Returns the same errors as [`App::work_until`].
    pub async fn work<S>(&self, handlers: Handlers<S>, concurrency: u32) -> Result<(), Error> {
        let listen = |kind| {
            let failed = |error| format!("cannot handle signals: {error}");
            signal(kind).map_err(|error| Error::new(ErrorCode::SystemError, failed(error)))
        };
        let signals = [listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?];
        let signals = signals.map(|mut signal| stream::poll_fn(move |cx| signal.poll_recv(cx)));
        if App::is_supervised() {
            return self.work_until_requested(handlers, concurrency, stream::empty()).await;
        }

        StopRequests::observe_host();
        let mut counter = StopRequests::start();
        let requests = stream::select_all(signals)
            .flat_map(move |()| stream::repeat(()).take(counter.on_signal()));
        self.work_until_requested(handlers, concurrency, requests).await
    }

    /// Runs up to `concurrency` jobs at once, until `stop` completes.
    ///
    /// The worker has a session and a master candidate of its own, and waits for as long as no
    /// server responds. After `stop`, running handlers have a [grace period](AppBuilder::grace)
    /// to finish. They are then cancelled, and each unfinished job returns to the queue without
    /// using an attempt once its handler has returned. The call returns after all handlers have,
    /// however long that takes.
    ///
    /// If the future is dropped instead, the handlers are cancelled and their jobs return to the
    /// queue at once, so another attempt can overlap a handler.
    ///
    /// If `pinfold work --exec` has started this process, the jobs come from that supervisor
    /// instead, and the call also returns when the supervisor stops the process. The supervisor's
    /// `--concurrency` then applies, unless `concurrency` is 1.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if `concurrency` is not between 1 and 10,000, if there is no
    /// handler, or if a task has two handlers or an invalid name. Also fails if the servers reject
    /// the credentials or a request.
    pub async fn work_until<S>(
        &self,
        handlers: Handlers<S>,
        concurrency: u32,
        stop: impl Future<Output = ()> + Send,
    ) -> Result<(), Error> {
        self.work_until_requested(handlers, concurrency, stream::once(stop)).await
    }

    /// Runs jobs like [`App::work_until`]. The first of `requests` stops the worker, and the second
    /// ends the grace period.
    #[doc(hidden)]
    pub async fn work_until_requested<S>(
        &self,
        handlers: Handlers<S>,
        concurrency: u32,
        requests: impl Stream<Item = ()> + Send,
    ) -> Result<(), Error> {
        let stop = requests.chain(stream::pending()).boxed();
        let functions = handlers.into_table().and_then(|functions| match concurrency {
            1..=MAX_CONCURRENCY => Ok(functions),
            _ => Err(invalid_argument(format!(
                "concurrency is {concurrency}, but must be between 1 and {MAX_CONCURRENCY}"
            ))),
        });
        match child::Channel::take()? {
            Some(channel) => {
                let stop = stop.into_future().map(drop).boxed();
                child::work(channel, self, functions, concurrency, stop).await
            }
            None => {
                let worker = self.0.workers.begin();
                let work = async { local::work(self, functions?, concurrency, stop).await };
                let outcome = work.boxed().await;
                worker.end(&outcome);
                outcome
            }
        }
    }

    /// Returns `true` if `pinfold work --exec` has started this process.
    #[doc(hidden)]
    pub fn is_supervised() -> bool {
        child::Channel::exists()
    }

    /// Returns the App's queue, through which you can pause it, and count, list and retry its jobs.
    /// The queue shares the App's session, so its calls fail once the App is closed.
    ///
    /// # Errors
    /// Returns `CLOSED` if the App was closed before its first call, and the errors of
    /// [`Client::start`].
    pub fn task_queue(&self) -> Result<TaskQueue, Error> {
        self.queue().cloned()
    }

    /// Closes the session, and keeps the App from opening one. Later calls fail with `CLOSED`. A
    /// worker has a session of its own, and keeps running.
    pub async fn close(&self) {
        if let Some((client, _)) = self.0.connection.get_or_init(|| None) {
            close(client).await;
        }
    }

    fn root(&self) -> &str {
        &self.0.definition.root
    }

    /// Returns `true` if a job ID means the same in both applications.
    fn has_queue_of(&self, other: &App) -> bool {
        let identity = |app: &App| queue_identity(&app.0.client_builder.hosts, app.root());
        Arc::ptr_eq(&self.0, &other.0) || identity(self) == identity(other)
    }

    fn store(&self) -> Result<JobStore<'_>, Error> {
        self.queue().map(JobStore::Servers)
    }

    fn queue(&self) -> Result<&TaskQueue, Error> {
        if self.0.connection.get().is_none() {
            let client = self.0.client_builder.clone().start(None)?;
            let queue = TaskQueue::new(client.clone(), self.root());
            // If two threads get here at once, one client is dropped, which closes it.
            drop(self.0.connection.set(Some((client, queue))));
        }
        match self.0.connection.get() {
            Some(Some((_, queue))) => Ok(queue),
            _ => Err(Error::new(ErrorKind::Closed, "the App is closed")),
        }
    }
}

impl std::fmt::Debug for App {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("App").field("root", &self.root()).finish_non_exhaustive()
    }
}

async fn close(client: &Client) {
    // If this fails, the session has ended or will expire.
    drop(timeout(CLOSE_TIMEOUT, client.close()).await);
}
