//! Builds the record that follows an attempt: a result, a waiting job or a dead letter.

use std::time::Duration;

use pinfold_client::MultiOp;

use super::{AttemptFailure, HeldJob, Settlement};
use crate::base::payload::encode;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::model::isolation::{apart_ms, can_hide_crash};
use crate::jobs::record::arguments::KeptArguments;
use crate::jobs::record::error_type::truncate_error_type;
use crate::jobs::record::links::Links;
use crate::jobs::record::{
    Cause, History, JobHead, JobId, LastFailure, ResultHead, Scheduling, truncate_reason,
    truncate_trace,
};
use crate::jobs::settle::new_dead_letter::{NewDeadLetter, delete_progress};

/// The maximum number of workers that a job remembers in order to avoid them.
const MAX_FAILED_ON: usize = 4;

impl HeldJob {
    /// Returns the operations that create the job's next znode. `progress` is whether the job has
    /// a progress znode.
    pub(crate) fn destination_ops(
        &self,
        creator: &Creator,
        settlement: &Settlement,
        progress: bool,
        now_ms: i64,
    ) -> Vec<MultiOp> {
        // A job whose handler has not been called keeps its kind.
        let stays_ordinary = matches!(settlement, Settlement::Returned | Settlement::Declined)
            && self.head.is_unstarted_ordinary();
        let head = || {
            let mut head = self.head.clone();
            head.scheduling.has_progress = progress;
            head.scheduling.offer = false;
            head.scheduling.ordinary = stays_ordinary;
            head.scheduling.awaited = false;
            head
        };

        match settlement {
            Settlement::Done(result) => {
                let head = self.result_head(result, now_ms);
                let mut ops = result_ops(creator, &self.layout, &self.job, &head, result);
                if progress {
                    ops.push(delete_progress(&self.layout, &self.job));
                }
                ops
            }
            Settlement::Forwarded(other) => {
                let mut next = head();
                let forward = Some((*other, self.worker.clone()));
                next.options.links = next.options.links.with_forward(forward);
                creator.job_ops(self.layout.job(&self.job), &next, &self.payload)
            }
            Settlement::Returned => {
                creator.job_ops(self.layout.job(&self.job), &head(), &self.payload)
            }
            Settlement::Declined => {
                let mut next = head();
                next.scheduling.last_worker.clone_from(&self.worker);
                creator.job_ops(self.layout.job(&self.job), &next, &self.payload)
            }
            Settlement::Unfit(misfit) => misfit.ops(creator, self, head(), now_ms),
            Settlement::Failed(failure) => {
                self.retry_or_dead_letter_ops(creator, failure, &head(), now_ms)
            }
        }
    }

    fn result_head(&self, result: &[u8], now_ms: i64) -> ResultHead {
        let head = &self.head;
        let name = self.head.options.needs.task();
        ResultHead {
            attempt: head.attempt,
            worker: self.worker.clone(),
            id: head.id.clone(),
            token: self.czxid,
            key: head.options.key.clone(),
            submitted_ms: head.history.submitted_ms,
            due_ms: head.history.due_ms,
            started_ms: head.history.started_ms,
            ended_ms: now_ms,
            keep_result_ms: head.options.keep_result_ms,
            name: name.to_owned(),
            args: if name.is_empty() { None } else { KeptArguments::of(&self.payload) },
            metadata: head.options.metadata.clone(),
            inputs: head.options.links.to_ranges(result.len()),
        }
    }

    /// Returns the operations that requeue a failed job, or that create its dead letter if it
    /// cannot be retried.
    fn retry_or_dead_letter_ops(
        &self,
        creator: &Creator,
        failure: &AttemptFailure,
        head: &JobHead,
        now_ms: i64,
    ) -> Vec<MultiOp> {
        let reason = truncate_reason(&failure.reason);
        let error_type = failure.error_type.as_deref().map(truncate_error_type);
        let trace = match &head.history.last_failure {
            Some(last) if failure.trace.is_empty() && !failure.is_short => last.trace.clone(),
            _ => truncate_trace(&failure.trace),
        };

        if self.is_retried(failure) {
            let last = LastFailure { cause: failure.cause, reason: reason.to_owned(), trace };
            let history =
                History { failed_on: self.workers_to_avoid(failure, head), ..head.history.clone() };
            let next = JobHead {
                attempt: head.attempt + 1,
                scheduling: self.retry_scheduling(failure, head, now_ms),
                history: history.with_failure(last, error_type.map(str::to_owned)),
                ..head.clone()
            };
            return creator.job_ops(self.layout.job(&self.job), &next, &self.payload);
        }

        let mut head = head.clone();
        if failure.is_replaced {
            head.options.links = head.options.links.with_failure_job_of(&Links::default());
        }
        let letter = NewDeadLetter {
            job: &self.job,
            head: &head,
            payload: &self.payload,
            worker: &self.worker,
            cause: failure.cause,
            reason,
            trace: &trace,
            error_type,
            by: self.czxid.to_string(),
            now_ms,
        };
        letter.ops(creator, &self.layout)
    }

    fn max_attempts(&self, failure: &AttemptFailure) -> u32 {
        self.head.options.max_attempts.unwrap_or(failure.max_attempts).max(1)
    }

    fn is_retried(&self, failure: &AttemptFailure) -> bool {
        failure.retryable && self.head.attempt < self.max_attempts(failure)
    }

    /// Returns the time from `failure` until the next attempt is due, or `None` if there is none.
    pub(super) fn retry_delay(&self, failure: &AttemptFailure) -> Option<Duration> {
        self.is_retried(failure).then(|| Duration::from_millis(self.retry_delay_ms(failure)))
    }

    fn retry_delay_ms(&self, failure: &AttemptFailure) -> u64 {
        match failure.delay_ms {
            _ if failure.is_short => 0,
            Some(delay_ms) => delay_ms,
            // Skip the backoff, because the session timeout has already delayed the job.
            None if failure.cause == Cause::Vanished => 0,
            None => self.head.retry_delay_ms((self.job.as_str(), self.czxid)),
        }
    }

    /// Returns the workers that the attempt after `failure` should avoid, with the latest one last.
    fn workers_to_avoid(&self, failure: &AttemptFailure, head: &JobHead) -> Vec<String> {
        let mut failed_on = head.history.failed_on.clone();
        // A worker that has vanished is avoided too, because it can return under the same ID.
        if failure.delay_ms.is_none() {
            failed_on.retain(|worker| *worker != self.worker);
            failed_on.push(self.worker.clone());
            failed_on.drain(..failed_on.len().saturating_sub(MAX_FAILED_ON));
        }
        failed_on
    }

    /// Decides when the attempt after `failure` may start, and whether it is isolated.
    fn retry_scheduling(
        &self,
        failure: &AttemptFailure,
        head: &JobHead,
        now_ms: i64,
    ) -> Scheduling {
        // A suspect stays one. A broken worker can fail the job before it gets as far as the
        // crash, so a failure does not show that the job is harmless.
        let mut next = Scheduling {
            not_before_ms: 0,
            delay_ms: self.retry_delay_ms(failure),
            last_worker: String::new(),
            ..head.scheduling
        };
        match failure.cause {
            // A handler that asks for a retry works as intended, so its worker is not blamed.
            _ if failure.delay_ms.is_some() => {}
            Cause::Vanished => next.keep_apart_ms = apart_ms(head.history.started_ms, now_ms),
            _ => {
                next.last_worker.clone_from(&self.worker);

                // Most missed deadlines are not crashes, and isolating every retry would slow the
                // queue down. Isolating the last attempt is enough to save a healthy job.
                let is_last_retry = head.attempt + 1 == self.max_attempts(failure);
                let may_be_crash = can_hide_crash(head.options.timeouts) && !failure.is_supervised;
                if failure.cause == Cause::Deadline && is_last_retry && may_be_crash {
                    next.keep_apart_ms =
                        next.keep_apart_ms.max(apart_ms(head.history.started_ms, now_ms));
                }
            }
        }

        if next.delay_ms > 0 {
            next.not_before_ms = now_ms.saturating_add_unsigned(next.delay_ms);
        }
        next
    }
}

/// Returns the operations that create a job's result, and flag it if it has its own retention.
/// `master::expiry` explains the flag.
fn result_ops(
    creator: &Creator,
    layout: &Layout,
    job: &JobId,
    head: &ResultHead,
    result: &[u8],
) -> Vec<MultiOp> {
    let record = encode(head, result);
    let is_flagged = head.keep_result_ms > 0;
    let mut ops = creator.versioned_ops(layout.result(job), record, is_flagged.into());
    if is_flagged {
        ops.push(MultiOp::set(layout.results(), "", -1));
    }
    ops
}
