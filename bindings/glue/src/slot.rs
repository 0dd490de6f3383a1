//! A one-shot slot in which a blocking call receives its completion, bypassing the inbox queue.
//!
//! An application thread must wait on a `Condvar`, as it does here, and not on a standard channel.
//! A channel parks the thread, which on macOS uses a semaphore that does not survive a fork.

use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use pinfold_system::internal::{ignore_poison, lock};

use crate::{Error, Value};

pub(crate) struct Slot<T = Value> {
    state: Mutex<SlotState<T>>,
    ready: Condvar,
}

struct SlotState<T> {
    result: Option<Result<T, Error>>,
    /// Whether the caller is blocked on `ready`. We only notify the `Condvar` if this flag is set,
    /// because a notification costs a system call even if there are no waiters.
    is_sleeping: bool,
    /// Whether the caller's last wait has timed out. A caller that waits in short intervals stays
    /// in this state if it cannot resume, for example because it cannot acquire Python's GIL.
    is_away: bool,
}

impl<T> Default for Slot<T> {
    fn default() -> Slot<T> {
        let state = SlotState { result: None, is_sleeping: false, is_away: false };
        Slot { state: Mutex::new(state), ready: Condvar::new() }
    }
}

impl<T> Slot<T> {
    pub(crate) fn fill(&self, result: Result<T, Error>) {
        let mut state = lock(&self.state);
        state.result = Some(result);
        let is_sleeping = state.is_sleeping;
        drop(state);
        if is_sleeping {
            self.ready.notify_one();
        }
    }

    /// Returns `true` if the completion has arrived and has not been taken yet.
    pub(crate) fn is_filled(&self) -> bool {
        lock(&self.state).result.is_some()
    }

    /// Returns `true` if the caller's last wait has timed out and it has not started another.
    pub(crate) fn is_caller_away(&self) -> bool {
        lock(&self.state).is_away
    }

    /// Blocks until the completion arrives. Returns `None` if `timeout` elapses first.
    pub(crate) fn wait(&self, timeout: Option<Duration>) -> Option<Result<T, Error>> {
        self.sleep(timeout).result.take()
    }

    /// Blocks like [`Slot::wait`], but leaves the completion in the slot.
    pub(crate) fn wait_filled(&self, timeout: Option<Duration>) -> bool {
        self.sleep(timeout).result.is_some()
    }

    fn sleep(&self, timeout: Option<Duration>) -> MutexGuard<'_, SlotState<T>> {
        let mut state = lock(&self.state);
        if state.result.is_some() || timeout == Some(Duration::ZERO) {
            return state;
        }
        state.is_away = false;
        state.is_sleeping = true;
        let deadline = timeout.and_then(deadline_after);
        loop {
            if state.result.is_some() {
                return state;
            }
            let Some(deadline) = deadline else {
                state = ignore_poison(self.ready.wait(state));
                continue;
            };
            let now = Instant::now();
            if now >= deadline {
                state.is_away = true;
                return state;
            }
            let woken = self.ready.wait_timeout(state, deadline - now);
            state = ignore_poison(woken).0;
        }
    }
}

/// Returns the instant at which `timeout` elapses, or `None` if that would overflow `Instant`.
pub(crate) fn deadline_after(timeout: Duration) -> Option<Instant> {
    Instant::now().checked_add(timeout)
}
