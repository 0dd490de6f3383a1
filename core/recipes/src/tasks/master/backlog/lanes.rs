//! The lanes of a backlog, each of which holds the due tasks of one kind with the same needs.
//!
//! Lanes that no worker can run, and those of paused functions, are stored separately, so they add
//! nothing to the cost of choosing the next task.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;
use std::sync::Arc;

use rustc_hash::FxBuildHasher;

use super::turns::Round;
use super::{Ready, size};
use crate::base::packed_map::PackedMap;
use crate::tasks::model::isolation::TaskKind;
use crate::tasks::record::compact::{CompactId, Moment};
use crate::tasks::record::needs::Needs;

/// The sort key of a due task. The task with the smallest rank is assigned first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    pub(super) class: Class,
    pub(super) task: CompactId,
}

impl Rank {
    pub(super) fn promoted(task: CompactId) -> Rank {
        Rank { class: Class::Promoted, task }
    }
}

/// The primary sort key of a task. Tasks of the same class are ordered by age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    /// The task was moved to the front to prevent starvation. No task is promoted while its lane
    /// has a promoted task.
    Promoted,
    /// The priority, and the round in which the task's fairness key has its turn.
    Priority(Reverse<i32>, Round),
}

impl Class {
    /// Returns the priority and the round, unless the task is promoted.
    pub(super) fn parts(self) -> Option<(Reverse<i32>, Round)> {
        if let Class::Priority(priority, round) = self { Some((priority, round)) } else { None }
    }
}

/// The maximum number of tasks at the front of a lane of retries that are considered for a free
/// worker. Each retry avoids different workers, so one that waits must not block the next.
const RETRY_LOOKAHEAD: usize = 32;

/// The properties that the tasks of one lane share. They exclude the workers that a task avoids,
/// because every pass visits every lane.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LaneKey {
    /// A hash of `needs`, which decides most comparisons without reading a string.
    pub(super) hash: u64,
    pub(crate) needs: Needs,
    /// Whether the tasks have a limit that the owner of the backlog cannot enforce.
    pub(super) needs_master: bool,
    pub(crate) kind: TaskKind,
    /// Whether the tasks need a process of their own. They must not hold up those that can share.
    pub(crate) needs_own_process: bool,
    /// The version of the tasks' links, which workers of earlier releases would ignore.
    pub(crate) links_version: u32,
    /// Whether the tasks have fairness keys.
    pub(crate) is_fair: bool,
}

impl LaneKey {
    pub(super) fn of(Ready { head, limit, .. }: &Ready) -> LaneId {
        Arc::new(LaneKey {
            hash: FxBuildHasher.hash_one(head.options.needs.as_slice()),
            needs: head.options.needs.clone(),
            needs_master: head.options.limit.is_some() && limit.is_none(),
            kind: TaskKind::of(head),
            needs_own_process: head.needs_own_process(),
            links_version: head.options.links.version(),
            is_fair: !head.options.fair.is_empty(),
        })
    }

    /// Returns `true` if a worker with these abilities may receive the lane's tasks.
    pub(crate) fn accepts(&self, abilities: &[String]) -> bool {
        !self.needs_master && self.needs.are_met_by(abilities)
    }

    /// Returns `true` if the lane's tasks may avoid some workers.
    pub(crate) fn is_retry(&self) -> bool {
        self.kind != TaskKind::New
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.kind == TaskKind::Isolated
    }

    /// Returns the number of tasks at the front of the lane that can be assigned next.
    pub(super) fn lookahead(&self) -> usize {
        match self.kind {
            TaskKind::Retry | TaskKind::Suspect => RETRY_LOOKAHEAD,
            TaskKind::New | TaskKind::Isolated => 1,
        }
    }
}

pub(crate) type LaneId = Arc<LaneKey>;

/// The due tasks that have the same [`LaneKey`].
#[derive(Debug, Default)]
pub(super) struct Lane {
    /// The tasks whose payload is cached.
    pub(super) cached: BTreeMap<Rank, Ready>,
    /// The total size of the records in `cached`, in bytes.
    pub(super) bytes: usize,
    /// The tasks whose payload must be fetched again.
    pub(super) evicted: PackedMap<Rank>,
    /// The lane's tasks, ordered by the time at which they started waiting. A promoted task is not
    /// included.
    pub(super) ages: PackedMap<(Moment, CompactId)>,
    /// The positions of the ability lists that can run the lane, while it is served.
    pub(super) groups: Vec<usize>,
}

impl Lane {
    pub(super) fn first(&self) -> Option<&Rank> {
        match (self.cached.first_key_value(), self.evicted.first().map(|(rank, ())| rank)) {
            (Some((cached, _)), Some(evicted)) => Some(cached.min(evicted)),
            (cached, evicted) => cached.map(|(rank, _)| rank).or(evicted),
        }
    }

    /// Returns the cached tasks that precede every evicted one.
    pub(super) fn leading(&self) -> impl Iterator<Item = (&Rank, &Ready)> {
        let evicted = self.evicted.first_key();
        self.cached.iter().take_while(move |(rank, _)| evicted.is_none_or(|first| **rank < first))
    }

    pub(super) fn cache(&mut self, rank: Rank, ready: Ready) {
        self.bytes += size(&ready);
        self.bytes -= self.cached.insert(rank, ready).as_ref().map_or(0, size);
    }

    pub(super) fn uncache(&mut self, rank: Rank) -> Option<Ready> {
        self.cached.remove(&rank).inspect(|ready| self.bytes -= size(ready))
    }

    /// Evicts the last records until at most `max_bytes` or `min_records` remain. Returns the
    /// number of bytes freed.
    pub(super) fn evict_beyond(&mut self, max_bytes: usize, min_records: usize) -> usize {
        let before = self.bytes;
        while self.bytes > max_bytes
            && self.cached.len() > min_records
            && let Some((rank, ready)) = self.cached.pop_last()
        {
            self.bytes -= size(&ready);
            self.evicted.add(rank);
        }
        before - self.bytes
    }

    pub(super) fn change_rank(&mut self, before: Rank, rank: Rank) {
        if let Some(ready) = self.cached.remove(&before) {
            self.cached.insert(rank, ready);
        } else if self.evicted.remove(before).is_some() {
            self.evicted.add(rank);
        }
    }

    pub(super) fn has_promoted(&self) -> bool {
        self.first().is_some_and(|rank| rank.class == Class::Promoted)
    }
}

/// The distinct ability lists of a set of workers.
pub(crate) type AbilitySets = BTreeSet<Vec<String>>;

/// All non-empty lanes.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    /// The lanes that at least one worker can run, unless their function is held.
    pub(super) served: BTreeMap<LaneId, Lane>,
    pub(super) unserved: BTreeMap<LaneId, Lane>,
    pub(super) abilities: AbilitySets,
    /// The served lanes of each ability list, except those of isolated attempts.
    by_group: Vec<BTreeSet<LaneId>>,
    isolated: BTreeSet<LaneId>,
    /// The functions whose tasks must not be assigned.
    held: BTreeSet<String>,
}

fn groups_of(lane: &LaneId, abilities: &AbilitySets) -> Vec<usize> {
    abilities.iter().enumerate().filter(|(_, it)| lane.accepts(it)).map(|(at, _)| at).collect()
}

fn is_runnable<'a>(lane: &LaneId, abilities: impl IntoIterator<Item = &'a Vec<String>>) -> bool {
    abilities.into_iter().any(|abilities| lane.accepts(abilities))
}

impl Lanes {
    pub(super) fn get_mut(&mut self, id: &LaneId) -> Option<&mut Lane> {
        self.served.get_mut(id).or_else(|| self.unserved.get_mut(id))
    }

    /// Returns a lane and whether it is served. The lane is created if it does not exist.
    pub(super) fn entry(&mut self, id: &LaneId) -> (&mut Lane, bool) {
        if !self.served.contains_key(id) && !self.unserved.contains_key(id) {
            let is_held = self.held.contains(id.needs.function());
            let groups = if is_held { Vec::new() } else { groups_of(id, &self.abilities) };
            self.index(id, &groups, |lanes| lanes.insert(Arc::clone(id)));
            let lanes = if groups.is_empty() { &mut self.unserved } else { &mut self.served };
            lanes.insert(Arc::clone(id), Lane { groups, ..Lane::default() });
        }
        match self.served.get_mut(id) {
            Some(lane) => (lane, true),
            None => (self.unserved.entry(Arc::clone(id)).or_default(), false),
        }
    }

    /// Applies `change` to each index that a lane with these `groups` belongs in.
    fn index(
        &mut self,
        id: &LaneId,
        groups: &[usize],
        change: impl Fn(&mut BTreeSet<LaneId>) -> bool,
    ) {
        for group in groups {
            change(if id.is_isolated() { &mut self.isolated } else { &mut self.by_group[*group] });
        }
    }

    /// Returns the lanes that one of `groups` can run, and those of isolated attempts.
    pub(super) fn of_groups(&self, groups: &[usize]) -> impl Iterator<Item = (&LaneId, &Lane)> {
        let ids = groups.iter().flat_map(|group| &self.by_group[*group]).chain(&self.isolated);
        let mut ids: Vec<_> = ids.collect();
        ids.sort_unstable();
        ids.dedup();
        ids.into_iter().filter_map(|id| self.served.get_key_value(id))
    }

    pub(super) fn remove(&mut self, id: &LaneId) {
        if let Some(lane) = self.served.remove(id) {
            self.index(id, &lane.groups, |lanes| lanes.remove(id));
        }
        self.unserved.remove(id);
    }

    /// Sets the abilities of the workers and the functions that are held. Evicts the payloads of
    /// the lanes that are no longer served, and returns their size in bytes.
    pub(super) fn serve(&mut self, abilities: &AbilitySets, held: &BTreeSet<String>) -> usize {
        if self.abilities == *abilities && self.held == *held {
            return 0;
        }
        let before = std::mem::replace(&mut self.abilities, abilities.clone());
        let held_before = std::mem::replace(&mut self.held, held.clone());
        let added: Vec<_> = abilities.difference(&before).collect();
        let removed: Vec<_> = before.difference(abilities).collect();
        let leaves = |id: &LaneId, _: &mut Lane| {
            held.contains(id.needs.function())
                || (is_runnable(id, removed.iter().copied()) && !is_runnable(id, abilities))
        };
        let mut freed = 0;
        for (id, mut lane) in self.served.extract_if(.., leaves) {
            freed += lane.evict_beyond(0, 0);
            self.unserved.insert(id, lane);
        }
        let enters = |id: &LaneId, _: &mut Lane| match id.needs.function() {
            name if held.contains(name) => false,
            name if held_before.contains(name) => is_runnable(id, abilities),
            _ => is_runnable(id, added.iter().copied()),
        };
        self.served.extend(self.unserved.extract_if(.., enters));
        (self.by_group, self.isolated) = (vec![BTreeSet::new(); abilities.len()], BTreeSet::new());
        let mut served = std::mem::take(&mut self.served);
        for (id, lane) in &mut served {
            lane.groups = groups_of(id, abilities);
            self.index(id, &lane.groups, |lanes| lanes.insert(Arc::clone(id)));
        }
        self.served = served;
        freed
    }
}
