//! The server-wide limit on requests that have been read from a socket but not yet decoded.
//!
//! Backpressure alone cannot enforce this limit, because the memory of a partial frame is only
//! freed by reading the rest of the frame. Connections therefore grow their buffers freely only
//! within the first half of the limit. Beyond that, they take turns, and the second half has room
//! for one whole frame per turn.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::connection::budget::{Budget, Charge};

/// The maximum number of bytes per socket read. A buffer can exceed its frame by this much.
pub(crate) const READ_BYTES: usize = 64 << 10;

/// The memory of all input buffers (`pinfold.partialRequestBytes`).
#[derive(Debug)]
pub(crate) struct RequestMemory {
    budget: Arc<Budget>,
    turns: Semaphore,
    shortages: AtomicU64,
}

impl RequestMemory {
    /// Creates a limit of `limit` bytes for frames of up to `max_frame` bytes. A limit of 0 means
    /// unlimited.
    pub(crate) fn new(limit: usize, max_frame: usize) -> RequestMemory {
        let turns =
            (limit / 2 / max_frame.saturating_add(READ_BYTES)).clamp(1, Semaphore::MAX_PERMITS);
        let turns = Semaphore::new(turns);
        RequestMemory { budget: Budget::new(limit), turns, shortages: AtomicU64::new(0) }
    }

    pub(crate) fn budget(&self) -> &Budget {
        &self.budget
    }

    /// Returns the charge for a new input buffer.
    pub(crate) fn charge(&self) -> Charge {
        Charge::new(&self.budget)
    }

    /// Waits for the right to finish a frame while the budget is tight.
    pub(crate) async fn take_turn(&self) -> SemaphorePermit<'_> {
        self.shortages.fetch_add(1, Relaxed);
        self.turns.acquire().await.expect("the semaphore is never closed")
    }

    /// Returns the number of times that a connection has needed a turn.
    pub(crate) fn shortages(&self) -> u64 {
        self.shortages.load(Relaxed)
    }
}
