//! The endpoint that changes a task queue. Each action is a call to the recipes, made by a client
//! that has the caller's identities.

use std::time::Duration;

use futures::future::join_all;
use hyper::StatusCode;
use pinfold_client::{Client, Error};
use pinfold_proto::{Acl, ErrorCode, Id};
use pinfold_recipes::inspect::Inspector;
use pinfold_recipes::{RetryOutcome, Schedules, TaskId, TaskQueue, TaskState};
use pinfold_state::acl::SUPER_SCHEME;
use serde::Deserialize;
use serde_json::{Value, json};

use super::local_client::LocalConnector;
use super::reader::CallerTree;
use super::{bad_request, http_error, parse_task_id};
use crate::admin::access::Caller;
use crate::admin::console::{Console, HttpError, identity, writes};
use crate::shared::Shared;

/// The maximum size of a request body, in bytes.
pub(in crate::admin::console) const MAX_BODY_BYTES: usize = 16 << 10;
/// The maximum number of tasks in one request.
const MAX_TASKS: usize = 100;
/// How long to wait for an action. The recipes would retry until the server has a leader again.
const ACTION_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Deserialize)]
struct ActionRequest {
    /// The root of the queue.
    path: String,
    #[serde(flatten)]
    action: QueueAction,
}

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
enum QueueAction {
    Retry { tasks: Vec<String> },
    Cancel { tasks: Vec<String> },
    Forget { tasks: Vec<String> },
    Pause,
    Resume,
    PauseWorker { name: String },
    ResumeWorker { name: String },
    PauseSchedule { name: String },
    ResumeSchedule { name: String },
    RunSchedule { name: String },
}

/// The result of an action on one task. A retry yields the ID under which the task waits.
type TaskOutcome = Result<Option<TaskId>, HttpError>;

fn report_retry((task, outcome): (&TaskId, Result<RetryOutcome, Error>)) -> TaskOutcome {
    match outcome.map_err(|error| http_error(&error))? {
        RetryOutcome::Revived => Ok(Some(task.clone())),
        RetryOutcome::Refused(reason) => {
            Err((StatusCode::CONFLICT, format!("task {task} is not retried, because {reason}")))
        }
        _ => Err((StatusCode::NOT_FOUND, format!("task {task} has no dead letter"))),
    }
}

/// One request, with what is needed to carry it out.
struct ActionRun<'a> {
    connector: LocalConnector,
    request: &'a ActionRequest,
    user: String,
}

/// Carries out the action in the JSON request `body`.
pub(in crate::admin::console) async fn act(
    console: &Console,
    caller: &Caller,
    body: &[u8],
) -> Result<Value, HttpError> {
    let shared = &console.shared;
    let request = serde_json::from_slice(body).map_err(|error| bad_request(error.to_string()))?;
    writes::check_writable(shared)?;
    let mut ids = caller.identities(shared);
    let user = identity::user_name(&ids);
    // The console admits the super user under mandatory authentication, but a client port does not.
    if !shared.security.admits(&ids) && ids.iter().any(|id| id.scheme == SUPER_SCHEME) {
        let schemes = shared.config.sasl.enforced_schemes().unwrap_or_default();
        ids.extend(schemes.into_iter().map(|scheme| Id::new(scheme, user.clone())));
    }
    let (serve, address) = (console.serve_local, caller.address());
    let connector = LocalConnector { shared: shared.clone(), serve, address, ids };
    let run = ActionRun { connector, request: &request, user };
    tokio::time::timeout(ACTION_TIMEOUT, run.finish()).await.unwrap_or_else(|_| {
        let message = "the outcome of the action is unknown; check the queue before retrying";
        Err((StatusCode::SERVICE_UNAVAILABLE, message.to_owned()))
    })
}

impl ActionRun<'_> {
    async fn finish(&self) -> Result<Value, HttpError> {
        use QueueAction::{Cancel, Forget, Retry, RunSchedule};
        let source = match &self.request.action {
            Retry { tasks } | Cancel { tasks } | Forget { tasks } => {
                return self.change_tasks(tasks).await;
            }
            RunSchedule { name } => self.acl_for(|queue| Ok(queue.schedule_path(name))),
            _ => self.acl_for(|_| Ok(self.request.path.clone())),
        };
        let client = self.open_session(source?).await?;
        let outcome = self.change_queue(&client).await;
        // If closing fails, the session expires.
        let _ = client.close().await;
        let new_task = outcome.map_err(|error| http_error(&error))?;
        Ok(json!({ "new_task": new_task.as_ref().map(TaskId::as_str) }))
    }

    async fn change_queue(&self, client: &Client) -> Result<Option<TaskId>, Error> {
        let queue = TaskQueue::new(client.clone(), &self.request.path);
        let schedules = Schedules::new(client.clone(), &self.request.path);
        match &self.request.action {
            QueueAction::Pause => queue.pause().await?,
            QueueAction::Resume => queue.resume().await?,
            QueueAction::PauseWorker { name } => queue.pause_worker(name).await?,
            QueueAction::ResumeWorker { name } => queue.resume_worker(name).await?,
            QueueAction::PauseSchedule { name } => schedules.pause(name).await?,
            QueueAction::ResumeSchedule { name } => schedules.resume(name).await?,
            QueueAction::RunSchedule { name } => return schedules.run(name).await.map(Some),
            QueueAction::Retry { .. } | QueueAction::Cancel { .. } | QueueAction::Forget { .. } => {
            }
        }
        Ok(None)
    }

    /// Applies the action to each task, and reports each outcome. The request as a whole fails only
    /// if no task was changed.
    async fn change_tasks(&self, names: &[String]) -> Result<Value, HttpError> {
        if !(1..=MAX_TASKS).contains(&names.len()) {
            let count = names.len();
            return Err(bad_request(format!(
                "the request has {count} tasks: send 1 to {MAX_TASKS}"
            )));
        }
        let mut outcomes: Vec<(TaskId, TaskOutcome)> = Vec::new();
        // A client has one default ACL, so tasks with different ACLs need different sessions.
        let mut groups: Vec<(Vec<Acl>, Vec<TaskId>)> = Vec::new();
        for name in names {
            let task = parse_task_id(name)?;
            match self.acl_for(|queue| queue.task_path(&task)) {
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
        if outcomes.iter().all(|(_, outcome)| outcome.is_err()) {
            outcomes[0].1.clone()?;
        }
        let entries = outcomes.iter().map(|(task, outcome)| match outcome {
            Ok(new) => {
                json!({ "task": task.as_str(), "new_task": new.as_ref().map(TaskId::as_str) })
            }
            Err((status, message)) => {
                json!({ "task": task.as_str(), "error": message, "status": status.as_u16() })
            }
        });
        Ok(json!({ "outcomes": entries.collect::<Value>() }))
    }

    async fn change_group(&self, client: Client, tasks: &[TaskId]) -> Vec<TaskOutcome> {
        let queue = TaskQueue::new(client.clone(), &self.request.path);
        let report = |changed: Vec<Result<bool, Error>>, refusal: &str| -> Vec<TaskOutcome> {
            let outcomes = tasks.iter().zip(changed).map(|(task, changed)| match changed {
                Ok(true) => Ok(None),
                Ok(false) => Err((StatusCode::CONFLICT, format!("task {task} {refusal}"))),
                Err(error) => Err(http_error(&error)),
            });
            outcomes.collect()
        };
        let outcomes = match &self.request.action {
            QueueAction::Retry { .. } => {
                tasks.iter().zip(queue.retry_many(tasks).await).map(report_retry).collect()
            }
            QueueAction::Cancel { .. } => {
                let reason = format!("cancelled in the console by {}", self.user);
                let cancellations = tasks.iter().map(|task| queue.cancel(task, &reason));
                report(join_all(cancellations).await, "has already finished")
            }
            _ => report(queue.forget_many(tasks).await, "has no result or dead letter"),
        };
        // If closing fails, the session expires.
        let _ = client.close().await;
        outcomes
    }

    async fn open_session(&self, acl: Vec<Acl>) -> Result<Client, HttpError> {
        self.connector.open_session(acl).await.map_err(|error| http_error(&error))
    }

    /// Returns the ACL for the znodes that an action creates from the znode that `source` selects.
    ///
    /// This is the ACL of that znode, unless it grants everyone a permission that the queue's
    /// `tasks` znode does not. In that case, it is the ACL of `tasks`.
    fn acl_for(
        &self,
        source: impl FnOnce(&Inspector<'_>) -> Result<String, Error>,
    ) -> Result<Vec<Acl>, HttpError> {
        let shared = &*self.connector.shared;
        let tree = CallerTree { shared, ids: &self.connector.ids };
        let choose = || {
            let queue = Inspector::open(&tree, &self.request.path)?;
            let own = acl_of(shared, &source(&queue)?)?;
            let queue_wide = acl_of(shared, &queue.parent_path(TaskState::Waiting))?;
            let is_more_open = world_perms(&own) & !world_perms(&queue_wide) != 0;
            Ok(if is_more_open { queue_wide } else { own })
        };
        choose().map_err(|error| http_error(&error))
    }
}

fn acl_of(shared: &Shared, path: &str) -> Result<Vec<Acl>, Error> {
    let acl = shared.state().node_at(path).map(|node| node.acl.to_vec());
    acl.ok_or_else(|| Error::new(ErrorCode::NoNode, format!("{path} does not exist; try again")))
}

/// Returns the permissions that `acl` grants to everyone.
fn world_perms(acl: &[Acl]) -> i32 {
    let open = acl.iter().filter(|entry| entry.id.scheme == "world");
    open.fold(0, |perms, entry| perms | entry.perms)
}
