//! Derives the state of a job from its records.
//!
//! [`classify`] is the only place that decides it. The readers differ only in how they obtain the
//! [`Facts`]: through a client, or from a server's own tree.

use std::str::FromStr;

use pinfold_client::{Error, Stat};
use serde::Serialize;

use crate::base::session::invalid_argument;
use crate::tasks::model::task::{FoundTask, TaskState};
use crate::tasks::record::Cause;
use crate::tasks::record::compact::CompactId;
use crate::tasks::record::starts::StartRecord;

/// The state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// The job can start as soon as a worker takes it.
    Waiting,
    /// The job is not due yet.
    Delayed,
    /// The job waits for another job.
    Blocked,
    /// A live worker has started an attempt.
    Running,
    /// The job has a result.
    Done,
    /// The job has failed permanently.
    Failed,
    /// A client has cancelled the job.
    Cancelled,
}

pub(crate) const STATES: [(JobState, &str); 7] = [
    (JobState::Waiting, "waiting"),
    (JobState::Delayed, "delayed"),
    (JobState::Blocked, "blocked"),
    (JobState::Running, "running"),
    (JobState::Done, "done"),
    (JobState::Failed, "failed"),
    (JobState::Cancelled, "cancelled"),
];

impl FromStr for JobState {
    type Err = Error;

    fn from_str(name: &str) -> Result<JobState, Error> {
        STATES.iter().find(|(_, known)| *known == name).map(|(state, _)| *state).ok_or_else(|| {
            let names = STATES.map(|(_, name)| name).join(", ");
            invalid_argument(format!("unknown state {name:?}: it must be one of {names}"))
        })
    }
}

impl JobState {
    /// Returns all states with their names, in the order in which reports show them.
    pub fn all() -> impl Iterator<Item = (JobState, &'static str)> {
        STATES.into_iter()
    }

    /// Returns `true` if a job in this state can be stored in `place`.
    pub(crate) fn can_be_in(self, place: TaskState) -> bool {
        match self {
            JobState::Waiting => matches!(place, TaskState::Waiting | TaskState::Assigned),
            JobState::Delayed | JobState::Blocked => place == TaskState::Waiting,
            JobState::Running => place == TaskState::Assigned,
            JobState::Done => place == TaskState::Done,
            JobState::Failed => place == TaskState::Dead,
            JobState::Cancelled => matches!(place, TaskState::Assigned | TaskState::Dead),
        }
    }
}

/// The inputs of [`classify`] other than the task's own record.
#[derive(Debug, Default)]
pub(crate) struct Facts<'a> {
    /// The servers' time in milliseconds since the Unix epoch.
    pub(crate) now_ms: i64,
    /// For a waiting task, the tasks that it awaits.
    pub(crate) inputs: Inputs,
    /// For an assigned task, its worker.
    pub(crate) holder: Option<&'a Holder>,
}

/// The progress of the tasks that a waiting task awaits.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Inputs {
    /// The first task without a result.
    pub(crate) pending: Option<CompactId>,
    /// The number of tasks with a result.
    pub(crate) done: usize,
    /// The creation time of the latest result.
    latest_ms: i64,
}

impl Inputs {
    /// Adds one awaited task, with the stat of its result if it has one. A reader that only needs
    /// the state may stop at the first task without a result.
    pub(crate) fn add(&mut self, task: CompactId, result: Option<&Stat>) {
        match result {
            Some(stat) => {
                self.done += 1;
                self.latest_ms = self.latest_ms.max(stat.ctime);
            }
            None => self.pending = Some(self.pending.map_or(task, |first| first.min(task))),
        }
    }
}

/// The worker to which a task is assigned.
#[derive(Debug, Default)]
pub(crate) struct Holder {
    /// The czxid of the worker's registration, or `None` if it has none.
    pub(crate) registered: Option<i64>,
    pub(crate) starts: StartRecord,
}

/// The state of a job, with the details from which counts and explanations are derived.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Standing {
    Blocked {
        input: CompactId,
        done: usize,
    },
    Delayed {
        until_ms: i64,
    },
    Due {
        since_ms: i64,
    },
    /// A live worker holds the task, but has not recorded its start.
    Offered,
    /// The task is still assigned to a worker that has vanished.
    Orphaned {
        was_started: bool,
    },
    Running,
    /// The task has been cancelled and retried, and its handler has not ended yet.
    Restarting,
    Done,
    Failed,
    Cancelled,
}

/// Decides the state of a task.
pub(crate) fn classify(task: &FoundTask, facts: &Facts<'_>) -> Standing {
    let head = &task.head;
    match task.state() {
        TaskState::Waiting if task.sequel.is_some() => Standing::Restarting,
        TaskState::Waiting => match (facts.inputs.pending, task.due_ms()) {
            (Some(input), _) => Standing::Blocked { input, done: facts.inputs.done },
            (None, Some(until_ms)) if until_ms > facts.now_ms => Standing::Delayed { until_ms },
            (None, due_ms) => {
                let due_ms = due_ms.unwrap_or(head.history.due_ms).max(facts.inputs.latest_ms);
                Standing::Due { since_ms: due_ms.max(head.history.submitted_ms) }
            }
        },
        TaskState::Assigned => {
            let id = &task.id;
            let czxid = task.stat.czxid;
            let was_started = !head.counts_from_start()
                || facts.holder.is_some_and(|holder| holder.starts.covers(id, czxid));
            // A worker that returns under the same ID does not resume its earlier assignments.
            let registered = facts.holder.and_then(|holder| holder.registered);
            if registered.is_none_or(|since| since >= czxid) {
                Standing::Orphaned { was_started }
            } else if was_started {
                Standing::Running
            } else {
                Standing::Offered
            }
        }
        TaskState::Done => Standing::Done,
        TaskState::Dead => match head.history.last_failure.as_ref().map(|last| last.cause) {
            Some(Cause::Cancelled) => Standing::Cancelled,
            _ => Standing::Failed,
        },
    }
}

impl Standing {
    pub(crate) fn state(self) -> JobState {
        match self {
            Standing::Blocked { .. } => JobState::Blocked,
            Standing::Delayed { .. } => JobState::Delayed,
            Standing::Due { .. }
            | Standing::Offered
            | Standing::Orphaned { .. }
            | Standing::Restarting => JobState::Waiting,
            Standing::Running => JobState::Running,
            Standing::Done => JobState::Done,
            Standing::Failed => JobState::Failed,
            Standing::Cancelled => JobState::Cancelled,
        }
    }

    /// Returns the number of the task's attempts that have started.
    pub(crate) fn attempts(self, task: &FoundTask) -> u32 {
        // The header counts the next attempt, unless a worker has started the current one.
        let is_counted = match self {
            Standing::Offered
            | Standing::Orphaned { was_started: false }
            | Standing::Restarting => false,
            _ => !task.worker.is_empty() || task.head.options.links.forward().is_some(),
        };
        task.head.attempt.saturating_sub((!is_counted).into())
    }
}
