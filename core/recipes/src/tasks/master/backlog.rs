//! An in-memory index of the waiting tasks. A master or a dispatcher uses it to pick the next task
//! to assign.
//!
//! Tasks of one kind that need the same abilities are grouped into a lane. Each lane is ordered by
//! priority and then by age. A delayed task enters its lane when it is due, and a limited task when
//! its limit has room. Payloads are cached up to a size limit, and an evicted payload is fetched
//! again when it is needed.
//!
//! The backlog performs no I/O. Its owner reads the tasks and passes them in.

mod cache;
mod gate;
mod lanes;
mod ready;
pub(crate) mod unknown;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use self::gate::Gate;
pub(crate) use self::lanes::{AbilitySets, LaneId, LaneKey, Rank};
use self::lanes::{Class, Lanes};
use self::ready::size;
pub(crate) use self::ready::{Ready, decode_ready};
use crate::base::payload::MAX_PAYLOAD;
use crate::tasks::clock::delays::Delays;
use crate::tasks::clock::poller::ClockReading;
use crate::tasks::key_limit::KeyLimit;
use crate::tasks::master::deadlines::EXPIRY_RETRY_DELAY;
use crate::tasks::record::TaskId;

/// The number of listed tasks that are added without yielding.
const NAMES_PER_YIELD: usize = 4_096;
/// The number of assignments between two promotions. To prevent starvation, a promotion moves the
/// longest-waiting task to the front regardless of its priority.
pub(crate) const PROMOTION_INTERVAL: u32 = 16;
/// The minimum time that a task must wait before it can be promoted.
const MIN_WAIT_FOR_PROMOTION: Duration = Duration::from_secs(10);

/// A task that missed its start deadline because no worker took it. This includes the version that
/// its znode had when we read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Expired {
    pub(crate) task: TaskId,
    pub(crate) generation: u64,
    pub(crate) version: i32,
}

#[derive(Debug)]
struct Slot {
    /// The value of the arrival counter when the task was added. A task gets a new generation each
    /// time it returns to the queue. We compare generations to detect stale reads.
    generation: u64,
    /// The time at which the watch reported the task, or `None` if it was found in a listing.
    seen: Option<Instant>,
    /// The scheduling data from the task's record, or `None` until the record has been read.
    metadata: Option<Metadata>,
}

#[derive(Clone, Debug)]
struct Metadata {
    rank: Rank,
    version: i32,
    /// The estimated size of the record, in bytes.
    size: usize,
    lane: LaneId,
    limit: Option<Arc<KeyLimit>>,
    /// The time at which the task last entered the queue or became due.
    queued: Instant,
    /// The time at which the task started waiting. The longest-waiting task is promoted first.
    since: Instant,
    due: Option<Instant>,
    expires: Option<Instant>,
}

/// The waiting tasks of a queue, in the order in which they are assigned.
#[derive(Debug)]
pub(crate) struct Backlog {
    slots: BTreeMap<TaskId, Slot>,
    generations: u64,
    unread: BTreeSet<TaskId>,
    /// The number of tasks from a listing whose records have not arrived yet.
    unranked_listed: usize,
    /// The expected size in bytes of each read in flight, keyed by task and generation.
    reading: BTreeMap<(TaskId, u64), usize>,
    /// The sum of the sizes in `reading`.
    bytes_in_flight: usize,
    /// A moving average of recent record sizes in bytes, used as the estimate for unread records.
    average_size: usize,
    lanes: Lanes,
    gate: Gate,
    delayed: Delays,
    expiring: BTreeSet<(Instant, TaskId)>,
    bytes: usize,
    /// The maximum number of concurrent reads.
    window: usize,
    /// The total size of cached records above which `next_reads` evicts some, in bytes. For an
    /// evicted task, only the scheduling data is kept.
    budget: usize,
    /// The number of tasks taken since the last promotion.
    since_promotion: u32,
}

impl Backlog {
    /// Creates an empty backlog. `since_promotion` is the initial value of the counter that
    /// triggers promotions.
    ///
    /// Dispatchers pass a random value. If the counter started at 0, a short-lived dispatcher might
    /// stop before it promoted any task. With random values, many short-lived dispatchers together
    /// promote tasks as often as one long-lived dispatcher.
    pub(crate) fn new(window: usize, budget: usize, since_promotion: u32) -> Backlog {
        Backlog {
            slots: BTreeMap::new(),
            generations: 0,
            unread: BTreeSet::new(),
            unranked_listed: 0,
            reading: BTreeMap::new(),
            bytes_in_flight: 0,
            average_size: MAX_PAYLOAD,
            lanes: Lanes::default(),
            gate: Gate::default(),
            delayed: Delays::default(),
            expiring: BTreeSet::new(),
            bytes: 0,
            window,
            budget,
            since_promotion,
        }
    }

    /// Sets the abilities of the workers. Only the tasks that one of them can run are offered.
    pub(crate) fn serve(&mut self, abilities: &AbilitySets) {
        self.bytes -= self.lanes.serve(abilities);
    }

    /// Returns `true` if every task from a listing has been read, so its priority is known.
    pub(crate) fn is_listing_ranked(&self) -> bool {
        self.unranked_listed == 0
    }

    /// Returns `true` if a watch event reported this generation of the task and it has not been
    /// read since.
    pub(crate) fn is_new_arrival(&self, task: &TaskId, generation: u64) -> bool {
        self.slots.get(task).is_some_and(|slot| {
            slot.generation == generation && slot.seen.is_some() && slot.metadata.is_none()
        })
    }

    pub(crate) fn contains(&self, task: &TaskId) -> bool {
        self.slots.contains_key(task)
    }

    /// Returns `true` if the task is still in the backlog with the given generation.
    pub(crate) fn is_current(&self, task: &TaskId, generation: u64) -> bool {
        self.slots.get(task).is_some_and(|slot| slot.generation == generation)
    }

    /// Adds a new or modified task as unread. `seen` is the time of the watch event, or `None` if
    /// the task comes from a listing.
    pub(crate) fn insert(&mut self, task: TaskId, seen: Option<Instant>) {
        self.remove(&task);
        self.generations += 1;
        self.unranked_listed += usize::from(seen.is_none());
        let slot = Slot { generation: self.generations, seen, metadata: None };
        self.slots.insert(task.clone(), slot);
        self.unread.insert(task);
    }

    /// Adds the tasks of a listing as unread.
    ///
    /// A listing can have millions of names, and the thread may also have to send the heartbeats of
    /// every session in the process. This method therefore yields regularly.
    pub(crate) async fn insert_listing(&mut self, names: &[String]) {
        for (index, names) in names.chunks(NAMES_PER_YIELD).enumerate() {
            if index > 0 {
                tokio::task::yield_now().await;
            }
            for task in names.iter().filter_map(|name| TaskId::parse(name)) {
                self.insert(task, None);
            }
        }
    }

    pub(crate) fn remove(&mut self, task: &TaskId) {
        let Some(slot) = self.slots.remove(task) else { return };
        self.unread.remove(task);
        let Some(metadata) = slot.metadata else {
            self.unranked_listed -= usize::from(slot.seen.is_none());
            return;
        };
        if let Some(expires) = metadata.expires {
            self.expiring.remove(&(expires, task.clone()));
        }
        self.withdraw(task, &metadata);
    }

    fn metadata(&self, task: &TaskId) -> Option<&Metadata> {
        self.slots.get(task)?.metadata.as_ref()
    }

    /// Removes the task from wherever it waits, so that it cannot be assigned.
    fn withdraw(&mut self, task: &TaskId, metadata: &Metadata) {
        self.delayed.remove(task);
        self.gate.remove(task);
        self.leave_lane(metadata);
    }

    /// Removes a task from its lane, and returns its record if it was cached there.
    fn leave_lane(&mut self, metadata: &Metadata) -> Option<Ready> {
        let lane = self.lanes.get_mut(&metadata.lane)?;
        lane.ages.remove(&(metadata.since, metadata.rank.task.clone()));
        lane.evicted.remove(&metadata.rank);
        let ready = lane.uncache(&metadata.rank);
        self.bytes -= ready.as_ref().map_or(0, size);
        if lane.first().is_none() {
            self.lanes.remove(&metadata.lane);
        }
        ready
    }

    /// Adds a task whose payload must be fetched to its lane.
    fn enter_uncached(&mut self, metadata: Metadata) {
        self.gate.insert(&metadata);
        let (lane, _) = self.lanes.entry(&metadata.lane);
        if metadata.rank.class != Class::Promoted {
            lane.ages.insert((metadata.since, metadata.rank.task.clone()));
        }
        lane.evicted.insert(metadata.rank);
    }

    /// Records the result of reading a task. `ready` is `None` if the task no longer exists or must
    /// be skipped.
    pub(crate) fn on_task_read(
        &mut self,
        task: &TaskId,
        generation: u64,
        ready: Option<Ready>,
        now: Instant,
    ) {
        self.bytes_in_flight -= self.reading.remove(&(task.clone(), generation)).unwrap_or(0);
        if let Some(ready) = &ready {
            self.average_size = (self.average_size + size(ready)) / 2;
        }
        let Some(slot) = self.slots.get_mut(task).filter(|slot| slot.generation == generation)
        else {
            return;
        };
        let Some(ready) = ready else {
            self.remove(task);
            return;
        };
        let known = slot.metadata.is_some();
        self.unranked_listed -= usize::from(!known && slot.seen.is_none());
        let metadata = slot.metadata.get_or_insert_with(|| Metadata::new(&ready, slot.seen, now));
        // The record may have changed since the first read, in which case an event will follow.
        metadata.size = size(&ready);
        let metadata = metadata.clone();
        if let Some(expires) = metadata.expires.filter(|_| !known) {
            self.expiring.insert((expires, task.clone()));
        }
        match metadata.due {
            Some(due) if due > now => self.delayed.insert(task, due, ready.due_time, now),
            _ => self.cache(metadata, ready),
        }
    }

    /// Restores a task that was taken from the backlog but could not be assigned.
    pub(crate) fn put_back(&mut self, ready: Ready) {
        if let Some(metadata) = self.metadata(&ready.task).cloned() {
            self.cache(metadata, ready);
        }
    }

    /// Returns the lanes that a worker can run, each with the rank of its first task.
    pub(crate) fn fronts(&self) -> impl Iterator<Item = (&Rank, &LaneId)> {
        self.lanes.served.iter().filter_map(|(id, lane)| Some((lane.first()?, id)))
    }

    /// Returns the lanes that a worker can run, ordered by the rank of each lane's first task.
    pub(crate) fn lanes_by_rank(&self) -> Vec<LaneId> {
        let mut fronts: Vec<_> = self.fronts().collect();
        fronts.sort_unstable();
        fronts.into_iter().map(|(_, id)| Arc::clone(id)).collect()
    }

    /// Returns the rank of the task at `position` in a lane. After the first task, only the
    /// candidates have a position.
    pub(crate) fn rank(&self, id: &LaneId, position: usize) -> Option<&Rank> {
        let lane = self.lanes.served.get(id)?;
        match position {
            0 => lane.first(),
            _ => lane.leading().take(id.lookahead()).nth(position).map(|(rank, _)| rank),
        }
    }

    /// Returns the task at `position` in a lane if it can be assigned next, and how long it has
    /// been due since it last entered the queue. A new task can only be assigned from position 0.
    ///
    /// The time is `Duration::MAX` once half of the task's start deadline has passed, so that a
    /// retry does not expire while it waits for a better worker.
    pub(crate) fn candidate(
        &self,
        id: &LaneId,
        position: usize,
        now: Instant,
    ) -> Option<(&Ready, Duration)> {
        let (_, ready) = self.lanes.served.get(id)?.leading().take(id.lookahead()).nth(position)?;
        let metadata = self.metadata(&ready.task)?;
        let waited = now.duration_since(metadata.queued);
        let is_urgent = metadata.expires.is_some_and(|at| at.duration_since(now) <= waited);
        Some((ready, if is_urgent { Duration::MAX } else { waited }))
    }

    /// Takes a task from a lane, skipping up to `skip` tasks.
    ///
    /// Only the cached tasks at the front of the lane are eligible. New tasks must also have the
    /// same priority as the first task. If there are too few eligible tasks to skip, this method
    /// takes the last of them. The backlog keeps tracking the task until `remove` is called.
    pub(crate) fn take(&mut self, id: &LaneId, skip: usize) -> Option<Ready> {
        let lane = self.lanes.get_mut(id)?;
        let class = lane.first()?.class;
        let eligible = lane.leading().take_while(|(rank, _)| id.is_retry() || rank.class == class);
        let rank = eligible.take(skip.saturating_add(1)).last()?.0.clone();
        let ready = lane.uncache(&rank)?;
        self.bytes -= size(&ready);
        if let Some(metadata) = self.slots.get(&ready.task).and_then(|slot| slot.metadata.as_ref())
        {
            lane.ages.remove(&(metadata.since, ready.task.clone()));
        }
        if lane.first().is_none() {
            self.lanes.remove(id);
        }
        self.gate.remove(&ready.task);
        self.since_promotion += 1;
        Some(ready)
    }

    /// Promotes the longest-waiting task to the front of its lane. Call this method before each
    /// assignment. It only has an effect if a promotion is due and the task has waited long enough.
    ///
    /// This method skips any lane that already has a promoted task. Note that a promoted task still
    /// needs a free worker, and can keep waiting. Returns the lane of the promoted task.
    pub(crate) fn promote(&mut self, now: Instant) -> Option<LaneId> {
        if self.since_promotion < PROMOTION_INTERVAL {
            return None;
        }
        let lanes = self.lanes.served.iter_mut().filter(|(_, lane)| !lane.has_promoted());
        let waiting = lanes.filter_map(|(id, lane)| Some((lane.ages.first()?.0, id, lane)));
        let (since, id, lane) = waiting.min_by_key(|(since, ..)| *since)?;
        if now.duration_since(since) < MIN_WAIT_FOR_PROMOTION {
            return None;
        }
        let (_, task) = lane.ages.pop_first()?;
        let metadata = self.slots.get_mut(&task)?.metadata.as_mut()?;
        let rank = Rank { class: Class::Promoted, task };
        lane.change_rank(std::mem::replace(&mut metadata.rank, rank.clone()), rank);
        self.since_promotion = 0;
        Some(Arc::clone(id))
    }

    /// Continues the count of an earlier backlog. Otherwise, a master that often reconnects would
    /// never promote a task.
    pub(crate) fn resume_promotions(&mut self, before: &Backlog) {
        let is_pending = before.lanes.served.values().any(|lane| lane.has_promoted());
        self.since_promotion = if is_pending { PROMOTION_INTERVAL } else { before.since_promotion };
    }

    /// Returns the promoted task of a lane to its normal position and resets its waiting time. This
    /// is used when the task is declined.
    ///
    /// Returns `false` if the lane has no promoted task.
    pub(crate) fn demote(&mut self, id: &LaneId, now: Instant) -> bool {
        let Some(lane) = self.lanes.get_mut(id).filter(|lane| lane.has_promoted()) else {
            return false;
        };
        let Some((_, ready)) = lane.cached.first_key_value() else { return false };
        let class = Class::Priority(Reverse(ready.head.priority));
        let task = ready.task.clone();
        let Some(metadata) = self.slots.get_mut(&task).and_then(|slot| slot.metadata.as_mut())
        else {
            return false;
        };
        metadata.since = now;
        lane.ages.insert((now, task.clone()));
        let rank = Rank { class, task };
        lane.change_rank(std::mem::replace(&mut metadata.rank, rank.clone()), rank);
        true
    }

    /// Delays the task so that it is not assigned before `until`.
    pub(crate) fn postpone(&mut self, task: &TaskId, until: Instant) {
        let Some(metadata) = self.slots.get_mut(task).and_then(|slot| slot.metadata.as_mut())
        else {
            return;
        };
        metadata.due = Some(until);
        self.delayed.insert(task, until, None, until);
    }

    /// Returns `true` if a task waits for a time on the servers' clock.
    pub(crate) fn needs_clock(&self) -> bool {
        self.delayed.needs_clock()
    }

    /// Moves the timers and start deadlines of delayed tasks after a step of the servers' clock.
    pub(crate) fn follow_clock(&mut self, reading: &ClockReading) {
        for (task, due) in self.delayed.follow_clock(reading) {
            let slot = self.slots.get_mut(&task);
            let Some(metadata) = slot.and_then(|slot| slot.metadata.as_mut()) else { continue };
            if let Some(expires) = metadata.expires {
                self.expiring.remove(&(expires, task.clone()));
                metadata.expires = due.checked_add(expires.duration_since(metadata.since));
                self.expiring.extend(metadata.expires.map(|expires| (expires, task)));
            }
            (metadata.due, metadata.since, metadata.queued) = (Some(due), due, due);
        }
    }

    /// Returns the moving average of recent record sizes, in bytes.
    pub(crate) fn average_size(&self) -> usize {
        self.average_size
    }

    /// Returns the number of due tasks that the backlog knows about. A lane is only counted if
    /// `can_run` returns `true` for its needs.
    pub(crate) fn count(&self, can_run: impl Fn(&[String]) -> bool) -> usize {
        let lanes = self.lanes.served.iter().filter(|(id, _)| can_run(&id.needs));
        lanes.map(|(_, lane)| lane.cached.len() + lane.evicted.len()).sum()
    }

    /// Moves the tasks that have become due into their lanes, and returns the tasks that have
    /// missed their start deadline.
    ///
    /// An expired task is returned again after `EXPIRY_RETRY_DELAY` if it is still in the backlog.
    pub(crate) fn tick(&mut self, now: Instant) -> Vec<Expired> {
        while let Some(task) = self.delayed.pop_due(now) {
            if let Some(metadata) = self.metadata(&task).cloned() {
                self.enter_uncached(metadata);
            }
        }
        let mut expired = Vec::new();
        while let Some((expires, _)) = self.expiring.first()
            && *expires <= now
        {
            let Some((_, task)) = self.expiring.pop_first() else { break };
            let Some(slot) = self.slots.get_mut(&task) else { continue };
            let Some(metadata) = &mut slot.metadata else { continue };
            metadata.expires = Some(now + EXPIRY_RETRY_DELAY);
            self.expiring.insert((now + EXPIRY_RETRY_DELAY, task.clone()));
            let (generation, metadata) = (slot.generation, metadata.clone());
            self.withdraw(&task, &metadata);
            expired.push(Expired { task, generation, version: metadata.version });
        }
        expired
    }

    /// Returns the next time at which a task becomes due or misses its start deadline.
    pub(crate) fn next_timer(&self) -> Option<Instant> {
        let expires = self.expiring.first().map(|(at, _)| *at);
        self.delayed.next_timer().into_iter().chain(expires).min()
    }
}

impl Metadata {
    fn new(ready: &Ready, seen: Option<Instant>, now: Instant) -> Metadata {
        // If a watch event reported the task, we measure its delay and its start deadline from that
        // event. Only tasks that were found in a listing rely on our estimate of the wall clock.
        let (from, wait) = match (seen, ready.due_time) {
            (Some(seen), Some(due)) => (seen, due.wait),
            _ => (now, ready.due_in),
        };
        let due = from.checked_add(wait).filter(|_| !wait.is_zero());
        let limit = Duration::from_millis(ready.head.limits.start);
        // Limit the age before subtracting it from `now`. Otherwise, the result could precede the
        // start of the monotonic clock. The limit is the longest duration that affects scheduling.
        let ago = |age: Duration| {
            now.checked_sub(age.min(limit.max(MIN_WAIT_FOR_PROMOTION))).unwrap_or(now)
        };
        let begin = due.or(seen).unwrap_or_else(|| ago(ready.age));
        // Every listing delays a declined task again, which must not restart its waiting time.
        let has_waited = seen.is_none() && !ready.waited.is_zero();
        let since = due.filter(|_| !has_waited).unwrap_or_else(|| ago(ready.waited));
        let expires = (!limit.is_zero()).then(|| begin.checked_add(limit));
        let class = Class::Priority(Reverse(ready.head.priority));
        Metadata {
            rank: Rank { class, task: ready.task.clone() },
            version: ready.version,
            size: size(ready),
            lane: LaneKey::of(&ready.head),
            limit: ready.limit.clone(),
            queued: begin,
            since,
            due,
            expires: expires.flatten(),
        }
    }
}
