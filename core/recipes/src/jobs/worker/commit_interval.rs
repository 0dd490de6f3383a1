//! Decides how long results may wait for others to share their commit. This module reads no clock.
//!
//! Each commit costs the servers a sync, and so do the assignments that answer it. The results of
//! jobs of about a millisecond would otherwise leave one by one.

use std::time::Duration;

use tokio::time::Instant;

/// The longest time between two commits of a busy worker. A crash repeats the jobs that have
/// finished in that time.
const MAX_INTERVAL: Duration = Duration::from_millis(20);

/// The number of results that are committed without waiting for more. Their sync costs little
/// compared with the jobs themselves.
pub(super) const FULL_COMMIT: usize = 32;

#[derive(Debug, Default)]
pub(super) struct CommitInterval {
    last_commit: Option<Instant>,
    /// The time of the commit whose round trip is being measured.
    measured_commit: Option<Instant>,
    round_trip: Duration,
}

impl CommitInterval {
    /// Returns the time until which results may wait, unless that has passed.
    ///
    /// The commit's own round trip is part of the interval. A worker that is far from the servers
    /// needs all of its prefetched jobs to bridge that time, and so does not wait at all.
    pub(super) fn end(&self, now: Instant) -> Option<Instant> {
        let interval = MAX_INTERVAL.saturating_sub(self.round_trip);
        self.last_commit.map(|at| at + interval).filter(|end| now < *end)
    }

    /// Records a commit. `is_alone` means that no earlier one is still on its way.
    pub(super) fn on_commit(&mut self, now: Instant, is_alone: bool) {
        self.last_commit = Some(now);
        if is_alone {
            self.measured_commit = Some(now);
        }
    }

    pub(super) fn on_reply(&mut self, now: Instant) {
        if let Some(sent) = self.measured_commit.take() {
            self.round_trip = now - sent;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Returns how long results may wait after a commit whose reply has taken `round_trip`.
    fn interval_after(round_trip: Duration) -> Option<Duration> {
        let start = Instant::now();
        let mut interval = CommitInterval::default();
        assert_eq!(interval.end(start), None, "the first result does not wait");
        interval.on_commit(start, true);
        interval.on_commit(start + round_trip / 2, false);
        interval.on_reply(start + round_trip);
        interval.on_reply(start + 2 * round_trip);

        let next = start + 2 * round_trip;
        interval.on_commit(next, true);
        assert_eq!(interval.end(next + MAX_INTERVAL), None);
        interval.end(next).map(|end| end - next)
    }

    #[test]
    fn interval_shrinks_with_the_distance_from_the_servers() {
        assert_eq!(interval_after(MS), Some(MAX_INTERVAL - MS));
        assert_eq!(interval_after(MAX_INTERVAL), None);
        assert_eq!(interval_after(40 * MS), None);
    }
}
