//! Keeps the tasks that wait for their limit out of the lanes.
//!
//! The due tasks that have the same limit key and the same needs form a queue. Only as many tasks
//! from the front of that queue as the limit has room for are admitted to their lanes. The others
//! are held here, where they add nothing to the cost of choosing the next task.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use tokio::time::Instant;

use super::lanes::Class;
use super::{
    Backlog, LaneId, MIN_WAIT_FOR_PROMOTION, Metadata, PROMOTION_INTERVAL, Rank, Ready, size,
};
use crate::tasks::key_limit::KeyLimit;
use crate::tasks::record::TaskId;

/// The maximum number of one queue's tasks that are in the lanes at once. This bounds the work when
/// the key's room changes.
const MAX_ADMITTED: u32 = 64;

#[derive(Debug)]
struct LimitedTask {
    limit: Arc<KeyLimit>,
    lane: LaneId,
    /// The task's position in its key's queue, which a promotion within a lane does not change.
    rank: Rank,
    since: Instant,
    is_held: bool,
    /// The record of a held task, if it is cached.
    cached: Option<Box<Ready>>,
}

/// The due tasks of one key that need the same abilities.
#[derive(Debug, Default)]
struct KeyQueue {
    needs: Vec<String>,
    admitted: BTreeMap<Rank, Arc<KeyLimit>>,
    held: BTreeMap<Rank, Arc<KeyLimit>>,
    /// All tasks of the queue, ordered by the time at which they started waiting.
    ages: BTreeSet<(Instant, TaskId)>,
    /// Whether a new task in `admitted` has a different limit than the others.
    is_mixed: bool,
    /// The number of tasks that have left the queue since its last promotion.
    since_promotion: u32,
}

impl KeyQueue {
    /// Admits the longest run of tasks at the front that have the same limit and fit its room.
    /// Adds each task that it moves to `moved`, with whether the task ends up held.
    fn balance(&mut self, room: &impl Fn(&KeyLimit) -> u32, moved: &mut BTreeMap<TaskId, bool>) {
        let room = |limit: &KeyLimit| room(limit).min(MAX_ADMITTED) as usize;
        let is_mixed = std::mem::take(&mut self.is_mixed);
        while let Some((last, limit)) = self.admitted.last_key_value()
            && (is_mixed
                || self.admitted.len() > room(limit)
                || self.held.first_key_value().is_some_and(|(first, _)| first < last))
            && let Some((rank, limit)) = self.admitted.pop_last()
        {
            moved.insert(rank.task.clone(), true);
            self.held.insert(rank, limit);
        }
        while let Some((_, limit)) = self.held.first_key_value()
            && self.admitted.len() < room(limit)
            && self.admitted.values().next().is_none_or(|other| other == limit)
            && let Some((rank, limit)) = self.held.pop_first()
        {
            moved.insert(rank.task.clone(), false);
            self.admitted.insert(rank, limit);
        }
    }

    /// Moves the longest-waiting task to the front if tasks with a higher priority keep it held.
    fn promote(&mut self, tasks: &mut HashMap<TaskId, LimitedTask>, now: Instant) {
        if self.since_promotion >= PROMOTION_INTERVAL
            && let Some((since, task)) = self.ages.first()
            && now.duration_since(*since) >= MIN_WAIT_FOR_PROMOTION
            && let Some(oldest) = tasks.get_mut(task)
            && let Some(first) = self.admitted.keys().chain(self.held.keys()).next()
            && first.class < oldest.rank.class
            && let Some(limit) = self.held.remove(&oldest.rank)
        {
            oldest.rank.class = Class::Promoted;
            self.held.insert(oldest.rank.clone(), limit);
            self.since_promotion = 0;
        }
    }
}

/// The due tasks that have a limit.
#[derive(Debug, Default)]
pub(super) struct Gate {
    tasks: HashMap<TaskId, LimitedTask>,
    queues: HashMap<String, Vec<KeyQueue>>,
    /// The keys whose queues have changed since they were last balanced.
    changed: Vec<String>,
    /// The total size of the held tasks' cached records, in bytes. They have a budget of their own,
    /// so that a blocked key cannot evict the tasks of other keys.
    bytes: usize,
}

impl Gate {
    /// Adds a task that is entering its lane. Does nothing if the task has no limit or is known.
    pub(super) fn insert(&mut self, metadata: &Metadata) {
        let Metadata { limit: Some(limit), lane, rank, since, .. } = metadata else { return };
        if self.tasks.contains_key(&rank.task) {
            return;
        }
        let queues = self.queues.entry(limit.key.clone()).or_default();
        let index =
            queues.iter().position(|queue| queue.needs == lane.needs).unwrap_or_else(|| {
                queues.reserve_exact(1);
                queues.push(KeyQueue { needs: lane.needs.clone(), ..KeyQueue::default() });
                queues.len() - 1
            });
        let queue = &mut queues[index];
        queue.is_mixed |= queue.admitted.values().next().is_some_and(|other| other != limit);
        queue.admitted.insert(rank.clone(), Arc::clone(limit));
        queue.ages.insert((*since, rank.task.clone()));
        self.changed.push(limit.key.clone());
        let (limit, lane, rank) = (Arc::clone(limit), Arc::clone(lane), rank.clone());
        let task = LimitedTask { limit, lane, rank, since: *since, is_held: false, cached: None };
        self.tasks.insert(task.rank.task.clone(), task);
    }

    pub(super) fn remove(&mut self, task: &TaskId) {
        if self.tasks.is_empty() {
            return;
        }
        let Some(LimitedTask { limit, lane, rank, since, cached, .. }) = self.tasks.remove(task)
        else {
            return;
        };
        self.bytes -= cached.map_or(0, |ready| size(&ready));
        let Some(queues) = self.queues.get_mut(&limit.key) else { return };
        if let Some(queue) = queues.iter_mut().find(|queue| queue.needs == lane.needs) {
            queue.admitted.remove(&rank);
            queue.held.remove(&rank);
            queue.ages.remove(&(since, rank.task));
            queue.since_promotion = queue.since_promotion.saturating_add(1);
        }
        queues.retain(|queue| !queue.ages.is_empty());
        if queues.is_empty() {
            self.queues.remove(&limit.key);
        } else {
            self.changed.push(limit.key.clone());
        }
    }

    pub(super) fn is_held(&self, task: &TaskId) -> bool {
        self.tasks.get(task).is_some_and(|task| task.is_held)
    }

    /// Caches the record of a held task if it fits into `budget` bytes.
    pub(super) fn cache(&mut self, ready: Ready, budget: usize) {
        if let Some(task) = self.tasks.get_mut(&ready.task).filter(|task| task.cached.is_none())
            && self.bytes + size(&ready) <= budget
        {
            self.bytes += size(&ready);
            task.cached = Some(Box::new(ready));
        }
    }

    /// Balances the queues of the changed keys. Returns the tasks that must leave or enter their
    /// lanes, each with whether it is held.
    fn balance(&mut self, room: &impl Fn(&KeyLimit) -> u32, now: Instant) -> Vec<(TaskId, bool)> {
        let mut moved = BTreeMap::new();
        self.changed.dedup();
        for key in self.changed.drain(..) {
            for queue in self.queues.get_mut(&key).into_iter().flatten() {
                queue.promote(&mut self.tasks, now);
                queue.balance(room, &mut moved);
            }
        }
        let has_moved = |(task, is_held): &(TaskId, bool)| {
            let task = self.tasks.get_mut(task);
            task.is_some_and(|task| std::mem::replace(&mut task.is_held, *is_held) != *is_held)
        };
        moved.into_iter().filter(has_moved).collect()
    }

    fn take_cached(&mut self, task: &TaskId) -> Option<Ready> {
        let ready = self.tasks.get_mut(task)?.cached.take()?;
        self.bytes -= size(&ready);
        Some(*ready)
    }
}

impl Backlog {
    /// Moves limited tasks into and out of the lanes, so that the limits allow every task in a lane
    /// to be assigned next. Returns the lanes that have changed.
    ///
    /// `room` tells how many more tasks with a limit may be assigned. `changed` lists the keys for
    /// which its result may differ from the previous call.
    pub(crate) fn apply_limits(
        &mut self,
        changed: Vec<String>,
        room: impl Fn(&KeyLimit) -> u32,
        now: Instant,
    ) -> BTreeSet<LaneId> {
        self.gate.changed.extend(changed);
        let mut lanes = BTreeSet::new();
        for (task, is_held) in self.gate.balance(&room, now) {
            let Some(metadata) = self.metadata(&task).cloned() else { continue };
            lanes.insert(Arc::clone(&metadata.lane));
            if is_held {
                if let Some(ready) = self.leave_lane(&metadata) {
                    self.gate.cache(ready, self.budget);
                }
            } else if let Some(ready) = self.gate.take_cached(&task) {
                self.cache(metadata, ready);
            } else {
                self.enter_uncached(metadata);
            }
        }
        lanes
    }

    /// Returns the limit key of a task in a lane, if it has one.
    pub(crate) fn limit_key(&self, rank: &Rank) -> Option<&str> {
        Some(&self.gate.tasks.get(&rank.task)?.limit.key)
    }

    #[cfg(test)]
    pub(crate) fn has_limited_tasks(&self) -> bool {
        !(self.gate.tasks.is_empty() && self.gate.queues.is_empty() && self.gate.bytes == 0)
    }
}
