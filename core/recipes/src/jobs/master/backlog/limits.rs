//! Opens and closes the queues of limited jobs as the room of their limits changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::time::Instant;

use super::lanes::{LaneIndex, Lanes};
use super::queue::{Queue, QueueId, Rank, UNLIMITED};
use super::{Backlog, LaneId, Metadata};
use crate::jobs::record::compact::{CompactId, Moment};
use crate::jobs::record::key_limit::KeyLimit;

#[derive(Clone, Debug)]
struct LimitedQueue {
    lane: LaneIndex,
    id: QueueId,
    limit: Arc<KeyLimit>,
}

/// The queues of each limit key.
#[derive(Debug, Default)]
pub(super) struct LimitKeys {
    queues: BTreeMap<String, Vec<LimitedQueue>>,
    /// The keys that [`Backlog::apply_limits`] must visit, even if their room is unchanged.
    changed: BTreeSet<String>,
    last_id: QueueId,
}

impl LimitKeys {
    /// Returns the queue for a job of `lane`, if it exists.
    pub(super) fn find(&self, lane: LaneIndex, metadata: &Metadata) -> Option<QueueId> {
        let Some(limit) = &metadata.profile.limit else { return Some(UNLIMITED) };
        let mut queues = self.sharing(metadata).iter();
        queues.find(|queue| queue.lane == lane && queue.limit == *limit).map(|queue| queue.id)
    }

    /// Returns the queue of a job that is entering or leaving `lane`.
    pub(super) fn queue_for(&mut self, lane: LaneIndex, metadata: &Metadata) -> QueueId {
        let Some(limit) = &metadata.profile.limit else { return UNLIMITED };
        self.changed.insert(limit.key.clone());
        if let Some(id) = self.find(lane, metadata) {
            return id;
        }

        let queues = self.queues.entry(limit.key.clone()).or_default();
        self.last_id += 1;
        queues.reserve_exact(1);
        queues.push(LimitedQueue { lane, id: self.last_id, limit: Arc::clone(limit) });
        self.last_id
    }

    /// Forgets a queue that has become empty.
    pub(super) fn remove(&mut self, key: &str, id: QueueId) {
        let Some(queues) = self.queues.get_mut(key) else { return };
        queues.retain(|queue| queue.id != id);
        if queues.is_empty() {
            self.queues.remove(key);
        }
    }

    /// Returns the queues that have the limit key of a job.
    fn sharing(&self, metadata: &Metadata) -> &[LimitedQueue] {
        let queues = metadata.profile.limit.as_ref().and_then(|limit| self.queues.get(&limit.key));
        queues.map_or(&[], Vec::as_slice)
    }

    /// Checks that the keys list exactly the limited queues of `lanes`.
    pub(super) fn check_invariants(&self, lanes: &Lanes) {
        assert!(self.queues.values().all(|queues| !queues.is_empty()), "a key has no queue");
        let listed: BTreeSet<_> =
            self.queues.values().flatten().map(|queue| (queue.lane, queue.id)).collect();
        let mut existing = BTreeSet::new();
        for (index, lane) in lanes.iter() {
            existing.extend(lane.limited_queues().map(|id| (index, id)));
        }
        assert_eq!(listed, existing, "the queues of the limit keys");
    }
}

impl Backlog {
    /// Updates the room of the limited queues. Returns `true` if a job may have become eligible.
    ///
    /// `room` tells how many more jobs with a limit may be assigned. `changed` lists the keys for
    /// which its result may differ from the previous call.
    pub(crate) fn apply_limits(
        &mut self,
        changed: Vec<String>,
        room: impl Fn(&KeyLimit) -> u32,
        now: Instant,
    ) -> bool {
        if changed.is_empty() && self.limit_keys.changed.is_empty() {
            return false;
        }
        let mut keys = std::mem::take(&mut self.limit_keys.changed);
        keys.extend(changed);

        let mut has_released = false;
        for key in keys {
            let queues = self.limit_keys.queues.get(&key).into_iter().flatten().cloned();
            let (full, others): (Vec<_>, Vec<_>) =
                queues.partition(|queue| room(&queue.limit) == 0);
            for queue in &full {
                self.set_room(queue, 0);
            }

            // A queue with room stays closed if its jobs would starve an earlier one of its key.
            for queue in &others {
                let is_held = full.iter().any(|full| self.holds_back(full, queue, now.into()))
                    || others.iter().any(|first| {
                        first.id != queue.id
                            && room(&first.limit) == 1
                            && self.keeps_last_place(first, queue)
                    });
                has_released |= self.set_room(queue, if is_held { 0 } else { room(&queue.limit) });
            }
        }
        has_released
    }

    fn queue(&self, queue: &LimitedQueue) -> &Queue {
        self.lanes[queue.lane].queue(queue.id)
    }

    /// Returns `true` if the queue has opened, or its retries may stop waiting for another worker.
    fn set_room(&mut self, queue: &LimitedQueue, room: u32) -> bool {
        let before = self.queue(queue).room;
        if room == before {
            return false;
        }
        self.lanes.change(queue.lane, queue.id, |queue, heads| {
            queue.set_room(room, &self.ring, heads);
        });
        before == 0 || (room == 1 && self.lanes[queue.lane].id.is_retry())
    }

    /// Returns `true` if a job of the `full` queue comes before those of an `other` one, which has
    /// the same key and a wider limit. They must then wait, or the narrow limit might never have
    /// room.
    fn holds_back(&mut self, full: &LimitedQueue, other: &LimitedQueue, now: Moment) -> bool {
        if self.lanes[full.lane].id.needs != self.lanes[other.lane].id.needs {
            return false;
        }

        let Some(age) = self.queue(full).ages.first_key() else { return false };
        let count = self.queue(full).count;
        if self.metadata(age.job).is_some_and(|job| count.missing_for(job) == 0) {
            if age.allows_promotion(now) {
                return true;
            }
            // Time alone will change the answer.
            self.limit_keys.changed.insert(full.limit.key.clone());
        }
        self.comes_before(full, other)
    }

    /// Returns `true` if `first` has a retry that needs a worker or a process to itself, and that
    /// comes before the jobs of an `other` queue with the same key. If those could take the last
    /// place of the limit, the retry would lose its reserved worker each time.
    fn keeps_last_place(&mut self, first: &LimitedQueue, other: &LimitedQueue) -> bool {
        let lane = &self.lanes[first.lane].id;
        let runs_alone = lane.is_retry() && lane.needs_own_process;
        if !runs_alone || lane.needs != self.lanes[other.lane].id.needs {
            return false;
        }
        self.comes_before(first, other)
    }

    /// Returns `true` if the first job of `one` ranks before that of an `other` queue of its key.
    fn comes_before(&mut self, one: &LimitedQueue, other: &LimitedQueue) -> bool {
        let queues = [one, other];
        let ranks = queues.map(|queue| self.first_of(queue));

        // The turns of other keys' jobs can change the answer without changing this key.
        let pairs = ranks.map(|rank| rank.map(|rank| rank.place.pair));
        let has_many_pairs = queues.iter().any(|queue| self.queue(queue).unshown.len() > 1);
        let is_fair = queues.iter().any(|queue| self.lanes[queue.lane].id.is_fair);
        if is_fair && (has_many_pairs || pairs[0] != pairs[1]) {
            self.limit_keys.changed.insert(one.limit.key.clone());
        }
        ranks[0] < ranks[1]
    }

    fn first_of(&mut self, queue: &LimitedQueue) -> Option<Rank> {
        self.lanes.change(queue.lane, queue.id, |queue, heads| queue.first(&self.ring, heads))
    }

    /// Returns the jobs that should start before a *serial* job, oldest first, with their lanes.
    ///
    /// A job is serial if it has `max_running = 1` and no fairness key. Its predecessors are the
    /// older serial jobs with its limit key and priority, at the front of the open queues.
    pub(super) fn predecessors(&self, job: CompactId) -> Vec<(CompactId, LaneIndex)> {
        let is_serial = |lane: &LaneId, limit: &KeyLimit| limit.max_running == 1 && !lane.is_fair;
        let Some(metadata) = self.metadata(job) else { return Vec::new() };
        let profile = &metadata.profile;
        if !profile.limit.as_ref().is_some_and(|limit| is_serial(&profile.lane, limit)) {
            return Vec::new();
        }

        let mut predecessors = Vec::new();
        for queue in self.limit_keys.sharing(metadata) {
            let lane = &self.lanes[queue.lane].id;
            if is_serial(lane, &queue.limit)
                && self.queue(queue).is_open()
                && let Some(pair) = self.ring.keyless_pair(metadata.priority, lane.needs.task())
                && let Some(line) = self.queue(queue).line(pair)
            {
                let older = line.keys().take(lane.lookahead()).take_while(|other| *other < job);
                predecessors.extend(older.map(|other| (other, queue.lane)));
            }
        }
        predecessors.sort_unstable();
        predecessors
    }

    /// Returns `true` if a job's limit has one place left, for which another job is waiting too.
    pub(super) fn competes_for_last_place(&self, lane: LaneIndex, metadata: &Metadata) -> bool {
        let mut jobs = 0;
        let mut is_last_place = false;
        for queue in self.limit_keys.sharing(metadata) {
            if self.lanes[queue.lane].id.needs == metadata.profile.lane.needs {
                jobs += self.queue(queue).ages.len();
            }
            if queue.lane == lane && Some(&queue.limit) == metadata.profile.limit.as_ref() {
                is_last_place = self.queue(queue).room == 1;
            }
        }
        is_last_place && jobs > 1
    }

    /// Counts the assignment of a job to `group` for the queues that it passes within its limit
    /// key, and that would otherwise starve: those that wait for a narrower limit, and those that
    /// lose the last place although another group had room for them. The latter are in `eligible`
    /// lanes. `limit` is the one that the job has or inherits.
    pub(super) fn count_within_limit(
        &mut self,
        metadata: &Metadata,
        limit: &KeyLimit,
        group: usize,
        eligible: &[LaneIndex],
    ) {
        for queue in self.limit_keys.queues.get(&limit.key).into_iter().flatten() {
            let lane = &self.lanes[queue.lane];
            let is_passed = match lane.queue(queue.id).room {
                0 => lane.id.needs == metadata.profile.lane.needs,
                1 => !lane.runs_on(group) && eligible.binary_search(&queue.lane).is_ok(),
                _ => false,
            };
            if is_passed {
                self.lanes.change(queue.lane, queue.id, |queue, _| queue.count.total += 1);
            }
        }
    }

    #[cfg(test)]
    pub(crate) fn has_limited_jobs(&self) -> bool {
        self.profiles.has_limit() || !self.limit_keys.queues.is_empty()
    }
}
