//! Derives the state of a job from its records.
//!
//! [`classify`] is the only place that decides it. The readers differ only in how they obtain the
//! [`Facts`]: through a client, or from a server's own tree.

use std::str::FromStr;

use pinfold_client::{Error, Stat};
use serde::Serialize;

use crate::base::session::invalid_argument;
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::record::Cause;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::starts::StartRecord;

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

    /// Returns the lowercase name of the state.
    pub fn as_str(self) -> &'static str {
        STATES.iter().find(|(state, _)| *state == self).map_or("", |(_, name)| name)
    }

    pub(crate) fn is_finished(self) -> bool {
        matches!(self, JobState::Done | JobState::Failed | JobState::Cancelled)
    }

    /// Returns `true` if a job in this state can be stored in `place`.
    pub(crate) fn can_be_in(self, place: Place) -> bool {
        match self {
            JobState::Waiting => matches!(place, Place::Waiting | Place::Assigned),
            JobState::Delayed | JobState::Blocked => place == Place::Waiting,
            JobState::Running => place == Place::Assigned,
            JobState::Done => place == Place::Done,
            JobState::Failed => place == Place::Dead,
            JobState::Cancelled => matches!(place, Place::Assigned | Place::Dead),
        }
    }
}

/// The inputs of [`classify`] other than the job's own record.
#[derive(Debug, Default)]
pub(crate) struct Facts<'a> {
    /// The servers' time in milliseconds since the Unix epoch.
    pub(crate) now_ms: i64,
    /// For a waiting job, the jobs that it awaits.
    pub(crate) inputs: Inputs,
    /// For an assigned job, its worker.
    pub(crate) holder: Option<&'a Holder>,
}

/// The progress of the jobs that a waiting job awaits.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Inputs {
    /// The first job without a result.
    pub(crate) pending: Option<CompactId>,
    /// The number of jobs with a result.
    pub(crate) done: usize,
    /// The creation time of the latest result.
    latest_ms: i64,
}

impl Inputs {
    /// Adds one awaited job, with the stat of its result if it has one. A reader that only needs
    /// the state may stop at the first job without a result.
    pub(crate) fn add(&mut self, job: CompactId, result: Option<&Stat>) {
        match result {
            Some(stat) => {
                self.done += 1;
                self.latest_ms = self.latest_ms.max(stat.ctime);
            }
            None => self.pending = Some(self.pending.map_or(job, |first| first.min(job))),
        }
    }
}

/// The worker to which a job is assigned.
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
    /// A live worker holds the job, but has not recorded its start.
    Offered,
    /// The job is still assigned to a worker that has vanished.
    Orphaned {
        was_started: bool,
    },
    Running,
    /// The job has been cancelled and retried, and its handler has not ended yet.
    Restarting,
    Done,
    Failed,
    Cancelled,
}

/// Decides the state of a job.
pub(crate) fn classify(job: &FoundJob, facts: &Facts<'_>) -> Standing {
    let head = &job.head;
    match job.state() {
        Place::Waiting if job.sequel.is_some() => Standing::Restarting,
        Place::Waiting => match (facts.inputs.pending, job.due_ms()) {
            (Some(input), _) => Standing::Blocked { input, done: facts.inputs.done },
            (None, Some(until_ms)) if until_ms > facts.now_ms => Standing::Delayed { until_ms },
            (None, due_ms) => {
                let due_ms = due_ms.unwrap_or(head.history.due_ms).max(facts.inputs.latest_ms);
                Standing::Due { since_ms: due_ms.max(head.history.submitted_ms) }
            }
        },
        Place::Assigned => {
            let id = &job.id;
            let czxid = job.stat.czxid;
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
        Place::Done => Standing::Done,
        Place::Dead => match head.history.last_failure.as_ref().map(|last| last.cause) {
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

    /// Returns the number of the job's attempts that have started.
    pub(crate) fn attempts(self, job: &FoundJob) -> u32 {
        // The header counts the next attempt, unless a worker has started the current one.
        let is_counted = match self {
            Standing::Offered
            | Standing::Orphaned { was_started: false }
            | Standing::Restarting => false,
            _ => !job.worker.is_empty() || job.head.options.links.forward().is_some(),
        };
        job.head.attempt.saturating_sub((!is_counted).into())
    }
}
