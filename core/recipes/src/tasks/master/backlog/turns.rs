//! Lets the fairness keys of a lane take turns.
//!
//! A due task with a key gets a *round*, which is part of its rank. The successive tasks of a key
//! are two rounds apart. A key that has no due task starts one round after the current one, so it
//! waits for at most one task of each other key. The lanes and the gate then need no other order
//! than that of ranks, and the cost does not depend on the number of keys.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::{LaneId, Metadata};

/// The round of a task that has no fairness key, or is not due.
pub(super) const NO_ROUND: NonZeroU32 = NonZeroU32::MIN;
const FIRST_ROUND: NonZeroU32 = NO_ROUND.saturating_add(1);

/// The keys that have due tasks of one priority in one lane.
#[derive(Debug)]
struct Rotation {
    /// The highest round of a task that has been taken.
    current: NonZeroU32,
    /// The round of each key's latest task, and the number of its tasks.
    keys: FxHashMap<Arc<str>, (NonZeroU32, u32)>,
}

#[derive(Debug, Default)]
pub(super) struct Turns {
    rotations: BTreeMap<(i32, LaneId), Rotation>,
}

fn rotation_of(metadata: &Metadata) -> (i32, LaneId) {
    (metadata.priority, Arc::clone(&metadata.profile.lane))
}

impl Turns {
    /// Gives a round to a task that has become due, unless it has one or needs none. `held` is the
    /// round of the first task that waits for the same limit, which can lag behind.
    pub(super) fn enter(&mut self, metadata: &mut Metadata, held: Option<NonZeroU32>) {
        let key = metadata.profile.fairness_key.clone();
        let Some(key) = key.filter(|_| metadata.round == NO_ROUND) else { return };
        let Rotation { current, keys } = (self.rotations.entry(rotation_of(metadata)))
            .or_insert_with(|| Rotation { current: FIRST_ROUND, keys: FxHashMap::default() });
        let next = held.unwrap_or(*current).min(*current).saturating_add(1);
        let (latest, count) = keys.entry(key).or_insert((next, 0));
        if *count > 0 {
            *latest = latest.saturating_add(2).max(next);
        }
        (metadata.round, *count) = (*latest, *count + 1);
    }

    pub(super) fn on_taken(&mut self, metadata: &Metadata) {
        if metadata.round != NO_ROUND
            && !metadata.is_promoted
            && let Some(rotation) = self.rotations.get_mut(&rotation_of(metadata))
        {
            rotation.current = rotation.current.max(metadata.round);
        }
    }

    /// Forgets a task that has left the backlog.
    pub(super) fn leave(&mut self, metadata: &Metadata) {
        let key = metadata.profile.fairness_key.as_ref().filter(|_| metadata.round != NO_ROUND);
        let Some(key) = key else { return };
        let id = rotation_of(metadata);
        let Some(Rotation { keys, .. }) = self.rotations.get_mut(&id) else { return };
        match keys.get_mut(key) {
            Some((_, count @ 2..)) => *count -= 1,
            _ => drop(keys.remove(key)),
        }
        if keys.is_empty() {
            self.rotations.remove(&id);
        }
    }
}
