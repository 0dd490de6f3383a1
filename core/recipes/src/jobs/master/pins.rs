//! The records that retention must keep, because an unfinished or a failed job needs them.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use pinfold_client::Stat;
use pinfold_system::internal::lock;
use rustc_hash::FxHashSet;
use tokio::time::sleep;

use crate::base::packed_map::PackedMap;
use crate::jobs::layout::RecordKind;
use crate::jobs::master::backlog::ReadProgress;
use crate::jobs::record::compact::CompactId;

/// The interval at which retention checks whether the master has caught up. It sends no request.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(20);

/// The pinned records of a queue. A master's graph and its view of the dead letters write them, and
/// its retention reads them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pins(Arc<Mutex<PinState>>);

#[derive(Debug, Default)]
struct PinState {
    /// The inputs of the unfinished jobs.
    pinned: PackedMap<CompactId>,
    /// The czxid and the inputs of each dead letter that has inputs.
    letters: PackedMap<CompactId, (i64, Box<[CompactId]>)>,
    /// Each of those inputs, paired with each job whose dead letter needs it.
    needed_by: PackedMap<(CompactId, CompactId)>,
    /// The deferred records of each [`RecordKind`].
    deferred: [Deferred; 2],
    read_progress: ReadProgress,
}

#[derive(Debug, Default)]
struct Deferred {
    /// The creation time of each pinned record that retention would have deleted.
    overdue: PackedMap<CompactId, i64>,
    /// The overdue records that have lost a pin, each after its creation time.
    released: Vec<(i64, CompactId)>,
}

impl PinState {
    fn release(&mut self, job: CompactId) {
        for Deferred { overdue, released } in &mut self.deferred {
            released.extend(overdue.remove(job).map(|created_ms| (created_ms, job)));
        }
    }

    /// Returns `true` if a dead letter keeps the record of `job`, which was created at `zxid`.
    ///
    /// Failed jobs can need each other. In such a cycle, a dead letter does not keep a younger
    /// one, so that all of them expire.
    fn is_needed_by_letter(&self, job: CompactId, zxid: i64) -> bool {
        let pairs = self.needed_by.keys_from((job, CompactId::LOWEST));
        pairs.take_while(|(input, _)| *input == job).any(|(_, letter)| {
            let is_younger = self.letters.get(letter).is_some_and(|(czxid, _)| *czxid > zxid);
            is_younger || !self.needs(job, letter)
        })
    }

    /// Returns `true` if the failed `job` needs `input`, directly or through other failed jobs.
    fn needs(&self, job: CompactId, input: CompactId) -> bool {
        let mut pending = vec![job];
        let mut seen = FxHashSet::default();
        while let Some(job) = pending.pop() {
            let Some((_, inputs)) = self.letters.get(job) else { continue };
            if inputs.contains(&input) {
                return true;
            }
            pending.extend(inputs.iter().filter(|input| seen.insert(**input)));
        }
        false
    }
}

impl Pins {
    fn state(&self) -> MutexGuard<'_, PinState> {
        lock(&self.0)
    }

    pub(super) fn pin(&self, job: CompactId) {
        self.state().pinned.add(job);
    }

    pub(super) fn unpin(&self, job: CompactId) {
        let mut state = self.state();
        state.pinned.remove(job);
        state.release(job);
    }

    /// Pins the inputs of the failed `job`, whose dead letter was created at `czxid`.
    pub(super) fn pin_for_letter(&self, job: CompactId, czxid: i64, inputs: Vec<CompactId>) {
        self.unpin_for_letter(job);
        if !inputs.is_empty() {
            let mut state = self.state();
            for input in &inputs {
                state.needed_by.add((*input, job));
            }
            state.letters.insert(job, (czxid, inputs.into()));
        }
    }

    pub(super) fn unpin_for_letter(&self, job: CompactId) {
        let mut state = self.state();
        for input in state.letters.remove(job).unwrap_or_default().1 {
            state.needed_by.remove((input, job));
            state.release(input);
        }
    }

    /// Publishes how far the master has read the waiting jobs.
    pub(crate) fn set_read_progress(&self, read_progress: ReadProgress) {
        self.state().read_progress = read_progress;
    }

    /// Waits until the master has read all jobs that it knows of now, and has pinned their inputs.
    pub(crate) async fn catch_up(&self) {
        let before = self.state().read_progress;
        while !self.state().read_progress.has_read(before) {
            sleep(CATCH_UP_INTERVAL).await;
        }
    }

    /// Defers a record that is due for deletion. [`Pins::take_released`] returns it once it has
    /// lost a pin, unless [`Pins::take_if_free`] has taken it back.
    pub(crate) fn defer(&self, kind: RecordKind, job: CompactId, stat: &Stat) {
        self.state().deferred[kind as usize].overdue.insert(job, stat.ctime);
    }

    /// Takes a deferred record back and returns `true` if it has had no pin since it was deferred.
    pub(crate) fn take_if_free(&self, kind: RecordKind, job: CompactId, stat: &Stat) -> bool {
        let mut state = self.state();
        let is_pinned = state.pinned.contains(job) || state.is_needed_by_letter(job, stat.czxid);
        !is_pinned && state.deferred[kind as usize].overdue.remove(job).is_some()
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the failed jobs that retention may delete. Each has failed after the previous one.
    fn free(letters: &[(u32, &[u32])]) -> Vec<u32> {
        let id = |number: &u32| CompactId::parse(&format!("t-{number:010}")).unwrap();
        let pins = Pins::default();
        for (czxid, (job, inputs)) in (1..).zip(letters) {
            pins.pin_for_letter(id(job), czxid, inputs.iter().map(id).collect());
        }
        let free = (1..).zip(letters).filter(|&(czxid, (job, _))| {
            let stat = Stat { czxid, ..Stat::default() };
            pins.defer(RecordKind::Dead, id(job), &stat);
            pins.take_if_free(RecordKind::Dead, id(job), &stat)
        });
        free.map(|(_, (job, _))| *job).collect()
    }

    #[test]
    fn a_dead_letter_keeps_an_input_that_failed_after_it() {
        assert_eq!(free(&[(1, &[]), (3, &[1, 2]), (2, &[]), (4, &[3])]), [4]);
    }

    #[test]
    fn the_youngest_dead_letter_of_a_cycle_expires() {
        assert_eq!(free(&[(1, &[3]), (2, &[1]), (3, &[2])]), [3]);
    }
}
