//! Wakes the waiting schedules when the servers' clock steps.
//!
//! A schedule sleeps on the monotonic clock, so its sleep is only wrong if the offset between the
//! two clocks changes. Waking every schedule for every reading would cost an idle master CPU time
//! in proportion to their number.

use std::convert::Infallible;
use std::ops::RangeInclusive;
use std::sync::Mutex;

use pinfold_system::internal::lock;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::jobs::read::clock::poller::ClockReadings;

/// The smallest change of the offset that counts as a step, in milliseconds. It exceeds the usual
/// error of a reading, and is the most by which a smaller step can delay a job.
const MIN_STEP_MS: u64 = 200;

/// Compares the readings of the servers' clock with the times on which the sleeps are based.
pub(super) struct ClockSteps {
    base: Instant,
    /// The offsets that have been seen since the last step, in milliseconds.
    offsets: Mutex<Option<RangeInclusive<i64>>>,
    steps: watch::Sender<()>,
    has_waiters: Notify,
}

impl ClockSteps {
    pub(super) fn new() -> ClockSteps {
        ClockSteps {
            base: Instant::now(),
            offsets: Mutex::default(),
            steps: watch::Sender::new(()),
            has_waiters: Notify::new(),
        }
    }

    /// Requests and compares readings while any call waits for a step.
    pub(super) async fn run(&self, mut readings: ClockReadings) -> Infallible {
        loop {
            while self.steps.is_closed() {
                self.has_waiters.notified().await;
            }
            let reading = readings.next(true).await;
            if self.record(reading.server_ms, reading.received) {
                *lock(&self.offsets) = None;
                self.steps.send_replace(());
            }
        }
    }

    /// Waits until the servers' clock may have stepped, given that it shows `server_ms` now.
    pub(super) async fn wait(&self, server_ms: i64) {
        let mut steps = self.steps.subscribe();
        self.record(server_ms, Instant::now());
        self.has_waiters.notify_one();
        // The sender lives as long as `self`.
        let _ = steps.changed().await;
    }

    /// Records that the clock showed `server_ms` at `instant`. Returns `true` if it has stepped.
    fn record(&self, server_ms: i64, instant: Instant) -> bool {
        let elapsed_ms = instant.saturating_duration_since(self.base).as_millis();
        let offset = server_ms.saturating_sub(elapsed_ms as i64);
        let mut offsets = lock(&self.offsets);
        let (lowest, highest) = offsets.take().map_or((offset, offset), RangeInclusive::into_inner);
        let seen = offsets.insert(lowest.min(offset)..=highest.max(offset));
        seen.end().abs_diff(*seen.start()) >= MIN_STEP_MS
    }
}
