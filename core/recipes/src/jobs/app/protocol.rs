//! The messages between the supervisor of `pinfold work` and a child. Each message is one line of
//! JSON. This module is shared by Pinfold's own crates, and is not part of the stable API.
//!
//! Payloads, results and progress reports are strings that contain JSON text, so the supervisor
//! never parses them and their numbers pass unchanged. Unknown fields are ignored.
//!
//! A start can be taken back by its deadline. The child first writes `Started`, and then calls the
//! handler only if the deadline has not passed. Once it has, the supervisor reads all that the
//! child has written. If there is no `Started`, the handler has not been called and never will be.

#![allow(missing_docs, reason = "only the fields that need an explanation have one")]

use std::borrow::Cow;
use std::os::fd::RawFd;
use std::time::Duration;

use pinfold_client::settings::Settings;
use serde::{Deserialize, Serialize};

use super::json_text::decode_payload;
use crate::ScheduleDefinition;
pub use crate::base::work_child::CHILD_VARIABLE;
use crate::internal::{
    AppHost, AttemptTerms, HandlerEnding, HandlerOutcome, Start, TaskDefinitions,
};
use crate::jobs::model::options::millis;

/// The descriptor on which a child finds its socket.
pub const SOCKET_DESCRIPTOR: RawFd = 3;

/// The variable that holds the inode of that socket. A program that a handler starts inherits the
/// variable but not the socket, so it does not mistake itself for a child.
pub const SOCKET_VARIABLE: &str = "PINFOLD_WORK_SOCKET";

/// The version of the protocol, which changes if an older peer would misread a message.
const PROTOCOL_VERSION: u64 = 1;

/// The description of an application, which a child sends once it has imported the application.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct AppDefinition {
    pub root: String,
    pub hosts: Option<String>,
    #[serde(default)]
    pub client: Settings,
    /// How long results are kept, in milliseconds. `None` and 0 keep them forever.
    pub keep_results_ms: Option<u64>,
    /// How long failed jobs are kept, in milliseconds. `None` and 0 keep them forever.
    pub keep_failed_ms: Option<u64>,
    /// The maximum number of kept results. `None` and 0 set no limit.
    pub max_results: Option<u64>,
    /// The number of receipts that the relays of the outboxes keep, or 0 for their default.
    #[serde(default)]
    pub max_receipts: u64,
    #[serde(default)]
    pub abilities: Vec<String>,
    pub tasks: Vec<TaskDefinition>,
    /// The schedules. Only an App in Python or Node sends this field.
    #[serde(default, skip_serializing)]
    pub schedules: Option<Vec<ScheduleDefinition>>,
    /// The options that remote jobs inherit. Only an App in Python or Node sends this field.
    #[serde(default, skip_serializing)]
    pub definitions: TaskDefinitions,
    /// A distinct name for each outbox. The child answers [`SupervisorMessage::Query`] for them.
    #[serde(default)]
    pub outboxes: Vec<String>,
}

impl AppDefinition {
    /// Returns the host that runs this application's schedules, master and worker.
    pub fn host(&self) -> AppHost {
        let period = |ms: Option<u64>| ms.filter(|ms| *ms > 0).map(Duration::from_millis);
        let host = match self.schedules.clone() {
            Some(schedules) => AppHost::new(&self.root).schedules(schedules),
            None => AppHost::new(&self.root).without_declarations(),
        };
        host.tasks(self.tasks.iter().map(|task| &task.name))
            .aliases(self.aliases())
            .definitions(self.definitions.clone())
            .abilities(&self.abilities)
            .keep_results(period(self.keep_results_ms))
            .keep_failed(period(self.keep_failed_ms))
            .max_results(self.max_results.unwrap_or(0))
    }

    /// Returns each former name of a task, with its current name.
    pub fn aliases(&self) -> Vec<(String, String)> {
        let alias = |task: &TaskDefinition| Some((task.name.clone(), task.alias_of.clone()?));
        self.tasks.iter().filter_map(alias).collect()
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct TaskDefinition {
    pub name: String,
    /// Whether the task can share its process with other tasks.
    #[serde(default)]
    pub is_async: bool,
    /// The current name of the task, if `name` is a former one.
    pub alias_of: Option<String>,
}

impl TaskDefinition {
    pub fn current_name(&self) -> &str {
        self.alias_of.as_deref().unwrap_or(&self.name)
    }
}

/// A message from a child. The child answers each start with `Done` or `Ended`.
///
/// If a handler returns after it has seen its cancellation, the child gives its job back. A result
/// is therefore finished work, even if it follows a `Cancel`.
#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum ChildMessage {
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
    /// told it of the limit.
    Stack {
        run: u64,
        trace: String,
    },
    Done {
        run: u64,
        result: String,
        /// How long the handler ran, in microseconds, if the child has measured it.
        elapsed_us: Option<u64>,
    },
    /// This message has the `type` of its ending, so it is parsed and written separately.
    #[serde(skip)]
    Ended(Ended),
    /// The child is in a doubtful state, and asks to be replaced after its running jobs.
    Retire {
        /// An error that may have left a running job waiting for ever. It completes the sentence
        /// "the process ...".
        fault: Option<String>,
        /// Whether the child can keep taking jobs until there is room for its replacement.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        can_wait: bool,
        /// Whether a stopped job may have left threads or programs running. If a job of the child
        /// is lost, the child as a whole must then exit within that job's `kill_in_ms`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        has_left_work: bool,
    },
    /// A stopped handler has left work running, or that work has ended. The first message precedes
    /// the answer of the run.
    LeftWork {
        run: u64,
        is_running: bool,
    },
    /// The database's answer to a [`SupervisorMessage::Query`].
    Answer {
        query: u64,
        answer: String,
    },
}

/// The answer to a start whose handler has no result.
#[derive(Serialize, Deserialize)]
pub struct Ended {
    pub run: u64,
    #[serde(flatten)]
    pub ending: HandlerEnding,
    /// Whether a handler that has failed is still running. If so, the child gives the job back when
    /// the handler has returned.
    #[serde(default)]
    pub is_running: bool,
    pub elapsed_us: Option<u64>,
}

/// Removes the middle of a long part of an exception, so that its message stays within the
/// supervisor's limit. Each end keeps more text than a job's record has room for.
fn shorten(mut text: String) -> String {
    const KEPT_AT_EACH_END: usize = 32 << 10;
    if text.len() > 2 * KEPT_AT_EACH_END {
        let start = text.floor_char_boundary(KEPT_AT_EACH_END);
        let end = text.floor_char_boundary(text.len() - KEPT_AT_EACH_END);
        text.replace_range(start..end, "\n[...]\n");
    }
    text
}

fn append_line(message: &impl Serialize, output: &mut Vec<u8>) {
    // Most messages fit, so the output grows at most once.
    output.reserve(512);
    serde_json::to_writer(&mut *output, message).expect("strings and integers always serialize");
    output.push(b'\n');
}

impl ChildMessage {
    /// Returns the run that this message answers and its handler's duration, if the child gives it.
    pub fn elapsed(&self) -> Option<(u64, Duration)> {
        match *self {
            // The handler may not have been called.
            ChildMessage::Ended(Ended { ending: HandlerEnding::GiveBack { .. }, .. }) => None,
            ChildMessage::Done { run, elapsed_us, .. }
            | ChildMessage::Ended(Ended { run, elapsed_us, .. }) => {
                Some((run, Duration::from_micros(elapsed_us?)))
            }
            _ => None,
        }
    }

    /// Returns the message that reports how the handler of `run` has ended, after `elapsed`.
    pub(super) fn answer(run: u64, outcome: HandlerOutcome, elapsed: Duration) -> ChildMessage {
        let elapsed_us = u64::try_from(elapsed.as_micros()).ok();
        let text = |json: bytes::Bytes| String::from_utf8_lossy(&json).into_owned();
        let ending = match outcome {
            HandlerOutcome::Done(result) => {
                return ChildMessage::Done { run, result: text(result), elapsed_us };
            }
            HandlerOutcome::Forwarded(job) => HandlerEnding::Forward { job },
            HandlerOutcome::GivenBack => {
                HandlerEnding::GiveBack { may_restart: true, output: None }
            }
            HandlerOutcome::Stopped => HandlerEnding::GiveBack { may_restart: false, output: None },
            HandlerOutcome::StoppedWithOutput(job) => {
                HandlerEnding::GiveBack { may_restart: false, output: Some(job.to_string()) }
            }
            HandlerOutcome::Failed { failure, trace, error_type, delay } => HandlerEnding::Failed {
                reason: shorten(failure.reason),
                trace: Some(shorten(trace)),
                error_type,
                retryable: failure.retryable,
                delay_ms: delay.map(millis),
                declined: false,
                fallback: None,
            },
            HandlerOutcome::Declined { reason, fallback } => HandlerEnding::Failed {
                reason,
                trace: None,
                error_type: None,
                retryable: false,
                delay_ms: None,
                declined: true,
                fallback: fallback.map(text),
            },
        };
        ChildMessage::Ended(Ended { run, ending, is_running: false, elapsed_us })
    }

    pub(super) fn to_line(&self) -> Vec<u8> {
        let mut line = Vec::new();
        match self {
            ChildMessage::Ready(_) | ChildMessage::LoadError { .. } => {
                let mut first = serde_json::json!(self);
                first["protocol"] = PROTOCOL_VERSION.into();
                append_line(&first, &mut line);
            }
            ChildMessage::Ended(ended) => append_line(ended, &mut line),
            _ => append_line(self, &mut line),
        }
        line
    }

    /// Parses one line. The error completes the sentence "the process ...".
    pub fn parse(line: &[u8], is_first: bool) -> Result<ChildMessage, String> {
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
        serde_json::from_slice(line).or_else(|error| match serde_json::from_slice(line) {
            Ok(ended) => Ok(ChildMessage::Ended(ended)),
            Err(_) if is_first => Err(format!("sent an invalid message: {error}")),
            Err(other) => Err(format!("sent an invalid message: {error}; as an ending: {other}")),
        })
    }
}

/// A message to a child.
#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum SupervisorMessage<'a> {
    Start {
        run: u64,
        #[serde(flatten)]
        start: Start,
        /// The text of the payload, which is empty if there is a `raw_payload`.
        payload: Cow<'a, str>,
        /// The bytes of a payload that is not UTF-8, so that the child's decoder reports the error.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        raw_payload: Option<Vec<u8>>,
        /// The time until which the handler may be called, on [`pinfold_system::monotonic_time`].
        deadline_ms: u64,
        /// The start waits until fewer than this many handlers run. Starts keep their order.
        concurrency: usize,
        /// The supervisor enforces these limits. They let a blocked child send its stack.
        #[serde(skip_serializing_if = "Option::is_none")]
        time_limit_ms: Option<u64>,
        #[serde(skip_serializing_if = "Option::is_none")]
        heartbeat_ms: Option<u64>,
    },
    Cancel {
        run: u64,
        reason: Cow<'a, str>,
        /// The time after which the child is killed unless the handler has returned.
        kill_in_ms: u64,
        /// Whether the attempt has exceeded a limit, which asks for [`ChildMessage::Stack`].
        timed_out: bool,
        /// Whether the worker has lost the job, so that another worker may soon start it. Work
        /// that the handler leaves running must then end.
        lost: bool,
        /// Whether the supervisor accepts [`ChildMessage::LeftWork`], which that of 0.2.0 does not.
        #[serde(default)]
        lists_left_work: bool,
    },
    /// Asks the child to give back every start whose handler it has not called.
    Drain,
    /// Lets the application log a failure that none of its processes has seen.
    Dead(FinalFailure),
    /// A [query](crate::internal::outbox::Query) for the database of the outbox at this position,
    /// which must be cancelled after `limit_ms`.
    Query { query: u64, outbox: usize, request: String, limit_ms: u64 },
    /// A message of a later release, which a child ignores.
    #[serde(other)]
    Unknown,
}

/// A job whose last attempt has failed.
#[derive(Serialize, Deserialize)]
pub struct FinalFailure {
    pub id: String,
    pub name: String,
    pub attempt: u32,
    pub reason: String,
}

impl SupervisorMessage<'_> {
    pub fn start(
        run: u64,
        start: Start,
        payload: &[u8],
        terms: AttemptTerms,
        (concurrency, deadline): (usize, Duration),
    ) -> SupervisorMessage<'_> {
        let (payload, raw_payload) = match decode_payload(payload) {
            Ok(text) => (text, None),
            Err(_) => ("", Some(payload.to_vec())),
        };
        let [time_limit_ms, heartbeat_ms] =
            [terms.time_limit, terms.heartbeat].map(|limit| limit.map(millis));
        SupervisorMessage::Start {
            run,
            start,
            payload: payload.into(),
            raw_payload,
            deadline_ms: millis(deadline),
            concurrency,
            time_limit_ms,
            heartbeat_ms,
        }
    }

    /// Appends the message to `output`, as one line.
    pub fn append_to(&self, output: &mut Vec<u8>) {
        append_line(self, output);
    }
}
