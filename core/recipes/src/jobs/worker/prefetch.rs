//! Decides how many jobs a worker holds beyond its capacity. This module reads no clock.
//!
//! A slot would otherwise stay empty while its result is committed and the master assigns the next
//! job. That only matters for short jobs. Holding long jobs would keep them from idle workers
//! and let them overtake jobs of higher priority.
//!
//! The depth is what the slots could finish within [`HORIZON`] if they never had to wait. It is
//! derived from the jobs' durations, because on a slow link their rate only shows the latency.
//! Like a congestion window, it grows by at most one for each job that a busy worker finishes.

use std::time::Duration;

use pinfold_client::Options;

/// The interval between two calls to [`Prefetch::tick`]. It is also the time for which a prefetched
/// job may wait for a slot.
pub(crate) const TICK: Duration = Duration::from_millis(250);
/// The amount of work that the worker prefetches.
pub(crate) const HORIZON: Duration = Duration::from_millis(60);

/// The number of jobs that a busy worker must finish before it prefetches any.
const MIN_FINISHED: u32 = 16;
/// The depth below which prefetching gains too little.
const MIN_DEPTH: u32 = 8;
const MAX_DEPTH: usize = 1_024;
/// The number of consecutive failed attempts that ends prefetching.
const MAX_FAILURES: u32 = 5;

#[derive(Debug)]
pub(crate) struct Prefetch {
    max_depth: u32,
    depth: u32,
    /// The number of jobs that have completed while the worker was busy, since it was last idle.
    window: u32,
    /// The number of jobs that have completed since the last tick.
    finished: u32,
    /// The time for which those jobs have occupied their slots.
    slot_time: Duration,
    /// The number of slots that long jobs occupied at the last tick.
    long_jobs: u32,
    /// The number of attempts that have failed since a job last completed.
    failures: u32,
}

impl Prefetch {
    /// Creates the state for a worker whose client has these options. Each job takes a read and
    /// causes watch events, so the client's limits also limit the depth.
    pub(crate) fn new(options: &Options) -> Prefetch {
        let limit = options.in_flight_limit.min(options.unread_event_limit);
        let max_depth = (limit / 8).min(MAX_DEPTH) as u32;
        let slot_time = Duration::ZERO;
        Prefetch {
            max_depth,
            depth: 0,
            window: 0,
            finished: 0,
            slot_time,
            long_jobs: 0,
            failures: 0,
        }
    }

    /// Returns the number of extra jobs.
    pub(crate) fn depth(&self) -> u32 {
        self.depth
    }

    /// Counts a job that has completed after `took`, in a worker that holds `held` jobs.
    pub(crate) fn record_finished(&mut self, took: Duration, held: usize, slots: u32) {
        self.finished = self.finished.saturating_add(1);
        self.failures = 0;
        self.slot_time += took;
        if 2 * held >= slots as usize + self.depth as usize {
            self.window = self.window.saturating_add(1);
        }
        // A few jobs say little about the duration of the others.
        if self.finished >= MIN_FINISHED {
            self.depth = self.depth.max(self.target(slots));
        }
    }

    /// Counts a failed attempt. Returns `true` if the worker seems to be broken, in which case it
    /// would use up an attempt of every prefetched job.
    pub(crate) fn record_failure(&mut self) -> bool {
        self.failures = self.failures.saturating_add(1);
        self.failures >= MAX_FAILURES
    }

    /// Computes the depth from the jobs that have completed since the last tick. `long_jobs` of
    /// the `slots` have been occupied for longer than [`HORIZON`].
    pub(crate) fn tick(&mut self, slots: u32, long_jobs: u32, awaits_replies: bool) {
        self.long_jobs = long_jobs;
        if self.finished > 0 {
            self.depth = self.target(slots);
            self.finished = 0;
            self.slot_time = Duration::ZERO;
        } else if !awaits_replies {
            self.reset();
        }
    }

    fn target(&self, slots: u32) -> u32 {
        let slots = slots.saturating_sub(self.long_jobs);
        let took = (self.slot_time / self.finished).max(Duration::from_micros(1));
        let affordable = (f64::from(slots) * HORIZON.div_duration_f64(took)) as u32;
        let is_short = took <= HORIZON && affordable >= MIN_DEPTH && self.window >= MIN_FINISHED;
        // Rounding to a power of two keeps the depth steady, and each change costs a write.
        let exponent = affordable.min(self.window).min(self.max_depth).checked_ilog2();
        exponent.filter(|_| is_short).map_or(0, |exponent| 1 << exponent)
    }

    /// Stops prefetching until further jobs have turned out to be short.
    pub(crate) fn reset(&mut self) {
        self.depth = 0;
        self.window = 0;
        self.finished = 0;
        self.slot_time = Duration::ZERO;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const FULL: usize = 10_000;

    fn prefetch() -> Prefetch {
        Prefetch::new(&Options::new("a"))
    }

    fn depth_after(mut prefetch: Prefetch, finished: u32, took: Duration, slots: u32) -> u32 {
        for _ in 0..finished {
            prefetch.record_finished(took, FULL, slots);
        }
        prefetch.tick(slots, 0, false);
        let depth = prefetch.depth();
        prefetch.tick(slots, 0, false);
        assert_eq!(prefetch.depth(), 0, "a tick without finished jobs ends prefetching");
        depth
    }

    #[test]
    fn only_short_jobs_are_prefetched() {
        assert_eq!([8, 7, 3].map(|ms| depth_after(prefetch(), 100, ms * MS, 1)), [0, 8, 16]);
        assert_eq!([61, 60].map(|ms| depth_after(prefetch(), 400, ms * MS, 100)), [0, 64]);
        assert_eq!(depth_after(prefetch(), 100_000, MS, 100) as usize, MAX_DEPTH);
    }

    #[test]
    fn depth_grows_on_a_slow_link_while_the_worker_is_busy() {
        for (held, expected) in [(FULL, [0, 0, 16, 16, 32]), (1, [0; 5])] {
            let mut prefetch = prefetch();
            let depths = [(); 5].map(|()| {
                for _ in 0..7 {
                    prefetch.record_finished(MS, held, 3);
                }
                for _ in 0..2 {
                    prefetch.tick(3, 0, true);
                }
                prefetch.depth()
            });
            assert_eq!(depths, expected);
        }
    }

    #[test]
    fn slots_with_long_jobs_do_not_count() {
        let mut prefetch = prefetch();
        for _ in 0..400 {
            prefetch.record_finished(5 * MS, FULL, 100);
        }
        prefetch.tick(100, 99, false);
        assert_eq!(prefetch.depth(), 8);
    }

    #[test]
    fn only_consecutive_failures_end_prefetching() {
        let mut prefetch = prefetch();
        for _ in 0..3 {
            prefetch.record_finished(MS, 1, 1);
            assert!((1..MAX_FAILURES).all(|_| !prefetch.record_failure()));
        }
        assert!(prefetch.record_failure());
    }

    #[test]
    fn depth_stays_within_the_limits_of_the_client() {
        let options = Options { in_flight_limit: 32, ..Options::new("a") };
        assert_eq!(depth_after(Prefetch::new(&options), 1_000, MS, 1), 4);
        let options = Options { unread_event_limit: 7, ..options };
        assert_eq!(depth_after(Prefetch::new(&options), 1_000, MS, 1), 0);
    }
}
