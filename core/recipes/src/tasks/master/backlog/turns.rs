//! Lets fairness keys take turns.
//!
//! **Within a lane,** a due task with a key gets a *round*, which is part of its rank. The
//! successive tasks of a key are two rounds apart. A key that has no due task starts one round
//! after the current one, so it waits for at most one task of each other key. The lanes, the gate
//! and the cache then need no other order than that of ranks, and the cost does not depend on the
//! number of keys. A key does not lose the rounds of tasks that never start. A task that has waited
//! for its limit cannot use a round that has passed, so its key cannot shut out the others.
//!
//! **Between lanes,** rounds are unrelated. Within a priority, each lane with keys runs one task of
//! every key in its turn. All other lanes share a turn for one task, which is the oldest.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::{Backlog, LaneId, Metadata, Rank, Slot};
use crate::base::packed_map::PackedMap;
use crate::tasks::record::compact::CompactId;

pub(super) type Round = NonZeroU32;

/// The round of a task that has no fairness key, or is not due.
pub(super) const NO_ROUND: Round = Round::MIN;
/// The round of a task that has had its turn, but has not run.
pub(super) const PAST_ROUND: Round = NO_ROUND.saturating_add(1);
pub(super) const FIRST_ROUND: Round = PAST_ROUND.saturating_add(1);

/// The number of tasks that move forward together to close a gap in the rounds of their key. If
/// they moved singly, the lane could have to wait for each of their payloads.
const GAP_BATCH_LEN: usize = 256;

/// The tasks that have moved forward, each with its new round.
pub(super) type Advances = Vec<(Round, CompactId)>;

/// The sort key of the tasks of different lanes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Order {
    /// The priority and the lane's turn, or `None` for a promoted task.
    place: Option<(Reverse<i32>, u64)>,
    pub(crate) rank: Rank,
}

/// The due tasks of one priority in one lane with keys, including those that the gate holds.
#[derive(Debug)]
struct Rotation {
    /// The highest round in which a task has been taken.
    current: Round,
    /// The lane's turn.
    turn: u64,
    keys: FxHashMap<Arc<str>, PackedMap<(Round, CompactId)>>,
}

#[derive(Debug, Default)]
pub(super) struct Turns {
    rotations: BTreeMap<(i32, LaneId), Rotation>,
    /// The turn of the lanes without keys, for each priority and group of workers, unless it is 0.
    shared: FxHashMap<(i32, usize), u64>,
    /// The latest turn that has been given out.
    last: u64,
}

fn rotation_of(metadata: &Metadata) -> (i32, LaneId) {
    (metadata.priority, Arc::clone(&metadata.profile.lane))
}

impl Turns {
    /// Returns the order of a task in a lane that the workers in `groups` can run.
    pub(super) fn order(&self, lane: &LaneId, groups: &[usize], rank: Rank) -> Order {
        let turn = |Reverse(priority)| {
            let shared = |group: &usize| self.shared.get(&(priority, *group)).copied();
            match lane.is_fair {
                true => self.rotations.get(&(priority, Arc::clone(lane))).map(|it| it.turn),
                false if self.shared.is_empty() => None,
                false => groups.iter().map(shared).min().flatten(),
            }
        };
        let place = rank.class.parts().map(|(priority, _)| (priority, turn(priority).unwrap_or(0)));
        Order { place, rank }
    }

    /// Gives a round to a task with a key that has become due. `held` is the round of the first
    /// task that waits for the same limit, which can lag behind.
    pub(super) fn enter(&mut self, task: CompactId, metadata: &mut Metadata, held: Option<Round>) {
        let Some(key) = metadata.profile.fairness_key.clone() else { return };
        let rotation = self.rotations.entry(rotation_of(metadata)).or_insert_with(|| {
            self.last += 1;
            Rotation { current: FIRST_ROUND, turn: self.last, keys: FxHashMap::default() }
        });
        let next = held.unwrap_or(Round::MAX).min(rotation.current).saturating_add(1);
        let tasks = rotation.keys.entry(key).or_default();
        let after_last = tasks.last().map(|((round, _), ())| round.saturating_add(2));
        metadata.round = after_last.unwrap_or(next).max(next);
        metadata.earliest_round = rotation.current.saturating_add(1);
        tasks.add((metadata.round, task));
    }

    /// Keeps a task that the gate admits to its lane out of the rounds that have passed.
    pub(super) fn on_admitted(&self, metadata: &mut Metadata) {
        if metadata.round > PAST_ROUND
            && let Some(rotation) = self.rotations.get(&rotation_of(metadata))
        {
            metadata.earliest_round = rotation.current.saturating_add(1);
        }
    }

    /// Ends the turn of a task that was taken from a lane that the workers in `groups` can run.
    pub(super) fn on_taken(
        &mut self,
        task: CompactId,
        metadata: &Metadata,
        groups: &[usize],
    ) -> Advances {
        if let Some((Reverse(priority), round)) = metadata.rank(task).class.parts()
            && !self.rotations.is_empty()
        {
            self.last += 1;
            if !metadata.profile.lane.is_fair {
                self.shared.extend(groups.iter().map(|group| ((priority, *group), self.last)));
            } else if let Some(rotation) = self.rotations.get_mut(&rotation_of(metadata)) {
                if round.get() / 2 > rotation.current.get() / 2 {
                    rotation.turn = self.last;
                }
                rotation.current = rotation.current.max(round);
            }
        }
        self.remove(task, metadata, metadata.round.saturating_add(2), GAP_BATCH_LEN)
    }

    /// Forgets a task that will not start. The next task of its key can take over its round.
    pub(super) fn on_withdrawn(&mut self, task: CompactId, metadata: &Metadata) -> Advances {
        self.remove(task, metadata, metadata.round, 1)
    }

    /// Removes a task. If the first remaining task of its key comes after the round `next`, up to
    /// `max_len` tasks move forward to that round and the following ones.
    fn remove(
        &mut self,
        task: CompactId,
        metadata: &Metadata,
        next: Round,
        max_len: usize,
    ) -> Advances {
        let mut advances = Advances::new();
        if let Some(key) = &metadata.profile.fairness_key
            && let Some(Rotation { keys, .. }) = self.rotations.get_mut(&rotation_of(metadata))
            && let Some(tasks) = keys.get_mut(key)
            && tasks.remove((metadata.round, task)).is_some()
        {
            if tasks.first_key().is_some_and(|(round, _)| round > next) {
                let rounds = (0..).step_by(2).map(|offset| next.saturating_add(offset));
                let front = std::iter::from_fn(|| tasks.pop_first()).take(max_len);
                advances.extend(rounds.zip(front.map(|((_, task), ())| task)));
                advances.iter().for_each(|entry| tasks.add(*entry));
            }
            if tasks.is_empty() {
                keys.remove(key);
            }
            if keys.is_empty() {
                self.rotations.remove(&rotation_of(metadata));
            }
            if self.rotations.is_empty() {
                self.shared.clear();
            }
        }
        advances
    }
}

impl Backlog {
    /// Moves tasks to their new rounds, in the gate and in their lanes.
    pub(super) fn advance(&mut self, advances: Advances) {
        for (round, task) in advances {
            let Some(metadata) = self.slots.get_mut(task).and_then(Slot::metadata_mut) else {
                continue;
            };
            let (in_gate, in_lane) = (metadata.rank_in_gate(task), metadata.rank(task));
            metadata.round = round;
            self.gate.change_rank(in_gate, metadata);
            if let Some(lane) = self.lanes.get_mut(&metadata.profile.lane) {
                lane.change_rank(in_lane, metadata.rank(task));
            }
        }
    }
}
