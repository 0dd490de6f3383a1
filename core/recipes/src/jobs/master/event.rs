//! The events that a master reports to the application.

use crate::jobs::master::assignment_request::Question;
use crate::jobs::record::JobId;

/// An event reported by a [`Master`](crate::Master). Only the leading master reports events about
/// jobs and workers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MasterEvent {
    /// This master has become the leader.
    Elected {
        /// The fencing token. It is the czxid of the candidate znode, and is greater than the token
        /// of every earlier leader.
        token: i64,
    },
    /// This master has lost leadership and stopped assigning jobs. It rejoins the election
    /// automatically.
    Deposed {
        /// A description of why leadership was lost.
        reason: String,
    },
    /// A worker has registered, or was already registered when this master was elected.
    WorkerJoined {
        /// The ID of the worker.
        worker: String,
    },
    /// A worker has stopped, or its session has ended.
    WorkerLeft {
        /// The ID of the worker.
        worker: String,
    },
    /// The master asks the application to choose a worker for a job. Answer by calling
    /// [`Master::assign`](crate::Master::assign). Only a master without a strategy emits this
    /// event.
    ///
    /// An unanswered question also blocks the later jobs that need the same abilities. Other jobs
    /// are not affected.
    Asked(Question),
    /// A job has been assigned to a worker.
    Assigned {
        /// The ID of the job.
        task: JobId,
        /// The ID of the worker that received the job.
        worker: String,
    },
    /// A job has been reclaimed from a worker that vanished, missed a deadline or did not start
    /// the job. The job either waits for another worker or has become a dead letter.
    Reassigned {
        /// The ID of the job.
        task: JobId,
        /// The ID of the worker that held the job.
        from: String,
    },
    /// The result of a job has been committed.
    Completed {
        /// The ID of the job.
        task: JobId,
        /// The ID of the worker that completed the job. Empty if the master does not know it.
        worker: String,
    },
    /// A job has become a dead letter.
    Dead {
        /// The ID of the job.
        task: JobId,
        /// The reason stored in the dead letter.
        reason: String,
    },
}
