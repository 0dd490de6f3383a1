//! The threads on which a worker runs its blocking handlers.
//!
//! Waking a thread takes longer than a short handler. A thread therefore continues with the next
//! call in the queue. While calls are waiting, one more thread is always about to look at the
//! queue, so a slow handler delays no other.
//!
//! A thread is only started if all others are inside a call, and it lives until the pool is closed.
//! There are thus never more threads than calls that were unfinished at the same time, which the
//! worker's concurrency limits.

use std::collections::VecDeque;
use std::mem::{replace, take};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};

use pinfold_system::internal::{ignore_poison, lock};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// The smallest stack of a thread, which is Rust's default.
const MIN_STACK_BYTES: usize = 2 << 20;

/// A pool of threads. If it is dropped, each thread exits after its current call.
#[derive(Default)]
pub(super) struct ThreadPool(Arc<SharedPool>);

#[derive(Default)]
struct SharedPool {
    state: Mutex<PoolState>,
    woken: Condvar,
}

type BlockingCall = Box<dyn FnOnce(&SharedPool) + Send>;

#[derive(Default)]
struct PoolState {
    calls: VecDeque<BlockingCall>,
    threads: Vec<JoinHandle<()>>,
    /// The number of threads that are about to look at the queue.
    looking: usize,
    /// The number of threads that sleep and have not been sent a wake-up.
    sleeping: usize,
    /// The number of wake-ups that no thread has taken yet.
    wakeups: usize,
    /// Whether the system has refused the last thread that was requested.
    was_refused: bool,
    is_closed: bool,
}

impl ThreadPool {
    /// Queues `call`, and returns the receiver of its result or its panic. The call runs in the
    /// context of the current Tokio runtime.
    ///
    /// The receiver fails if the call never runs, because the pool is closed or the system refuses
    /// a thread.
    pub(super) fn spawn<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<thread::Result<T>> {
        let (sender, receiver) = oneshot::channel();
        let call = Box::new(move |shared: &SharedPool| {
            let result = catch_unwind(AssertUnwindSafe(call));
            // The result makes room for another call, which must not start another thread.
            shared.lock().looking += 1;
            drop(sender.send(result));
        });
        let mut state = self.0.lock();
        if !state.is_closed {
            state.calls.push_back(call);
            self.0.request_thread(state);
        }
        receiver
    }

    /// Closes the pool, and waits until its threads have exited.
    pub(super) async fn join(&self) {
        self.0.close();
        if self.0.lock().threads.is_empty() {
            return;
        }
        // The destructor of a thread-local value may need the runtime, so this one must not block.
        let shared = self.0.clone();
        let (sender, joined) = oneshot::channel();
        let join = move || {
            shared.join();
            let _ = sender.send(());
        };
        drop(thread::Builder::new().spawn(join));
        if joined.await.is_err() {
            self.0.join();
        }
    }
}

impl Drop for ThreadPool {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl SharedPool {
    fn lock(&self) -> MutexGuard<'_, PoolState> {
        lock(&self.state)
    }

    /// Wakes or starts a thread if calls are waiting, unless one is about to look at them.
    fn request_thread(self: &Arc<Self>, mut state: MutexGuard<'_, PoolState>) {
        if state.calls.is_empty() || state.looking > 0 {
            return;
        }
        if state.sleeping > 0 {
            state.sleeping -= 1;
            state.wakeups += 1;
            state.looking += 1;
            drop(state);
            return self.woken.notify_one();
        }
        let shared = self.clone();
        let runtime = Handle::current();
        let builder = thread::Builder::new()
            .name("pinfold-handler".to_owned())
            .stack_size(pinfold_system::default_stack_size().max(MIN_STACK_BYTES));
        match builder.spawn(move || shared.serve(&runtime)) {
            Ok(thread) => {
                state.threads.push(thread);
                state.looking += 1;
                state.was_refused = false;
            }
            // The calls do not wait for the other threads, whose handlers may never return.
            Err(error) => {
                let _refused = take(&mut state.calls);
                let threads = state.threads.len();
                let is_known = replace(&mut state.was_refused, true);
                drop(state);
                if !is_known {
                    tracing::warn!(
                        %error,
                        threads,
                        "cannot start a thread; jobs that find none return to the queue"
                    );
                }
            }
        }
    }

    fn serve(self: &Arc<Self>, runtime: &Handle) {
        let _context = runtime.enter();
        let mut state = self.lock();
        while !state.is_closed {
            state.looking -= 1;
            if let Some(call) = state.calls.pop_front() {
                self.request_thread(state);
                call(self);
                state = self.lock();
            } else {
                state.sleeping += 1;
                let sleeps = |state: &mut PoolState| state.wakeups == 0 && !state.is_closed;
                state = ignore_poison(self.woken.wait_while(state, sleeps));
                state.wakeups = state.wakeups.saturating_sub(1);
            }
        }
    }

    fn close(&self) {
        let mut state = self.lock();
        state.is_closed = true;
        let _abandoned = take(&mut state.calls);
        drop(state);
        self.woken.notify_all();
    }

    fn join(&self) {
        let threads = take(&mut self.lock().threads);
        for thread in threads {
            drop(thread.join());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use futures::future::try_join_all;
    use futures::stream::{self, StreamExt};

    use super::*;

    #[tokio::test]
    async fn calls_that_block_run_at_the_same_time_and_panics_are_returned() {
        let pool = ThreadPool::default();
        let barrier = Arc::new(Barrier::new(20));
        let panicked = pool.spawn(|| std::panic::resume_unwind(Box::new(())));
        let calls =
            std::iter::repeat_n(barrier, 20).map(|barrier| pool.spawn(move || barrier.wait()));
        assert!(try_join_all(calls).await.unwrap().iter().all(Result::is_ok));
        assert!(matches!(panicked.await, Ok(Err::<(), _>(_))));
    }

    #[tokio::test]
    async fn pool_has_no_more_threads_than_concurrent_calls() {
        for concurrency in [1, 3] {
            let pool = ThreadPool::default();
            let calls = stream::repeat_with(|| pool.spawn(|| ())).take(2_000);
            assert!(calls.buffer_unordered(concurrency).all(async |outcome| outcome.is_ok()).await);
            assert!(pool.0.lock().threads.len() <= concurrency);
            pool.join().await;
            assert!(pool.spawn(|| ()).await.is_err());
        }
    }
}
