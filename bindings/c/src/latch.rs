//! Lets a thread wait until another thread has dropped a value.

use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use pinfold_system::internal::{ignore_poison, lock};

/// A signal that is set once. It is built on a `Condvar`, because a channel does not survive a fork
/// on macOS.
#[derive(Default)]
pub(crate) struct Latch {
    is_open: Mutex<bool>,
    opened: Condvar,
}

/// Opens a [`Latch`] when it is dropped.
pub(crate) struct Opener(Arc<Latch>);

impl Latch {
    pub(crate) fn new() -> (Arc<Latch>, Opener) {
        let latch = Arc::new(Latch::default());
        (latch.clone(), Opener(latch))
    }

    /// Blocks until the latch is open. Returns `false` if `timeout` elapses first.
    pub(crate) fn wait(&self, timeout: Duration) -> bool {
        let is_open = lock(&self.is_open);
        let waited = self.opened.wait_timeout_while(is_open, timeout, |is_open| !*is_open);
        *ignore_poison(waited).0
    }
}

impl Drop for Opener {
    fn drop(&mut self) {
        *lock(&self.0.is_open) = true;
        self.0.opened.notify_all();
    }
}
