//! Submitted jobs, and their description.

use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use pinfold_client::{Error, ErrorCode, ErrorKind};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::timeout;

use super::App;
use super::json_text::check_integers;
use super::output::Output;
use crate::base::session::invalid_argument;
use crate::jobs::model::state::JobState;
use crate::jobs::model::waiting::WaitReason;
use crate::jobs::read::status::StateReader;
use crate::jobs::record::{Cause, JobId};
use crate::jobs::submit::submission::SubmittedJob;

/// How long to look for the reason why a job has not finished in time.
const EXPLANATION_TIMEOUT: Duration = Duration::from_millis(500);

/// A submitted call of a task whose result has the type `R`. Dropping it does not cancel the job.
///
/// Each method returns `NO_NODE` if the job has been deleted, for example because its result has
/// expired.
pub struct Job<R> {
    pub(super) app: App,
    id: JobId,
    existed: bool,
    /// Whether the result is read as a `Value` for a binding, which would round a large integer.
    is_untyped: bool,
    result: PhantomData<fn() -> R>,
}

/// The state of a job, and why it has failed or is waiting.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct JobInfo {
    /// The name of the task.
    pub name: String,
    /// The state of the job.
    pub state: JobState,
    /// The number of attempts that have started.
    pub attempts: u32,
    /// The ID of the worker that has the job or has finished it. Empty if there is none.
    pub worker: String,
    /// The cause of the last failure. `None` if no attempt has failed, or if the job is done.
    pub cause: Option<Cause>,
    /// The description of the last failure. Empty if `cause` is `None`.
    pub reason: String,
    /// The type of the last failure, such as the class of an exception. Empty if it has none.
    pub error_type: String,
    /// Why the job has not started. Empty if it has, or if it only waits for a free worker.
    pub waits_for: String,
    /// The latest progress report of a running job.
    pub progress: Option<Value>,
}

impl Job<Value> {
    pub(super) fn untyped(app: App, SubmittedJob { id, existed }: SubmittedJob) -> Job<Value> {
        Job { app, id, existed, is_untyped: true, result: PhantomData }
    }
}

impl<R> Job<R> {
    pub(super) fn cast<T>(self) -> Job<T> {
        let Job { app, id, existed, .. } = self;
        Job { app, id, existed, is_untyped: false, result: PhantomData }
    }

    /// Returns `true` if the submit has found or replaced the job by its key, instead of creating
    /// it.
    pub fn existed(&self) -> bool {
        self.existed
    }

    /// Returns the ID, by which [`App::job`] finds the job in any process.
    pub fn id(&self) -> &JobId {
        &self.id
    }

    /// Returns a placeholder for the result, which another job can receive or a handler can return.
    pub fn output(&self) -> Output<R> {
        Output::with_inputs(&Value::Null, vec![(String::new(), self.clone().cast())])
    }

    /// Describes the job.
    ///
    /// # Errors
    /// Fails if no server responds or the servers reject a request.
    pub async fn info(&self) -> Result<JobInfo, Error> {
        info(&self.app, &self.id).await?.ok_or_else(|| self.missing())
    }

    /// Cancels the job and notifies its handler. Returns `false` if the job had finished.
    ///
    /// # Errors
    /// Fails if no server responds or the servers reject a request.
    pub async fn cancel(&self) -> Result<bool, Error> {
        let is_cancelled = self.app.queue()?.cancel(&self.id, "").boxed().await?;
        if is_cancelled { Ok(true) } else { self.info().await.map(|_| false) }
    }

    pub(super) fn missing(&self) -> Error {
        missing(&self.app, &self.id)
    }
}

impl<R: DeserializeOwned> Job<R> {
    /// Waits for the job to finish, and returns its result. Dropping the future does not cancel the
    /// job.
    ///
    /// # Errors
    /// Returns `TASK_FAILED` with the reason if the job has failed permanently or was cancelled,
    /// and `INVALID_ARGUMENT` if the result does not have the type `R`. Also returns the errors of
    /// [`TaskQueue::result`](crate::TaskQueue::result).
    pub async fn result(&self) -> Result<R, Error> {
        let invalid = |error| {
            invalid_argument(format!("cannot convert the result of job {}: {error}", self.id))
        };
        let json = result(&self.app, &self.id).await?;
        if self.is_untyped {
            check_integers(&json).map_err(invalid)?;
        }
        serde_json::from_slice(&json).map_err(|error| invalid(error.to_string()))
    }

    /// Waits like [`Job::result`], for up to `limit`.
    ///
    /// # Errors
    /// Returns `TIMEOUT` if the job is still unfinished. The message says why, and finding that out
    /// takes up to 0.5 seconds more. Also returns the errors of [`Job::result`].
    pub async fn result_within(&self, limit: Duration) -> Result<R, Error> {
        if let Ok(result) = timeout(limit, self.result()).await {
            return result;
        }
        let late = |state: String| {
            let message = format!("job {} did not finish within {limit:?}: {state}", self.id);
            Error::new(ErrorKind::Timeout, message)
        };
        let explain = async {
            match self.info().await?.describe_unfinished() {
                Some(state) => Err(late(state)),
                None => self.result().await,
            }
        };
        let explained = timeout(EXPLANATION_TIMEOUT, explain).await;
        explained.unwrap_or_else(|_| Err(late("no server has reported its state".to_owned())))
    }
}

impl JobInfo {
    /// Returns what the job is doing or waiting for, or `None` if it has finished.
    fn describe_unfinished(self) -> Option<String> {
        let JobInfo { state, attempts, worker, reason, waits_for, .. } = self;
        let state = match state {
            JobState::Done | JobState::Failed | JobState::Cancelled => return None,
            JobState::Running => format!("attempt {attempts} is running on worker {worker}"),
            _ if waits_for.is_empty() => "it is waiting for a free worker".to_owned(),
            _ => waits_for,
        };
        if reason.is_empty() {
            Some(state)
        } else {
            Some(format!("{state}; the previous attempt failed: {reason}"))
        }
    }
}

// The next two futures are boxed, so that they are not compiled again for each type of result.

fn result<'a>(app: &'a App, id: &'a JobId) -> BoxFuture<'a, Result<Bytes, Error>> {
    Box::pin(async move {
        let (finished, cause) = match app.queue()?.result_with_cause(id).await {
            Err(error) if error.is(ErrorCode::NoNode) => return Err(missing(app, id)),
            finished => finished?,
        };
        finished.result.map_err(|reason| {
            let ending = if cause == Some(Cause::Cancelled) { "was cancelled" } else { "failed" };
            let separator = if reason.is_empty() { "" } else { ": " };
            Error::new(ErrorKind::TaskFailed, format!("job {id} {ending}{separator}{reason}"))
        })
    })
}

fn info<'a>(app: &'a App, id: &'a JobId) -> BoxFuture<'a, Result<Option<JobInfo>, Error>> {
    Box::pin(async move {
        let queue = app.queue()?;
        let (client, layout) = queue.session();
        let reader = StateReader::new(&client, &layout);
        let Some(found) = reader.find(id).await? else { return Ok(None) };
        let (standing, wait) = reader.explain(&found).await?;
        let state = standing.state();
        let attempts = standing.attempts(&found);
        let report = if state == JobState::Running { queue.last_progress(id).await? } else { None };
        let last = found.head.history.last_failure.as_ref();
        Ok(Some(JobInfo {
            name: found.task().to_owned(),
            state,
            attempts,
            worker: found.worker.clone(),
            cause: last.map(|last| last.cause),
            reason: last.map(|last| last.reason.clone()).unwrap_or_default(),
            error_type: found.head.history.error_type().to_owned(),
            waits_for: WaitReason::obstacle(wait),
            progress: report.and_then(|report| serde_json::from_slice(&report.data).ok()),
        }))
    })
}

fn missing(app: &App, id: &JobId) -> Error {
    let problem = "it was never submitted, or its result has expired or was deleted";
    Error::new(ErrorCode::NoNode, format!("job {id} does not exist in {}: {problem}", app.root()))
}

impl<R> Clone for Job<R> {
    fn clone(&self) -> Self {
        Job { app: self.app.clone(), id: self.id.clone(), ..*self }
    }
}

impl<R> std::fmt::Debug for Job<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Job").field("root", &self.app.root()).field("id", &self.id).finish()
    }
}
