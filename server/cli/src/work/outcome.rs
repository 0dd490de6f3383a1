//! Records how an attempt ended, and reports it.

use std::time::Duration;

use pinfold_client::{Error, ErrorKind};
use pinfold_recipes::{Assignment, Cause, Failure, HandlerOutcome, Worker};

use super::attempt_log::AttemptLog;
use super::pool::Ending;

/// The delay before a task returns to the queue at its handler's request. Without it, a handler
/// that always gives its task back would run in a tight loop.
const GIVE_BACK_DELAY: Duration = Duration::from_millis(100);

/// Settles a task whose handler has ended. The log line follows the commit, so `done` means that
/// the result is stored.
pub(super) async fn record(worker: &Worker, task: &Assignment, ending: Ending, log: AttemptLog) {
    let (outcome, reason, trace, recorded) = match ending {
        Ending::Done(result) => match worker.report(task.clone(), Ok(result.into())).await {
            Ok(()) => return log.report(task, "done", "", ""),
            Err(error) if error.kind() == ErrorKind::InvalidArgument => {
                ("failed", error.message().to_owned(), String::new(), Ok(()))
            }
            Err(error) => ("done", String::new(), String::new(), Err(error)),
        },
        Ending::Forwarded(other) => {
            let reason = format!("returned the output of {other}");
            match worker.finish(task.clone(), HandlerOutcome::Forwarded(other)).await {
                Ok(()) => return log.report(task, "done", &reason, ""),
                Err(error) => ("done", String::new(), String::new(), Err(error)),
            }
        }
        Ending::Failed { reason, trace, is_retryable, delay } => {
            // Only `Retry` sets a delay. On the last attempt, it fails the job like any exception.
            let is_retry = delay.is_some() && worker.terms(task).is_some_and(|it| !it.is_last);
            let failure = Failure { reason: reason.clone(), retryable: is_retryable };
            let failed = HandlerOutcome::Failed { failure, trace: trace.clone(), delay };
            let (outcome, trace) =
                if is_retry { ("retry", String::new()) } else { ("failed", trace) };
            (outcome, reason, trace, worker.finish(task.clone(), failed).await)
        }
        Ending::Declined { reason, fallback } => {
            let declined = worker.decline(task, reason.clone(), fallback.map(Into::into)).await;
            let outcome = if matches!(declined, Ok(false)) { "failed" } else { "declined" };
            (outcome, reason, String::new(), declined.map(drop))
        }
        Ending::TimedOut(reason) => {
            let recorded = worker.time_out(task, reason.clone()).await;
            ("timed-out", reason, String::new(), recorded)
        }
        Ending::GivenBack => {
            tokio::time::sleep(GIVE_BACK_DELAY).await;
            let reason = "the handler gave the task back".to_owned();
            ("returned", reason, String::new(), worker.release(task).await)
        }
        Ending::Interrupted(reason) => {
            ("returned", reason, String::new(), worker.release(task).await)
        }
        Ending::Revoked(cause, reason) => {
            worker.free_slot(task);
            let outcome = match cause {
                Cause::Cancelled => "cancelled",
                Cause::Deadline => "timed-out",
                _ => "lost",
            };
            (outcome, reason, String::new(), Ok(()))
        }
    };
    match recorded {
        Err(error) if outcome == "done" || error.kind() != ErrorKind::ClaimLost => {
            log.report(task, "lost", &describe_loss(outcome, &error), &trace);
        }
        // If the master has revoked a task that failed anyway, the failure is the better report.
        _ => log.report(task, outcome, &reason, &trace),
    }
}

fn describe_loss(outcome: &str, error: &Error) -> String {
    format!("cannot record the outcome `{outcome}`: {error}")
}
