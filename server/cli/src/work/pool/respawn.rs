//! Slows down the replacement of children that fail without running a job.

use std::time::Duration;

use tokio::time::Instant;

/// The delay before a child that has failed to load is replaced. It grows with further failures.
pub(super) const FIRST_DELAY: Duration = Duration::from_millis(250);
const MAX_DELAY: Duration = Duration::from_secs(10);
/// The time after the last delay at which earlier failures are forgotten.
const MEMORY: Duration = Duration::from_secs(60);

/// The backoff between the starts of failing children.
#[derive(Debug)]
pub(in crate::work) struct Respawn {
    is_first_start: bool,
    last: Option<LastFailure>,
}

#[derive(Debug)]
struct LastFailure {
    reason: String,
    delay: Duration,
    /// The end of the delay.
    until: Instant,
}

impl Respawn {
    /// Returns the state for the first pool, which ends if the application cannot be loaded.
    pub(in crate::work) fn first_start() -> Respawn {
        Respawn { is_first_start: true, last: None }
    }

    /// Returns the state for a later pool, which waits for the application to be repaired.
    pub(in crate::work) fn restart() -> Respawn {
        Respawn { is_first_start: false, last: None }
    }

    pub(super) fn is_first_start(&self) -> bool {
        self.is_first_start
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.last.as_ref().is_none_or(|last| last.until <= now)
    }

    /// Delays the next start. Returns `true` if the reason is new and should be logged.
    pub(super) fn on_failure(&mut self, reason: &str, now: Instant) -> bool {
        let last = self.last.take().filter(|last| now < last.until + MEMORY);
        let delay = match &last {
            // Children that were started together count as one failure.
            Some(last) if now < last.until => last.delay,
            Some(last) => (last.delay * 2).min(MAX_DELAY),
            None => FIRST_DELAY,
        };
        self.last = Some(LastFailure { reason: reason.to_owned(), delay, until: now + delay });
        last.is_none_or(|last| last.reason != reason)
    }
}
