//! Keeps an operation in the order and the session in which the application called it.
//!
//! A recipe fixes both in the first poll of its future. That poll happens later than the call, on
//! the I/O thread.

use std::task::Poll;

use futures::FutureExt;
use futures::future::{AbortHandle, Abortable, BoxFuture, poll_fn, poll_immediate};
use pinfold_client::internal::CallSession;
use tokio::task::coop;

use crate::{Error, Value};

/// How the executor starts and stops an operation. There is no default, so each operation of the
/// table has to choose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ordering {
    /// Starts in the order of the calls, and stops when it is cancelled or the client closes.
    Plain,
    /// Writes to a counter or a queue, other than to return an item. If the caller has a hold, the
    /// write never moves to a later session.
    SessionBound,
    /// Turns something on or off, after the earlier switches of its path. If it is cancelled while
    /// it waits for them, it is never sent.
    Switch,
    /// Starts on the calling thread, because it usually only replaces a value in memory.
    Inline,
    /// May continue for a short time while the client closes, because its work would be repeated if
    /// it were aborted.
    OutlastsClose,
}

type Work = BoxFuture<'static, Result<Value, Error>>;

/// Makes a holder's write fail if `session` expires before the executor starts it, as it can when
/// the process is paused.
pub(super) fn bind_to_session(work: Work, session: CallSession) -> Work {
    Box::pin(async move {
        session.check_write()?;
        work.await
    })
}

/// Returns `work` with a handle that keeps it from being polled a second time.
///
/// The executor polls an operation before it looks for a cancellation. A cancelled switch would be
/// sent if its turn had come meanwhile, for example because the one before it was cancelled too.
/// The first poll always happens, so a switch that waits for nothing starts.
pub(super) fn make_abortable(mut work: Work) -> (Work, AbortHandle) {
    let (handle, registration) = AbortHandle::new_pair();
    let work = async move {
        if let Some(result) = poll_immediate(&mut work).await {
            return result;
        }
        Abortable::new(work, registration).await.unwrap_or_else(|_| Err(Error::cancelled()))
    };
    (work.boxed(), handle)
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
