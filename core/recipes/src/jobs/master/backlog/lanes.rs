//! The lanes of a backlog, each of which holds the due jobs of one kind with the same needs.
//!
//! Lanes that no worker can run, and those of paused tasks, are stored separately, so they add
//! nothing to the cost of choosing the next job.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;
use std::ops::{Index, IndexMut};
use std::sync::Arc;

use rustc_hash::FxBuildHasher;

use super::Ready;
use super::abilities::{AbilitySet, AbilitySets};
use super::lane::Lane;
use super::queue::{Heads, Queue, QueueId};
use crate::jobs::model::isolation::JobKind;
use crate::jobs::record::needs::Needs;

/// The maximum number of jobs at the front of a lane of retries that are considered for a free
/// worker. Each retry avoids different workers, so one that waits must not block the next.
const RETRY_LOOKAHEAD: usize = 32;

/// The properties that the jobs of one lane share. They exclude the workers that a job avoids,
/// because every pass visits every lane.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LaneKey {
    /// A hash of `needs`, which decides most comparisons without reading a string.
    pub(super) hash: u64,
    pub(crate) needs: Needs,
    /// Whether the jobs have a limit that the owner of the backlog cannot enforce.
    pub(super) needs_master: bool,
    pub(crate) kind: JobKind,
    /// Whether the jobs need a process of their own. They must not hold up those that can share.
    pub(crate) needs_own_process: bool,
    /// Whether the jobs have fairness keys.
    pub(crate) is_fair: bool,
    /// Whether the jobs take the limit of their task's definition.
    pub(crate) inherits_limit: bool,
}

impl LaneKey {
    pub(super) fn of(Ready { head, limit, .. }: &Ready) -> LaneKey {
        LaneKey {
            hash: FxBuildHasher.hash_one(head.options.needs.as_slice()),
            needs: head.options.needs.clone(),
            needs_master: head.options.key_limit.is_some() && limit.is_none(),
            kind: JobKind::of(head),
            needs_own_process: head.needs_own_process(),
            is_fair: !head.options.fairness_key.is_empty(),
            inherits_limit: head.options.may_inherit_limit(),
        }
    }

    /// Returns `true` if a worker with these abilities may receive the lane's jobs.
    pub(crate) fn accepts(&self, abilities: &AbilitySet) -> bool {
        !self.needs_master && abilities.meets(&self.needs)
    }

    /// Returns `true` if the lane's jobs may avoid some workers.
    pub(crate) fn is_retry(&self) -> bool {
        self.kind != JobKind::New
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.kind == JobKind::Isolated
    }

    /// Returns the number of jobs at the front of the lane that can be assigned next.
    pub(super) fn lookahead(&self) -> usize {
        match self.kind {
            JobKind::Retry | JobKind::Suspect => RETRY_LOOKAHEAD,
            JobKind::New | JobKind::Isolated => 1,
        }
    }
}

pub(crate) type LaneId = Arc<LaneKey>;

/// The position of a lane in [`Lanes`]. It is reused once the lane is empty.
pub(super) type LaneIndex = usize;

/// All non-empty lanes.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    all: Vec<Option<Box<Lane>>>,
    vacant: Vec<LaneIndex>,
    /// The lanes that at least one worker can run, unless their task is held.
    pub(super) served: BTreeMap<LaneId, LaneIndex>,
    pub(super) unserved: BTreeMap<LaneId, LaneIndex>,
    pub(super) abilities: AbilitySets,
    /// The open lanes of each ability list, except those of isolated attempts.
    by_group: Vec<BTreeSet<LaneIndex>>,
    isolated: BTreeSet<LaneIndex>,
    /// The tasks whose jobs must not be assigned.
    held: BTreeSet<String>,
}

fn is_runnable<'a>(lane: &LaneId, abilities: impl IntoIterator<Item = &'a AbilitySet>) -> bool {
    abilities.into_iter().any(|abilities| lane.accepts(abilities))
}

impl Index<LaneIndex> for Lanes {
    type Output = Lane;

    fn index(&self, index: LaneIndex) -> &Lane {
        self.get(index).expect("a lane exists while it has jobs")
    }
}

impl IndexMut<LaneIndex> for Lanes {
    fn index_mut(&mut self, index: LaneIndex) -> &mut Lane {
        self.get_mut(index).expect("a lane exists while it has jobs")
    }
}

impl Lanes {
    pub(super) fn get(&self, index: LaneIndex) -> Option<&Lane> {
        self.all[index].as_deref()
    }

    pub(super) fn get_mut(&mut self, index: LaneIndex) -> Option<&mut Lane> {
        self.all[index].as_deref_mut()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (LaneIndex, &Lane)> {
        self.all.iter().enumerate().filter_map(|(index, lane)| Some((index, lane.as_deref()?)))
    }

    pub(super) fn find(&self, id: &LaneId) -> Option<LaneIndex> {
        self.served.get(id).or_else(|| self.unserved.get(id)).copied()
    }

    /// Returns the groups that can take the jobs of a lane. There are none if its task is held.
    fn groups_of(&self, id: &LaneId) -> Vec<usize> {
        if self.held.contains(id.needs.task()) {
            return Vec::new();
        }
        let able = self.abilities.iter().enumerate().filter(|(_, set)| id.accepts(set));
        able.map(|(group, _)| group).collect()
    }

    /// Returns the index of a lane, which is created if it does not exist.
    pub(super) fn entry(&mut self, id: &LaneId) -> LaneIndex {
        if let Some(index) = self.find(id) {
            return index;
        }

        let index = self.vacant.pop().unwrap_or_else(|| {
            self.all.push(None);
            self.all.len() - 1
        });
        let groups = self.groups_of(id);
        let lanes = if groups.is_empty() { &mut self.unserved } else { &mut self.served };
        lanes.insert(Arc::clone(id), index);
        self.all[index] = Some(Box::new(Lane::new(Arc::clone(id), groups)));
        index
    }

    /// Changes a queue of a lane, and removes the lane if it is then empty.
    pub(super) fn change<T>(
        &mut self,
        index: LaneIndex,
        queue: QueueId,
        change: impl FnOnce(&mut Queue, &mut Heads) -> T,
    ) -> T {
        let lane = &mut self[index];
        let was_open = lane.is_open();
        let result = lane.change(queue, change);
        if lane.is_open() != was_open {
            self.update_groups(index);
        }
        if let Some(lane) = self.all[index].take_if(|lane| lane.len == 0) {
            self.served.remove(&lane.id);
            self.unserved.remove(&lane.id);
            self.vacant.push(index);
        }
        result
    }

    /// Lists a lane under its groups if it is open, and removes it from them otherwise.
    fn update_groups(&mut self, index: LaneIndex) {
        let Some(lane) = &self.all[index] else { return };
        for group in &lane.groups {
            let lanes =
                if lane.id.is_isolated() { &mut self.isolated } else { &mut self.by_group[*group] };
            if lane.is_open() {
                lanes.insert(index);
            } else {
                lanes.remove(&index);
            }
        }
    }

    /// Sets `lanes` to the open lanes that one of `groups` can run and those of isolated attempts,
    /// in ascending order.
    pub(super) fn list_open(&self, groups: &[usize], lanes: &mut Vec<LaneIndex>) {
        lanes.clear();
        lanes.extend(&self.isolated);
        for group in groups {
            lanes.extend(&self.by_group[*group]);
        }
        lanes.sort_unstable();
        lanes.dedup();
    }

    pub(super) fn iter_served(&self) -> impl Iterator<Item = &Lane> {
        self.served.values().map(|index| &self[*index])
    }

    pub(super) fn find_served(&self, is_wanted: impl Fn(&Lane) -> bool) -> Vec<LaneIndex> {
        self.served.values().copied().filter(|index| is_wanted(&self[*index])).collect()
    }

    /// Sets the abilities of the workers and the tasks that are held. Evicts the payloads of
    /// the lanes that are no longer served, and returns their size in bytes.
    pub(super) fn serve(&mut self, abilities: &AbilitySets, held: &BTreeSet<String>) -> usize {
        if self.abilities == *abilities && self.held == *held {
            return 0;
        }
        let before = std::mem::replace(&mut self.abilities, abilities.clone());
        let held_before = std::mem::replace(&mut self.held, held.clone());
        let added: Vec<_> = abilities.difference(&before).collect();

        let enters = |id: &LaneId, _: &mut LaneIndex| match id.needs.task() {
            name if held.contains(name) => false,
            name if held_before.contains(name) => is_runnable(id, abilities),
            _ => is_runnable(id, added.iter().copied()),
        };
        self.served.extend(self.unserved.extract_if(.., enters));

        // A group is a position in `abilities`, so any change can renumber all groups.
        self.by_group = vec![BTreeSet::new(); abilities.len()];
        self.isolated = BTreeSet::new();
        let mut freed = 0;
        for index in self.find_served(|_| true) {
            let id = Arc::clone(&self[index].id);
            self[index].groups = self.groups_of(&id);
            self.update_groups(index);
            if self[index].groups.is_empty() {
                freed += std::mem::take(&mut self[index].records).bytes;
                self.served.remove(&id);
                self.unserved.insert(id, index);
            }
        }
        freed
    }

    /// Checks each lane, and that it is listed for exactly the groups that can take its jobs.
    pub(super) fn check_invariants(&self) {
        let mut by_group = vec![BTreeSet::new(); self.abilities.len()];
        let mut isolated = BTreeSet::new();
        for (index, lane) in self.iter() {
            lane.check_invariants();
            assert!(lane.len > 0, "lane {index} is empty");

            let groups = self.groups_of(&lane.id);
            assert_eq!(lane.groups, groups, "the groups of lane {index}");
            let lanes = if groups.is_empty() { &self.unserved } else { &self.served };
            assert_eq!(lanes.get(&lane.id), Some(&index), "the entry of lane {index}");

            if lane.is_open() {
                for group in groups {
                    let open =
                        if lane.id.is_isolated() { &mut isolated } else { &mut by_group[group] };
                    open.insert(index);
                }
            }
        }

        let lanes = self.iter().count();
        assert_eq!(self.served.len() + self.unserved.len(), lanes, "the number of lanes");
        assert_eq!(self.vacant.len(), self.all.len() - lanes, "the vacant positions");
        assert_eq!(self.by_group, by_group, "the open lanes of each group");
        assert_eq!(self.isolated, isolated, "the open lanes of isolated attempts");
    }
}
