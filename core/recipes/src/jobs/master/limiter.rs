//! Counts what each limit key is using, and tells how many more of its jobs may start. This module
//! reads no clock.
//!
//! A job counts against its own limit and that of its task, each of which has a key.
//!
//! A job holds one slot of each key from the moment the master sends its assignment. If the
//! worker settles the job, the slot is free at once. If another client deletes the assignment,
//! the handler may still be running. The slot then stays taken for `REPORT_DELAY`, and after that
//! for as long as the worker's registration lists the key.

mod windows;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use self::windows::Windows;
pub(crate) use self::windows::{WindowWrite, WriteKind};
use crate::jobs::model::offers::REPORT_DELAY;
use crate::jobs::record::JobId;
use crate::jobs::record::key_limit::{CountedLimit, KeyLimit};
use crate::jobs::record::window::WindowRecord;

/// The slot and the start that an assignment counts against one limit.
#[derive(Debug)]
struct Charge {
    limit: Arc<KeyLimit>,
    /// Whether the assignment counts as an offer in the key's window.
    is_offer: bool,
    /// Whether the assignment's multi creates the znode of that window.
    creates_window: bool,
}

/// An assignment of a limited job, which may still be in flight.
#[derive(Debug)]
struct LimitedAssignment {
    charges: Vec<Charge>,
    worker: String,
    /// The job's generation in the backlog, or 0 if this scheduler did not assign the job.
    generation: u64,
    /// Whether the master is taking the job away from its worker.
    is_revoked: bool,
}

impl LimitedAssignment {
    fn new(worker: &str, generation: u64) -> LimitedAssignment {
        let worker = worker.to_owned();
        LimitedAssignment { charges: Vec::new(), worker, generation, is_revoked: false }
    }

    fn keys(&self) -> impl Iterator<Item = &String> {
        self.charges.iter().map(|charge| &charge.limit.key)
    }

    /// Returns the limits in whose windows the assignment counts as an offer.
    fn offers(&self) -> impl Iterator<Item = &KeyLimit> {
        self.charges.iter().filter(|charge| charge.is_offer).map(|charge| &*charge.limit)
    }
}

/// An assignment that was deleted within the last `REPORT_DELAY`.
#[derive(Debug)]
struct EndedAssignment {
    assignment: LimitedAssignment,
    at: Instant,
    holds_slot: bool,
    /// Whether the job has become a dead letter, which may be a cancellation.
    may_be_cancelled: bool,
}

/// The usage of all limit keys. A key that uses nothing has no entry.
#[derive(Debug)]
pub(crate) struct Limiter {
    /// The number of slots taken by `assigned`, `ended`, `lingering` and `unreported`.
    running: HashMap<String, u32>,
    windows: Windows,
    assigned: BTreeMap<JobId, LimitedAssignment>,
    ended: BTreeMap<JobId, EndedAssignment>,
    /// The times at which assignments ended, oldest first.
    endings: VecDeque<(Instant, JobId)>,
    /// The keys of the revoked handlers that each worker reports as running.
    lingering: BTreeMap<String, Vec<String>>,
    /// The keys of other handlers that may be running, each with the time at which it is released.
    unreported: VecDeque<(Instant, String)>,
    /// The keys whose usage has changed since the last call to `take_changed`.
    changed: Vec<String>,
}

impl Limiter {
    pub(crate) fn new(now: Instant) -> Limiter {
        Limiter {
            running: HashMap::new(),
            windows: Windows::new(now),
            assigned: BTreeMap::new(),
            ended: BTreeMap::new(),
            endings: VecDeque::new(),
            lingering: BTreeMap::new(),
            unreported: VecDeque::new(),
            changed: Vec::new(),
        }
    }

    /// Returns how many more jobs with this limit may be assigned now.
    pub(crate) fn room(&self, limit: &KeyLimit) -> u32 {
        let slots = match limit.max_running {
            0 => u32::MAX,
            max => max.saturating_sub(self.running.get(&limit.key).copied().unwrap_or(0)),
        };
        match limit.max_starts {
            0 => slots,
            max => slots.min(max.saturating_sub(self.windows.count(limit))),
        }
    }

    /// Returns `true` if another job with this limit may be assigned now.
    pub(crate) fn has_room(&self, counted: &CountedLimit) -> bool {
        let running: u32 = counted.keys().filter_map(|key| self.running.get(key)).sum();
        let max_running = counted.limit.max_running;
        (max_running == 0 || running < max_running) && self.room(&counted.limit) > 0
    }

    pub(crate) fn take_changed(&mut self) -> Vec<String> {
        std::mem::take(&mut self.changed)
    }

    fn take_slot(&mut self, key: &str) {
        *self.running.entry(key.to_owned()).or_default() += 1;
        self.changed.push(key.to_owned());
    }

    fn free_slot(&mut self, key: &str) {
        match self.running.get_mut(key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                self.running.remove(key);
            }
        }
        self.changed.push(key.to_owned());
    }

    fn hold_until_reported(&mut self, key: &str, now: Instant) {
        self.take_slot(key);
        self.unreported.push_back((now + REPORT_DELAY, key.to_owned()));
    }

    /// Counts an assignment that is about to be sent. Returns the writes that must be part of its
    /// multi.
    pub(crate) fn acquire<'a>(
        &mut self,
        job: &JobId,
        generation: u64,
        worker: &str,
        limits: impl IntoIterator<Item = &'a Arc<KeyLimit>>,
        now: Instant,
    ) -> Vec<WindowWrite> {
        // Apache ZooKeeper before 3.6 can report the end of the previous assignment late.
        self.end(job, now);
        let mut writes = Vec::new();
        for limit in limits {
            let is_offer = limit.max_starts > 0;
            let write = if is_offer { self.windows.offer(limit, generation, now) } else { None };
            let creates_window =
                write.as_ref().is_some_and(|write| write.kind == WriteKind::Create);
            let charge = Charge { limit: Arc::clone(limit), is_offer, creates_window };
            self.charge(job, generation, worker, charge);
            writes.extend(write);
        }
        writes
    }

    fn charge(&mut self, job: &JobId, generation: u64, worker: &str, charge: Charge) {
        self.take_slot(&charge.limit.key);
        let entry = self.assigned.entry(job.clone());
        entry.or_insert_with(|| LimitedAssignment::new(worker, generation)).charges.push(charge);
    }

    /// Notes that the assignment of the job with the given generation has succeeded.
    pub(crate) fn on_assigned(&mut self, limit: &KeyLimit, generation: u64) {
        if limit.max_starts > 0 {
            self.windows.on_offer_stored(limit, generation);
        }
    }

    /// Counts an assignment that this scheduler did not send, or sent before `limit` was set.
    /// `is_offer` is `false` if its start must not be added to the key's window.
    pub(crate) fn adopt(
        &mut self,
        job: &JobId,
        generation: u64,
        worker: &str,
        limit: &Arc<KeyLimit>,
        is_offer: bool,
    ) {
        if self
            .assigned
            .get(job)
            .is_some_and(|assignment| assignment.keys().any(|key| *key == limit.key))
        {
            return;
        }
        let is_offer = is_offer && limit.max_starts > 0;
        if is_offer {
            self.windows.adopt_offer(limit);
        }
        let charge = Charge { limit: Arc::clone(limit), is_offer, creates_window: false };
        self.charge(job, generation, worker, charge);
    }

    /// Restores the windows after the assignments of a scan have been adopted. `before` is the
    /// limiter that was in use until the connection was lost.
    pub(crate) fn restore(&mut self, records: &[WindowRecord], before: &Limiter, now: Instant) {
        for record in records {
            self.windows.restore(record, &before.windows, now);
        }
        // We have not seen whether these assignments were settled or cancelled.
        let gone = before.assigned.iter().filter(|(job, _)| !self.assigned.contains_key(*job));
        let ended = before.ended.values().filter(|ended| ended.holds_slot);
        let assignments =
            gone.map(|(_, assignment)| assignment).chain(ended.map(|ended| &ended.assignment));
        let keys: Vec<&String> = assignments.flat_map(LimitedAssignment::keys).collect();
        for key in keys.into_iter().chain(before.unreported.iter().map(|(_, key)| key)) {
            self.hold_until_reported(key, now);
        }
    }

    /// Takes back an assignment that the server rejected. `has_window` tells whether the znode of
    /// a key's window exists, if the rejection has shown that.
    pub(crate) fn cancel(
        &mut self,
        job: &JobId,
        generation: u64,
        has_window: impl Fn(&str) -> Option<bool>,
        now: Instant,
    ) {
        if self.assigned.get(job).is_some_and(|assignment| assignment.generation == generation)
            && let Some(assignment) = self.assigned.remove(job)
        {
            for Charge { limit, is_offer, creates_window } in assignment.charges {
                self.free_slot(&limit.key);
                if is_offer {
                    let has_window = has_window(&limit.key).or(creates_window.then_some(false));
                    self.windows.cancel(&limit, has_window, now);
                }
            }
        }
    }

    /// Returns how soon the master should find out whether an offer has started, or `None` if no
    /// window depends on it. Most jobs finish earlier, which saves the read.
    pub(crate) fn start_check_delay(&self, job: &JobId) -> Option<Duration> {
        let period_ms = self.assigned.get(job)?.offers().map(|limit| limit.period_ms).min()?;
        Some(Duration::from_millis(period_ms) / 100)
    }

    pub(crate) fn on_started(&mut self, job: &JobId, now: Instant) {
        for charge in
            self.assigned.get_mut(job).into_iter().flat_map(|assignment| &mut assignment.charges)
        {
            if std::mem::take(&mut charge.is_offer) {
                self.windows.confirm(&charge.limit, now);
            }
        }
    }

    /// Notes that the master is about to reclaim a job whose handler may be running.
    pub(crate) fn on_revoked(&mut self, job: &JobId) {
        if let Some(assignment) = self.assigned.get_mut(job) {
            assignment.is_revoked = true;
        }
    }

    pub(crate) fn on_assignment_deleted(&mut self, job: &JobId, worker: &str, now: Instant) {
        if self.assigned.get(job).is_some_and(|assignment| assignment.worker == worker) {
            self.end(job, now);
        }
    }

    /// Ends an assignment, but keeps its slot until we know that its handler has returned.
    fn end(&mut self, job: &JobId, now: Instant) {
        let Some(assignment) = self.assigned.remove(job) else { return };
        for limit in assignment.offers() {
            self.windows.confirm(limit, now);
        }
        self.endings.push_back((now, job.clone()));
        let ended =
            EndedAssignment { assignment, at: now, holds_slot: true, may_be_cancelled: false };
        if let Some(earlier) =
            self.ended.insert(job.clone(), ended).filter(|earlier| earlier.holds_slot)
        {
            let keys = earlier.assignment.keys();
            self.unreported.extend(keys.map(|key| (now + REPORT_DELAY, key.clone())));
        }
    }

    /// Frees the slot of a job whose result has been committed.
    pub(crate) fn on_completed(&mut self, job: &JobId, now: Instant) {
        self.on_started(job, now);
        match self.assigned.remove(job) {
            Some(assignment) => {
                for key in assignment.keys() {
                    self.free_slot(key);
                }
            }
            None => self.on_returned(job),
        }
    }

    /// Keeps a retry from freeing the slot of a job whose handler may still be running.
    pub(crate) fn on_dead_letter(&mut self, job: &JobId) {
        if let Some(ended) = self.ended.get_mut(job) {
            ended.may_be_cancelled = true;
        }
    }

    /// Frees the slot of a job whose dead letter shows that its handler has ended.
    pub(crate) fn on_handler_ended(&mut self, job: &JobId) {
        if let Some(ended) = self.ended.get_mut(job) {
            ended.may_be_cancelled = false;
        }
        self.on_returned(job);
    }

    /// Frees the slot of a job that has returned to the queue, unless it was revoked.
    pub(crate) fn on_returned(&mut self, job: &JobId) {
        if let Some(ended) = self.ended.get_mut(job)
            && !(ended.assignment.is_revoked || ended.may_be_cancelled)
            && std::mem::take(&mut ended.holds_slot)
        {
            let keys: Vec<_> = ended.assignment.keys().cloned().collect();
            for key in &keys {
                self.free_slot(key);
            }
        }
    }

    /// Takes back an offer that has returned to the queue without being started.
    pub(crate) fn on_withdrawn(&mut self, job: &JobId, now: Instant) {
        if !self.assigned.contains_key(job)
            && let Some(EndedAssignment { assignment, at, holds_slot, .. }) = self.ended.remove(job)
        {
            if holds_slot {
                for key in assignment.keys() {
                    self.free_slot(key);
                }
            }
            for limit in assignment.offers() {
                self.windows.refund(limit, at, now);
                self.changed.push(limit.key.clone());
            }
        }
    }

    /// Sets the keys of the revoked handlers that a worker is still running.
    pub(crate) fn set_lingering(&mut self, worker: &str, keys: &[String]) {
        for key in self.lingering.remove(worker).unwrap_or_default() {
            self.free_slot(&key);
        }
        if !keys.is_empty() {
            for key in keys {
                self.take_slot(key);
            }
            self.lingering.insert(worker.to_owned(), keys.to_vec());
        }
    }

    /// Counts an assigned job as a lingering handler of `worker`, until the next call of
    /// [`Limiter::set_lingering`] shows whether it is one.
    pub(crate) fn presume_lingering(&mut self, job: &JobId, worker: &str) {
        let keys = self.assigned.get(job).into_iter().flat_map(LimitedAssignment::keys);
        for key in keys.cloned().collect::<Vec<_>>() {
            self.take_slot(&key);
            self.lingering.entry(worker.to_owned()).or_default().push(key);
        }
    }

    /// Frees the slots of a worker's revoked handlers after a delay, in which the worker may
    /// register again.
    pub(crate) fn on_worker_left(&mut self, worker: &str, now: Instant) {
        let keys = self.lingering.remove(worker).unwrap_or_default();
        self.unreported.extend(keys.into_iter().map(|key| (now + REPORT_DELAY, key)));
    }

    /// Schedules another try of writes from `tick` that were not applied.
    pub(crate) fn repeat_writes(&mut self, writes: &[WindowWrite], now: Instant) {
        for write in writes {
            self.windows.repeat(&write.record, now);
        }
    }

    /// Releases the slots and starts that have expired, and returns the writes that are due.
    pub(crate) fn tick(&mut self, now: Instant) -> Vec<WindowWrite> {
        while let Some((at, job)) = self.endings.pop_front_if(|(at, _)| *at + REPORT_DELAY <= now) {
            if self.ended.get(&job).is_some_and(|ended| ended.at == at)
                && let Some(ended) = self.ended.remove(&job).filter(|ended| ended.holds_slot)
            {
                for key in ended.assignment.keys() {
                    self.free_slot(key);
                }
            }
        }
        while let Some((_, key)) = self.unreported.pop_front_if(|(until, _)| *until <= now) {
            self.free_slot(&key);
        }
        self.windows.tick(now, &mut self.changed)
    }

    pub(crate) fn next_timer(&self) -> Option<Instant> {
        let ending = self.endings.front().map(|(at, _)| *at + REPORT_DELAY);
        let unreported = self.unreported.front().map(|(until, _)| *until);
        [ending, unreported, self.windows.next_timer()].into_iter().flatten().min()
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.ended.is_empty() && self.windows.is_empty()
    }
}
