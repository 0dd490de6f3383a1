//! Identifies the callback of a one-shot watch, so that a path stores each callback only once.
//!
//! The newest watch of a callback replaces the earlier one when the server confirms it. The binding
//! keeps its callbacks by ticket, so it must learn which tickets will never receive an event.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};

use pinfold_system::internal::lock;

/// A value that is equal for equal callbacks. The binding chooses it.
pub type WatcherId = u128;

/// The callback of a one-shot watch.
#[derive(Clone, Debug)]
pub struct Watcher {
    /// The identity of the callback.
    pub id: WatcherId,
    /// Receives the ticket of each watch that this one replaces.
    pub replaced: Arc<ReplacedWatches>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Replacement {
    successor: u64,
    replaced: u64,
}

/// The watches that an equal watcher has replaced, until the binding forgets their callbacks.
///
/// A replacement is recorded before the reply or event of its successor is delivered. It bypasses
/// the sink, where it would pile up while the application runs no callbacks.
#[derive(Debug, Default)]
pub struct ReplacedWatches(Mutex<BTreeSet<Replacement>>);

impl ReplacedWatches {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<Replacement>> {
        lock(&self.0)
    }

    pub(super) fn record(&self, successor: u64, replaced: u64) {
        self.lock().insert(Replacement { successor, replaced });
    }

    /// Removes and returns the tickets that `successor` has replaced, or all tickets for `None`.
    pub fn take(&self, successor: Option<u64>) -> Vec<u64> {
        let first = Replacement { successor: successor.unwrap_or(0), replaced: 0 };
        let last = Replacement { successor: successor.unwrap_or(u64::MAX), replaced: u64::MAX };
        self.lock().extract_if(first..=last, |_| true).map(|entry| entry.replaced).collect()
    }
}
