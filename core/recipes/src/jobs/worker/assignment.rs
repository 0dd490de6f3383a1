//! The options, events and assignments that make up a worker's public interface.

use bytes::Bytes;

use crate::jobs::record::needs::task_ability;
use crate::jobs::record::{Cause, JobId, WorkerHead};

/// The configuration of a [`Worker`](crate::Worker).
#[derive(Clone, Debug)]
pub struct WorkerOptions {
    /// The ID of the worker. It must be a valid znode name and unique among the queue's workers. If
    /// it is empty, a unique ID is generated.
    pub id: String,
    /// The maximum number of jobs that the worker runs at once.
    pub capacity: u32,
    /// The abilities of the worker. The worker only receives a job if this list includes
    /// everything that the job needs.
    ///
    /// An ability such as `resize()` declares that the worker has a function for jobs named
    /// `resize`. [`crate::Functions::abilities`] returns these abilities for a set of functions. If
    /// the worker declares any function, it must also declare `()` to receive unnamed jobs.
    pub abilities: Vec<String>,
}

impl Default for WorkerOptions {
    /// Returns the options for a worker with a capacity of 1 and a generated ID.
    fn default() -> WorkerOptions {
        WorkerOptions::new("", 1)
    }
}

impl WorkerOptions {
    /// Returns the options for a worker with the given ID that runs up to `capacity` jobs at once.
    pub fn new(id: impl Into<String>, capacity: u32) -> WorkerOptions {
        WorkerOptions { id: id.into(), capacity, abilities: Vec::new() }
    }

    /// Adds the abilities that a worker needs to receive the jobs with these names.
    #[must_use]
    pub fn with_functions<'a>(mut self, names: impl IntoIterator<Item = &'a str>) -> WorkerOptions {
        self.abilities.extend(names.into_iter().map(task_ability));
        self
    }

    /// Returns the worker's registration for the capacity that it advertises at the moment.
    pub(crate) fn head(&self, capacity: u32) -> WorkerHead {
        WorkerHead::for_assignments(capacity, self.abilities.clone())
    }
}

/// A job that has been assigned to this worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The ID of the job.
    pub task: JobId,
    /// The payload that was submitted.
    pub payload: Bytes,
    /// The attempt number, starting at 1.
    pub attempt: u32,
    /// The fencing token, which increases each time the job is assigned. Different jobs can have
    /// the same token.
    pub token: i64,
    /// The name of the job's task. Empty if the job has no name.
    pub name: String,
}

/// A reference to a job that a worker holds.
///
/// A [`JobId`] matches the worker's current assignment of that job. An [`Assignment`] or a
/// `(JobId, token)` pair matches one specific assignment, and never a later assignment of the same
/// job to the same worker.
pub trait JobRef {
    /// Returns the ID of the job.
    fn job(&self) -> &JobId;
    /// Returns the fencing token of the assignment, or `None` to match the current assignment.
    fn token(&self) -> Option<i64>;
}

impl JobRef for JobId {
    fn job(&self) -> &JobId {
        self
    }

    fn token(&self) -> Option<i64> {
        None
    }
}

impl JobRef for Assignment {
    fn job(&self) -> &JobId {
        &self.task
    }

    fn token(&self) -> Option<i64> {
        Some(self.token)
    }
}

impl JobRef for (JobId, i64) {
    fn job(&self) -> &JobId {
        &self.0
    }

    fn token(&self) -> Option<i64> {
        Some(self.1)
    }
}

/// A failed attempt, returned by [`crate::internal::HostHandle::next_failure`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedAttempt {
    /// The ID of the job.
    pub job: JobId,
    /// The attempt number, starting at 1.
    pub attempt: u32,
    /// A human-readable description of the failure.
    pub reason: String,
    /// The stack trace of the handler's exception. Empty if none was reported.
    pub trace: String,
}

/// An event reported by a [`Worker`](crate::Worker).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkerEvent {
    /// A job has been assigned to the worker. If [`Worker::next`](crate::Worker::next) returned
    /// the event, the attempt has started.
    Assigned(Assignment),
    /// The worker has lost a job that it had started, and must stop working on it.
    Revoked {
        /// The ID of the job.
        task: JobId,
        /// The fencing token of the revoked assignment.
        token: i64,
        /// The cause of the revocation, such as a cancellation or a missed deadline. It is
        /// [`Cause::Vanished`] if the session was lost, because other clients then consider the
        /// worker gone.
        cause: Cause,
        /// A human-readable description of the cause.
        reason: String,
    },
    /// The session has ended or is about to expire. All jobs were revoked before this event.
    SessionLost,
    /// The worker has registered again after losing its session, and holds no jobs.
    SessionRenewed,
}
