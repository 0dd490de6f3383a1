//! Decides what becomes of a job whose called handler Pinfold stops for a reason outside the job.

use crate::jobs::record::{Cause, DEFAULT_MAX_ATTEMPTS, JobHead};
use crate::jobs::settle::settlement::{AttemptFailure, Settlement};

/// The reason for an interruption by the stop of a worker.
pub(crate) const WORKER_STOPS: &str = "the worker is stopping";

/// Returns the settlement of a job whose handler is interrupted. The job returns to the queue
/// without using an attempt, unless it has only one. `why` completes "stopped because ...".
pub(crate) fn interruption_settlement(head: &JobHead, why: &str) -> Settlement {
    if !head.runs_once() {
        return Settlement::Returned;
    }
    let reason = format!(
        "stopped because {why}, and not started again because max_attempts is 1; to outlast a \
         stop, the job needs a longer grace period (--grace), and if it may start twice, use \
         retry_on instead"
    );
    Settlement::Failed(AttemptFailure::new(Cause::Vanished, reason, DEFAULT_MAX_ATTEMPTS))
}
