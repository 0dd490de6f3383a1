//! Chooses the settlement of a task whose handler runs in another language or process.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Error;

use crate::tasks::worker::assignment::{Failure, TaskRef};
use crate::tasks::worker::worker::Worker;

/// The way in which a handler ended.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HandlerOutcome {
    /// The handler returned this result.
    Done(Bytes),
    /// The handler failed.
    Failed {
        /// The reason, and whether another attempt could succeed.
        failure: Failure,
        /// The stack trace, which may be empty.
        trace: String,
        /// The delay that replaces the task's backoff. It only applies to a retryable failure.
        delay: Option<Duration>,
    },
    /// The handler gave the task back, so the attempt does not count.
    GivenBack,
}

impl Worker {
    /// Completes, fails, retries or releases a task, depending on how its handler ended.
    ///
    /// # Errors
    /// Returns the same errors as [`Worker::report`].
    #[doc(hidden)]
    pub async fn finish(&self, held: impl TaskRef, outcome: HandlerOutcome) -> Result<(), Error> {
        match outcome {
            HandlerOutcome::Done(result) => self.report(held, Ok(result)).await,
            HandlerOutcome::Failed { failure, trace, delay: Some(delay) } if failure.retryable => {
                self.retry_after(&held, delay, failure.reason, trace).await
            }
            HandlerOutcome::Failed { failure, trace, .. } => {
                self.fail_traced(&held, failure, trace).await
            }
            HandlerOutcome::GivenBack => self.release(&held).await,
        }
    }
}
