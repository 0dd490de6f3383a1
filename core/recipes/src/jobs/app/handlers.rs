//! The handlers of a worker, and the steps from a job's payload to the outcome of its attempt.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt, TryFutureExt};
use pinfold_client::Error;
use serde::Deserialize;
use serde_json::{Map, Value};
use tokio::sync::watch;
use tokio::task::spawn;
use tracing::{Instrument, Span, info_span};

use super::attempt::{Attempt, AttemptError, Notice, Run};
use super::json_text::{check_integers, decode_payload};
use super::output::Output;
use super::output::OutputParts;
use super::task::{Parameters, Task};
use super::threads::ThreadPool;
use crate::base::session::invalid_argument;
use crate::jobs::model::options::TaskOptions;
use crate::jobs::settle::job_log::JOB_LOG;
use crate::jobs::settle::settlement::Failure;
use crate::jobs::worker::handler::{join_failure, panic_failure};
use crate::jobs::worker::outcome::HandlerOutcome;
use crate::jobs::worker::start::Start;

/// How long an asynchronous handler may continue after its cancellation. It is less than the second
/// after which a supervisor kills the process.
const CLEANUP_TIME: Duration = Duration::from_millis(500);

type Returned = Result<Output<Value>, AttemptError>;
/// Starts a handler. The future fails if the handler panics.
type Function = Box<
    dyn Fn(Arc<Run>, &ThreadPool) -> BoxFuture<'static, Result<Returned, Failure>> + Send + Sync,
>;

/// The functions that run the tasks of a worker, and the state `S` that they share.
///
/// A handler receives its [`Attempt`] and a tuple of arguments. It returns a result or an
/// [`Output`]. If it panics, the attempt fails. If a job's arguments do not fit the parameters, the
/// worker leaves the job to other workers, and the job fails if none of them accepts it.
///
/// ```
/// use std::sync::atomic::{AtomicU64, Ordering};
///
/// use pinfold_recipes::app::{Attempt, AttemptError, Handlers, Task};
///
/// const COUNT: Task<(u64,), u64> = Task::new("count");
///
/// async fn count(attempt: Attempt<AtomicU64>, (step,): (u64,)) -> Result<u64, AttemptError> {
///     Ok(attempt.state().fetch_add(step, Ordering::Relaxed))
/// }
///
/// let handlers = Handlers::with_state(AtomicU64::new(0)).task(COUNT, count);
/// ```
#[must_use]
pub struct Handlers<S = ()> {
    state: Arc<S>,
    functions: Vec<(String, Function)>,
}

impl Handlers {
    /// Creates an empty set of handlers without shared state.
    pub fn new() -> Handlers {
        Handlers::with_state(())
    }
}

impl Default for Handlers {
    fn default() -> Handlers {
        Handlers::new()
    }
}

impl<S: Send + Sync + 'static> Handlers<S> {
    /// Creates an empty set of handlers that share `state`, such as a connection pool.
    pub fn with_state(state: S) -> Handlers<S> {
        Handlers { state: Arc::new(state), functions: Vec::new() }
    }

    /// Adds an asynchronous handler for `task`. If its attempt is [cancelled](Attempt::cancelled),
    /// it has 0.5 seconds to return, and is then dropped at its next `.await`.
    pub fn task<P, R, H, F, T>(mut self, task: Task<P, R>, handler: H) -> Handlers<S>
    where
        P: Parameters,
        H: Fn(Attempt<S>, P) -> F + Send + Sync + 'static,
        F: Future<Output = Result<T, AttemptError>> + Send,
        T: Into<Output<R>>,
    {
        let state = self.state.clone();
        let handler = Arc::new(handler);
        let function = move |run: Arc<Run>, _: &ThreadPool| {
            let span = run.span();
            let attempt = Attempt { run, state: state.clone() };
            let handler = handler.clone();
            let running = async move {
                let run = attempt.run.clone();
                let arguments = run.begin(P::from_array)?;
                tokio::select! {
                    biased;
                    returned = handler(attempt, arguments) => Ok(returned?.into().cast()),
                    () = run.overdue() => Err(AttemptError(HandlerOutcome::Stopped)),
                }
            };
            spawn(running.instrument(span)).map_err(join_failure).boxed()
        };
        self.functions.push((task.name().to_owned(), Box::new(function)));
        self
    }

    /// Adds a handler for `task` that may block. It keeps its slot until it returns, so long work
    /// should check [`Attempt::is_cancelled`].
    ///
    /// The handler runs on one of the worker's own threads, in the context of the worker's runtime.
    /// The worker has at most as many threads as its concurrency, and joins them when it ends.
    pub fn blocking_task<P, R, H, T>(self, task: Task<P, R>, handler: H) -> Handlers<S>
    where
        P: Parameters,
        H: Fn(Attempt<S>, P) -> Result<T, AttemptError> + Send + Sync + 'static,
        T: Into<Output<R>>,
    {
        self.blocking_by_name(task.name().to_owned(), move |attempt, arguments| {
            let arguments =
                P::from_array(arguments).map_err(|reason| attempt.run.decline(&reason))?;
            Ok(handler(attempt, arguments)?.into().cast())
        })
    }

    /// Adds a blocking handler that converts its own arguments.
    #[doc(hidden)]
    pub fn blocking_by_name(
        mut self,
        name: String,
        handler: impl Fn(Attempt<S>, Vec<Value>) -> Returned + Send + Sync + 'static,
    ) -> Handlers<S> {
        let state = self.state.clone();
        let handler = Arc::new(handler);
        let function = move |run: Arc<Run>, threads: &ThreadPool| {
            let attempt = Attempt { run, state: state.clone() };
            let handler = handler.clone();
            let running = threads.spawn(move || {
                let _span = attempt.run.span().entered();
                let arguments = attempt.run.begin(Ok)?;
                handler(attempt, arguments)
            });
            let not_called = |_| Ok(Err(AttemptError(HandlerOutcome::GivenBack)));
            running.unwrap_or_else(not_called).map_err(panic_failure).boxed()
        };
        self.functions.push((name, Box::new(function)));
        self
    }
}

impl<S> Handlers<S> {
    pub(super) fn into_table(self) -> Result<HandlerTable, Error> {
        let mut functions = BTreeMap::new();
        for (name, function) in self.functions {
            TaskOptions::new().name(&name).validate()?;
            if functions.insert(name.clone(), function).is_some() {
                return Err(invalid_argument(format!("the task {name:?} has two handlers")));
            }
        }
        if functions.is_empty() {
            Err(invalid_argument("the App has no handlers; add one for each task"))
        } else {
            Ok(HandlerTable {
                by_name: functions,
                threads: ThreadPool::default(),
                running: watch::Sender::default(),
            })
        }
    }
}

impl<S> std::fmt::Debug for Handlers<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.functions.iter().map(|(name, _)| name)).finish()
    }
}

/// The handlers of a worker by name, without their types.
pub(super) struct HandlerTable {
    by_name: BTreeMap<String, Function>,
    threads: ThreadPool,
    /// Has a receiver for each handler that has not ended.
    running: watch::Sender<()>,
}

impl HandlerTable {
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.by_name.keys()
    }

    /// Waits until all handlers have ended, and their threads have exited.
    pub(super) async fn join(&self) {
        self.running.closed().await;
        self.threads.join().await;
    }

    /// Starts the handler of `run`. The future completes when the handler has ended.
    pub(super) fn start(&self, run: Run) -> BoxFuture<'static, HandlerOutcome> {
        let run = Arc::new(run);
        let running = self.running.subscribe();
        let function = self.by_name.get(&run.start.name);
        let started = function.map(|function| function(run.clone(), &self.threads));
        async move {
            let _running = running;
            let returned = match started {
                Some(started) => {
                    let panicked = |failure| Err(AttemptError::failed(failure, None));
                    started.await.unwrap_or_else(panicked)
                }
                None => Err(run.decline("this worker has no handler for it")),
            };
            returned.and_then(|output| run.conclude(output)).unwrap_or_else(|error| error.0)
        }
        .boxed()
    }
}

/// The payload of a job.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Call {
    #[serde(default)]
    args: Vec<Value>,
    #[serde(default)]
    kwargs: Map<String, Value>,
}

impl Run {
    /// Announces the start, and returns the converted arguments. Call this on the handler's thread,
    /// directly before the handler.
    fn begin<P>(&self, convert: fn(Vec<Value>) -> Result<P, String>) -> Result<P, AttemptError> {
        (self.notify)(Notice::Started);
        if self.cancellation.is_set() {
            return Err(AttemptError(HandlerOutcome::GivenBack));
        }
        let payload = decode_payload(&self.payload)
            .map_err(|error| self.decline(&format!("the payload is not UTF-8: {error}")))?
            .as_bytes();
        // serde would also read a struct from an array.
        let call = match payload.trim_ascii_start().first() {
            Some(b'{') => serde_json::from_slice(payload).map_err(|error| error.to_string()),
            _ => Err("it is not a JSON object".to_owned()),
        };
        let Call { args, kwargs } = call.map_err(|reason| {
            self.decline(&format!(r#"the payload must have the form {{"args": [...]}}: {reason}"#))
        })?;
        if let Some(name) = kwargs.keys().next() {
            return Err(self.decline(&format!("pass the argument {name:?} by position")));
        }
        check_integers(payload).and_then(|()| convert(args)).map_err(|reason| self.decline(&reason))
    }

    /// Returns the span of the handler. If no subscriber wants it, the fields are not evaluated.
    fn span(&self) -> Span {
        let Start { id, name, attempt, .. } = &self.start;
        info_span!(target: JOB_LOG, parent: None, "attempt", task = name, job = %id, attempt)
    }

    fn decline(&self, problem: &str) -> AttemptError {
        AttemptError::decline(format!("task {}: {problem}", self.start.name))
    }

    /// Completes when an asynchronous handler has had its time after a cancellation.
    async fn overdue(&self) {
        self.cancellation.wait().await;
        tokio::time::sleep(CLEANUP_TIME).await;
    }

    fn conclude(&self, output: Output<Value>) -> Result<HandlerOutcome, AttemptError> {
        if self.cancellation.is_seen() {
            let parts = output.into_parts(&self.app).map(|parts| parts.inputs);
            return Ok(match &parts.unwrap_or_default()[..] {
                [(pointer, job)] if pointer.is_empty() => {
                    HandlerOutcome::StoppedWithOutput(job.clone())
                }
                _ => HandlerOutcome::Stopped,
            });
        }
        let name = &self.start.name;
        let invalid =
            |reason: &str| AttemptError::fatal(format!("task {name}: invalid result: {reason}"));
        let OutputParts { json, inputs } =
            output.into_parts(&self.app).map_err(|reason| invalid(&reason))?;
        match &inputs[..] {
            [] => Ok(HandlerOutcome::Done(json.into())),
            [(pointer, job)] if pointer.is_empty() => Ok(HandlerOutcome::Forwarded(job.clone())),
            _ => Err(invalid("an output must be the whole result; let a job combine the outputs")),
        }
    }
}
