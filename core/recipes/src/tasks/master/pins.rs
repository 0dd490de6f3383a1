//! The records that retention must keep, because an unfinished or a failed task needs them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pinfold_client::Stat;
use tokio::time::sleep;

use crate::base::packed_map::PackedMap;
use crate::tasks::layout::RecordKind;
use crate::tasks::master::backlog::ReadMarks;
use crate::tasks::record::compact::CompactId;

/// The interval at which retention checks whether the master has caught up. It sends no request.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(20);

/// The pinned records of a queue. A master's graph and its view of the dead letters write them, and
/// its retention reads them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pins(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The inputs of the unfinished tasks.
    pinned: PackedMap<CompactId>,
    /// The czxid and the inputs of each dead letter that has inputs.
    letters: PackedMap<CompactId, (i64, Box<[CompactId]>)>,
    /// Each of those inputs, paired with each task whose dead letter needs it.
    needed_by: PackedMap<(CompactId, CompactId)>,
    /// The deferred records of each [`RecordKind`].
    deferred: [Deferred; 2],
    marks: ReadMarks,
}

#[derive(Debug, Default)]
struct Deferred {
    /// The creation time of each pinned record that retention would have deleted.
    overdue: PackedMap<CompactId, i64>,
    /// The overdue records that have lost a pin, each after its creation time.
    released: Vec<(i64, CompactId)>,
}

impl State {
    fn release(&mut self, task: CompactId) {
        for Deferred { overdue, released } in &mut self.deferred {
            released.extend(overdue.remove(task).map(|created_ms| (created_ms, task)));
        }
    }

    /// Returns `true` if a dead letter that was created after `zxid` needs `task`.
    fn is_needed_by_letter(&self, task: CompactId, zxid: i64) -> bool {
        let pairs = self.needed_by.keys_from((task, CompactId::LOWEST));
        let mut pairs = pairs.take_while(|(input, _)| *input == task);
        pairs.any(|(_, letter)| self.letters.get(letter).is_some_and(|(czxid, _)| *czxid > zxid))
    }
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
        state.release(task);
    }

    /// Pins the inputs of the failed `task`, whose dead letter was created at `czxid`.
    pub(super) fn pin_for_letter(&self, task: CompactId, czxid: i64, inputs: Vec<CompactId>) {
        self.unpin_for_letter(task);
        if !inputs.is_empty() {
            let mut state = self.state();
            inputs.iter().for_each(|input| state.needed_by.add((*input, task)));
            state.letters.insert(task, (czxid, inputs.into()));
        }
    }

    pub(super) fn unpin_for_letter(&self, task: CompactId) {
        let mut state = self.state();
        for input in state.letters.remove(task).unwrap_or_default().1 {
            state.needed_by.remove((input, task));
            state.release(input);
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

    /// Defers a record that is due for deletion. [`Pins::take_released`] returns it once it has
    /// lost a pin, unless [`Pins::take_if_free`] has taken it back.
    pub(crate) fn defer(&self, kind: RecordKind, task: CompactId, stat: &Stat) {
        self.state().deferred[kind as usize].overdue.insert(task, stat.ctime);
    }

    /// Takes a deferred record back and returns `true` if it has had no pin since it was deferred.
    pub(crate) fn take_if_free(&self, kind: RecordKind, task: CompactId, stat: &Stat) -> bool {
        let mut state = self.state();
        // Failed tasks can need each other. An older dead letter expires first, so it need not keep
        // a younger one, and the pins cannot form a cycle.
        let since = if kind == RecordKind::Dead { stat.czxid } else { i64::MIN };
        let is_pinned = state.pinned.contains(task) || state.is_needed_by_letter(task, since);
        !is_pinned && state.deferred[kind as usize].overdue.remove(task).is_some()
    }

    /// Hands results that were kept for another reason back to retention, each after its creation
    /// time.
    pub(super) fn hand_back(&self, results: impl Iterator<Item = (i64, CompactId)>) {
        self.state().deferred[RecordKind::Done as usize].released.extend(results);
    }

    /// Returns the number of deferred records that have not been taken back.
    pub(crate) fn deferred(&self, kind: RecordKind) -> usize {
        let Deferred { overdue, released } = &self.state().deferred[kind as usize];
        overdue.len() + released.len()
    }

    /// Returns the deferred records that may no longer be pinned, each after its creation time.
    pub(crate) fn take_released(&self, kind: RecordKind) -> Vec<(i64, CompactId)> {
        std::mem::take(&mut self.state().deferred[kind as usize].released)
    }
}
