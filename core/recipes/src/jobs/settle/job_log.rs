//! The debug log in which a job can be followed from its assignment to its outcome.
//!
//! No record contains a job's arguments or its result. That rules out the message of a handler's
//! exception too, which often quotes them.

use std::fmt::Display;

use pinfold_client::Error;

use crate::jobs::model::return_reason::ReturnReason;
use crate::jobs::record::{Cause, JobHead, JobId};
use crate::jobs::settle::settlement::{HeldJob, Settlement};

/// The target of the records. The bindings exclude it, because an application that logs at the
/// debug level would otherwise pay for several records for each job.
pub const JOB_LOG: &str = "pinfold_recipes::jobs";

/// Logs one step of a job. The fields are only evaluated if the target is enabled.
macro_rules! step {
    ($job:expr, $worker:expr, $reason:expr, $($rest:tt)+) => {
        tracing::debug!(
            target: JOB_LOG,
            job_id = %$job,
            worker = %$worker,
            reason = $reason.to_string(),
            $($rest)+
        )
    };
}

/// Logs that the master is sending an assignment.
pub(crate) fn assigning(job: &JobId, worker: &str, head: &JobHead, reason: impl Display) {
    step!(job, worker, reason, attempt = head.attempt, "assigning a job");
}

/// Logs that the server has not applied an assignment, or that its reply was lost.
pub(crate) fn not_assigned(job: &JobId, worker: &str, error: &Error) {
    step!(job, worker, error, "cannot confirm an assignment");
}

/// Logs that a worker has read one of its assignments.
pub(crate) fn received(HeldJob { job, worker, head, .. }: &HeldJob) {
    let reason = if head.is_ordinary() {
        "an ordinary assignment, which runs at once"
    } else {
        "an offer, which runs once its start is recorded"
    };
    step!(job, worker, reason, attempt = head.attempt, "received a job");
}

/// Logs that a job has reached its handler.
pub(crate) fn started(job: &JobId, worker: &str, reason: &str) {
    step!(job, worker, reason, "started a job");
}

/// Logs that a worker has learned of the end of a running job's assignment.
pub(crate) fn revoked(job: &JobId, worker: &str, cause: Cause) {
    step!(job, worker, cause.as_str(), "lost a job");
}

/// Logs that a job has been taken from a worker.
pub(crate) fn reclaimed(job: &JobId, worker: &str, reason: &str, uses_attempt: bool) {
    step!(job, worker, reason, uses_attempt, "reclaimed a job");
}

/// Logs a settlement that the server has applied, or that has failed with `error`.
pub(crate) fn settled(held_job: &HeldJob, settlement: &Settlement, error: Option<&Error>) {
    let HeldJob { job, worker, head, return_reason, .. } = held_job;
    if let Some(error) = error {
        return step!(job, worker, error, "cannot confirm the end of an assignment");
    }

    let (message, reason) = match (settlement, *return_reason) {
        (_, Some(reason @ ReturnReason::Cancelled)) => ("ended a job", reason.as_str()),
        (Settlement::Done(_), _) => ("completed a job", "its handler returned a result"),
        (Settlement::Forwarded(_), Some(_)) => ("forwarded a job", "a later job has replaced it"),
        (Settlement::Forwarded(_), None) => {
            ("forwarded a job", "its handler returned the output of another job")
        }
        (Settlement::Failed(failure), _) => {
            let error_type = failure.error_type.as_deref().filter(|name| !name.is_empty());
            ("failed an attempt", error_type.unwrap_or(failure.cause.as_str()))
        }
        (Settlement::Unfit(_), _) => ("declined a job", "its arguments do not fit the handler"),
        (_, Some(reason)) => ("returned a job", reason.as_str()),
        (Settlement::Declined | Settlement::Returned, None) => {
            ("returned a job", "the application gave it back")
        }
    };
    step!(job, worker, reason, attempt = head.attempt, "{message}");
}
