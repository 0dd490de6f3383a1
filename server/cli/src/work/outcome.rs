//! Records how an attempt ended, and reports it.

use std::time::Duration;

use pinfold_client::{Error, ErrorKind};
use pinfold_recipes::internal::{HandlerOutcome, HostHandle, ReturnReason, set_return_reason};
use pinfold_recipes::{Assignment, Cause};

use super::attempt_log::AttemptLog;
use super::pool::Ending;
use super::protocol::FinalFailure;

/// The delay before a job returns to the queue at its handler's request. Without it, a handler
/// that always gives its job back would run in a tight loop.
const GIVE_BACK_DELAY: Duration = Duration::from_millis(100);

/// The supervisor's observations of an attempt, apart from its ending.
#[derive(Default)]
pub(super) struct AttemptNotes {
    pub(super) trace_id: Option<String>,
    /// Where the handler was when it exceeded a limit, or an empty string.
    pub(super) stack: String,
    /// Whether the child has exited without answering.
    pub(super) has_exited: bool,
    /// Whether the handler has left work running, which the master must learn of first.
    pub(super) has_left_work: bool,
}

/// The result of writing an outcome or a progress report.
pub(super) struct Written {
    /// Whether an outcome could not be recorded.
    pub(super) is_lost: bool,
    /// The job's failure, if it is final and the child has had no chance to log it.
    pub(super) unseen: Option<FinalFailure>,
}

/// Settles a job whose handler has ended. The log line follows the commit, so `done` means that
/// the result is stored.
pub(super) async fn record(
    host: &HostHandle,
    job: &Assignment,
    ending: Ending,
    AttemptNotes { stack, has_exited, has_left_work, .. }: AttemptNotes,
    log: AttemptLog,
) -> Written {
    if has_left_work {
        Box::pin(host.wait_until_left_work_is_listed()).await;
    }

    let is_last = || host.terms(job).is_some_and(|terms| terms.is_last);
    let mut is_unseen = has_exited && stack.is_empty() && is_last();
    let (outcome, reason, trace, recorded) = match ending {
        Ending::Outcome(HandlerOutcome::Declined { reason, fallback }) => {
            is_unseen = true;
            let declined = host.decline(job, reason.clone(), fallback).await;
            let outcome = if matches!(declined, Ok(false)) { "failed" } else { "declined" };
            (outcome, reason, String::new(), declined.map(drop))
        }
        Ending::Outcome(ended) => {
            if ended == HandlerOutcome::GivenBack {
                tokio::time::sleep(GIVE_BACK_DELAY).await;
            }
            let OutcomeReport { outcome, reason, trace } = describe(host, job, &ended);
            let has_result = matches!(ended, HandlerOutcome::Done(_));
            match host.finish_patiently(job, ended).await {
                // The worker has failed the attempt, because the result is too large.
                Err(error) if has_result && error.kind() == ErrorKind::InvalidArgument => {
                    is_unseen = true;
                    ("failed", error.message().to_owned(), trace, Ok(()))
                }
                recorded => (outcome, reason, trace, recorded),
            }
        }
        Ending::TimedOut(reason) => {
            let recorded = host.time_out_at(job, reason.clone(), stack.clone()).await;
            ("timed-out", reason, stack, recorded)
        }
        Ending::Interrupted(reason) => {
            set_return_reason(host, job, ReturnReason::Interrupted);
            let outcome = name_of_stop(host, job);
            let recorded = host.settle_stopped(job, &reason).await;
            (outcome, reason, String::new(), recorded)
        }
        Ending::Revoked(cause, reason) => {
            host.free_slot(job);
            let outcome = match cause {
                Cause::Cancelled => "cancelled",
                Cause::Deadline => "timed-out",
                _ => "lost",
            };
            (outcome, reason, stack, Ok(()))
        }
        Ending::CancelledWithOutput(reason, output) => {
            // This only fails if the worker has lost the job, which has then ended too.
            drop(host.finish(job, HandlerOutcome::StoppedWithOutput(output)).await);
            ("cancelled", reason, stack, Ok(()))
        }
    };

    let is_lost = recorded.is_err();
    let is_final = is_unseen && !is_lost && matches!(outcome, "failed" | "timed-out");
    match recorded {
        Err(error) if outcome == "done" || error.kind() != ErrorKind::ClaimLost => {
            log.report(job, "lost", &describe_loss(outcome, &error), &trace);
        }
        // If the master has revoked a job that failed anyway, the failure is the better report.
        _ => log.report(job, outcome, &reason, &trace),
    }

    let Assignment { task: id, name, attempt, .. } = job;
    let unseen = is_final.then(|| FinalFailure {
        id: id.to_string(),
        name: name.clone(),
        attempt: *attempt,
        reason,
    });
    Written { is_lost, unseen }
}

/// The name, the reason and the stack trace under which a handler's outcome is reported.
struct OutcomeReport {
    outcome: &'static str,
    reason: String,
    trace: String,
}

fn describe(host: &HostHandle, job: &Assignment, outcome: &HandlerOutcome) -> OutcomeReport {
    let (name, reason, trace) = match outcome {
        HandlerOutcome::Done(_) => ("done", "", ""),
        HandlerOutcome::Forwarded(other) => {
            let reason = format!("returned the output of {other}");
            return OutcomeReport { outcome: "done", reason, trace: String::new() };
        }
        // Only `Retry` sets a delay. On the last attempt, it fails the job like any exception.
        HandlerOutcome::Failed { failure, delay: Some(_), .. }
            if host.terms(job).is_some_and(|terms| !terms.is_last) =>
        {
            ("retry", &*failure.reason, "")
        }
        HandlerOutcome::Failed { failure, trace, .. } => ("failed", &*failure.reason, &**trace),
        HandlerOutcome::Declined { reason, .. } => ("declined", &**reason, ""),
        HandlerOutcome::GivenBack => ("returned", "the handler gave the job back", ""),
        HandlerOutcome::Stopped | HandlerOutcome::StoppedWithOutput(_) => {
            (name_of_stop(host, job), "the handler was stopped", "")
        }
    };
    OutcomeReport { outcome: name, reason: reason.to_owned(), trace: trace.to_owned() }
}

/// Returns the name of the outcome of a job whose handler was stopped for a reason outside the job.
fn name_of_stop(host: &HostHandle, job: &Assignment) -> &'static str {
    if host.terms(job).is_some_and(|terms| terms.runs_once) { "failed" } else { "returned" }
}

fn describe_loss(outcome: &str, error: &Error) -> String {
    format!("cannot record the outcome `{outcome}`: {error}")
}
