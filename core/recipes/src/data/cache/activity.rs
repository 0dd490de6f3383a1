//! Tells other threads whether a cache's background task has work to do.

use std::future::poll_fn;
use std::panic::RefUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Wake, Waker};

use futures::task::AtomicWaker;

/// Counts the wake-ups of one future.
#[derive(Debug, Default)]
pub(super) struct Activity {
    wakeups: AtomicU64,
    /// The value of `wakeups` at the start of the last completed poll.
    handled: AtomicU64,
    task: AtomicWaker,
}

// The cell inside `AtomicWaker` would otherwise keep a cache out of `catch_unwind`.
impl RefUnwindSafe for Activity {}

impl Activity {
    /// Returns `false` from the future's wake-up until the end of its next poll.
    pub(super) fn is_idle(&self) -> bool {
        self.handled.load(Ordering::Acquire) == self.wakeups.load(Ordering::Acquire)
    }

    /// Runs `future`, and counts its wake-ups.
    pub(super) async fn track(self: Arc<Self>, mut future: Pin<Box<impl Future<Output = ()>>>) {
        let waker = Waker::from(Arc::clone(&self));
        poll_fn(|context| {
            self.task.register(context.waker());
            let wakeups = self.wakeups.load(Ordering::Acquire);
            let poll = future.as_mut().poll(&mut Context::from_waker(&waker));
            self.handled.store(wakeups, Ordering::Release);
            poll
        })
        .await;
    }
}

impl Wake for Activity {
    fn wake(self: Arc<Self>) {
        self.wakeups.fetch_add(1, Ordering::AcqRel);
        self.task.wake();
    }
}
