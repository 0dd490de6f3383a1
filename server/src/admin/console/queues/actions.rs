//! The endpoint that changes a task queue. Each action is a call to the recipes, made by a client
//! that has the caller's identities.

mod jobs;

use std::time::Duration;

use hyper::StatusCode;
use pinfold_client::{Client, Error};
use pinfold_proto::{Acl, ErrorCode, Id};
use pinfold_recipes::internal::inspect::Inspector;
use pinfold_recipes::{JobId, Place, Schedules, TaskLimit, TaskQueue};
use pinfold_state::acl::SUPER_SCHEME;
use serde::Deserialize;
use serde_json::{Value, json};

use self::jobs::Selection;
use super::local_client::LocalConnector;
use super::reader::CallerTree;
use super::{bad_request, http_error, parse_job_id};
use crate::admin::access::Caller;
use crate::admin::console::{Console, HttpError, identity, writes};
use crate::shared::Shared;

/// The maximum size of a request body, in bytes.
pub(in crate::admin::console) const MAX_BODY_BYTES: usize = 16 << 10;
/// How long to wait for an action. The recipes would retry until the server has a leader again.
const ACTION_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Deserialize)]
struct ActionRequest {
    /// The root of the queue.
    path: String,
    #[serde(flatten)]
    action: QueueAction,
    selection: Option<Selection>,
}

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
enum QueueAction {
    Retry {
        tasks: Vec<String>,
    },
    Cancel {
        tasks: Vec<String>,
    },
    Forget {
        tasks: Vec<String>,
    },
    Purge {
        tasks: Vec<String>,
    },
    RunNow {
        tasks: Vec<String>,
    },
    RetryWorkflow {
        job: String,
        #[serde(default)]
        include_cancelled: bool,
    },
    CancelWorkflow {
        job: String,
    },
    Pause,
    Resume,
    PauseTask {
        name: String,
    },
    ResumeTask {
        name: String,
    },
    /// Sets the limit of a task. A request without a maximum removes it.
    LimitTask {
        name: String,
        max_running: Option<u32>,
        max_starts: Option<u32>,
        period_ms: Option<u64>,
    },
    PauseWorker {
        name: String,
    },
    ResumeWorker {
        name: String,
    },
    PauseSchedule {
        name: String,
    },
    ResumeSchedule {
        name: String,
    },
    RunSchedule {
        name: String,
    },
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
    // Every caller meets a requirement for the scheme `ip`, even if its address counts in no ACL.
    if !shared.security.admits(&ids) {
        ids.push(Id::new("ip", ""));
    }
    let serve = console.serve_local;
    let address = caller.address();
    let connector = LocalConnector { shared: shared.clone(), serve, address, ids };
    let run = ActionRun { connector, request: &request, user };
    tokio::time::timeout(ACTION_TIMEOUT, run.finish()).await.unwrap_or_else(|_| {
        let message = "the outcome of the action is unknown; check the queue before retrying";
        Err((StatusCode::SERVICE_UNAVAILABLE, message.to_owned()))
    })
}

impl ActionRun<'_> {
    async fn finish(&self) -> Result<Value, HttpError> {
        use QueueAction::{
            Cancel, CancelWorkflow, Forget, Purge, Retry, RetryWorkflow, RunNow, RunSchedule,
        };
        let source = match &self.request.action {
            Retry { tasks }
            | Cancel { tasks }
            | Forget { tasks }
            | Purge { tasks }
            | RunNow { tasks } => {
                return self.change_jobs(tasks).await;
            }
            RetryWorkflow { job, include_cancelled } => {
                return self.retry_workflow(parse_job_id(job)?, *include_cancelled).await;
            }
            CancelWorkflow { job } => return self.cancel_workflow(&parse_job_id(job)?).await,
            RunSchedule { name } => self.acl_for(|queue| Ok(queue.schedule_path(name))),
            _ => self.acl_for(|queue| Ok(queue.parent_path(Place::Waiting))),
        };
        let client = self.open_session(source?).await?;
        let outcome = self.change_queue(&client).await;
        // If closing fails, the session expires.
        let _ = client.close().await;
        let new_job = outcome.map_err(|error| http_error(&error))?;
        Ok(json!({ "new_task": new_job.as_ref().map(JobId::as_str) }))
    }

    async fn change_queue(&self, client: &Client) -> Result<Option<JobId>, Error> {
        let queue = TaskQueue::new(client.clone(), &self.request.path);
        let schedules = Schedules::new(client.clone(), &self.request.path);
        let names_of = async |name| queue.aliases().await.map(|aliases| aliases.names_of([name]));
        match &self.request.action {
            QueueAction::Pause => queue.pause().await?,
            QueueAction::Resume => queue.resume().await?,
            QueueAction::PauseTask { name } => {
                for name in names_of(name).await? {
                    queue.pause_task(&name).await?;
                }
            }
            QueueAction::ResumeTask { name } => {
                for name in names_of(name).await? {
                    queue.resume_task(&name).await?;
                }
            }
            QueueAction::LimitTask { name, max_running, max_starts, period_ms } => {
                let mut limit = TaskLimit::new();
                if let Some(max) = max_running {
                    limit = limit.max_running(*max);
                }
                if max_starts.is_some() || period_ms.is_some() {
                    let period = Duration::from_millis(period_ms.unwrap_or(0));
                    limit = limit.max_starts(max_starts.unwrap_or(0), period);
                }
                queue.limit_tasks(&names_of(name).await?, limit).await?;
            }
            QueueAction::PauseWorker { name } => queue.pause_worker(name).await?,
            QueueAction::ResumeWorker { name } => queue.resume_worker(name).await?,
            QueueAction::PauseSchedule { name } => schedules.pause(name).await?,
            QueueAction::ResumeSchedule { name } => schedules.resume(name).await?,
            QueueAction::RunSchedule { name } => return schedules.run(name).await.map(Some),
            _ => {}
        }
        Ok(None)
    }

    async fn open_session(&self, acl: Vec<Acl>) -> Result<Client, HttpError> {
        self.connector.open_session(acl).await.map_err(|error| http_error(&error))
    }

    /// Returns the ACL for the znodes that an action creates from the znode that `source` selects.
    ///
    /// This is the queue's ACL, unless that znode has a stricter one. The session gets it as its
    /// default ACL, because a team without the permission `a` could not copy it.
    fn acl_for(
        &self,
        source: impl FnOnce(&Inspector<'_>) -> Result<String, Error>,
    ) -> Result<Vec<Acl>, HttpError> {
        let shared = &*self.connector.shared;
        let tree = CallerTree { shared, ids: &self.connector.ids };
        let choose = || {
            let queue = Inspector::open(&tree, &self.request.path)?;
            let own = acl_of(shared, &source(&queue)?)?;
            let queue_wide = acl_of(shared, &queue.parent_path(Place::Waiting))?;
            let is_granted = |entry: &Acl| entry.perms & !perms_of(&entry.id, &queue_wide) == 0;
            Ok(if own.iter().all(is_granted) { own } else { queue_wide })
        };
        choose().map_err(|error| http_error(&error))
    }
}

fn acl_of(shared: &Shared, path: &str) -> Result<Vec<Acl>, Error> {
    let acl = shared.state().node_at(path).map(|node| node.acl.to_vec());
    acl.ok_or_else(|| Error::new(ErrorCode::NoNode, format!("{path} does not exist; try again")))
}

/// Returns the permissions that `acl` grants to `id`, by name or because everyone has them.
fn perms_of(id: &Id, acl: &[Acl]) -> i32 {
    let entries = acl.iter().filter(|entry| entry.id == *id || entry.id.scheme == "world");
    entries.fold(0, |perms, entry| perms | entry.perms)
}
