//! Measures the log's syncs, to tell a fast disk from a slow one and from one that hangs.

use std::time::Duration;

use tokio::time::Instant;

/// The time after which the last syncs say nothing about an idle disk.
const MAX_AGE: Duration = Duration::from_secs(5);
/// The longest average sync that is worth waiting for.
const FAST_SYNC: Duration = Duration::from_millis(3);
/// The most that one sync counts towards the average, so that a pause is soon forgotten.
const MAX_SAMPLE: Duration = Duration::from_millis(20);
/// The number of syncs that the moving average roughly covers.
const AVERAGED_SYNCS: u32 = 16;

/// The durations of the recent syncs, and the start of the running one.
#[derive(Debug, Default)]
pub(crate) struct SyncTimes {
    running_since: Option<Instant>,
    last_ended: Option<Instant>,
    last_two: [Duration; 2],
    average: Duration,
}

impl SyncTimes {
    pub(super) fn begin(&mut self, now: Instant) {
        self.running_since.get_or_insert(now);
    }

    /// Records the end of a sync for which the disk needed `took`.
    pub(super) fn end(&mut self, took: Duration, now: Instant) {
        // If the start of a segment has completed a background sync, the log reports no duration.
        let took = match self.running_since.take() {
            Some(since) if took.is_zero() => now - since,
            _ => took,
        };
        self.last_ended = Some(now);
        self.last_two = [self.last_two[1], took];
        let total = self.average * (AVERAGED_SYNCS - 1) + took.min(MAX_SAMPLE);
        self.average = total / AVERAGED_SYNCS;
    }

    /// Returns the start of the running background sync, if there is one.
    pub(crate) fn running_since(&self) -> Option<Instant> {
        self.running_since
    }

    /// Returns the shorter of the last two syncs, so that a single pause does not count.
    pub(crate) fn sustained(&self, now: Instant) -> Duration {
        let is_recent = self.last_ended.is_some_and(|ended| now - ended < MAX_AGE);
        if is_recent { self.last_two[0].min(self.last_two[1]) } else { Duration::ZERO }
    }

    /// Returns `true` if a client would hardly notice a wait for the running sync.
    pub(crate) fn is_fast(&self, now: Instant) -> bool {
        self.average < FAST_SYNC && self.running_since.is_none_or(|since| now - since < MAX_SAMPLE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(syncs_ms: &[u64], now: Instant) -> SyncTimes {
        let mut times = SyncTimes::default();
        for sync_ms in syncs_ms {
            times.end(Duration::from_millis(*sync_ms), now);
        }
        times
    }

    #[test]
    fn only_repeated_and_recent_slowness_is_sustained() {
        let now = Instant::now();
        assert_eq!(after(&[1, 1800], now).sustained(now).as_millis(), 1);
        assert_eq!(after(&[400, 1800], now).sustained(now).as_millis(), 400);
        assert_eq!(after(&[400, 1800, 1], now).sustained(now).as_millis(), 1);
        assert_eq!(after(&[400, 400], now).sustained(now + MAX_AGE), Duration::ZERO);
    }

    #[test]
    fn disk_is_fast_despite_one_pause_but_not_during_it() {
        let now = Instant::now();
        assert!(!after(&[5; 20], now).is_fast(now));
        assert!(!after(&[1, 25].repeat(5), now).is_fast(now));
        let mut times = after(&[1, 1, 1800, 1], now);
        times.begin(now);
        assert!(times.is_fast(now));
        assert!(!times.is_fast(now + MAX_SAMPLE));
    }
}
