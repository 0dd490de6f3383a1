//! The handle of one job. Its rules and its messages are those of the App in every language.

use std::mem::take;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, Either, select};
use pinfold_client::{Error, ErrorCode, ErrorKind};
use pinfold_system::internal::lock;
use tokio::time::{Instant, timeout};

use super::failed_job::FailedJob;
use super::following::Following;
use super::store::{JobChange, JobStore, NextReport};
use crate::base::session::invalid_argument;
use crate::jobs::inspect::{HoldUp, JobView};
use crate::jobs::model::workflow::WorkflowCounts;
use crate::jobs::queue::results::parse_result;
use crate::jobs::read::status::StateReader;
use crate::{JobId, JobStatus, Place, TaskQueue};

/// How long to look for the reason why a job has not finished in time.
const EXPLANATION_TIMEOUT: Duration = Duration::from_millis(500);

/// The result of a finished job, or the description of its failure.
pub type JobOutcome = Result<Bytes, Box<FailedJob>>;

/// A job of an App, which may have to belong to a certain task.
///
/// Each call returns `NO_NODE` if the job does not exist or belongs to another task, and also the
/// errors of its [`JobStore`]. The first call checks the task, for all clones of the handle.
#[derive(Clone, Debug)]
pub struct JobHandle {
    id: JobId,
    task: Option<Arc<ExpectedTask>>,
    /// The state of [`JobHandle::next_counts`] between its calls, for a handle that follows.
    following: Option<Arc<Mutex<Following>>>,
}

#[derive(Debug)]
struct ExpectedTask {
    /// The name of the task, followed by its aliases.
    names: Vec<String>,
    is_confirmed: AtomicBool,
}

/// Parses the ID of a job.
///
/// # Errors
/// Returns `INVALID_ARGUMENT` if the ID is malformed.
pub fn parse_job_id(id: &str) -> Result<JobId, Error> {
    JobId::parse(id).ok_or_else(|| {
        invalid_argument(format!("invalid job ID {id:?}: IDs have the form t-0000000001"))
    })
}

#[allow(clippy::missing_errors_doc, reason = "the type describes the errors")]
impl JobHandle {
    /// Returns the handle of a job. Unless `names` is empty, it has the name and the aliases of the
    /// task to which the job must belong.
    pub fn new(id: JobId, names: Vec<String>) -> JobHandle {
        let task = (!names.is_empty())
            .then(|| Arc::new(ExpectedTask { names, is_confirmed: AtomicBool::new(false) }));
        JobHandle { id, task, following: None }
    }

    /// Returns a handle for one loop over [`JobHandle::next_counts`]. It has watches until it is
    /// dropped with all of its clones, or until [`JobHandle::stop_following`].
    #[must_use]
    pub fn follow(&self) -> JobHandle {
        JobHandle { following: Some(Arc::default()), ..self.clone() }
    }

    /// Removes the watches of a handle from [`JobHandle::follow`].
    pub fn stop_following(&self) {
        drop(self.take_following());
    }

    fn take_following(&self) -> Following {
        self.following.as_ref().map(|state| take(&mut *lock(state))).unwrap_or_default()
    }

    /// Returns the ID of the job.
    pub fn id(&self) -> &JobId {
        &self.id
    }

    /// Returns `true` if no call has confirmed yet that the job belongs to its task.
    pub fn is_unchecked(&self) -> bool {
        self.task.as_ref().is_some_and(|task| !task.is_confirmed.load(Ordering::Relaxed))
    }

    /// Confirms that the job exists and belongs to its task.
    pub async fn confirm(&self, store: &mut JobStore<'_>) -> Result<(), Error> {
        let name = Box::pin(store.name_of(&self.id)).await?;
        let name = name.ok_or_else(|| store.missing(&self.id))?;
        let Some(task) = &self.task else { return Ok(()) };
        if task.names.contains(&name) {
            task.is_confirmed.store(true, Ordering::Relaxed);
            return Ok(());
        }
        // The message does not name the other task, because a web application may pass it on.
        let (id, layout, task) = (&self.id, store.layout(), &task.names[0]);
        let message = format!("job {id} in {} is not a job of task {task}", layout.root());
        Err(Error::new(ErrorCode::NoNode, message))
    }

    async fn check_task(&self, store: &mut JobStore<'_>) -> Result<(), Error> {
        if self.is_unchecked() { self.confirm(store).await } else { Ok(()) }
    }

    /// Returns the state of the job, its attempt and its last failure.
    pub async fn status(&self, store: &mut JobStore<'_>) -> Result<JobStatus, Error> {
        self.check_task(store).await?;
        store.status(&self.id).await?.ok_or_else(|| store.missing(&self.id))
    }

    /// Describes the job in full.
    pub async fn view(&self, store: &mut JobStore<'_>) -> Result<JobView, Error> {
        self.check_task(store).await?;
        store.view(&self.id).await?.ok_or_else(|| store.missing(&self.id))
    }

    /// Counts the jobs of the job's workflow by state.
    pub async fn workflow(&self, store: &mut JobStore<'_>) -> Result<WorkflowCounts, Error> {
        self.check_task(store).await?;
        store.workflow(&self.id).await?.ok_or_else(|| store.missing(&self.id))
    }

    /// Returns the counts of the workflow at once, and in each later call as soon as they differ.
    /// Returns `None` after the first counts in which the job has finished.
    ///
    /// The handle must come from [`JobHandle::follow`]. A failed or dropped call restarts it.
    pub async fn next_counts(
        &self,
        store: &mut JobStore<'_>,
    ) -> Result<Option<WorkflowCounts>, Error> {
        self.check_in_any_session(store).await?;
        let mut following = self.take_following();
        let counts = following.next(store, &self.id).await;
        let counts = counts.map_err(|error| self.reword(store, error))?;
        if let Some(state) = &self.following {
            *lock(state) = following;
        }
        Ok(counts)
    }

    /// Returns the latest progress report, or `None` if there is none or the job has finished.
    pub async fn progress(&self, store: &mut JobStore<'_>) -> Result<Option<Bytes>, Error> {
        self.check_task(store).await?;
        match store.progress(&self.id).await? {
            Some(report) => Ok(Some(report.data)),
            None => self.confirm(store).await.map(|()| None),
        }
    }

    /// Waits for a report other than the one at the position `after`. Returns `None` once the job
    /// has finished. A stream of progress is a series of these calls, so it buffers nothing.
    pub async fn next_report(
        &self,
        store: &mut JobStore<'_>,
        after: &str,
    ) -> Result<Option<NextReport>, Error> {
        self.check_task(store).await?;
        store.next_report(&self.id, after).await.map_err(|error| self.reword(store, error))
    }

    /// Changes the job. Returns `false` if the change does not apply to the job's state.
    pub async fn change(
        &self,
        store: &mut JobStore<'_>,
        change: &JobChange,
    ) -> Result<bool, Error> {
        self.check_task(store).await?;
        if store.change(&self.id, change).await? {
            return Ok(true);
        }
        self.confirm(store).await.map(|()| false)
    }

    /// Waits for the job to finish, also across sessions.
    ///
    /// Returns `TIMEOUT` if the job is unfinished after `limit`, or at once in memory. The message
    /// says why, and finding that out takes up to 0.5 seconds more.
    pub fn outcome<'a>(
        &'a self,
        store: &'a mut JobStore<'_>,
        limit: Option<Duration>,
    ) -> BoxFuture<'a, Result<JobOutcome, Error>> {
        Box::pin(async move {
            let (JobStore::Servers(queue), Some(limit)) = (&*store, limit) else {
                return self.wait(store).await;
            };
            let mut state = "its state is unknown, because no server responds".to_owned();
            let mut hold_up = None;
            if let Some(outcome) = self.wait_for(queue, limit, &mut state, &mut hold_up).await {
                return outcome;
            }
            let state = hold_up.map_or(state, |hold_up| hold_up.describe(None));
            let (id, seconds) = (&self.id, limit.as_secs_f64());
            let message = format!("job {id} did not finish within {seconds} s: {state}");
            Err(Error::new(ErrorKind::Timeout, message))
        })
    }

    /// Waits for at most `limit`, and then explains the job in `state` and `hold_up`. Returns
    /// `None` if the call ends with a timeout.
    async fn wait_for(
        &self,
        queue: &TaskQueue,
        limit: Duration,
        state: &mut String,
        hold_up: &mut Option<HoldUp>,
    ) -> Option<Result<JobOutcome, Error>> {
        let mut store = JobStore::Servers(queue);
        let total = limit.saturating_add(EXPLANATION_TIMEOUT);
        let began = Instant::now();
        // The wait and the explanation both need the check, so it precedes them.
        if let Err(error) = timeout(total, self.check_in_any_session(&mut store)).await.ok()? {
            return Some(Err(error));
        }
        let spent = began.elapsed();

        let mut wait = pin!(self.wait(&mut store));
        if let Ok(outcome) = timeout(limit.saturating_sub(spent), &mut wait).await {
            return Some(outcome);
        }
        // The wait continues, because a short limit can pass while the result is on its way.
        let overtime = total.saturating_sub(spent).min(EXPLANATION_TIMEOUT);
        let explain = Box::pin(self.explain(queue, state, hold_up));
        match timeout(overtime, select(wait, explain)).await.ok()? {
            Either::Left((outcome, _)) => Some(outcome),
            Either::Right((outcome, _)) => outcome,
        }
    }

    async fn check_in_any_session(&self, store: &mut JobStore<'_>) -> Result<(), Error> {
        match self.check_task(store).await {
            Err(error) if error.is(ErrorCode::SessionExpired) => self.check_task(store).await,
            checked => checked,
        }
    }

    async fn wait(&self, store: &mut JobStore<'_>) -> Result<JobOutcome, Error> {
        self.check_in_any_session(store).await?;
        let read = store.final_record(&self.id).await;
        let (kind, record) = read.map_err(|error| self.reword(store, error))?;
        let (finished, _) = parse_result(self.id.clone(), kind, &record);
        let failure = |_| Box::new(FailedJob::new(&store.layout(), &self.id, kind, record));
        Ok(finished.result.map_err(failure))
    }

    /// Sets `state` to what the job is doing or waiting for, and `hold_up` if it is blocked.
    /// Returns how the call ends, unless it ends with a timeout.
    async fn explain(
        &self,
        queue: &TaskQueue,
        state: &mut String,
        hold_up: &mut Option<HoldUp>,
    ) -> Option<Result<JobOutcome, Error>> {
        let mut store = JobStore::Servers(queue);
        let (client, layout) = queue.session();
        let reader = StateReader::new(&client, &layout);
        match reader.describe(&self.id).await {
            Ok(None) => Some(Err(store.missing(&self.id))),
            Ok(Some(job)) if job.state.is_finished() => {
                *state = "it has finished now, but the result did not arrive in time".to_owned();
                Some(self.wait(&mut store).await)
            }
            Ok(Some(job)) => {
                let blocked_by = job.blocked_by;
                *state = describe_unfinished(job.into());
                // After an error, the message names the last job that the search has reached.
                drop(reader.find_hold_up(blocked_by, hold_up).await);
                None
            }
            Err(error) if error.is(ErrorCode::ConnectionLoss) => None,
            Err(error) if error.is(ErrorCode::SessionExpired) => None,
            Err(error) => Some(Err(error)),
        }
    }

    /// Replaces the error about a missing znode with one about the job.
    fn reword(&self, store: &JobStore<'_>, error: Error) -> Error {
        if error.is(ErrorCode::NoNode) { store.missing(&self.id) } else { error }
    }
}

/// Compares the IDs of two handles.
impl PartialEq for JobHandle {
    fn eq(&self, other: &JobHandle) -> bool {
        self.id == other.id
    }
}

fn describe_unfinished(status: JobStatus) -> String {
    let JobStatus { state, attempt, worker, setback, waits_for, .. } = status;
    let activity = match state {
        _ if !waits_for.is_empty() => waits_for,
        Place::Assigned => format!("attempt {attempt} is running on worker {worker}"),
        _ => "it is waiting for a free worker".to_owned(),
    };
    match setback {
        Some((_, reason)) if !reason.is_empty() => {
            format!("{activity}; the previous attempt failed: {reason}")
        }
        _ => activity,
    }
}
