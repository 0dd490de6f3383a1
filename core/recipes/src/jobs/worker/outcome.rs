//! Chooses the settlement of a job whose handler runs in another language or process.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Error;

use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;
use crate::jobs::settle::settlement::{AttemptFailure, Failure, Settlement};
use crate::jobs::worker::assignment::JobRef;
use crate::jobs::worker::host::HostHandle;

/// The way in which a handler ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HandlerOutcome {
    /// The handler returned this result.
    Done(Bytes),
    /// The handler returned the output of this job. Its own job waits without a slot, and ends as
    /// that job ends.
    Forwarded(JobId),
    /// The handler failed.
    Failed {
        /// The reason, and whether another attempt could succeed.
        failure: Failure,
        /// The stack trace, which may be empty.
        trace: String,
        /// The name of the exception's class. It is empty if there was no exception, and `None` if
        /// the handler reports only a reason.
        error_type: Option<String>,
        /// The delay that replaces the job's backoff. It only applies to a retryable failure.
        delay: Option<Duration>,
    },
    /// The handler gave the job back, so the attempt does not count.
    GivenBack,
    /// The handler did not run, because the payload does not fit it. See [`HostHandle::decline`].
    Declined {
        /// The reason, which is stored if no other worker can run the job.
        reason: String,
        /// A payload that does fit, for the case that no worker accepts the original one.
        fallback: Option<Bytes>,
    },
}

impl HostHandle {
    /// Completes, fails, retries or releases a job, depending on how its handler ended.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Worker::report`].
    pub async fn finish(&self, held: &impl JobRef, outcome: HandlerOutcome) -> Result<(), Error> {
        match outcome {
            HandlerOutcome::Done(result) => self.report(held, result).await,
            HandlerOutcome::Forwarded(job) => match CompactId::of(&job) {
                Some(other) => self.settle(held, Settlement::Forwarded(other)).await,
                None => {
                    let failure = Failure::fatal(format!("invalid output {job}"));
                    self.settle(held, failure.without_exception()).await
                }
            },
            HandlerOutcome::Failed { failure, trace, error_type, delay } => {
                let delay = delay.filter(|_| failure.retryable);
                let delay_ms =
                    delay.map(|delay| u64::try_from(delay.as_millis()).unwrap_or(u64::MAX));
                let failure = AttemptFailure { trace, error_type, delay_ms, ..failure.into() };
                self.settle(held, Settlement::Failed(failure)).await
            }
            HandlerOutcome::GivenBack => self.release(held).await,
            HandlerOutcome::Declined { reason, fallback } => {
                self.decline(held, reason, fallback).await.map(drop)
            }
        }
    }
}
