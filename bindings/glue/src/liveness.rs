//! Records when the host application last showed that it is responsive.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Tracks when the host application last drained the inbox or flushed its requests.
#[derive(Debug)]
pub(crate) struct Liveness {
    created_at: Instant,
    /// The time of the last activity, in milliseconds since `created_at`.
    ///
    /// This is `u64::MAX` until the first activity, because the host's event loop may start long
    /// after the client was created.
    last_active_ms: AtomicU64,
}

impl Default for Liveness {
    fn default() -> Liveness {
        Liveness { created_at: Instant::now(), last_active_ms: AtomicU64::new(u64::MAX) }
    }
}

impl Liveness {
    /// Records that the host application is responsive.
    pub(crate) fn record_activity(&self) {
        self.last_active_ms.store(self.now_ms(), Ordering::Relaxed);
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.created_at.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Returns the time since the last activity, or zero before the first one.
    pub(crate) fn silence(&self) -> Duration {
        let last_active = self.last_active_ms.load(Ordering::Relaxed);
        Duration::from_millis(self.now_ms().saturating_sub(last_active))
    }
}
