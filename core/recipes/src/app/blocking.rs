//! Runs blocking handlers on Tokio's blocking threads, without waking a thread for each.
//!
//! Waking a thread takes longer than a short handler. A thread therefore continues with the next
//! call in the queue. While calls are waiting, one more thread is always about to start, so a slow
//! handler delays no other.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

/// The calls that wait for a thread.
#[derive(Clone, Default)]
pub(super) struct BlockingQueue(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    calls: VecDeque<Box<dyn FnOnce() + Send>>,
    /// Whether a thread has been requested, and has not looked at the queue yet.
    is_thread_starting: bool,
}

impl BlockingQueue {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues `call`, and returns the receiver of its result or its panic.
    pub(super) fn spawn<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<thread::Result<T>> {
        let (sender, receiver) = oneshot::channel();
        let call = Box::new(move || drop(sender.send(catch_unwind(AssertUnwindSafe(call)))));
        let mut state = self.lock();
        state.calls.push_back(call);
        self.request_thread(state);
        receiver
    }

    /// Starts a thread if calls are waiting, unless one is starting already.
    fn request_thread(&self, mut state: MutexGuard<'_, State>) {
        if !state.calls.is_empty() && !std::mem::replace(&mut state.is_thread_starting, true) {
            drop(state);
            let queue = self.clone();
            spawn_blocking(move || queue.serve());
        }
    }

    fn serve(&self) {
        let mut state = self.lock();
        state.is_thread_starting = false;
        while let Some(call) = state.calls.pop_front() {
            self.request_thread(state);
            call();
            state = self.lock();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use futures::future::try_join_all;

    use super::*;

    #[tokio::test]
    async fn calls_that_block_run_at_the_same_time_and_panics_are_returned() {
        let (queue, barrier) = (BlockingQueue::default(), Arc::new(Barrier::new(20)));
        let panicked = queue.spawn(|| std::panic::resume_unwind(Box::new(())));
        let calls = std::iter::repeat_n(barrier, 20).map(|it| queue.spawn(move || it.wait()));
        assert!(try_join_all(calls).await.unwrap().iter().all(Result::is_ok));
        assert!(matches!(panicked.await, Ok(Err::<(), _>(_))));
    }
}
