//! Decides how many offers a worker holds beyond its capacity. This module reads no clock.
//!
//! A slot would otherwise stay empty while its result is committed and the master assigns the next
//! task. That only matters for short tasks. Holding offers for long tasks would keep them from idle
//! workers and let them overtake tasks of higher priority.

use std::time::Duration;

/// The interval between two calls to [`Prefetch::tick`]. It is also the time for which a prefetched
/// offer may wait for a slot.
pub(crate) const TICK: Duration = Duration::from_millis(250);

/// The worker prefetches the tasks that it finishes in this fraction of a tick, which is about
/// 60 ms. It prefetches nothing unless each slot finishes a task in that time.
const FRACTION: u32 = 4;
/// The number of tasks per tick below which the worker prefetches nothing.
const MIN_FINISHED: u32 = 32;
const MAX_DEPTH: u32 = 1_024;

#[derive(Debug, Default)]
pub(crate) struct Prefetch {
    depth: u32,
    /// The number of tasks that have finished since the last tick.
    finished: u32,
}

impl Prefetch {
    /// Returns the number of extra offers.
    pub(crate) fn depth(&self) -> u32 {
        self.depth
    }

    pub(crate) fn record_finished(&mut self) {
        self.finished = self.finished.saturating_add(1);
    }

    /// Computes the depth from the tasks that `slots` slots have finished since the last tick.
    pub(crate) fn tick(&mut self, slots: u32) {
        let finished = std::mem::take(&mut self.finished);
        let wanted = finished / FRACTION;
        self.depth = match finished >= MIN_FINISHED && wanted >= slots {
            // Rounding to a power of two keeps the depth steady, and each change costs a write.
            true => 1 << wanted.min(MAX_DEPTH).ilog2(),
            false => 0,
        };
    }

    /// Stops prefetching until further tasks have turned out to be short.
    pub(crate) fn reset(&mut self) {
        *self = Prefetch::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn depth_after(finished: u32, slots: u32) -> u32 {
        let mut prefetch = Prefetch::default();
        (0..finished).for_each(|_| prefetch.record_finished());
        prefetch.tick(slots);
        let depth = prefetch.depth();
        prefetch.tick(slots);
        assert_eq!(prefetch.depth(), 0, "a tick without finished tasks ends prefetching");
        depth
    }

    #[test]
    fn only_short_tasks_are_prefetched() {
        assert_eq!([31, 32, 100].map(|finished| depth_after(finished, 1)), [0, 8, 16]);
        assert_eq!([399, 400].map(|finished| depth_after(finished, 100)), [0, 64]);
        assert_eq!(depth_after(100_000, 100), MAX_DEPTH);
    }
}
