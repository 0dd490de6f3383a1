//! The ways in which an attempt can end.

use std::collections::BTreeMap;

use bytes::Bytes;
use pinfold_client::{Error, ErrorKind, MultiOp};

use super::HeldJob;
use crate::jobs::layout::Creator;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{Cause, DEFAULT_MAX_ATTEMPTS, JobHead, short_reason};

/// The way in which an attempt ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Settlement {
    Done(Bytes),
    /// The handler has returned the output of this other job, or that job has replaced this one.
    /// The job returns to the queue, where it waits for that job's outcome.
    Forwarded(CompactId),
    Failed(AttemptFailure),
    /// The job returns to the queue unchanged, and the attempt is not counted.
    Returned,
    /// The worker declines the job. The job returns to the queue, and the attempt is not counted.
    /// We store the worker's ID in the job record, so that the master does not immediately choose
    /// the same worker again.
    Declined,
    /// The payload does not fit the worker's task. The job returns to the queue for the other
    /// workers, and the attempt is not counted.
    Unfit(Box<Misfit>),
}

/// The changes to a job that returns to the queue because it does not fit a worker's task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Misfit {
    pub(crate) declined_by: BTreeMap<String, i64>,
    /// The payload that replaces the job's own.
    pub(crate) payload: Option<Bytes>,
    /// The time before the job is assigned again, in milliseconds.
    pub(crate) delay_ms: u64,
}

impl Misfit {
    /// Returns the operations that put `job`, whose header is `next`, back into the queue.
    pub(super) fn ops(
        &self,
        creator: &Creator,
        job: &HeldJob,
        mut next: JobHead,
        now_ms: i64,
    ) -> Vec<MultiOp> {
        next.scheduling.last_worker = job.worker.clone();
        next.scheduling.unstarted = true;
        next.history.declined_by.clone_from(&self.declined_by);
        if self.delay_ms > 0 {
            next.scheduling.delay_ms = self.delay_ms;
            next.scheduling.not_before_ms = now_ms.saturating_add_unsigned(self.delay_ms);
        }
        if self.payload.is_some() {
            next.options.links = next.options.links.without_placeholders();
        }
        let payload = self.payload.as_ref().unwrap_or(&job.payload);
        creator.job_ops(job.layout.job(&job.job), &next, payload)
    }
}

/// The reason why an attempt failed. Converting a string produces a retryable failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// A human-readable description, which is truncated to 4,096 bytes when it is stored.
    pub reason: String,
    /// Whether the job may be retried. If this is `false`, the job becomes a dead letter
    /// immediately.
    pub retryable: bool,
}

impl Failure {
    /// Creates a failure that is not retried.
    pub fn fatal(reason: impl Into<String>) -> Failure {
        Failure { retryable: false, ..Failure::from(reason) }
    }

    /// Converts the error for a rejected result into a failure. If the result was too large, the
    /// failure is not retryable, because another attempt would exceed the limit again.
    pub(crate) fn from_rejection(rejection: &Error) -> Failure {
        let retryable = rejection.kind() != ErrorKind::InvalidArgument;
        Failure { retryable, ..Failure::from(rejection.to_string()) }
    }

    /// Converts the failure into a settlement. `trace` is the stack trace for the log and the dead
    /// letter, and may be empty.
    pub(crate) fn into_settlement(self, trace: String) -> Settlement {
        Settlement::Failed(AttemptFailure { trace, ..self.into() })
    }

    /// Converts a failure that the queue itself has found, without an exception, into a settlement.
    pub(crate) fn without_exception(self) -> Settlement {
        Settlement::Failed(AttemptFailure { error_type: Some(String::new()), ..self.into() })
    }
}

impl<T: Into<String>> From<T> for Failure {
    fn from(reason: T) -> Failure {
        Failure { reason: reason.into(), retryable: true }
    }
}

/// The reason why an attempt failed, and whether the job may be retried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AttemptFailure {
    pub(crate) cause: Cause,
    pub(crate) reason: String,
    /// The stack trace of the handler's exception. Empty if there is none.
    pub(crate) trace: String,
    /// The name of the exception's class. Empty if there was no exception, and `None` if unknown.
    pub(crate) error_type: Option<String>,
    pub(crate) retryable: bool,
    /// The attempt limit for jobs that do not set their own.
    pub(crate) max_attempts: u32,
    /// The delay before the next attempt in milliseconds, if the handler has chosen one.
    pub(crate) delay_ms: Option<u64>,
    /// Whether a supervisor has stopped the handler, which shows that its worker has not crashed.
    pub(crate) is_supervised: bool,
    /// Whether this is the [short form](AttemptFailure::shortened) of a failure.
    pub(crate) is_short: bool,
    /// Whether a later job has done this one's work, so that no `on_failure` job is submitted.
    pub(crate) is_replaced: bool,
}

impl AttemptFailure {
    /// Creates a retryable failure without a stack trace.
    pub(crate) fn new(cause: Cause, reason: String, max_attempts: u32) -> AttemptFailure {
        AttemptFailure {
            cause,
            reason,
            trace: String::new(),
            error_type: None,
            retryable: true,
            max_attempts,
            delay_ms: None,
            is_supervised: false,
            is_short: false,
            is_replaced: false,
        }
    }

    /// Returns the form in which the failure is stored if there is no room for it.
    ///
    /// It has a short reason and no stack trace, not even that of an earlier attempt. A retry gets
    /// no delay, because its worker has already waited for that long.
    pub(super) fn shortened(&self) -> AttemptFailure {
        let reason = short_reason(&self.reason).to_owned();
        AttemptFailure { reason, trace: String::new(), is_short: true, ..self.clone() }
    }
}

impl From<Failure> for AttemptFailure {
    fn from(Failure { reason, retryable }: Failure) -> AttemptFailure {
        let failure = AttemptFailure::new(Cause::Failed, reason, DEFAULT_MAX_ATTEMPTS);
        AttemptFailure { retryable, ..failure }
    }
}
