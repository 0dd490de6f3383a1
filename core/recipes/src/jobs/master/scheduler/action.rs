//! The scheduler's output, and the ways in which an assignment can fail.

use crate::jobs::master::backlog::{Expired, PageRequest, Precedence, Ready};
use crate::jobs::master::event::MasterEvent;
use crate::jobs::master::limiter::WindowWrite;
use crate::jobs::master::step::Step;
use crate::jobs::model::deadlines::Overdue;
use crate::jobs::record::JobId;

/// An action for the leader loop to execute.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    /// Reads waiting jobs, each of which is given with its generation.
    Fetch(Vec<(JobId, u64)>),
    /// Reads the headers of listed jobs.
    FetchPage(PageRequest),
    Assign {
        worker: String,
        ready: Ready,
        /// The writes that record the assignment in the windows of its rate limits.
        windows: Vec<WindowWrite>,
        precedence: Precedence,
        /// Whether other assignments may have the same multi, and so the same fencing token.
        shares_token: bool,
    },
    /// Updates or deletes the znodes of windows in one multi.
    WriteWindows(Vec<WindowWrite>),
    /// Creates the parent znode of all windows.
    CreateWindowParent,
    /// Reads the pauses and limits of all tasks.
    ReadControls,
    ReadWorker {
        worker: String,
    },
    /// Sets a worker's capacity to 0 and reads its registration again. The worker restores its
    /// capacity once it is able to start jobs.
    SuspendWorker {
        worker: String,
    },
    /// Reads a worker's start record, and then the czxids of the offers for `jobs`.
    ReadStarts {
        worker: String,
        jobs: Vec<JobId>,
    },
    /// Returns an offer to the queue, unless it has been started.
    Withdraw {
        worker: String,
        job: JobId,
    },
    /// Reads the terms of an assignment that this master did not create.
    ReadAssignment {
        worker: String,
        job: JobId,
    },
    /// Reclaims a job from a worker that has vanished.
    Reclaim {
        worker: String,
        job: JobId,
    },
    /// Reclaims a job from a worker that has missed a deadline.
    ReclaimOverdue(Overdue),
    /// Makes a round trip to the server, to ensure that no progress event is still in flight.
    CheckProgress(Overdue),
    /// Creates a dead letter for a job that has missed its start deadline.
    Expire(Expired),
    /// Looks up, completes or fails a job of a workflow.
    RunStep(Step),
    ReadDead {
        job: JobId,
    },
    /// Reads and reports the outcome of a job. This is needed for jobs that a worker held at the
    /// time when the master lost its connection.
    ReadOutcome {
        worker: String,
        job: JobId,
    },
    /// Creates the parent znode of a worker's assignments.
    CreateAssignmentParent {
        worker: String,
    },
    /// Deletes the empty `assign/<id>` znodes of workers that have left.
    DeleteAssignmentParents {
        workers: Vec<String>,
    },
    Emit(MasterEvent),
}

/// The reason why an assignment failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AssignFailure {
    /// The worker is not registered.
    WorkerGone,
    /// The worker's `assign/<id>` znode is missing. The scheduler creates it and retries.
    ParentMissing,
    /// The znode of this key's window was to be created but exists.
    WindowExists(String),
    /// The znode of this key's window or its parent is missing.
    WindowMissing(String),
    /// The job was modified and must be read again.
    JobChanged,
    /// The job is no longer waiting.
    JobGone,
    /// Another assignment of the same multi or of an earlier one has failed.
    RolledBack,
    /// The server rejected the request for another reason, such as a full quota. The scheduler
    /// retries after a delay.
    Rejected,
}

impl AssignFailure {
    /// Returns whether the znode of the window of `key` exists, if the failure shows that.
    pub(super) fn has_window(&self, key: &str) -> Option<bool> {
        match self {
            AssignFailure::WindowExists(of) if of == key => Some(true),
            AssignFailure::WindowMissing(of) if of == key => Some(false),
            _ => None,
        }
    }
}
