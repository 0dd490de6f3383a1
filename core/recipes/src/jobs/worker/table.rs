//! The state machine of a worker's assignments, from their arrival to their settlement. This module
//! performs no I/O.
//!
//! ```text
//! Waiting --next_offer--> Offered --begin--> Starting -----------------> Running
//!    |-----------------next----------------> Starting --> Ready --next--> Running
//!    '-------------next_handover-----------> Starting --> Ready --> Handed --admit--> Running
//! ```
//!
//! An ordinary assignment skips `Starting`. The results that a job receives from other jobs are
//! read at the same time as its start is recorded, and the job is `Resolving` while only they are
//! missing. A job can also be interrupted, after which it waits for its handler to return.

mod handover;
mod interruption;
mod invariants;
mod providing;
mod replies;
mod starts;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Client;
use rustc_hash::{FxHashMap, FxHashSet};
use tokio::sync::oneshot;
use tokio::time::Instant;

pub use self::handover::Handover;
pub(crate) use self::interruption::StoppedJob;
use self::replies::Replies;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::jobs::model::offers::OFFER_TIMEOUT;
use crate::jobs::model::return_reason::ReturnReason;
use crate::jobs::record::JobId;
use crate::jobs::settle::settlement::{HeldJob, Settlement};
use crate::jobs::worker::assignment::Assignment;
use crate::jobs::worker::left_work::LeftWork;
use crate::jobs::worker::prefetch::{HORIZON, Prefetch, TICK};
use crate::jobs::worker::provisions::Provisions;
use crate::jobs::worker::slots::{AssignmentKey, Slots};

#[derive(Debug)]
enum Stage {
    /// The application has not seen the job, which has no slot yet.
    Waiting,
    Offered,
    /// The start is being recorded. The sender, if any, tells `HostHandle::begin` when it is
    /// durable.
    Starting(Option<oneshot::Sender<()>>),
    /// The job may run once the results of its inputs have been read.
    Resolving(Option<oneshot::Sender<()>>),
    /// The job may run, and the next call to `Worker::next` returns it.
    Ready,
    /// A host has received the job, and may run it until the deadline of its slot.
    Handed,
    Running,
    /// The application will not run the job, so the worker must return it to the queue.
    Refused,
    /// The application has been told that the job is revoked, but the assignment still exists. It
    /// is settled in this way once the handler has returned.
    Interrupted(Box<Settlement>),
}

/// How far the results that a job receives from other jobs have been read.
#[derive(Debug)]
enum InputState {
    Unread,
    Reading,
    /// The handler can run. If the job has inputs, this is the payload with their results.
    Ready(Option<Bytes>),
}

#[derive(Debug)]
struct Entry {
    held_job: Arc<HeldJob>,
    client: Client,
    inputs: InputState,
    stage: Stage,
    /// The time at which the entry reached its stage.
    since: Instant,
    /// The time at which the entry left `Waiting`.
    slot_since: Instant,
    /// Whether the worker's start record is known to cover the assignment.
    is_recorded: bool,
    /// Whether a running job was sent to another process, which has not called the handler yet.
    is_queued: bool,
    /// Whether a call such as `complete` or `fail` is settling the job. If so, the worker emits
    /// no revocation event for the job, because the call itself reports the outcome.
    settling: bool,
}

impl Entry {
    fn key(&self) -> AssignmentKey {
        (self.held_job.czxid, self.held_job.job.clone())
    }

    fn is_open(&self, token: Option<i64>) -> bool {
        let is_held = !self.settling && !matches!(self.stage, Stage::Interrupted(_));
        is_held && token.is_none_or(|token| token == self.held_job.czxid)
    }

    /// Returns `true` if the job no longer waits for the start record.
    fn is_started(&self) -> bool {
        !matches!(self.stage, Stage::Waiting | Stage::Offered | Stage::Starting(_) | Stage::Refused)
    }

    fn assignment(&self) -> Assignment {
        let HeldJob { job, head, payload, czxid, .. } = &*self.held_job;
        let payload =
            if let InputState::Ready(Some(resolved)) = &self.inputs { resolved } else { payload };
        Assignment {
            task: job.clone(),
            payload: payload.clone(),
            attempt: head.attempt,
            token: *czxid,
            name: head.options.needs.task().to_owned(),
        }
    }
}

/// The jobs that are assigned to a worker, and the slots of its handlers.
#[derive(Debug)]
pub(crate) struct JobTable {
    entries: FxHashMap<JobId, Entry>,
    // The entries in three of the stages, in order of assignment.
    waiting: BTreeSet<AssignmentKey>,
    starting: BTreeSet<AssignmentKey>,
    ready: BTreeSet<AssignmentKey>,
    /// The interrupted assignments whose handlers have not been seen to return.
    interrupted: BTreeSet<AssignmentKey>,
    /// The offers that start once the host has shown that it responds.
    unconfirmed: Vec<AssignmentKey>,
    /// The jobs that a host has received and not asked to run.
    handed: FxHashSet<AssignmentKey>,
    /// The number of ordinary assignments that can wait in the host's processes.
    queue_room: u32,
    /// The jobs whose inputs the worker loop must begin to read.
    unread: Vec<Arc<HeldJob>>,
    /// Whether the start record is due for handlers that have been called without it.
    is_record_due: bool,
    /// Whether [`JobTable::check_handlers`] must be called.
    is_watched: bool,
    /// Whether the worker loop has new starts to record or new inputs to read.
    has_new_work: bool,
    replies: Replies,
    slots: Slots,
    prefetch: Prefetch,
    provisions: Provisions,
    /// Whether the application has taken too long to ask for a job or to answer an offer.
    is_stalled: bool,
}

impl JobTable {
    pub(crate) fn new(capacity: u32, prefetch: Prefetch) -> JobTable {
        JobTable {
            entries: FxHashMap::default(),
            waiting: BTreeSet::new(),
            starting: BTreeSet::new(),
            ready: BTreeSet::new(),
            interrupted: BTreeSet::new(),
            unconfirmed: Vec::new(),
            handed: FxHashSet::default(),
            queue_room: 0,
            unread: Vec::new(),
            is_record_due: false,
            is_watched: false,
            has_new_work: false,
            replies: Replies::default(),
            slots: Slots::new(capacity),
            prefetch,
            provisions: Provisions::default(),
            is_stalled: false,
        }
    }

    pub(crate) fn set_capacity(&mut self, capacity: u32) {
        self.slots.set_capacity(capacity);
        if capacity == 0 {
            self.stop_prefetching();
        }
    }

    /// Adapts prefetching to the way in which an attempt has ended.
    pub(crate) fn record_outcome(&mut self, job: &JobId, settlement: &Settlement) {
        match settlement {
            Settlement::Done(_) | Settlement::Forwarded(_) => {
                let entry = self.entries.get(job);
                let took = entry.map_or(Duration::ZERO, |entry| entry.slot_since.elapsed());
                self.prefetch.record_finished(took, self.entries.len(), self.prefetch_slots());
                if self.prefetch.depth() > 0 {
                    self.slots.expect_excess();
                }
            }
            Settlement::Failed(_) if self.prefetch.record_failure() => self.stop_prefetching(),
            _ => {}
        }
    }

    /// Returns the number of jobs that can have a slot at once, including those that wait in one.
    fn prefetch_slots(&self) -> u32 {
        self.slots.usable(0).saturating_add(self.queue_length())
    }

    /// Stops prefetching, and flags the prefetched offers for return to the queue.
    pub(crate) fn stop_prefetching(&mut self) {
        if self.prefetch.depth() > 0 {
            for (_, job) in &self.waiting.clone() {
                self.set_return_reason(job, None, ReturnReason::PrefetchEnded);
                self.refuse(job);
            }
        }
        self.prefetch.reset();
    }

    /// Returns `true` if the worker holds no jobs. Handlers of revoked jobs may still be running.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn are_slots_free(&self) -> bool {
        self.slots.is_empty()
    }

    /// Returns `true` if `tick` has nothing to watch.
    pub(crate) fn is_idle(&self) -> bool {
        self.entries.is_empty()
            && self.slots.is_empty()
            && self.left_work().is_empty()
            && self.prefetch.depth() == 0
    }

    pub(crate) fn is_settling(&self) -> bool {
        self.entries.values().any(|entry| entry.settling)
    }

    /// Returns `true` if the application does not respond to the jobs that it is offered.
    pub(crate) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// Returns the number of jobs that the worker is able to hold at the moment.
    pub(crate) fn usable_capacity(&self) -> u32 {
        let is_counted =
            |key: &&AssignmentKey| self.is_assigned(key) && self.slots.is_lingering(key);
        let counted = self.interrupted.iter().filter(is_counted).count();
        if self.is_stalled() { 0 } else { self.slots.usable(counted) }
    }

    /// Returns `true` if an assignment still exists. The master then counts it against the worker's
    /// capacity and the job's limits, so the worker must not report its handler too.
    fn is_assigned(&self, (token, job): &AssignmentKey) -> bool {
        self.entries.get(job).is_some_and(|entry| entry.held_job.czxid == *token)
    }

    /// Returns the number of offers that the worker wants in addition to its capacity.
    pub(crate) fn prefetch_depth(&self) -> u32 {
        self.prefetch.depth()
    }

    /// Returns `true` if a quarter of the jobs that the worker prefetches are waiting.
    pub(crate) fn is_well_supplied(&self) -> bool {
        let depth = self.prefetch.depth() as usize;
        let waiting = self.waiting.len() + self.slots.queued() as usize;
        depth > 0 && 4 * waiting >= depth
    }

    /// Returns the limit keys of the left work, and of each handler that is still running long
    /// after its revocation.
    pub(crate) fn lingering_keys(&self) -> impl Iterator<Item = &String> {
        self.slots.lingering_keys(|key| self.is_assigned(key))
    }

    /// Returns the jobs of that work and of those handlers.
    pub(crate) fn lingering_jobs(&self) -> impl Iterator<Item = &JobId> {
        self.slots.lingering_jobs()
    }

    pub(crate) fn lingering_handlers(&self) -> usize {
        self.slots.lingering_handlers()
    }

    pub(super) fn left_work(&self) -> &LeftWork {
        &self.slots.left_work
    }

    pub(super) fn left_work_mut(&mut self) -> &mut LeftWork {
        &mut self.slots.left_work
    }

    /// Returns `true` if a handler is still running although its job has been revoked.
    pub(crate) fn has_revoked_handlers(&self) -> bool {
        self.slots.has_revoked_handlers()
    }

    /// See [`Slots::revoked_at`].
    pub(crate) fn revoked_at(&self, job: &JobId) -> Option<Instant> {
        self.slots.revoked_at(job)
    }

    /// Returns a job if it is held, matches `token` and is not being settled.
    pub(crate) fn find(&self, job: &JobId, token: Option<i64>) -> Option<(&Arc<HeldJob>, &Client)> {
        let entry = self.entries.get(job).filter(|entry| entry.is_open(token))?;
        Some((&entry.held_job, &entry.client))
    }

    /// Sets the `needs_own_process` flag of a job, which its settlement then stores.
    pub(crate) fn set_alone(&mut self, job: &JobId, token: Option<i64>) {
        if let Some(entry) = self.entries.get_mut(job).filter(|entry| entry.is_open(token)) {
            Arc::make_mut(&mut entry.held_job).head.scheduling.needs_own_process = true;
        }
    }

    /// Notes why a job is about to return to the queue. The first reason is kept.
    pub(crate) fn set_return_reason(
        &mut self,
        job: &JobId,
        token: Option<i64>,
        reason: ReturnReason,
    ) {
        if let Some(entry) = self.entries.get_mut(job).filter(|entry| entry.is_open(token)) {
            Arc::make_mut(&mut entry.held_job).return_reason.get_or_insert(reason);
        }
    }

    /// Returns the matching jobs that are not being settled, oldest first.
    fn select(&self, is_match: impl Fn(&Entry) -> bool) -> Vec<JobId> {
        let matching = self.entries.iter().filter(|(_, entry)| !entry.settling && is_match(entry));
        let mut jobs: Vec<JobId> = matching.map(|(job, _)| job.clone()).collect();
        jobs.sort_unstable();
        jobs
    }

    /// Returns the jobs that are not being settled, oldest first.
    pub(crate) fn open_jobs(&self) -> Vec<JobId> {
        self.select(|_| true)
    }

    /// Returns the jobs that the application is running and has not begun to settle.
    pub(crate) fn running_jobs(&self) -> Vec<JobId> {
        self.select(|entry| matches!(entry.stage, Stage::Running))
    }

    /// Moves an entry to a new stage, keeps the sets of the stages in step, and returns the entry.
    fn advance(&mut self, job: &JobId, stage: Stage) -> Option<&mut Entry> {
        self.advance_at(job, stage, Instant::now())
    }

    fn advance_at(&mut self, job: &JobId, stage: Stage, now: Instant) -> Option<&mut Entry> {
        let entry = self.entries.get_mut(job)?;
        let key = entry.key();
        entry.since = now;

        match std::mem::replace(&mut entry.stage, stage) {
            Stage::Waiting => {
                self.waiting.remove(&key);
                entry.slot_since = entry.since;
            }
            Stage::Ready => {
                self.ready.remove(&key);
            }
            // If the stage still has a sender, dropping it makes `begin` fail.
            Stage::Starting(_) => {
                self.starting.remove(&key);
            }
            _ => {}
        }

        match entry.stage {
            Stage::Starting(_) => {
                self.starting.insert(key);
            }
            Stage::Ready => {
                self.ready.insert(key);
            }
            _ => {}
        }
        Some(entry)
    }

    /// Makes sure that a job that is not running yet never reaches the application's handler.
    ///
    /// A job that the application has received keeps its slot, which shows whether the application
    /// still responds.
    fn refuse(&mut self, job: &JobId) {
        let Some(entry) = self.entries.get(job) else { return };
        match entry.stage {
            Stage::Running | Stage::Interrupted(_) => return,
            Stage::Starting(_) | Stage::Resolving(_) | Stage::Ready => {
                self.slots.free(&entry.key());
            }
            Stage::Waiting | Stage::Offered | Stage::Handed | Stage::Refused => {}
        }
        self.advance(job, Stage::Refused);
    }

    /// Adds an assignment unless it is already in the table. If this revokes an earlier assignment
    /// of the job that was running, returns its fencing token.
    pub(crate) fn add(&mut self, held_job: HeldJob, client: Client) -> Option<i64> {
        let job = held_job.job.clone();
        if self.entries.get(&job).is_some_and(|entry| entry.held_job.czxid == held_job.czxid) {
            return None;
        }
        let revoked = self.remove(&job);
        let needs_abilities = held_job.head.options.needs.abilities().next().is_some();

        let inputs =
            if held_job.needs_resolution() { InputState::Unread } else { InputState::Ready(None) };
        let since = Instant::now();
        let entry = Entry {
            held_job: Arc::new(held_job),
            client,
            inputs,
            stage: Stage::Waiting,
            since,
            slot_since: since,
            is_recorded: false,
            is_queued: false,
            settling: false,
        };
        self.waiting.insert(entry.key());
        self.entries.insert(job.clone(), entry);
        if needs_abilities {
            self.refuse_if_unable(&job);
        }
        revoked
    }

    /// Removes a job unless it is being settled. Returns its fencing token if it was running, in
    /// which case the application must be notified.
    pub(crate) fn remove(&mut self, job: &JobId) -> Option<i64> {
        if self.entries.get(job)?.settling {
            return None;
        }
        self.refuse(job);
        let entry = self.entries.remove(job)?;

        // A running handler outlives its entry, and keeps its slot until it returns.
        let Stage::Running = entry.stage else { return None };
        let mut limit_keys = entry.held_job.head.limit_keys();
        if is_planted(&entry.client, Failpoint::HideRevokedHandlers) {
            limit_keys.fill(None);
        }
        self.slots.revoke(&entry.key(), limit_keys, Instant::now());
        if is_planted(&entry.client, Failpoint::FreeRevokedSlot) {
            self.slots.free(&entry.key());
        }
        Some(entry.held_job.czxid)
    }

    /// Ends a stall when the application asks for a job, unless it still ignores one.
    fn on_asked(&mut self) {
        self.is_stalled =
            self.is_stalled && self.slots.overdue_offers(Instant::now()).next().is_some();
    }

    /// Returns the oldest waiting job if a slot is free for it.
    fn next_for_free_slot(&self) -> Option<AssignmentKey> {
        if self.slots.has_room() { self.waiting.first().cloned() } else { None }
    }

    /// Gives a free slot to the oldest waiting job, and returns the job as an offer.
    pub(crate) fn next_offer(&mut self) -> Option<Assignment> {
        self.on_asked();
        let key = self.waiting.first()?.clone();
        let has_room = self.slots.has_room()
            || (self.slots.has_room_with(self.queue_length()) && self.runs_at_once(&key.1))
            // One process can be idle while jobs wait in another.
            || (self.queue_room > 0 && self.slots.has_room_with(self.slots.queued()));
        if !has_room {
            return None;
        }
        self.offer(key).map(Entry::assignment)
    }

    fn offer(&mut self, key: AssignmentKey) -> Option<&Entry> {
        let deadline = self.advance(&key.1, Stage::Offered)?.since + OFFER_TIMEOUT;
        self.slots.offer(key.clone(), deadline);
        self.entries.get(&key.1)
    }

    /// Returns an assignment if it is held and is not being settled.
    pub(crate) fn assignment(&self, job: &JobId, token: i64) -> Option<Assignment> {
        self.entries.get(job).filter(|entry| entry.is_open(Some(token))).map(Entry::assignment)
    }

    /// Returns the key of the slot that the application means by `job` and `token`.
    fn slot_key(&self, job: &JobId, token: Option<i64>) -> Option<AssignmentKey> {
        let current = self.entries.get(job).filter(|entry| !matches!(entry.stage, Stage::Waiting));
        let token = token.or(current.map(|entry| entry.held_job.czxid));
        token.map(|token| (token, job.clone())).or_else(|| self.slots.find(job))
    }

    /// Frees a slot. If the job in it is not running yet, it is flagged for return to the queue.
    pub(crate) fn free_slot(&mut self, job: &JobId, token: Option<i64>) {
        let Some(key) = self.slot_key(job, token) else { return };
        if self.entries.get(job).is_some_and(|entry| entry.is_open(Some(key.0))) {
            self.refuse(job);
        }
        self.handed.remove(&key);
        self.slots.free(&key);
    }

    /// Begins to settle a job and returns it. Returns `None` if the job is not held, does
    /// not match `token`, has not been shown to the application or is already being settled.
    pub(crate) fn begin_settlement(
        &mut self,
        job: &JobId,
        token: Option<i64>,
    ) -> Option<(Arc<HeldJob>, Client)> {
        let entry = self.entries.get(job)?;
        if !entry.is_open(token) || matches!(entry.stage, Stage::Waiting) {
            return None;
        }

        // A job that is not running yet must not reach a handler during its settlement.
        self.refuse(job);
        let entry = self.entries.get_mut(job)?;
        entry.settling = true;
        self.replies.on_sent(Instant::now());

        // If the job returns to the queue, this flag tells the master that its start does not
        // count against a rate limit, and that an ordinary job may stay ordinary.
        let is_running = matches!(entry.stage, Stage::Running)
            && !entry.is_queued
            && entry.held_job.return_reason != Some(ReturnReason::MissedHandover);
        Arc::make_mut(&mut entry.held_job).head.scheduling.unstarted = !is_running;
        Some((entry.held_job.clone(), entry.client.clone()))
    }

    /// Ends a settlement and removes the job. If `kept` is `true`, the job stays in the table and
    /// can be settled again.
    pub(crate) fn finish_settlement(&mut self, held_job: &HeldJob, kept: bool) {
        self.replies.on_answered(Instant::now());
        // The entry may have been replaced by a later assignment of the same job.
        match self.entries.get_mut(&held_job.job) {
            Some(entry) if entry.held_job.czxid != held_job.czxid => {}
            Some(entry) if kept => {
                entry.settling = false;
                // The checks skip a job that is being settled, so they may have ended.
                self.is_watched = true;
            }
            _ => {
                self.entries.remove(&held_job.job);
            }
        }
    }

    /// Applies the time limits, and returns the jobs whose handlers have just begun to linger.
    pub(crate) fn tick(&mut self, now: Instant) -> Vec<JobId> {
        self.tick_prefetch(now);

        // The application is stalled if it leaves a job that it could have taken.
        let mut available = self.ready.first();
        if self.slots.has_room() && self.starting.is_empty() {
            available = available.or(self.waiting.first());
        }
        let entry = available.and_then(|(_, job)| self.entries.get(job));
        self.is_stalled |=
            entry.is_some_and(|entry| now.duration_since(entry.since) >= OFFER_TIMEOUT);

        self.expire_offers(now);
        self.slots.tick(now)
    }

    /// Takes back the jobs that the application has not answered by their deadline. The worker
    /// then accepts no jobs until the application responds.
    fn expire_offers(&mut self, now: Instant) {
        for (token, job) in self.slots.overdue_offers(now).cloned().collect::<Vec<_>>() {
            self.is_stalled = true;
            if self.find(&job, Some(token)).is_some() {
                self.set_return_reason(&job, Some(token), ReturnReason::MissedHandover);
                self.refuse(&job);
            }
        }
    }

    fn tick_prefetch(&mut self, now: Instant) {
        let oldest = self.waiting.first().and_then(|(_, job)| self.entries.get(job));
        if oldest.is_some_and(|entry| now.duration_since(entry.since) >= TICK) {
            self.stop_prefetching();
        }

        let is_long = |entry: &&Entry| {
            let is_running = matches!(entry.stage, Stage::Running) && !entry.settling;
            is_running && now.duration_since(entry.since) >= HORIZON
        };
        let long_jobs = self.entries.values().filter(is_long).count() as u32;
        self.prefetch.tick(self.prefetch_slots(), long_jobs, self.replies.are_awaited());
        if self.prefetch.depth() > 0 {
            self.slots.expect_excess();
        }
    }

    /// Returns the jobs that the worker cannot start soon, and that other workers should run.
    pub(crate) fn surplus(&self) -> Vec<JobId> {
        let is_blocked = self.slots.is_blocked() && self.prefetch.depth() == 0;
        self.select(|entry| match entry.stage {
            Stage::Waiting => self.is_stalled() || is_blocked,
            Stage::Offered | Stage::Ready => self.is_stalled(),
            Stage::Refused => true,
            _ => false,
        })
    }

    /// Begins to settle the surplus jobs and returns them.
    pub(crate) fn take_surplus(&mut self) -> Vec<(Arc<HeldJob>, Client)> {
        let surplus = self.surplus();
        let reason =
            if self.is_stalled { ReturnReason::HostStalled } else { ReturnReason::NoFreeSlot };
        let take = |job: JobId| {
            self.set_return_reason(&job, None, reason);
            self.refuse(&job);
            self.begin_settlement(&job, None)
        };
        surplus.into_iter().filter_map(take).collect()
    }
}
