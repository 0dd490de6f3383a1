//! Notices when the servers stop answering a worker's writes. This module reads no clock.
//!
//! Ordinary assignments need no write before they run. A worker that is cut off would therefore run
//! all that it holds, and they would all run again once its session has expired.

use std::time::Duration;

use tokio::time::Instant;

/// How long the servers may be silent before each start must be recorded first.
const MAX_SILENCE: Duration = Duration::from_millis(100);

/// The writes of one worker that are waiting for a reply.
///
/// The server answers in order, so a write that is stuck also holds back every later reply.
#[derive(Debug, Default)]
pub(super) struct Replies {
    awaited: usize,
    /// The time of the last reply or of the first write after it, if any write is waiting.
    silent_since: Option<Instant>,
}

impl Replies {
    pub(super) fn on_sent(&mut self, now: Instant) {
        self.awaited += 1;
        self.silent_since.get_or_insert(now);
    }

    pub(super) fn on_answered(&mut self, now: Instant) {
        self.awaited = self.awaited.saturating_sub(1);
        self.silent_since = self.are_awaited().then_some(now);
    }

    pub(super) fn awaited(&self) -> usize {
        self.awaited
    }

    pub(super) fn are_awaited(&self) -> bool {
        self.awaited > 0
    }

    pub(super) fn are_overdue(&self, now: Instant) -> bool {
        self.silent_since.is_some_and(|since| now.duration_since(since) >= MAX_SILENCE)
    }
}
