//! Rate limiting for log lines that clients can trigger at will.

use std::sync::atomic::{AtomicI64, Ordering};

/// Allows one log line per second, so that a client cannot fill the disk with log output.
#[derive(Debug, Default)]
pub(crate) struct LogRateLimit(AtomicI64);

impl LogRateLimit {
    /// Returns `true` if a line may be logged. `now_ms` can come from any millisecond clock with
    /// non-negative values.
    pub(crate) fn allows(&self, now_ms: i64) -> bool {
        self.allows_every(1000, now_ms)
    }

    /// Like [`allows`](Self::allows), but with one line per `interval_ms`.
    pub(crate) fn allows_every(&self, interval_ms: i64, now_ms: i64) -> bool {
        // A stored value of 0 means that nothing has been logged yet.
        let now_ms = now_ms.max(1);
        let last_ms = self.0.load(Ordering::Relaxed);
        let is_due = last_ms == 0 || now_ms - last_ms >= interval_ms;
        if is_due {
            self.0.store(now_ms, Ordering::Relaxed);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::LogRateLimit;

    #[test]
    fn allows_one_line_per_second() {
        let limit = LogRateLimit::default();
        let allowed = [0, 1, 999, 1001, 2000, 2001].map(|now_ms| limit.allows(now_ms));
        assert_eq!(allowed, [true, false, false, true, false, true]);
    }
}
