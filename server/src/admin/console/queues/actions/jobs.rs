//! The actions on individual jobs and on workflows.

use futures::future::join_all;
use hyper::StatusCode;
use pinfold_client::{Client, Error};
use pinfold_proto::Acl;
use pinfold_recipes::internal::inspect::{
    Inspector, JobSelection, JobState, RetryReport, retry_and_report,
};
use pinfold_recipes::{JobId, PurgeOptions, RetryOutcome, TaskQueue};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{ActionRun, QueueAction};
use crate::admin::commands::Query;
use crate::admin::console::HttpError;
use crate::admin::console::queues::jobs::parse_filter;
use crate::admin::console::queues::{CallerTree, bad_request, http_error, parse_job_id};

/// The maximum number of jobs in one request.
const MAX_JOBS: usize = 100;

/// How the jobs of a bulk action were selected. The action skips those that have changed since.
#[derive(Deserialize)]
pub(super) struct Selection {
    /// The parameters of the `job-ids` endpoint.
    filter: Query,
    /// The highest zxid that the endpoint has returned. A job that has moved since is skipped even
    /// if it matches again, so that a job that fails again is not retried twice.
    zxid: Option<String>,
}

/// The result of an action on one job. A retry yields the ID under which the job waits.
type JobOutcome = Result<Option<JobId>, HttpError>;

fn report_retry(job: &JobId, outcome: Result<RetryOutcome, Error>) -> JobOutcome {
    match outcome.map_err(|error| http_error(&error))? {
        RetryOutcome::Revived => Ok(Some(job.clone())),
        RetryOutcome::Refused(reason) => {
            Err((StatusCode::CONFLICT, format!("job {job} is not retried, because {reason}")))
        }
        _ => Err((StatusCode::NOT_FOUND, format!("job {job} has no failure"))),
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
        let jobs = self.inspect(move |queue| queue.workflow_jobs(&root, &states)).await?;
        if jobs.is_empty() {
            return Err((StatusCode::CONFLICT, "no job of the workflow has failed".to_owned()));
        }
        let mut related = Vec::new();
        let outcomes = self.change_group(self.open_session(acl).await?, &jobs, &mut related).await;
        self.report(jobs.into_iter().zip(outcomes).collect(), 0, &related)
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

    /// Returns those of `jobs` that have not changed since the request's selection.
    async fn still_selected(&self, mut jobs: Vec<JobId>) -> Result<Vec<JobId>, HttpError> {
        let Some(Selection { filter, zxid }) = &self.request.selection else { return Ok(jobs) };
        let filter = parse_filter(filter)?;
        let zxid = zxid.as_deref().map_or(Ok(i64::MAX), |text| {
            text.parse().map_err(|_| bad_request(format!("zxid is {text:?}: use a decimal number")))
        })?;
        let keep = move |queue: &Inspector<'_>| {
            jobs.retain(|job| queue.still_matches(job, &filter, zxid));
            jobs
        };
        self.inspect(keep).await
    }

    /// Applies the action to each job, and reports each outcome.
    pub(super) async fn change_jobs(&self, names: &[String]) -> Result<Value, HttpError> {
        if !(1..=MAX_JOBS).contains(&names.len()) {
            let count = names.len();
            return Err(bad_request(format!("the request has {count} jobs: send 1 to {MAX_JOBS}")));
        }
        let mut outcomes: Vec<(JobId, JobOutcome)> = Vec::new();
        // A client has one default ACL, so jobs with different ACLs need different sessions.
        let mut groups: Vec<(Vec<Acl>, Vec<JobId>)> = Vec::new();
        let jobs = names.iter().map(|name| parse_job_id(name)).collect::<Result<_, _>>()?;
        for job in self.still_selected(jobs).await? {
            match self.acl_for(|queue| queue.job_path(&job)) {
                Ok(acl) => match groups.iter_mut().find(|(known, _)| *known == acl) {
                    Some((_, jobs)) => jobs.push(job),
                    None => groups.push((acl, vec![job])),
                },
                Err(error) => outcomes.push((job, Err(error))),
            }
        }
        let mut related = Vec::new();
        for (acl, jobs) in groups {
            let changed = match self.open_session(acl).await {
                Ok(client) => self.change_group(client, &jobs, &mut related).await,
                Err(error) => vec![Err(error); jobs.len()],
            };
            outcomes.extend(jobs.into_iter().zip(changed));
        }
        let skipped = names.len() - outcomes.len();
        self.report(outcomes, skipped, &related)
    }

    /// Builds the response. The request fails as a whole if no job was changed, unless it has a
    /// selection and only the states of the jobs were in the way.
    fn report(
        &self,
        outcomes: Vec<(JobId, JobOutcome)>,
        skipped: usize,
        related: &[JobId],
    ) -> Result<Value, HttpError> {
        let is_about_state =
            |status| [StatusCode::NOT_FOUND, StatusCode::CONFLICT].contains(&status);
        if related.is_empty()
            && outcomes.iter().all(|(_, outcome)| outcome.is_err())
            && let Some((_, Err(error))) = outcomes.first()
            && !(self.request.selection.is_some() && is_about_state(error.0))
        {
            return Err(error.clone());
        }
        let entries = outcomes.iter().map(|(job, outcome)| match outcome {
            Ok(new) => {
                json!({ "task": job.as_str(), "new_task": new.as_ref().map(JobId::as_str) })
            }
            Err((status, message)) => {
                json!({ "task": job.as_str(), "error": message, "status": status.as_u16() })
            }
        });
        let mut response = json!({ "outcomes": entries.collect::<Value>(), "skipped": skipped });
        if !related.is_empty() {
            response["related"] = related.iter().map(JobId::as_str).collect();
        }
        Ok(response)
    }

    /// Applies the action to `jobs`, and adds the other jobs that a retry revives to `related`.
    async fn change_group(
        &self,
        client: Client,
        jobs: &[JobId],
        related: &mut Vec<JobId>,
    ) -> Vec<JobOutcome> {
        let queue = TaskQueue::new(client.clone(), &self.request.path);
        let report = |changed: Vec<Result<bool, Error>>, refusal: &str| -> Vec<JobOutcome> {
            let outcomes = jobs.iter().zip(changed).map(|(job, changed)| match changed {
                Ok(true) => Ok(None),
                Ok(false) => Err((StatusCode::CONFLICT, format!("job {job} {refusal}"))),
                Err(error) => Err(http_error(&error)),
            });
            outcomes.collect()
        };
        let outcomes = match &self.request.action {
            QueueAction::Retry { .. } | QueueAction::RetryWorkflow { .. } => {
                let RetryReport { outcomes, related: revived } =
                    retry_and_report(&client, &self.request.path, jobs).await;
                related.extend(revived);
                jobs.iter().zip(outcomes).map(|(job, outcome)| report_retry(job, outcome)).collect()
            }
            QueueAction::Cancel { .. } => {
                let reason = self.cancellation_reason();
                let cancellations = jobs.iter().map(|job| queue.cancel(job, &reason));
                report(join_all(cancellations).await, "has already finished")
            }
            QueueAction::RunNow { .. } => {
                report(join_all(jobs.iter().map(|job| queue.run_now(job))).await, "is not delayed")
            }
            QueueAction::Purge { .. } => {
                let unstarted = [JobState::Waiting, JobState::Delayed, JobState::Blocked];
                let options = PurgeOptions::from(JobSelection::new(unstarted)).only(jobs.to_vec());
                let purged = queue.purge(&options).await;
                // A purge only returns a count, so the tree must show which jobs are gone.
                let outcome = |job| match self.acl_for(|queue| queue.job_path(job)) {
                    Err((StatusCode::NOT_FOUND, _)) => Ok(true),
                    _ => purged.clone().map(|_| false),
                };
                report(jobs.iter().map(outcome).collect(), "has already started")
            }
            _ => report(queue.forget_many(jobs).await, "has no result or failure"),
        };
        // If closing fails, the session expires.
        let _ = client.close().await;
        outcomes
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
