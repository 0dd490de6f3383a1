//! The schedule of a warning about a condition that lasts until an operator acts.

use std::time::Duration;

use tokio::time::Instant;

/// The longest time before the first warning. Elections and restarts normally take less.
const MAX_DELAY: Duration = Duration::from_secs(5);
const MIN_INTERVAL: Duration = Duration::from_secs(2);
const MAX_INTERVAL: Duration = Duration::from_secs(30);

/// Decides when to log a condition: once it has lasted a few seconds, and then at an interval.
#[derive(Debug)]
pub(crate) struct RepeatedWarning {
    interval: Duration,
    /// The time of the next warning, or `None` while the condition does not hold.
    next: Option<Instant>,
}

impl RepeatedWarning {
    /// Creates a schedule with the given interval, limited to between 2 and 30 seconds.
    pub(crate) fn new(interval: Duration) -> RepeatedWarning {
        RepeatedWarning { interval: interval.clamp(MIN_INTERVAL, MAX_INTERVAL), next: None }
    }

    /// Records whether the condition holds, and returns `true` if the caller should log it.
    pub(crate) fn is_due(&mut self, holds: bool, now: Instant) -> bool {
        let next = self.next.unwrap_or(now + self.interval.min(MAX_DELAY));
        let is_due = holds && now >= next;
        self.next = holds.then_some(if is_due { now + self.interval } else { next });
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_after_a_delay_and_then_at_the_interval() {
        let start = Instant::now();
        let mut warning = RepeatedWarning::new(Duration::from_secs(20));
        let holds = |second: u64| !(50..52).contains(&second);
        let is_due =
            |second: &u64| warning.is_due(holds(*second), start + Duration::from_secs(*second));
        assert_eq!((0..70).filter(is_due).collect::<Vec<_>>(), [5, 25, 45, 57]);
    }
}
