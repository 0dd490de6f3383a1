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
mod builder;
mod child;
mod handlers;
mod job;
mod local;
mod output;
#[doc(hidden)]
pub mod protocol;
mod settings;
mod task;
mod threads;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::FutureExt;
use pinfold_client::{Client, ClientBuilder, Error, ErrorCode, ErrorKind};
use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

pub use self::attempt::{Attempt, AttemptError};
pub use self::builder::AppBuilder;
pub use self::handlers::Handlers;
pub use self::job::{Job, JobInfo};
pub use self::output::Output;
use self::protocol::AppDefinition;
#[doc(hidden)]
pub use self::settings::ClientSettings;
pub use self::task::{Arguments, Parameters, Task};
use crate::base::session::invalid_argument;
use crate::tasks::handles::batch::job_key;
use crate::tasks::handles::queue::TaskQueue;
use crate::tasks::model::options::TaskOptions;
pub use crate::tasks::model::state::JobState;
use crate::tasks::record::TaskId;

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
    /// Holds `None` if the App was closed before its first use.
    connection: OnceLock<Option<(Client, TaskQueue)>>,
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

    /// Submits a job whose `arguments` are a JSON array.
    #[doc(hidden)]
    pub async fn submit_by_name(
        &self,
        name: &str,
        arguments: Output<Value>,
        mut options: TaskOptions,
    ) -> Result<Job<Value>, Error> {
        let invalid = |problem| invalid_argument(format!("task {name}: {problem}"));
        if let Some(other) = options.name.as_deref().filter(|other| *other != name) {
            return Err(invalid(format!("the option name is {other:?}; leave it unset")));
        }
        if !options.inputs.is_empty() {
            return Err(invalid("pass each input as an argument, not as an option".to_owned()));
        }
        let (json, inputs) = arguments.into_parts(self).map_err(invalid)?;
        options.key.iter_mut().filter(|key| !key.is_empty()).for_each(|it| *it = job_key(name, it));
        let inputs = inputs.into_iter().map(|(pointer, job)| (format!("/args{pointer}"), job));
        let (payload, queue) = (format!(r#"{{"args":{json}}}"#), self.queue()?);
        let submitted = queue.submit_with(payload.into(), options.name(name).inputs(inputs));
        Ok(Job::new(self.clone(), submitted.boxed().await?))
    }

    /// Finds the job of `task` that has this ID, for example in another process.
    ///
    /// IDs can be guessed, so check who owns a job before you show or cancel it for a user.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the ID is malformed, and `NO_NODE` if the job does not exist
    /// or belongs to another task. Also fails if no server responds.
    pub async fn job<P, R>(&self, task: Task<P, R>, id: &str) -> Result<Job<R>, Error> {
        let job = self.any_job(id)?;
        match self.queue()?.name_of(job.id()).boxed().await? {
            Some(name) if name == task.name() => Ok(job.cast()),
            // The message does not name the other task, because a web application may pass it on.
            Some(_) => Err(Error::new(
                ErrorCode::NoNode,
                format!("job {id} is not a job of task {}", task.name()),
            )),
            None => Err(job.missing()),
        }
    }

    /// Returns the job with this ID, without checking that it exists.
    #[doc(hidden)]
    pub fn any_job(&self, id: &str) -> Result<Job<Value>, Error> {
        let invalid = || format!("invalid job ID {id:?}: IDs have the form t-0000000001");
        let id = TaskId::parse(id).ok_or_else(|| invalid_argument(invalid()))?;
        Ok(Job::new(self.clone(), id))
    }

    /// Runs jobs like [`App::work_until`], until the process receives SIGTERM or SIGINT. Under
    /// `pinfold work --exec`, it ignores those signals, because the supervisor handles them.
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
        let mut terminate = listen(SignalKind::terminate())?;
        let mut interrupt = listen(SignalKind::interrupt())?;
        let obeys_signals = !App::is_supervised();
        let stop = async {
            tokio::select! {
                _ = terminate.recv(), if obeys_signals => {}
                _ = interrupt.recv(), if obeys_signals => {}
                () = std::future::pending() => {}
            }
        };
        self.work_until(handlers, concurrency, stop).await
    }

    /// Runs up to `concurrency` jobs at once, until `stop` completes.
    ///
    /// The worker has a session and a master candidate of its own, and waits for as long as no
    /// server responds. After `stop`, running handlers have 8 seconds to finish. They are then
    /// cancelled, and each unfinished job returns to the queue without using an attempt once its
    /// handler has returned. The call returns after all handlers have, however long that takes.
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
        let functions = handlers.into_functions().and_then(|functions| match concurrency {
            1..=MAX_CONCURRENCY => Ok(functions),
            _ => Err(invalid_argument(format!(
                "concurrency is {concurrency}, but must be between 1 and {MAX_CONCURRENCY}"
            ))),
        });
        match child::Channel::take()? {
            Some(channel) => child::work(channel, self, functions, concurrency, stop.boxed()).await,
            None => local::work(self, functions?, concurrency, stop.boxed()).boxed().await,
        }
    }

    /// Returns `true` if `pinfold work --exec` has started this process.
    #[doc(hidden)]
    pub fn is_supervised() -> bool {
        child::Channel::exists()
    }

    /// Closes the session, and keeps the App from opening one.
    #[doc(hidden)]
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
        self.root() == other.root() && self.0.client_builder.hosts == other.0.client_builder.hosts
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
