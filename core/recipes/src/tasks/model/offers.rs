//! The limits on offers, on which masters and workers must agree.

use std::time::Duration;

use crate::tasks::record::Limits;

/// The time within which the application must start a task that was assigned to its worker.
///
/// After this time, the worker returns the task to the queue without using an attempt, and accepts
/// no tasks until the application responds.
pub const OFFER_TIMEOUT: Duration = Duration::from_secs(3);

/// The size of the largest payload that is prefetched, in bytes. This bounds the memory of a worker
/// whose small tasks are followed by large ones.
pub(crate) const MAX_PREFETCHED_PAYLOAD: usize = 16 << 10;

/// Returns how long a started task with these limits may wait for its handler.
///
/// The limits run from the recorded start, so the handler must keep most of the shortest one.
pub(crate) fn delivery_timeout(limits: Limits) -> Duration {
    let limits = [limits.close, limits.beat].into_iter().filter(|limit_ms| *limit_ms > 0);
    limits.map(|limit_ms| Duration::from_millis(limit_ms) / 4).fold(OFFER_TIMEOUT, Duration::min)
}
