//! The messages between the supervisor and a child. Each message is one line of JSON.
//!
//! Payloads, results and progress reports are strings that contain JSON text, so the supervisor
//! never parses them and their numbers pass unchanged. Unknown fields are ignored.

use pinfold_client::settings::Settings;
use pinfold_recipes::{Assignment, AttemptDetails, AttemptTerms, ScheduleDefinition, TaskId};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

/// The version of the protocol, which changes if an older peer would misread a message.
const PROTOCOL_VERSION: u64 = 1;

/// The description of an application, which a child sends once it has imported the application.
#[derive(Clone, Deserialize)]
pub(super) struct AppDefinition {
    /// Whether the child sends [`ChildMessage::Started`] if a start asks for it.
    #[serde(default)]
    pub(super) confirms_starts: bool,
    pub(super) root: String,
    pub(super) hosts: Option<String>,
    #[serde(default)]
    pub(super) client: Settings,
    /// How long results are kept, in milliseconds. `None` and 0 keep them forever.
    pub(super) keep_results_ms: Option<u64>,
    /// How long failed jobs are kept, in milliseconds. `None` and 0 keep them forever.
    pub(super) keep_failed_ms: Option<u64>,
    /// The maximum number of kept results. `None` and 0 set no limit.
    pub(super) max_results: Option<u64>,
    #[serde(default)]
    pub(super) abilities: Vec<String>,
    pub(super) tasks: Vec<TaskDefinition>,
    #[serde(default)]
    pub(super) schedules: Vec<ScheduleDefinition>,
}

#[derive(Clone, Deserialize)]
pub(super) struct TaskDefinition {
    pub(super) name: String,
    /// Whether the task can share its process with other tasks.
    #[serde(default)]
    pub(super) is_async: bool,
    /// The current name of the task, if `name` is a former one.
    pub(super) alias_of: Option<String>,
}

impl TaskDefinition {
    pub(super) fn current_name(&self) -> &str {
        self.alias_of.as_deref().unwrap_or(&self.name)
    }
}

/// A message from a child. The child answers each start with `Done`, `Forward`, `Failed` or
/// `GiveBack`.
#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum ChildMessage {
    Ready(Box<AppDefinition>),
    LoadError {
        message: String,
        trace: Option<String>,
    },
    /// The child is about to call the handler.
    Started {
        run: u64,
    },
    Progress {
        run: u64,
        progress: String,
    },
    /// Where a handler was when it exceeded a limit. A child only sends this if the supervisor has
    /// told it of the limit, because supervisors of earlier releases reject it.
    Stack {
        run: u64,
        trace: String,
    },
    Done {
        run: u64,
        result: String,
    },
    /// The handler has returned the output of another job, whose outcome becomes its own.
    Forward {
        run: u64,
        #[serde(deserialize_with = "task_id")]
        task: TaskId,
    },
    Failed {
        run: u64,
        reason: String,
        trace: Option<String>,
        /// The name of the exception's class, or an empty string if there was no exception.
        /// Children of earlier releases omit it.
        error_type: Option<String>,
        retryable: bool,
        delay_ms: Option<u64>,
        /// Whether the handler is still running. If so, `GiveBack` follows when it has returned.
        #[serde(default)]
        is_running: bool,
        /// Whether the arguments do not fit the function, so that another worker should try.
        #[serde(default)]
        declined: bool,
        /// The payload with which a declined task continues if no worker accepts its own.
        fallback: Option<String>,
    },
    GiveBack {
        run: u64,
    },
    /// The child is in a doubtful state, and asks to be replaced after its running tasks.
    Retire {
        /// An error that may have left a running task waiting for ever. It completes the sentence
        /// "the process ...".
        fault: Option<String>,
    },
}

fn task_id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<TaskId, D::Error> {
    let name = String::deserialize(deserializer)?;
    TaskId::parse(&name).ok_or_else(|| D::Error::custom(format!("invalid task ID {name:?}")))
}

impl ChildMessage {
    /// Parses one line. The error completes the sentence "the process ...".
    pub(super) fn parse(line: &[u8], is_first: bool) -> Result<ChildMessage, String> {
        #[derive(Deserialize)]
        struct Versioned {
            protocol: u64,
        }
        if is_first
            && let Ok(Versioned { protocol }) = serde_json::from_slice(line)
            && protocol != PROTOCOL_VERSION
        {
            return Err(format!(
                "uses protocol {protocol}, but this program uses protocol {PROTOCOL_VERSION}; run \
                 the pinfold program that came with the application's pinfold package"
            ));
        }
        serde_json::from_slice(line).map_err(|error| format!("sent an invalid message: {error}"))
    }
}

/// A message to a child.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum SupervisorMessage<'a> {
    Start {
        run: u64,
        id: &'a str,
        name: &'a str,
        payload: &'a str,
        attempt: u32,
        token: i64,
        /// Asks for [`ChildMessage::Started`], which supervisors of earlier releases reject.
        confirm: bool,
        /// The supervisor enforces these limits. They let a blocked child send its stack.
        #[serde(skip_serializing_if = "Option::is_none")]
        time_limit_ms: Option<u128>,
        #[serde(skip_serializing_if = "Option::is_none")]
        heartbeat_ms: Option<u128>,
        #[serde(flatten)]
        details: AttemptDetails,
    },
    Cancel {
        run: u64,
        reason: &'a str,
        /// The time after which the child is killed unless the handler has returned.
        kill_in_ms: u128,
        /// Whether the attempt has exceeded a limit, which asks for [`ChildMessage::Stack`].
        timed_out: bool,
    },
    /// Lets the application log a failure that none of its processes has seen.
    Dead(&'a FinalFailure),
}

/// A job whose last attempt has failed.
#[derive(Serialize)]
pub(super) struct FinalFailure {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) attempt: u32,
    pub(super) reason: String,
}

impl SupervisorMessage<'_> {
    pub(super) fn start(
        run: u64,
        task: &Assignment,
        details: AttemptDetails,
        terms: AttemptTerms,
    ) -> SupervisorMessage<'_> {
        let Assignment { task, payload, attempt, token, name } = task;
        // A payload that is not UTF-8 is not JSON. The child rejects the replacement as such.
        let payload = std::str::from_utf8(payload).unwrap_or("\u{fffd}");
        let (id, attempt, token) = (task.as_str(), *attempt, *token);
        let [time_limit_ms, heartbeat_ms] =
            [terms.time_limit, terms.heartbeat].map(|limit| Some(limit?.as_millis()));
        SupervisorMessage::Start {
            run,
            id,
            name,
            payload,
            attempt,
            token,
            confirm: true,
            time_limit_ms,
            heartbeat_ms,
            details,
        }
    }

    pub(super) fn to_line(&self) -> Vec<u8> {
        let mut line = serde_json::to_vec(self).expect("strings and integers always serialize");
        line.push(b'\n');
        line
    }
}
