//! Computes the delay between connection attempts, and limits the attempts that skip it.

use std::time::Duration;

use tokio::time::Instant;

/// The age at which a connection counts as healthy, even if it has not completed any request.
///
/// If a connection is lost before it becomes healthy, we treat the loss as a failed connection
/// attempt. The backoff is not reset in that case.
pub(super) const STABLE_AFTER: Duration = Duration::from_secs(1);
/// The number of consecutive reconnections that are allowed to skip the backoff delay. Beyond this
/// limit, the client skips the delay at most once per [`STABLE_AFTER`].
const RECONNECT_BURST: u32 = 30;

const INITIAL_DELAY: Duration = Duration::from_millis(20);
const MAX_DELAY: Duration = Duration::from_secs(1);

/// Exponential backoff that pauses after each full pass over the host list.
///
/// The delay doubles after each pass, up to one second. Jitter keeps clients from all reconnecting
/// at the same moment when a server comes back.
pub(super) struct Backoff {
    hosts: usize,
    attempts: usize,
    delay: Duration,
}

impl Backoff {
    pub(super) fn new(hosts: usize) -> Backoff {
        Backoff { hosts, attempts: 0, delay: INITIAL_DELAY }
    }

    pub(super) fn reset(&mut self) {
        self.attempts = 0;
        self.delay = INITIAL_DELAY;
    }

    /// Returns the delay before the next attempt.
    pub(super) fn next(&mut self, random: impl FnOnce(usize) -> usize) -> Duration {
        self.attempts += 1;
        if !self.attempts.is_multiple_of(self.hosts) {
            return Duration::ZERO;
        }
        let delay = self.delay;
        self.delay = (delay * 2).min(MAX_DELAY);
        let jitter = u32::try_from(random(1000)).unwrap_or(0);
        delay / 2 + delay / 2 * jitter / 1000
    }
}

/// Limits the rate of reconnections without a delay, because one of the session's own requests may
/// be causing the disconnects.
pub(super) struct ReconnectBudget {
    /// The time at which the whole burst is available again.
    refilled_at: Instant,
}

impl ReconnectBudget {
    pub(super) fn new() -> ReconnectBudget {
        ReconnectBudget { refilled_at: Instant::now() }
    }

    /// Counts one reconnection, or returns `false` if the budget is used up.
    pub(super) fn try_spend(&mut self) -> bool {
        let now = Instant::now();
        let refilled_at = self.refilled_at.max(now) + STABLE_AFTER;
        if refilled_at > now + STABLE_AFTER * RECONNECT_BURST {
            return false;
        }
        self.refilled_at = refilled_at;
        true
    }
}
