//! The results that retention must keep, because an unfinished task needs them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::sleep;

use crate::base::packed_map::PackedMap;
use crate::tasks::master::backlog::ReadMarks;
use crate::tasks::record::compact::CompactId;

/// The interval at which retention checks whether the master has caught up. It sends no request.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(20);

/// The pinned results of a queue. A master's graph writes them, and its retention reads them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pins(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    pinned: PackedMap<CompactId>,
    /// The creation time of each pinned result that retention would have deleted.
    overdue: PackedMap<CompactId, i64>,
    /// The overdue results that are no longer pinned, each after its creation time.
    released: Vec<(i64, CompactId)>,
    marks: ReadMarks,
}

impl Pins {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn pin(&self, task: CompactId) {
        self.state().pinned.add(task);
    }

    pub(super) fn unpin(&self, task: CompactId) {
        let mut state = self.state();
        state.pinned.remove(task);
        if let Some(created_ms) = state.overdue.remove(task) {
            state.released.push((created_ms, task));
        }
    }

    /// Publishes how far the master has read the waiting tasks.
    pub(crate) fn set_marks(&self, marks: ReadMarks) {
        self.state().marks = marks;
    }

    /// Waits until the master has read all tasks that it knows of now, and has pinned their inputs.
    pub(crate) async fn catch_up(&self) {
        let before = self.state().marks;
        while !self.state().marks.has_read(before) {
            sleep(CATCH_UP_INTERVAL).await;
        }
    }

    /// Returns `true` if a result is pinned. [`Pins::take_released`] then returns it later.
    pub(crate) fn defer(&self, task: CompactId, created_ms: i64) -> bool {
        let mut state = self.state();
        let is_pinned = state.pinned.contains(task);
        if is_pinned {
            state.overdue.insert(task, created_ms);
        }
        is_pinned
    }

    /// Returns the number of deferred results that have not been taken back.
    pub(crate) fn deferred(&self) -> usize {
        let state = self.state();
        state.overdue.len() + state.released.len()
    }

    /// Returns the deferred results that are no longer pinned, each after its creation time.
    pub(crate) fn take_released(&self) -> Vec<(i64, CompactId)> {
        std::mem::take(&mut self.state().released)
    }
}
