//! Keeps an operation in the order and the session in which the application called it.
//!
//! A recipe fixes both in the first poll of its future. That poll happens later than the call, on
//! the I/O thread.

use std::task::Poll;

use futures::FutureExt;
use futures::future::{AbortHandle, BoxFuture, abortable, poll_fn};
use pinfold_client::internal::CallSession;
use tokio::task::coop;

use crate::{Error, Value};

type Work = BoxFuture<'static, Result<Value, Error>>;

/// Returns `true` if `operation` writes to a counter or a queue, other than to return an item.
pub(super) fn is_session_bound(operation: &str) -> bool {
    matches!(
        operation,
        "counter_add"
            | "counter_set"
            | "counter_compare_and_set"
            | "queue_put"
            | "queue_put_many"
            | "queue_take"
            | "locking_queue_put"
            | "locking_queue_put_many"
    )
}

/// Returns `true` if `operation` turns something on or off, after the earlier switches of its path.
pub(super) fn is_switch(operation: &str) -> bool {
    matches!(
        operation,
        "barrier_set"
            | "barrier_remove"
            | "schedule_add"
            | "schedule_add_skip_overlap"
            | "schedule_add_undeclared"
            | "schedule_remove"
            | "schedule_remove_undeclared"
            | "schedule_pause"
            | "schedule_resume"
            | "task_queue_pause"
            | "task_queue_resume"
            | "task_queue_pause_worker"
            | "task_queue_resume_worker"
            | "task_queue_drain_worker"
            | "task_queue_function_pause"
            | "task_queue_function_resume"
            | "task_queue_function_limit"
    )
}

/// Makes a holder's write fail if `session` expires before the executor starts it, as it can when
/// the process is paused.
pub(super) fn bind_to_session(work: Work, session: CallSession) -> Work {
    Box::pin(async move {
        session.check_write()?;
        work.await
    })
}

/// Returns `work` with a handle that keeps it from being polled again.
///
/// The executor polls an operation before it looks for a cancellation. A cancelled switch would be
/// sent if its turn had come meanwhile, for example because the one before it was cancelled too.
pub(super) fn make_abortable(work: Work) -> (Work, AbortHandle) {
    let (work, handle) = abortable(work);
    (work.map(|result| result.unwrap_or_else(|_| Err(Error::cancelled()))).boxed(), handle)
}

/// Exempts the first poll of `work` from Tokio's cooperative budget.
///
/// Without budget, `work` would yield before it has sent its request or joined a line, and later
/// operations could overtake it.
pub(super) fn start_at_once(mut work: Work) -> impl Future<Output = Result<Value, Error>> + Unpin {
    let mut has_started = false;
    poll_fn(move |context| {
        if std::mem::replace(&mut has_started, true) {
            return work.poll_unpin(context);
        }
        let poll = coop::unconstrained(&mut work).poll_unpin(context);

        // A start costs one unit, so that the session task also runs during a long burst.
        if coop::has_budget_remaining()
            && let Poll::Ready(unit) = coop::poll_proceed(context)
        {
            unit.made_progress();
        }
        poll
    })
}
