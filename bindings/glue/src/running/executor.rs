//! Starts a client's recipe operations in order, cancels them, and delivers their results.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::future::{AbortHandle, BoxFuture, Either, poll_fn, select};
use futures::stream::{FuturesUnordered, StreamExt};
use futures::{FutureExt, TryFutureExt};
use pinfold_client::internal::{CallSession, bind_write, is_stalled};
use pinfold_system::internal::lock;
use tokio::sync::{mpsc, oneshot};
use tokio::task::coop;

use super::ordering::{Ordering, bind_to_session, make_abortable, start_at_once};
use super::{Recipes, SHUTDOWN_TIMEOUT};
use crate::{Error, Outcome, Value};

/// The controls of an operation that has not completed.
pub(super) struct Pending {
    /// Cancels the operation. This is `None` once it has been used.
    cancel: Option<oneshot::Sender<()>>,
    /// Keeps a cancelled switch from being polled again.
    abort: Option<AbortHandle>,
    /// Whether to stop the recipe that the operation starts, because no caller will own it.
    is_abandoned: bool,
}

impl Pending {
    /// Cancels the operation. Returns `false` if it has already been cancelled.
    fn cancel(&mut self) -> bool {
        if let Some(abort) = &self.abort {
            abort.abort();
        }
        // Sending fails if the operation is already completing, which is harmless.
        self.cancel.take().map(|cancel| cancel.send(())).is_some()
    }
}

/// An operation that has been submitted to the executor task.
pub(super) struct Submission {
    ticket: u64,
    work: BoxFuture<'static, Result<Value, Error>>,
    cancelled: oneshot::Receiver<()>,
    /// How long the operation may continue once the client is closing.
    grace: Duration,
}

impl Recipes {
    /// Delivers a result that was known without running its operation.
    pub(crate) fn complete_at_once(&self, ticket: u64, value: Value) -> Result<(), Error> {
        // The lock keeps a concurrent shutdown from closing the inbox before the result is in.
        let ops = lock(&self.ops);
        if ops.is_none() {
            return Err(Error::closed());
        }
        self.inbox.complete(ticket, Ok(value));
        Ok(())
    }

    /// Starts an operation and delivers its result under `ticket`. Operations start in submission
    /// order, so their first requests are also sent in that order.
    pub(crate) fn submit(
        &self,
        ticket: u64,
        ordering: Ordering,
        work: impl Future<Output = Result<Value, Error>> + Send + 'static,
    ) -> Result<(), Error> {
        let panicked =
            |_| Err(Error::panic("a recipe panicked; the outcome of the operation is unknown"));
        let mut work = AssertUnwindSafe(work).catch_unwind().unwrap_or_else(panicked).boxed();
        let mut abort = None;
        let mut grace = Duration::ZERO;
        match ordering {
            Ordering::Plain => {}
            Ordering::SessionBound => {
                work = bind_to_session(work, CallSession::of(&self.session));
            }
            Ordering::Switch => {
                let (abortable, handle) = make_abortable(work);
                work = abortable;
                abort = Some(handle);
            }
            Ordering::Inline if crate::runtime::is_thread_exiting() => {}
            // A handler may report progress in a tight loop. That is far cheaper on this thread
            // than a round trip to the I/O thread.
            Ordering::Inline => {
                let _runtime_guard = self.runtime.enter();
                if let Some(result) = work.as_mut().now_or_never() {
                    self.inbox.complete(ticket, result);
                    return Ok(());
                }
            }
            Ordering::OutlastsClose => grace = SHUTDOWN_TIMEOUT,
        }

        // Register the operation before the executor can complete it and remove the entry.
        let (cancel, cancelled) = oneshot::channel();
        let pending = Pending { cancel: Some(cancel), abort, is_abandoned: false };
        lock(&self.pending).insert(ticket, pending);
        let ops = lock(&self.ops);
        let submission = Submission { ticket, work, cancelled, grace };
        if ops.as_ref().is_some_and(|ops| ops.send(submission).is_ok()) {
            return Ok(());
        }
        lock(&self.pending).remove(&ticket);
        Err(Error::closed())
    }

    /// Cancels a pending operation. Returns `false` if no operation is pending under `ticket`.
    ///
    /// The operation completes promptly. It may still succeed if the cancellation comes too late.
    pub(crate) fn cancel(&self, ticket: u64) -> bool {
        lock(&self.pending).get_mut(&ticket).is_some_and(Pending::cancel)
    }

    /// Records that a request has timed out, and keeps a write from moving to a later session.
    pub(crate) fn report_timeout(&self, ticket: u64) {
        self.last_timed_out.fetch_max(ticket, Relaxed);
        bind_write(&self.session, ticket);
    }

    /// Returns `true` if a request that was made after the operation `ticket` has timed out.
    pub(crate) fn has_timed_out_since(&self, ticket: u64) -> bool {
        self.last_timed_out.load(Relaxed) > ticket
    }

    /// Returns `true` if no server is responding.
    pub(crate) fn is_stalled(&self) -> bool {
        is_stalled(&self.session)
    }

    /// Cancels the operation `ticket`, and stops the recipe that it has started or still starts.
    pub(crate) fn abandon(self: &Arc<Self>, ticket: u64) {
        if let Some(pending) = lock(&self.pending).get_mut(&ticket) {
            pending.is_abandoned = true;
            pending.cancel();
            return;
        }
        self.clone().finish(ticket, None);
    }

    /// Runs operations concurrently, starting them in submission order. They share a single task
    /// because separately spawned tasks could start in any order.
    pub(super) async fn run_executor(
        self: Arc<Self>,
        mut ops: mpsc::UnboundedReceiver<Submission>,
    ) {
        let mut pending = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(submission) = ops.recv() => pending.push(self.execute(submission)),
                Some(()) = pending.next() => {}
                else => return,
            }
        }
    }

    async fn execute(self: &Arc<Self>, submission: Submission) {
        let Submission { ticket, work, cancelled, grace } = submission;
        let closed = async {
            drop(self.closing.subscribe().wait_for(|closing| *closing).await);
            if !grace.is_zero() {
                tokio::time::sleep(grace).await;
            }
        };
        let result = run_until_interrupted(work, closed, cancelled).await;
        self.deliver(ticket, result);
        let pending = lock(&self.pending).remove(&ticket);
        if pending.is_some_and(|pending| pending.is_abandoned) {
            return self.clone().finish(ticket, None);
        }
        // Deliver the completion before we start to forward the recipe's events. The completion
        // contains the recipe's handle, which the binding must receive before any event.
        if let Some(running) = lock(&self.running).get(&ticket) {
            running.forward_events(ticket, self.clone());
        }
    }

    fn deliver(self: &Arc<Self>, ticket: u64, result: Result<Value, Error>) {
        // Hold the lock until the result is in the inbox. Otherwise, a concurrent call to
        // `requeue_undelivered` could search the inbox just before the result arrives.
        let is_requeuing = lock(&self.is_requeuing);
        let result = match result {
            Ok(item) if *is_requeuing && item.is_dequeued() => {
                self.release_unobserved(item);
                Err(Error::closed())
            }
            result => result,
        };
        self.inbox.complete(ticket, result);
    }

    /// Returns undelivered items and claimed jobs to their queues. An item is undelivered if an
    /// operation has taken it but the binding has not received it. Items that are taken after this
    /// call are returned too.
    ///
    /// This method is called when the client closes. A closing client accepts no new operations, so
    /// the binding could not put these items back itself.
    pub(crate) fn requeue_undelivered(self: &Arc<Self>) {
        let mut is_requeuing = lock(&self.is_requeuing);
        *is_requeuing = true;
        for item in self.inbox.withdraw(Value::is_dequeued) {
            self.release_unobserved(item);
        }
    }
}

/// Runs `work` until it finishes, the client closes or the caller cancels it.
///
/// The first poll always starts `work`, so that operations start in order, and none is skipped. For
/// example, an operation might return an item to its queue. `tokio::select!` would not do that: it
/// yields before it polls any branch if the task has used up its cooperative budget.
async fn run_until_interrupted(
    work: BoxFuture<'static, Result<Value, Error>>,
    closed: impl Future<Output = ()>,
    cancelled: oneshot::Receiver<()>,
) -> Result<Value, Error> {
    let interruption = pin!(async {
        tokio::select! {
            biased;
            // The server might still apply this operation. The operation has already submitted its
            // first requests, and the session waits for submitted requests before it closes.
            () = closed => Error { outcome: Outcome::MaybeApplied, ..Error::closed() },
            Ok(()) = cancelled => Error::cancelled(),
        }
    });
    match yield_without_budget(select(start_at_once(work), interruption)).await {
        Either::Left((result, _)) => result,
        // Dropping `work` releases anything it had started to acquire.
        Either::Right((error, _work)) => Err(error),
    }
}

/// Makes the executor yield if `operation` is pending and the cooperative budget is used up.
///
/// `FuturesUnordered` yields when its futures wake themselves, but Tokio defers such wake-ups. Each
/// turn would then poll all remaining operations in vain, so a burst would take quadratic time.
fn yield_without_budget<F: Future + Unpin>(mut operation: F) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        let poll = operation.poll_unpin(context);
        if poll.is_pending() && !coop::has_budget_remaining() {
            context.waker().wake_by_ref();
        }
        poll
    })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use futures::future::ready;

    use super::*;

    #[tokio::test]
    async fn operation_starts_although_the_cooperative_budget_is_used_up() {
        let closed = std::future::pending();
        let (_cancel, cancelled) = oneshot::channel();
        while coop::consume_budget().now_or_never().is_some() {}
        let operation = run_until_interrupted(ready(Ok(Value::Null)).boxed(), closed, cancelled);
        assert!(operation.now_or_never().is_some());
    }

    #[tokio::test]
    async fn burst_of_operations_takes_a_linear_number_of_polls() {
        const OPERATIONS: u64 = 5_000;
        static POLLS: AtomicU64 = AtomicU64::new(0);
        let operation = |_| {
            // The first poll needs no budget, so the step that does comes after a yield.
            let mut step = tokio::task::yield_now().then(|()| coop::consume_budget()).boxed();
            let work = poll_fn(move |context| {
                POLLS.fetch_add(1, Relaxed);
                step.poll_unpin(context).map(|()| Ok(Value::Null))
            });
            run_until_interrupted(work.boxed(), std::future::pending(), oneshot::channel().1)
        };
        let burst: FuturesUnordered<_> = (0..OPERATIONS).map(operation).collect();
        tokio::spawn(burst.count()).await.unwrap();
        assert!(POLLS.load(Relaxed) < 4 * OPERATIONS, "{POLLS:?} polls");
    }
}
