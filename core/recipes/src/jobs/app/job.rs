//! Submitted jobs, and their description.

use std::marker::PhantomData;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use pinfold_client::{Error, ErrorKind};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::App;
use super::handle::JobHandle;
use super::json_text::check_integers;
use super::output::Output;
use super::store::JobChange;
use crate::base::session::invalid_argument;
use crate::jobs::model::state::JobState;
use crate::jobs::model::waiting::WaitReason;
use crate::jobs::read::status::StateReader;
use crate::jobs::record::{Cause, JobId};
use crate::jobs::submit::submission::SubmittedJob;

/// A submitted call of a task whose result has the type `R`. Dropping it does not cancel the job.
///
/// Each method returns `NO_NODE` if the job has been deleted, for example because its result has
/// expired.
pub struct Job<R> {
    pub(super) app: App,
    handle: JobHandle,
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
        Job {
            app,
            handle: JobHandle::new(id, Vec::new()),
            existed,
            is_untyped: true,
            result: PhantomData,
        }
    }
}

impl<R> Job<R> {
    pub(super) fn cast<T>(self) -> Job<T> {
        let Job { app, handle, existed, .. } = self;
        Job { app, handle, existed, is_untyped: false, result: PhantomData }
    }

    /// Returns `true` if the submit has found or replaced the job by its key, instead of creating
    /// it.
    pub fn existed(&self) -> bool {
        self.existed
    }

    /// Returns the ID, by which [`App::job`] finds the job in any process.
    pub fn id(&self) -> &JobId {
        self.handle.id()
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
        info(&self.app, self.id()).await
    }

    /// Cancels the job and notifies its handler. Returns `false` if the job had finished.
    ///
    /// # Errors
    /// Fails if no server responds or the servers reject a request.
    pub async fn cancel(&self) -> Result<bool, Error> {
        let cancel = JobChange::Cancel(String::new());
        self.handle.change(&mut self.app.store()?, &cancel).boxed().await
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
        self.decoded_result(None).await
    }

    /// Waits like [`Job::result`], for up to `limit`.
    ///
    /// # Errors
    /// Returns `TIMEOUT` if the job is still unfinished. The message says why, and finding that out
    /// takes up to 0.5 seconds more. Also returns the errors of [`Job::result`].
    pub async fn result_within(&self, limit: Duration) -> Result<R, Error> {
        self.decoded_result(Some(limit)).await
    }

    async fn decoded_result(&self, limit: Option<Duration>) -> Result<R, Error> {
        let invalid = |error| {
            invalid_argument(format!("cannot convert the result of job {}: {error}", self.id()))
        };
        let outcome = self.handle.outcome(&mut self.app.store()?, limit).await?;
        let json = outcome.map_err(|failed| Error::new(ErrorKind::TaskFailed, failed.message))?;
        if self.is_untyped {
            check_integers(&json).map_err(invalid)?;
        }
        serde_json::from_slice(&json).map_err(|error| invalid(error.to_string()))
    }
}

/// The future is boxed, so that it is not compiled again for each type of result.
fn info<'a>(app: &'a App, id: &'a JobId) -> BoxFuture<'a, Result<JobInfo, Error>> {
    Box::pin(async move {
        let queue = app.queue()?;
        let (client, layout) = queue.session();
        let reader = StateReader::new(&client, &layout);
        let Some(found) = reader.find(id).await? else { return Err(app.store()?.missing(id)) };
        let (standing, wait) = reader.explain(&found).await?;
        let state = standing.state();
        let attempts = standing.attempts(&found);
        let report = if state == JobState::Running { queue.last_progress(id).await? } else { None };
        let last = found.head.history.last_failure.as_ref();
        Ok(JobInfo {
            name: found.task().to_owned(),
            state,
            attempts,
            worker: found.worker.clone(),
            cause: last.map(|last| last.cause),
            reason: last.map(|last| last.reason.clone()).unwrap_or_default(),
            error_type: found.head.history.error_type().to_owned(),
            waits_for: WaitReason::obstacle(wait),
            progress: report.and_then(|report| serde_json::from_slice(&report.data).ok()),
        })
    })
}

impl<R> Clone for Job<R> {
    fn clone(&self) -> Self {
        Job { app: self.app.clone(), handle: self.handle.clone(), ..*self }
    }
}

impl<R> std::fmt::Debug for Job<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Job").field("root", &self.app.root()).field("id", self.id()).finish()
    }
}
