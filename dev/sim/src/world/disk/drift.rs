//! The sync time of a healthy disk, which drifts and sometimes jumps.

use crate::Random;

/// The time between two changes of the sync time.
const INTERVAL_MS: u64 = 100;
/// The longest sync. A server starts a segment within an election timeout even at this speed.
const MAX_SYNC_MS: u64 = 60;

/// A random walk between zero and a limit that differs from disk to disk.
pub(crate) struct Drift {
    random: Random,
    limit_ms: u64,
    level_ms: u64,
}

impl Drift {
    pub(crate) fn new(seed: u64) -> Drift {
        let mut random = Random::new(seed);
        let limit_ms = *random.pick(&[2, 6, 15, 40]);
        let level_ms = random.below(limit_ms);
        Drift { random, limit_ms, level_ms }
    }

    /// Returns the new sync time in milliseconds, if it changes at `now_ms`.
    pub(crate) fn step(&mut self, now_ms: u64) -> Option<u64> {
        if !now_ms.is_multiple_of(INTERVAL_MS) {
            return None;
        }
        if self.random.one_in(20) {
            return Some(self.random.below(MAX_SYNC_MS + 1));
        }
        self.level_ms = (self.level_ms + self.random.below(5)).saturating_sub(2).min(self.limit_ms);
        Some(self.level_ms)
    }
}
