//! Decides how many starts the pool records before a child is free. This module reads no clock.
//!
//! A child otherwise waits for a durable write before each task, which takes longer than a short
//! task. If the supervisor is killed, a recorded start uses an attempt even though its handler never
//! ran. The pool therefore only records starts early while children take them almost at once.

use std::time::Duration;

use tokio::time::Instant;

use super::PoolSettings;

/// The period over which finished tasks are counted.
pub(super) const PERIOD: Duration = Duration::from_millis(50);
/// The number of early starts for each child.
const EARLY_STARTS_PER_CHILD: usize = 2;
/// The number of tasks per period below which no start is recorded early.
const MIN_FINISHED: usize = 16;

/// The rate at which a pool finishes tasks.
#[derive(Debug)]
pub(super) struct Pace {
    /// The number of early starts while tasks are short.
    limit: usize,
    is_fast: bool,
    /// The number of tasks that have completed since `since`.
    finished: usize,
    since: Instant,
}

impl Pace {
    pub(super) fn new(settings: &PoolSettings, now: Instant) -> Pace {
        // A child with several slots has other work while it waits for a start.
        let waiting = if settings.concurrency == 1 { settings.processes } else { 0 };
        Pace { limit: EARLY_STARTS_PER_CHILD * waiting, is_fast: false, finished: 0, since: now }
    }

    /// Returns the number of tasks whose starts may be recorded early.
    pub(super) fn early_starts(&self) -> usize {
        if self.is_fast { self.limit } else { 0 }
    }

    pub(super) fn record_finished(&mut self) {
        self.finished += 1;
    }

    /// Ends the current period if it has elapsed. Returns `true` if this ends the early starts.
    pub(super) fn tick(&mut self, now: Instant) -> bool {
        let elapsed = now - self.since;
        if elapsed < PERIOD {
            return false;
        }
        let (before, periods) = (self.early_starts(), elapsed.div_duration_f64(PERIOD));
        self.is_fast = self.finished as f64 / periods >= self.limit.max(MIN_FINISHED) as f64;
        (self.finished, self.since) = (0, now);
        self.early_starts() < before
    }
}
