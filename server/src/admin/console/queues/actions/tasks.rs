//! The actions on individual tasks and on workflows.

use futures::future::join_all;
use hyper::StatusCode;
use pinfold_client::{Client, Error};
use pinfold_proto::Acl;
use pinfold_recipes::internal::inspect::{Inspector, JobSelection, JobState, lost_inputs};
use pinfold_recipes::{JobId, PurgeOptions, RetryOutcome, TaskQueue};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{ActionRun, QueueAction};
use crate::admin::commands::Query;
use crate::admin::console::HttpError;
use crate::admin::console::queues::jobs::parse_filter;
use crate::admin::console::queues::{CallerTree, bad_request, http_error, parse_task_id};

/// The maximum number of tasks in one request.
const MAX_TASKS: usize = 100;

/// How the tasks of a bulk action were selected. The action skips those that have changed since.
#[derive(Deserialize)]
pub(super) struct Selection {
    /// The parameters of the `job-ids` endpoint.
    filter: Query,
    /// The highest zxid that the endpoint has returned. A task that has moved since is skipped even
    /// if it matches again, so that a task that fails again is not retried twice.
    zxid: Option<String>,
}

/// The result of an action on one task. A retry yields the ID under which the task waits.
type TaskOutcome = Result<Option<JobId>, HttpError>;

fn report_retry(task: &JobId, outcome: Result<RetryOutcome, Error>) -> TaskOutcome {
    match outcome.map_err(|error| http_error(&error))? {
        RetryOutcome::Revived => Ok(Some(task.clone())),
        RetryOutcome::Refused(reason) => {
            Err((StatusCode::CONFLICT, format!("job {task} is not retried, because {reason}")))
        }
        _ => Err((StatusCode::NOT_FOUND, format!("job {task} has no failure"))),
    }
}

impl ActionRun<'_> {
    /// Retries the failed jobs of a workflow in one call, so that none fails again in between.
    pub(super) async fn retry_workflow(
        &self,
        root: JobId,
        include_cancelled: bool,
    ) -> Result<Value, HttpError> {
        let acl = self.acl_for(|queue| queue.job_path(&root))?;
        let mut states = vec![JobState::Failed];
        if include_cancelled {
            states.push(JobState::Cancelled);
        }
        let tasks = self.inspect(move |queue| queue.workflow_jobs(&root, &states)).await?;
        if tasks.is_empty() {
            return Err((StatusCode::CONFLICT, "no job of the workflow has failed".to_owned()));
        }
        let outcomes = self.change_group(self.open_session(acl).await?, &tasks).await;
        self.report(tasks.into_iter().zip(outcomes).collect(), 0)
    }

    pub(super) async fn cancel_workflow(&self, root: &JobId) -> Result<Value, HttpError> {
        let client = self.open_session(self.acl_for(|queue| queue.job_path(root))?).await?;
        let queue = TaskQueue::new(client.clone(), &self.request.path);
        let outcome = queue.cancel_workflow(root, &self.cancellation_reason()).await;
        // If closing fails, the session expires.
        let _ = client.close().await;
        if !outcome.map_err(|error| http_error(&error))? {
            let message = "the workflow has no unfinished job that only it needs";
            return Err((StatusCode::CONFLICT, message.to_owned()));
        }
        Ok(json!({}))
    }

    fn cancellation_reason(&self) -> String {
        format!("cancelled in the console by {}", self.user)
    }

    /// Returns those of `tasks` that have not changed since the request's selection.
    async fn still_selected(&self, mut tasks: Vec<JobId>) -> Result<Vec<JobId>, HttpError> {
        let Some(Selection { filter, zxid }) = &self.request.selection else { return Ok(tasks) };
        let filter = parse_filter(filter)?;
        let zxid = zxid.as_deref().map_or(Ok(i64::MAX), |text| {
            text.parse().map_err(|_| bad_request(format!("zxid is {text:?}: use a decimal number")))
        })?;
        let keep = move |queue: &Inspector<'_>| {
            tasks.retain(|task| queue.still_matches(task, &filter, zxid));
            tasks
        };
        self.inspect(keep).await
    }

    /// Applies the action to each task, and reports each outcome.
    pub(super) async fn change_tasks(&self, names: &[String]) -> Result<Value, HttpError> {
        if !(1..=MAX_TASKS).contains(&names.len()) {
            let count = names.len();
            return Err(bad_request(format!(
                "the request has {count} tasks: send 1 to {MAX_TASKS}"
            )));
        }
        let mut outcomes: Vec<(JobId, TaskOutcome)> = Vec::new();
        // A client has one default ACL, so tasks with different ACLs need different sessions.
        let mut groups: Vec<(Vec<Acl>, Vec<JobId>)> = Vec::new();
        let tasks = names.iter().map(|name| parse_task_id(name)).collect::<Result<_, _>>()?;
        for task in self.still_selected(tasks).await? {
            match self.acl_for(|queue| queue.job_path(&task)) {
                Ok(acl) => match groups.iter_mut().find(|(known, _)| *known == acl) {
                    Some((_, tasks)) => tasks.push(task),
                    None => groups.push((acl, vec![task])),
                },
                Err(error) => outcomes.push((task, Err(error))),
            }
        }
        for (acl, tasks) in groups {
            let changed = match self.open_session(acl).await {
                Ok(client) => self.change_group(client, &tasks).await,
                Err(error) => vec![Err(error); tasks.len()],
            };
            outcomes.extend(tasks.into_iter().zip(changed));
        }
        let skipped = names.len() - outcomes.len();
        self.report(outcomes, skipped)
    }

    /// Builds the response. The request fails as a whole if no task was changed, unless it has a
    /// selection and only the states of the tasks were in the way.
    fn report(
        &self,
        outcomes: Vec<(JobId, TaskOutcome)>,
        skipped: usize,
    ) -> Result<Value, HttpError> {
        let is_about_state =
            |status| [StatusCode::NOT_FOUND, StatusCode::CONFLICT].contains(&status);
        if outcomes.iter().all(|(_, outcome)| outcome.is_err())
            && let Some((_, Err(error))) = outcomes.first()
            && !(self.request.selection.is_some() && is_about_state(error.0))
        {
            return Err(error.clone());
        }
        let entries = outcomes.iter().map(|(task, outcome)| match outcome {
            Ok(new) => {
                json!({ "task": task.as_str(), "new_task": new.as_ref().map(JobId::as_str) })
            }
            Err((status, message)) => {
                json!({ "task": task.as_str(), "error": message, "status": status.as_u16() })
            }
        });
        Ok(json!({ "outcomes": entries.collect::<Value>(), "skipped": skipped }))
    }

    async fn change_group(&self, client: Client, tasks: &[JobId]) -> Vec<TaskOutcome> {
        let queue = TaskQueue::new(client.clone(), &self.request.path);
        let report = |changed: Vec<Result<bool, Error>>, refusal: &str| -> Vec<TaskOutcome> {
            let outcomes = tasks.iter().zip(changed).map(|(task, changed)| match changed {
                Ok(true) => Ok(None),
                Ok(false) => Err((StatusCode::CONFLICT, format!("job {task} {refusal}"))),
                Err(error) => Err(http_error(&error)),
            });
            outcomes.collect()
        };
        let outcomes = match &self.request.action {
            QueueAction::Retry { .. } | QueueAction::RetryWorkflow { .. } => {
                self.retry(&client, &queue, tasks).await
            }
            QueueAction::Cancel { .. } => {
                let reason = self.cancellation_reason();
                let cancellations = tasks.iter().map(|task| queue.cancel(task, &reason));
                report(join_all(cancellations).await, "has already finished")
            }
            QueueAction::RunNow { .. } => report(
                join_all(tasks.iter().map(|task| queue.run_now(task))).await,
                "is not delayed",
            ),
            QueueAction::Purge { .. } => {
                let unstarted = [JobState::Waiting, JobState::Delayed, JobState::Blocked];
                let options = PurgeOptions::from(JobSelection::new(unstarted)).only(tasks.to_vec());
                let purged = queue.purge(&options).await;
                // A purge only returns a count, so the tree must show which tasks are gone.
                let outcome = |task| match self.acl_for(|queue| queue.job_path(task)) {
                    Err((StatusCode::NOT_FOUND, _)) => Ok(true),
                    _ => purged.clone().map(|_| false),
                };
                report(tasks.iter().map(outcome).collect(), "has already started")
            }
            _ => report(queue.forget_many(tasks).await, "has no result or failure"),
        };
        // If closing fails, the session expires.
        let _ = client.close().await;
        outcomes
    }

    /// Retries `tasks`, except those that would fail again at once because an input was deleted.
    async fn retry(&self, client: &Client, queue: &TaskQueue, tasks: &[JobId]) -> Vec<TaskOutcome> {
        // After an error, the retry repeats the same reads, and reports the error for each task.
        let lost = lost_inputs(client, &self.request.path, tasks).await.unwrap_or_default();
        let possible =
            Vec::from_iter(tasks.iter().filter(|task| !lost.contains_key(*task)).cloned());
        let mut retries = queue.retry_many(&possible).await.into_iter();
        let outcome = |task: &JobId| match lost.get(task) {
            Some(input) => Ok(RetryOutcome::Refused(format!("it needs the deleted job {input}"))),
            None => retries.next().unwrap_or(Ok(RetryOutcome::NotFailed)),
        };
        let outcomes = tasks.iter().zip(tasks.iter().map(outcome));
        outcomes.map(|(task, outcome)| report_retry(task, outcome)).collect()
    }

    /// Reads the queue with the caller's permissions, on a blocking thread.
    async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Inspector<'_>) -> T + Send + 'static,
    ) -> Result<T, HttpError> {
        let connector = self.connector.clone();
        let path = self.request.path.clone();
        let work = self.connector.shared.environment.offload(move || {
            let tree = CallerTree { shared: &connector.shared, ids: &connector.ids };
            Inspector::open(&tree, &path).map(|queue| read(&queue))
        });
        let outcome =
            work.await.map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;
        outcome.map_err(|error| http_error(&error))
    }
}
