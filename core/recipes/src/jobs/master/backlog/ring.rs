//! The ring in which the pairs of a task and a fairness key take turns.
//!
//! A pair joins at the back when it gets a due job, moves there when one of its jobs is assigned,
//! and leaves with its last job. Each priority has its own pairs.

use std::cmp::Reverse;
use std::num::NonZeroU32;

use rustc_hash::FxHashMap;
use smol_str::SmolStr;

use super::Metadata;
use crate::base::packed_map::PackedMap;
use crate::jobs::record::compact::CompactId;

pub(super) type PairId = NonZeroU32;

/// The place of a pair in the ring. Lower places come first, and a pair's place only ever grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ListedPlace {
    pub(super) priority: Reverse<i32>,
    pub(super) turn: u64,
    pub(super) pair: PairId,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct PairName {
    priority: i32,
    task: SmolStr,
    key: SmolStr,
}

impl PairName {
    fn of(metadata: &Metadata) -> PairName {
        PairName {
            priority: metadata.priority,
            task: metadata.profile.lane.needs.task().into(),
            key: metadata.profile.fairness_key.clone(),
        }
    }
}

#[derive(Debug)]
struct Pair {
    place: ListedPlace,
    jobs: usize,
}

/// The pairs that have due jobs.
#[derive(Debug, Default)]
pub(super) struct Ring {
    ids: FxHashMap<PairName, PairId>,
    /// Neighbors in the ring mostly have close IDs. A hash table would miss the cache for each.
    pairs: PackedMap<PairId, Pair>,
    last_turn: u64,
}

impl Ring {
    pub(super) fn place(&self, pair: PairId) -> ListedPlace {
        self.pairs.get(pair).expect("a pair exists while it has jobs").place
    }

    /// Returns the pair of a task's jobs without a fairness key, if any of them is due.
    pub(super) fn keyless_pair(&self, priority: i32, task: &str) -> Option<PairId> {
        let name = PairName { priority, task: task.into(), key: SmolStr::default() };
        self.ids.get(&name).copied()
    }

    /// Counts a job that has become due, and returns the place of its pair.
    pub(super) fn join(&mut self, metadata: &Metadata) -> ListedPlace {
        let id = *self.ids.entry(PairName::of(metadata)).or_insert_with(|| {
            // The ID is the low half of the pair's first turn, so it must fit no other pair.
            loop {
                self.last_turn += 1;
                let id = PairId::new(self.last_turn as u32);
                if let Some(id) = id.filter(|id| !self.pairs.contains(*id)) {
                    return id;
                }
            }
        });
        if let Some(pair) = self.pairs.get_mut(id) {
            pair.jobs += 1;
            return pair.place;
        }
        let place =
            ListedPlace { priority: Reverse(metadata.priority), turn: self.last_turn, pair: id };
        self.pairs.insert(id, Pair { place, jobs: 1 });
        place
    }

    pub(super) fn move_to_back(&mut self, id: PairId) {
        if let Some(pair) = self.pairs.get_mut(id)
            && pair.place.turn < self.last_turn
        {
            self.last_turn += 1;
            pair.place.turn = self.last_turn;
        }
    }

    /// Stops counting a job of the pair `id`.
    pub(super) fn leave(&mut self, id: PairId, metadata: &Metadata) {
        let Some(pair) = self.pairs.get_mut(id) else { return };
        pair.jobs -= 1;
        if pair.jobs > 0 {
            return;
        }
        self.pairs.remove(id);
        self.ids.remove(&PairName::of(metadata));
        if self.ids.capacity() > 16 * (self.ids.len() + 1) {
            self.ids.shrink_to_fit();
        }
    }

    /// Checks that the ring counts exactly those of `jobs` that are due.
    pub(super) fn check_invariants<'a>(&self, jobs: impl Iterator<Item = &'a Metadata>) {
        let mut counts = FxHashMap::<PairId, usize>::default();
        for metadata in jobs {
            let Some(id) = metadata.pair else { continue };
            assert_eq!(self.ids.get(&PairName::of(metadata)), Some(&id), "the pair of a job");
            *counts.entry(id).or_default() += 1;
        }

        let stored: FxHashMap<_, _> =
            self.pairs.iter().map(|(id, pair)| (*id, pair.jobs)).collect();
        assert_eq!(stored, counts, "the jobs of each pair");
        assert_eq!(self.ids.len(), self.pairs.len(), "the names of the pairs");
    }
}

/// Some jobs of one pair, oldest first, each with a value.
pub(super) type Line<V = ()> = PackedMap<CompactId, V>;

#[derive(Debug)]
struct Member<V> {
    /// The member's entry in [`Lines::places`].
    place: ListedPlace,
    line: Line<V>,
}

/// Non-empty lines in the order of the ring.
///
/// A pair can have lines in many such sets, so they are not updated when it moves. Its stored place
/// is then too low, and [`Lines::next`] corrects it on the way.
#[derive(Debug, Default)]
pub(super) struct Lines<V = ()> {
    members: PackedMap<PairId, Member<V>>,
    places: PackedMap<ListedPlace>,
}

impl<V> Lines<V> {
    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    pub(super) fn get(&self, pair: PairId) -> Option<&Line<V>> {
        Some(&self.members.get(pair)?.line)
    }

    pub(super) fn insert(&mut self, place: ListedPlace, job: CompactId, value: V) {
        if let Some(member) = self.members.get_mut(place.pair) {
            return member.line.insert(job, value);
        }
        let mut line = Line::default();
        line.insert(job, value);
        self.insert_line(place, line);
    }

    /// Adds the line of a pair that has none here.
    pub(super) fn insert_line(&mut self, place: ListedPlace, line: Line<V>) {
        self.members.insert(place.pair, Member { place, line });
        self.places.add(place);
    }

    pub(super) fn remove(&mut self, pair: PairId, job: CompactId) {
        let Some(member) = self.members.get_mut(pair) else { return };
        member.line.remove(job);
        if member.line.is_empty() {
            self.remove_line(pair);
        }
    }

    pub(super) fn remove_line(&mut self, pair: PairId) -> Option<Line<V>> {
        let member = self.members.remove(pair)?;
        self.places.remove(member.place);
        Some(member.line)
    }

    /// Checks that each line has a place and a job, and returns the number of all jobs.
    pub(super) fn checked_job_count(&self) -> usize {
        assert_eq!(self.places.len(), self.members.len(), "the places of the lines");
        for (pair, Member { place, line }) in self.members.iter() {
            assert!(self.places.contains(*place), "the line of pair {pair} has no place");
            assert!(!line.is_empty(), "the line of pair {pair} is empty");
        }
        self.members.iter().map(|(_, member)| member.line.len()).sum()
    }

    /// Returns a place that no line precedes.
    pub(super) fn lower_bound(&self) -> Option<ListedPlace> {
        self.places.first_key()
    }

    /// Returns the place of the first line, or of the one after the `previous` result.
    pub(super) fn next(
        &mut self,
        previous: Option<ListedPlace>,
        ring: &Ring,
    ) -> Option<ListedPlace> {
        loop {
            let stored = match previous {
                Some(previous) => self.places.keys_from(previous).find(|next| *next > previous)?,
                None => self.places.first_key()?,
            };
            let place = ring.place(stored.pair);
            if place == stored {
                return Some(place);
            }
            self.places.add(place);
            self.places.remove(stored);
            self.members.get_mut(place.pair)?.place = place;
        }
    }
}
