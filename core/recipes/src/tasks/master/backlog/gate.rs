//! Keeps the tasks that wait for their limit out of the lanes.
//!
//! The due tasks that have the same limit key and the same needs form a queue. Only as many tasks
//! from the front of that queue as the limit has room for are admitted to their lanes. The others
//! are held here, where they add nothing to the cost of choosing the next task.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::time::Instant;

use super::lanes::Class;
use super::turns::{FIRST_ROUND, Round};
use super::{
    Backlog, LaneId, MIN_WAIT_FOR_PROMOTION, Metadata, PROMOTION_INTERVAL, Rank, Ready, Slot, size,
};
use crate::base::packed_map::PackedMap;
use crate::tasks::record::compact::{CompactId, Moment};
use crate::tasks::record::key_limit::KeyLimit;
use crate::tasks::record::needs::Needs;

/// The maximum number of one queue's tasks that are in the lanes at once. This bounds the work when
/// the key's room changes.
const MAX_ADMITTED: u32 = 64;

/// The tasks that must leave or enter their lanes, each with whether it is now held.
type Moves = BTreeMap<CompactId, bool>;

/// The due tasks of one key that need the same abilities.
///
/// A promotion within the queue and a promotion within a lane are independent, so a task can have
/// different ranks in the two.
#[derive(Debug, Default)]
struct KeyQueue {
    needs: Needs,
    /// The lane of tasks with fairness keys, whose ranks do not compare with those in other lanes.
    fair_lane: Option<LaneId>,
    admitted: PackedMap<Rank, Arc<KeyLimit>>,
    held: PackedMap<Rank, Arc<KeyLimit>>,
    /// All tasks of the queue, ordered by the time at which they started waiting.
    ages: PackedMap<(Moment, CompactId)>,
    /// Whether a new task in `admitted` has a different limit than the others.
    is_mixed: bool,
    /// The number of tasks that have left the queue since its last promotion.
    since_promotion: u32,
}

impl KeyQueue {
    fn is_for(&self, lane: &LaneId) -> bool {
        self.needs == lane.needs && self.fair_lane.as_ref() == lane.is_fair.then_some(lane)
    }

    /// Admits the longest run of tasks at the front that have the same limit and fit its room.
    fn balance(&mut self, room: &impl Fn(&KeyLimit) -> u32, moves: &mut Moves) {
        let room = |limit: &KeyLimit| room(limit).min(MAX_ADMITTED) as usize;
        // A task that moves back has not moved at all.
        let mut record = |task, is_held| {
            if moves.remove(&task).is_none() {
                moves.insert(task, is_held);
            }
        };
        let is_mixed = std::mem::take(&mut self.is_mixed);
        while let Some((last, limit)) = self.admitted.last()
            && (is_mixed
                || self.admitted.len() > room(limit)
                || self.held.first_key().is_some_and(|first| first < *last))
            && let Some((rank, limit)) = self.admitted.pop_last()
        {
            record(rank.task, true);
            self.held.insert(rank, limit);
        }
        while let Some((_, limit)) = self.held.first()
            && self.admitted.len() < room(limit)
            && self.admitted.first().is_none_or(|(_, other)| other == limit)
            && let Some((rank, limit)) = self.held.pop_first()
        {
            record(rank.task, false);
            self.admitted.insert(rank, limit);
        }
    }

    /// Moves the longest-waiting task to the front if tasks with a higher priority keep it held.
    fn promote(&mut self, slots: &PackedMap<CompactId, Slot>, now: Instant) {
        if self.since_promotion >= PROMOTION_INTERVAL
            && let Some((since, task)) = self.ages.first_key()
            && Moment::from(now).since(since) >= MIN_WAIT_FOR_PROMOTION
            && let Some(oldest) = slots.get(task).and_then(Slot::metadata)
            && let Some(first) = self.admitted.first_key().or(self.held.first_key())
            && first.class < oldest.rank_in_gate(task).class
            && let Some(limit) = self.held.remove(oldest.rank_in_gate(task))
        {
            self.held.insert(Rank::promoted(task), limit);
            self.since_promotion = 0;
        }
    }
}

/// Returns the two ranks that a task can have in its key's queue.
fn ranks(task: CompactId, metadata: &Metadata) -> [Rank; 2] {
    [metadata.rank_in_gate(task), Rank::promoted(task)]
}

/// The due tasks that have a limit.
#[derive(Debug, Default)]
pub(super) struct Gate {
    queues: BTreeMap<String, Vec<KeyQueue>>,
    /// The keys whose queues have changed since they were last balanced.
    changed: BTreeSet<String>,
    /// The records of held tasks.
    cached: BTreeMap<CompactId, Ready>,
    /// The total size of the records in `cached`, in bytes. They have a budget of their own, so
    /// that a blocked key cannot evict the tasks of other keys.
    bytes: usize,
}

impl Gate {
    fn queue_of(&mut self, metadata: &Metadata) -> Option<&mut KeyQueue> {
        let queues = self.queues.get_mut(&metadata.profile.limit.as_ref()?.key)?;
        queues.iter_mut().find(|queue| queue.is_for(&metadata.profile.lane))
    }

    /// Returns the round of the first task that waits for the same limit with the same priority.
    pub(super) fn first_round(&mut self, task: CompactId, metadata: &Metadata) -> Option<Round> {
        let KeyQueue { admitted, held, .. } = self.queue_of(metadata)?;
        let start = Rank { class: Class::Priority(Reverse(metadata.priority), FIRST_ROUND), task };
        let first = admitted.keys_from(start).take(1).chain(held.keys_from(start).take(1)).min()?;
        let (priority, round) = first.class.parts()?;
        (priority.0 == metadata.priority).then_some(round)
    }

    /// Moves a task whose round has changed from the rank `before` to its new one.
    pub(super) fn change_rank(&mut self, before: Rank, metadata: &Metadata) {
        let Some(queue) = self.queue_of(metadata) else { return };
        for tasks in [&mut queue.admitted, &mut queue.held] {
            if let Some(limit) = tasks.remove(before) {
                tasks.insert(metadata.rank_in_gate(before.task), limit);
            }
        }
        self.changed.extend(metadata.profile.limit.iter().map(|limit| limit.key.clone()));
    }

    /// Adds a task that is entering its lane. Does nothing if the task has no limit or is known.
    pub(super) fn insert(&mut self, task: CompactId, metadata: &Metadata) {
        let (Some(limit), lane) = (&metadata.profile.limit, &metadata.profile.lane) else { return };
        let queues = self.queues.entry(limit.key.clone()).or_default();
        let index = queues.iter().position(|queue| queue.is_for(lane)).unwrap_or_else(|| {
            queues.reserve_exact(1);
            let (needs, fair_lane) = (lane.needs.clone(), lane.is_fair.then(|| Arc::clone(lane)));
            queues.push(KeyQueue { needs, fair_lane, ..KeyQueue::default() });
            queues.len() - 1
        });
        let queue = &mut queues[index];
        if queue.ages.contains((metadata.since, task)) {
            return;
        }
        queue.is_mixed |= queue.admitted.first().is_some_and(|(_, other)| other != limit);
        let [ordinary, promoted] = ranks(task, metadata);
        let rank = if metadata.is_promoted { promoted } else { ordinary };
        queue.admitted.insert(rank, Arc::clone(limit));
        queue.ages.add((metadata.since, task));
        self.changed.insert(limit.key.clone());
    }

    pub(super) fn remove(&mut self, task: CompactId, metadata: &Metadata) {
        let (Some(limit), Some(queue)) = (&metadata.profile.limit, self.queue_of(metadata)) else {
            return;
        };
        if queue.ages.remove((metadata.since, task)).is_none() {
            return;
        }
        for rank in ranks(task, metadata) {
            queue.admitted.remove(rank);
            queue.held.remove(rank);
        }
        queue.since_promotion = queue.since_promotion.saturating_add(1);
        self.take_cached(task);
        let Some(queues) = self.queues.get_mut(&limit.key) else { return };
        queues.retain(|queue| !queue.ages.is_empty());
        if queues.is_empty() {
            self.queues.remove(&limit.key);
        } else {
            self.changed.insert(limit.key.clone());
        }
    }

    /// Lets a task's waiting time start at `now`. The caller must then update `metadata.since`.
    pub(super) fn restart_wait(&mut self, task: CompactId, metadata: &Metadata, now: Moment) {
        if let Some(queue) = self.queue_of(metadata)
            && queue.ages.remove((metadata.since, task)).is_some()
        {
            queue.ages.add((now, task));
        }
    }

    pub(super) fn is_held(&mut self, task: CompactId, metadata: &Metadata) -> bool {
        let queue = self.queue_of(metadata);
        queue.is_some_and(|queue| ranks(task, metadata).iter().any(|it| queue.held.contains(*it)))
    }

    /// Caches the record of a held task if it fits into `budget` bytes.
    pub(super) fn cache(&mut self, task: CompactId, ready: Ready, budget: usize) {
        if self.bytes + size(&ready) <= budget && !self.cached.contains_key(&task) {
            self.bytes += size(&ready);
            self.cached.insert(task, ready);
        }
    }

    fn take_cached(&mut self, task: CompactId) -> Option<Ready> {
        self.cached.remove(&task).inspect(|ready| self.bytes -= size(ready))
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
        let mut moves = Moves::new();
        for key in std::mem::take(&mut self.gate.changed).into_iter().chain(changed) {
            for queue in self.gate.queues.get_mut(&key).into_iter().flatten() {
                queue.promote(&self.slots, now);
                queue.balance(&room, &mut moves);
            }
        }
        let mut lanes = BTreeSet::new();
        for (task, is_held) in moves {
            let Some(metadata) = self.slots.get_mut(task).and_then(Slot::metadata_mut) else {
                continue;
            };
            if !is_held {
                self.turns.on_admitted(metadata);
            }
            let metadata = metadata.clone();
            lanes.insert(Arc::clone(&metadata.profile.lane));
            if is_held {
                if let Some(ready) = self.leave_lane(task, &metadata) {
                    self.gate.cache(task, ready, self.budget);
                }
            } else if let Some(ready) = self.gate.take_cached(task) {
                self.cache(task, &metadata, ready);
            } else {
                self.enter_uncached(task, &metadata);
            }
        }
        lanes
    }

    /// Returns `true` if this task and other retries take all the room of their limit, while
    /// another task waits for that room.
    pub(super) fn holds_back_key(&self, metadata: &Metadata) -> bool {
        let lane = &metadata.profile.lane;
        let Some(limit) = metadata.profile.limit.as_ref().filter(|_| lane.is_retry()) else {
            return false;
        };
        let mut queues = self.gate.queues.get(&limit.key).into_iter().flatten();
        let Some(queue) = queues.find(|queue| queue.is_for(lane)) else { return false };
        let is_retry =
            |rank: Rank| self.metadata(rank.task).is_some_and(|task| task.profile.lane.is_retry());
        !queue.held.is_empty()
            && queue.admitted.len() < MAX_ADMITTED as usize
            && queue.admitted.keys().all(is_retry)
    }

    /// Returns the limit key of a task in a lane, if it has one.
    pub(crate) fn limit_key(&self, rank: &Rank) -> Option<&str> {
        if self.gate.queues.is_empty() {
            return None;
        }
        Some(&self.metadata(rank.task)?.profile.limit.as_ref()?.key)
    }

    #[cfg(test)]
    pub(crate) fn has_limited_tasks(&self) -> bool {
        self.profiles.has_limit() || !self.gate.queues.is_empty() || self.gate.bytes > 0
    }
}
