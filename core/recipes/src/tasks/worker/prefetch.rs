//! Decides how many offers a worker holds beyond its capacity. This module reads no clock.
//!
//! A slot would otherwise stay empty while its result is committed and the master assigns the next
//! task. That only matters for short tasks. Holding offers for long tasks would keep them from idle
//! workers and let them overtake tasks of higher priority.

use std::time::Duration;

use pinfold_client::Options;

/// The interval between two calls to [`Prefetch::tick`]. It is also the time for which a prefetched
/// offer may wait for a slot.
pub(crate) const TICK: Duration = Duration::from_millis(250);

/// The worker prefetches the tasks that it finishes in this fraction of a tick, which is about
/// 60 ms. It prefetches nothing unless each slot finishes a task in that time.
const FRACTION: u32 = 4;
/// The number of tasks per tick below which the worker prefetches nothing.
const MIN_FINISHED: u32 = 32;
const MAX_DEPTH: usize = 1_024;
/// The number of consecutive failed attempts that ends prefetching.
const MAX_FAILURES: u32 = 5;

#[derive(Debug)]
pub(crate) struct Prefetch {
    max_depth: u32,
    depth: u32,
    /// The number of tasks that have completed since the last tick.
    finished: u32,
    /// The number of attempts that have failed since a task last completed.
    failures: u32,
}

impl Prefetch {
    /// Creates the state for a worker whose client has these options. Each offer takes a read and
    /// causes watch events, so the client's limits also limit the depth.
    pub(crate) fn new(options: &Options) -> Prefetch {
        let limit = options.in_flight_limit.min(options.unread_event_limit);
        let max_depth = (limit / 8).min(MAX_DEPTH) as u32;
        Prefetch { max_depth, depth: 0, finished: 0, failures: 0 }
    }

    /// Returns the number of extra offers.
    pub(crate) fn depth(&self) -> u32 {
        self.depth
    }

    pub(crate) fn record_finished(&mut self) {
        (self.finished, self.failures) = (self.finished.saturating_add(1), 0);
    }

    /// Counts a failed attempt. Returns `true` if the worker seems to be broken, in which case it
    /// would use up an attempt of every prefetched task.
    pub(crate) fn record_failure(&mut self) -> bool {
        self.failures = self.failures.saturating_add(1);
        self.failures >= MAX_FAILURES
    }

    /// Computes the depth from the tasks that `slots` slots have finished since the last tick.
    pub(crate) fn tick(&mut self, slots: u32) {
        let finished = std::mem::take(&mut self.finished);
        let wanted = finished / FRACTION;
        let is_fast = finished >= MIN_FINISHED && wanted >= slots;
        // Rounding to a power of two keeps the depth steady, and each change costs a write.
        let exponent = wanted.min(self.max_depth).checked_ilog2().filter(|_| is_fast);
        self.depth = exponent.map_or(0, |exponent| 1 << exponent);
    }

    /// Stops prefetching until further tasks have turned out to be short.
    pub(crate) fn reset(&mut self) {
        (self.depth, self.finished) = (0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn depth_after(finished: u32, slots: u32) -> u32 {
        depth_with(&Options::new("a"), finished, slots)
    }

    fn depth_with(options: &Options, finished: u32, slots: u32) -> u32 {
        let mut prefetch = Prefetch::new(options);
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
        assert_eq!(depth_after(100_000, 100) as usize, MAX_DEPTH);
    }

    #[test]
    fn only_consecutive_failures_end_prefetching() {
        let mut prefetch = Prefetch::new(&Options::new("a"));
        for _ in 0..3 {
            prefetch.record_finished();
            assert!((1..MAX_FAILURES).all(|_| !prefetch.record_failure()));
        }
        assert!(prefetch.record_failure());
    }

    #[test]
    fn depth_stays_within_the_limits_of_the_client() {
        let options = Options { in_flight_limit: 32, ..Options::new("a") };
        assert_eq!(depth_with(&options, 1_000, 1), 4);
        let options = Options { unread_event_limit: 7, ..options };
        assert_eq!(depth_with(&options, 1_000, 1), 0);
    }
}
