//! The ways in which a handler ends, and the settlement that follows from each.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Error;
use serde::{Deserialize, Serialize};

use crate::jobs::model::options::millis;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;
use crate::jobs::settle::interruption::WORKER_STOPS;
use crate::jobs::settle::settlement::{AttemptFailure, Failure, Misfit, Settlement};
use crate::jobs::worker::assignment::JobRef;
use crate::jobs::worker::host::HostHandle;
use crate::jobs::worker::settler::Urgency;
use crate::jobs::worker::start::id_as_text;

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
    /// The handler gave the job back or was not called, so the attempt does not count.
    GivenBack,
    /// The handler was asked to stop, and may have done only part of its work. The attempt does not
    /// count, but a job with only one attempt fails.
    Stopped,
    /// The handler was asked to stop, and then returned the output of this job. That counts as
    /// [`HandlerOutcome::Stopped`], but the output is cancelled if the handler's workflow was.
    StoppedWithOutput(JobId),
    /// The handler did not run, because the payload does not fit it. See [`HostHandle::decline`].
    Declined {
        /// The reason, which is stored if no other worker can run the job.
        reason: String,
        /// A payload that does fit, for the case that no worker accepts the original one.
        fallback: Option<Bytes>,
    },
}

impl HandlerOutcome {
    /// Returns the job whose output the handler has returned, if there is one.
    pub fn output(&self) -> Option<&JobId> {
        match self {
            HandlerOutcome::Forwarded(job) | HandlerOutcome::StoppedWithOutput(job) => Some(job),
            _ => None,
        }
    }

    /// Returns the settlement of the job. A declined job must have no other worker left to try.
    pub(crate) fn into_settlement(self) -> Settlement {
        match self {
            HandlerOutcome::Done(result) => Settlement::Done(result),
            HandlerOutcome::Forwarded(job) => match CompactId::of(&job) {
                Some(other) => Settlement::Forwarded(other),
                None => Failure::fatal(format!("invalid output {job}")).without_exception(),
            },
            HandlerOutcome::Failed { failure, trace, error_type, delay } => {
                let delay_ms = delay.filter(|_| failure.retryable).map(millis);
                Settlement::Failed(AttemptFailure { trace, error_type, delay_ms, ..failure.into() })
            }
            HandlerOutcome::GivenBack
            | HandlerOutcome::Stopped
            | HandlerOutcome::StoppedWithOutput(_) => Settlement::Declined,
            HandlerOutcome::Declined { fallback: payload @ Some(_), .. } => {
                let misfit = Misfit { declined_by: BTreeMap::new(), payload, delay_ms: 0 };
                Settlement::Unfit(Box::new(misfit))
            }
            HandlerOutcome::Declined { reason, fallback: None } => {
                Failure::fatal(reason).into_settlement(String::new())
            }
        }
    }
}

/// The JSON form of a [`HandlerOutcome`] without a result.
///
/// The SDKs write it in a child of `pinfold work`, in a worker of their own and in the eager mode.
/// A result travels by itself, so that only a child's has to be escaped.
#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum HandlerEnding {
    /// The handler has returned the output of another job, whose outcome becomes its own.
    Forward {
        /// The ID of that job.
        #[serde(rename = "task", with = "id_as_text")]
        job: JobId,
    },
    /// The handler has failed, or its job is declined.
    Failed {
        /// The reason, for the log and the dead letter.
        reason: String,
        /// The stack trace.
        trace: Option<String>,
        /// The name of the exception's class, or an empty string if there was no exception. It is
        /// absent if the handler reports only a reason.
        error_type: Option<String>,
        /// Whether another attempt could succeed.
        retryable: bool,
        /// The delay that replaces the job's backoff, in milliseconds.
        delay_ms: Option<u64>,
        /// Whether the arguments do not fit the task, so that another worker should try.
        #[serde(default)]
        declined: bool,
        /// The payload with which a declined job continues if no worker accepts its own.
        fallback: Option<String>,
    },
    /// The handler has given the job back, has stopped on request, or has not been called.
    GiveBack {
        /// Whether even a job with one attempt may start again, because the handler has asked for
        /// that or has not been called.
        #[serde(default)]
        may_restart: bool,
        /// The ID of the job whose output a stopped handler has returned.
        #[serde(rename = "task", skip_serializing_if = "Option::is_none")]
        output: Option<String>,
    },
}

impl From<HandlerEnding> for HandlerOutcome {
    fn from(ending: HandlerEnding) -> HandlerOutcome {
        match ending {
            HandlerEnding::Forward { job } => HandlerOutcome::Forwarded(job),
            HandlerEnding::Failed { declined: true, reason, fallback, .. } => {
                HandlerOutcome::Declined { reason, fallback: fallback.map(Bytes::from) }
            }
            HandlerEnding::Failed { reason, trace, error_type, retryable, delay_ms, .. } => {
                HandlerOutcome::Failed {
                    failure: Failure { reason, retryable },
                    trace: trace.unwrap_or_default(),
                    error_type,
                    delay: delay_ms.map(Duration::from_millis),
                }
            }
            HandlerEnding::GiveBack { may_restart: true, .. } => HandlerOutcome::GivenBack,
            HandlerEnding::GiveBack { may_restart: false, output } => {
                let output = output.as_deref().and_then(JobId::parse);
                output.map_or(HandlerOutcome::Stopped, HandlerOutcome::StoppedWithOutput)
            }
        }
    }
}

impl HostHandle {
    /// Completes, fails, retries or releases a job, depending on how its handler ended.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Worker::report`].
    pub async fn finish(&self, held: &impl JobRef, outcome: HandlerOutcome) -> Result<(), Error> {
        match outcome {
            HandlerOutcome::Done(result) => self.report(held, result, Urgency::Urgent).await,
            HandlerOutcome::Declined { reason, fallback } => {
                self.decline(held, reason, fallback).await.map(drop)
            }
            // The mark takes the place of this settlement, and decides what becomes of the output.
            HandlerOutcome::StoppedWithOutput(output) if self.is_cancelled(held) => {
                self.settle(held, HandlerOutcome::Forwarded(output).into_settlement()).await
            }
            HandlerOutcome::Stopped | HandlerOutcome::StoppedWithOutput(_) => {
                self.settle_stopped(held, WORKER_STOPS).await
            }
            outcome => self.settle(held, outcome.into_settlement()).await,
        }
    }

    /// Ends an attempt like [`HostHandle::finish`], for a host that starts further jobs meanwhile.
    /// A result may then wait briefly for others to share its commit.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Worker::report`].
    pub async fn finish_patiently(
        &self,
        held: &impl JobRef,
        outcome: HandlerOutcome,
    ) -> Result<(), Error> {
        match outcome {
            HandlerOutcome::Done(result) => self.report(held, result, Urgency::Patient).await,
            outcome => self.finish(held, outcome).await,
        }
    }
}
