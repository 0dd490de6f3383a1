//! The master's view of the queue and its scheduling decisions.
//!
//! The scheduler performs no I/O. It consumes watch events and replies, and produces actions for
//! the leader loop to execute.
//!
//! The scheduler relies on watch events to learn where each job is. The leader loop always
//! delivers a reply after the watch events that preceded it. The scheduler therefore only uses a
//! reply to finish an operation that this master started.

mod action;
mod inheritance;
mod lingering;
mod owners;
mod planning;
mod scan;

use std::collections::BTreeSet;
use std::time::Duration;

use pinfold_client::EventKind;
use tokio::time::Instant;

pub(crate) use self::action::{Action, AssignFailure};
use self::inheritance::DefinedLimits;
use self::lingering::LingeringJobs;
use self::owners::Owners;
pub(crate) use self::scan::{FoundAssignment, ListedAssignment, QueueSnapshot};
use crate::base::payload::MAX_PAYLOAD;
use crate::jobs::layout::QueueNode;
use crate::jobs::master::assignment_request::AssignmentRequests;
use crate::jobs::master::backlog::unknown::UnknownTasks;
use crate::jobs::master::backlog::{Backlog, ReadProgress, Ready, Selection};
use crate::jobs::master::controls::TaskControls;
use crate::jobs::master::event::MasterEvent;
use crate::jobs::master::graph::Graph;
use crate::jobs::master::limiter::{Limiter, WindowWrite};
use crate::jobs::master::workers::{AssignmentTerms, Workers};
use crate::jobs::model::deadlines::{Deadlines, FoundStarts, OfferWait, Overdue, TimeLimits};
use crate::jobs::model::delays::ClockReading;
use crate::jobs::read::controls::Controls;
use crate::jobs::record::{Cause, DeadHead, JobId, WorkerHead};

/// The maximum number of waiting jobs that are read concurrently.
const FETCH_WINDOW: usize = 512;
/// The maximum total size of cached job records, in bytes. For other jobs, only the scheduling
/// data is kept.
const READY_BYTES: usize = 16 << 20;

/// The maximum number of windows that one multi writes.
const WINDOWS_PER_WRITE: usize = 64;

/// The base delay before retrying an assignment or a reclaim that the server rejected.
const REJECTION_DELAY: Duration = Duration::from_secs(5);

/// The state machine that tracks jobs and workers and decides on assignments.
#[derive(Debug)]
pub(crate) struct Scheduler {
    /// The current time, as last set by the leader loop.
    now: Instant,
    pub(crate) backlog: Backlog,
    /// The state of the latest pass, whose buffers the next one reuses.
    selection: Option<Box<Selection>>,
    pub(crate) graph: Graph,
    workers: Workers,
    tasks: TaskControls,
    defined_limits: DefinedLimits,
    /// Whether the workers' abilities, their definitions or the held tasks have changed since the
    /// last plan.
    has_service_changed: bool,
    limiter: Limiter,
    lingering: LingeringJobs,
    deadlines: Deadlines,
    /// The time from which the master has missed events, once it has lost its connection.
    disconnected_at: Option<Instant>,
    /// The jobs that must be read before any is assigned, and the deadline for reading them. This
    /// is `None` while the queue is paused or has no workers.
    ranking: Option<(ReadProgress, Instant)>,
    /// The time at which to plan again, if a time limit holds back a job.
    replan_at: Option<Instant>,
    is_paused: bool,
    /// Whether assignments must wait, because they would overtake those that are being rolled back.
    pub(crate) awaits_rollback: bool,
    /// Whether to omit the events that would be reported for every job.
    pub(crate) is_muted: bool,
    /// The limit on a job's payload and links together, in bytes.
    pub(crate) max_payload: usize,
    unknown_tasks: UnknownTasks,
    owners: Owners,
    /// The assignments of vanished workers that have not been reclaimed yet.
    orphans: BTreeSet<(String, JobId)>,
    /// The orphaned assignments that we failed to reclaim, ordered by the time of the next retry.
    reclaim_retries: BTreeSet<(Instant, String, JobId)>,
    rejections: Rejections,
    /// The jobs whose outcome we are currently reading. We ignore watch events for their results
    /// and dead letters, to avoid reporting an outcome twice.
    pending_outcomes: BTreeSet<JobId>,
    requests: AssignmentRequests,
}

/// The backoff state for consecutive assignments that the server rejected.
#[derive(Debug, Default)]
struct Rejections {
    count: u32,
    until: Option<Instant>,
}

impl Rejections {
    /// Records a rejected assignment, and suspends all assignments for an exponentially growing
    /// delay.
    ///
    /// We suspend them all because the cause of the rejection may affect every job. The rejected
    /// job itself is postponed for much longer, so that other jobs are tried first.
    fn record(&mut self, now: Instant) {
        if self.has_elapsed(now) {
            self.until = Some(now + Duration::from_millis(10 << self.count.min(5)));
            self.count += 1;
        }
    }

    fn has_elapsed(&self, now: Instant) -> bool {
        self.until.is_none_or(|until| until <= now)
    }
}

impl Scheduler {
    /// Creates an empty scheduler.
    pub(crate) fn new(now: Instant) -> Scheduler {
        Scheduler {
            now,
            backlog: Backlog::new(FETCH_WINDOW, READY_BYTES, 0),
            selection: None,
            graph: Graph::default(),
            workers: Workers::default(),
            tasks: TaskControls::default(),
            defined_limits: DefinedLimits::default(),
            has_service_changed: true,
            limiter: Limiter::new(now),
            lingering: LingeringJobs::new(now),
            deadlines: Deadlines::default(),
            disconnected_at: None,
            ranking: None,
            replan_at: None,
            is_paused: false,
            awaits_rollback: false,
            is_muted: false,
            max_payload: MAX_PAYLOAD,
            unknown_tasks: UnknownTasks::default(),
            owners: Owners::default(),
            orphans: BTreeSet::new(),
            reclaim_retries: BTreeSet::new(),
            rejections: Rejections::default(),
            pending_outcomes: BTreeSet::new(),
            requests: AssignmentRequests::default(),
        }
    }

    /// Sets the time that applies to subsequent events and replies.
    pub(crate) fn set_now(&mut self, now: Instant) {
        self.now = now;
    }

    /// Fires all timers that have expired.
    pub(crate) fn tick(&mut self, out: &mut Vec<Action>) {
        if self.backlog.has_due_start_deadline(self.now) {
            self.credit_waits();
        }
        out.extend(self.backlog.tick(self.now).into_iter().map(Action::Expire));
        let writes = self.limiter.tick(self.now);
        out.extend(
            writes.chunks(WINDOWS_PER_WRITE).map(|chunk| Action::WriteWindows(chunk.to_vec())),
        );

        for overdue in self.deadlines.tick(self.now) {
            if self.deadlines.missed_heartbeat(&overdue.job) {
                out.push(Action::CheckProgress(overdue));
            } else {
                self.revoke(overdue, out);
            }
        }

        while self.reclaim_retries.first().is_some_and(|(at, ..)| *at <= self.now) {
            let Some((_, worker, job)) = self.reclaim_retries.pop_first() else { break };
            if self.orphans.contains(&(worker.clone(), job.clone())) {
                out.push(Action::Reclaim { worker, job });
            }
        }
    }

    /// Handles the watch event for a progress report.
    pub(crate) fn on_progress(&mut self, job: &JobId, zxid: i64) {
        self.deadlines.heartbeat(job, zxid, self.now);
    }

    /// Reclaims a job that missed its heartbeat deadline, unless the job has reported progress in
    /// the meantime. The caller must first deliver all watch events that precede the deadline.
    pub(crate) fn on_progress_checked(&mut self, overdue: Overdue, out: &mut Vec<Action>) {
        if self.deadlines.missed_heartbeat(&overdue.job) {
            self.revoke(overdue, out);
        }
    }

    fn revoke(&mut self, overdue: Overdue, out: &mut Vec<Action>) {
        self.limiter.on_revoked(&overdue.job);
        self.lingering.on_revoked(&overdue.job);
        out.push(Action::ReclaimOverdue(overdue));
    }

    /// Returns the time at which `tick` must be called next.
    pub(crate) fn next_timer(&self) -> Option<Instant> {
        let rejected = self.rejections.until.filter(|until| *until > self.now);
        let orphan = self.reclaim_retries.first().map(|(at, ..)| *at);
        let timers = [self.backlog.next_timer(), self.deadlines.next_timer(), rejected, orphan];
        let more = [self.limiter.next_timer(), self.replan_at, self.unknown_tasks.next_timer()];
        timers.into_iter().chain(more).chain([self.graph.next_timer()]).flatten().min()
    }

    /// Returns `true` if a job waits for a time on the servers' clock.
    pub(crate) fn needs_clock(&self) -> bool {
        self.backlog.needs_clock()
    }

    pub(crate) fn follow_clock(&mut self, reading: &ClockReading) {
        self.backlog.follow_clock(reading);
    }

    fn enqueue(&mut self, job: JobId) {
        self.pending_outcomes.remove(&job);
        self.owners.remove_former(&job);
        self.limiter.on_returned(&job);
        self.backlog.insert(job, Some(self.now));
    }

    /// Starts the timer of an assignment that was created `age` ago.
    fn track(&mut self, worker: &str, job: &JobId, terms: &AssignmentTerms, age: Duration) {
        let Some(state) = self.workers.states.get_mut(worker) else { return };
        state.occupy(job, terms, self.now);
        let limits = TimeLimits::new(terms.timeouts, terms.number, state.isolates());

        if terms.is_ordinary {
            if limits.limit_attempt() || state.downloads.contains(job) {
                self.deadlines.await_start(job, worker, limits, age, self.now);
            }
        } else if terms.is_offer {
            let check_delay = self.limiter.start_check_delay(job);
            let wait = OfferWait { check_delay, transfer_time: state.downloads.transfer_time() };
            self.deadlines.offer(job, worker, limits, age, wait, self.now);
        } else {
            // A claimed job counts as started.
            state.downloads.remove(job);
            self.limiter.on_started(job, self.now);
            self.deadlines.start(job, worker, limits, age, self.now);
        }
        if state.downloads.contains(job) {
            self.deadlines.watch(job, worker);
        }
    }

    fn is_owner(&self, worker: &str, job: &JobId) -> bool {
        self.owners.current(job) == Some(worker)
    }

    /// Stops tracking a finished job, and returns the worker that held it.
    fn finish(&mut self, job: &JobId) -> Option<String> {
        self.deadlines.remove(job);
        self.owners.remove(job)
    }

    fn record_owner(&mut self, worker: String, job: JobId) {
        if let Some(state) = self.workers.states.get_mut(&worker) {
            state.pending.remove(&job);
            state.assigned.insert(job.clone());
        }
        self.owners.insert(job, worker);
    }

    fn add_orphan(&mut self, worker: String, job: JobId, out: &mut Vec<Action>) {
        self.owners.remove(&job);
        self.deadlines.remove(&job);
        self.limiter.on_revoked(&job);
        if self.orphans.insert((worker.clone(), job.clone())) {
            out.push(Action::Reclaim { worker, job });
        }
    }

    /// Applies one watch event.
    pub(crate) fn on_event(&mut self, node: QueueNode, kind: EventKind, out: &mut Vec<Action>) {
        self.graph.on_event(&node, kind, self.now);
        match (node, kind) {
            (QueueNode::Worker(worker), EventKind::Created) => {
                // The scan may already have found this worker. Keep any existing entry, so that we
                // do not lose track of the worker's assignments.
                self.workers.states.entry(worker.clone()).or_default().reads += 1;
                out.push(Action::ReadWorker { worker });
            }
            (QueueNode::Worker(worker), EventKind::DataChanged) => {
                self.expect_worker_read(&worker);
                out.push(Action::ReadWorker { worker });
            }
            (QueueNode::Assignments(worker), EventKind::DataChanged) => {
                self.deadlines.mark_outdated(&worker);
            }
            (QueueNode::Worker(worker), EventKind::Deleted) => self.worker_left(worker, out),
            (QueueNode::Job(job), EventKind::Created | EventKind::DataChanged) => self.enqueue(job),
            (QueueNode::Job(job), EventKind::Deleted) => self.backlog.remove(&job),
            (QueueNode::Assignment(worker, job), EventKind::Created) => {
                self.on_assignment_created(worker, job, out);
            }
            (QueueNode::Assignment(worker, job), EventKind::Deleted) => {
                self.end_assignment(&worker, &job);
                self.on_assignment_deleted(worker, job, out);
            }
            (QueueNode::Result(job), EventKind::Created) => {
                self.limiter.on_completed(&job, self.now);
                let worker = self.finish(&job).unwrap_or_default();
                if let Some(state) = self.workers.states.get_mut(&worker) {
                    state.throttle.record_success();
                }
                if !self.pending_outcomes.remove(&job) && !self.is_muted {
                    out.push(Action::Emit(MasterEvent::Completed { task: job, worker }));
                }
            }
            (QueueNode::Dead(job), EventKind::Created) => {
                self.limiter.on_dead_letter(&job);
                self.finish(&job);
                if !self.pending_outcomes.remove(&job) {
                    out.push(Action::ReadDead { job });
                }
            }
            (QueueNode::Paused, EventKind::Created) => {
                self.is_paused = true;
                self.ranking = None;
            }
            (QueueNode::Paused, EventKind::Deleted) => self.is_paused = false,
            (QueueNode::Control(name), _) => {
                self.tasks.on_changed(name);
                self.has_service_changed = true;
            }
            _ => {}
        }
    }

    /// Frees what a deleted assignment occupied.
    fn end_assignment(&mut self, worker: &str, job: &JobId) {
        let mut is_assigned_again = false;
        let mut is_unread = false;
        if let Some(state) = self.workers.states.get_mut(worker) {
            state.assigned.remove(job);
            state.vacate(job);
            is_assigned_again = state.pending.contains_key(job);
            // A job that is done has no owner by now.
            is_unread = state.reads > 0 && self.owners.current(job) == Some(worker);
        }
        self.await_listing(worker, job, is_unread);
        if !is_assigned_again {
            if is_unread {
                self.limiter.presume_lingering(job, worker);
            }
            self.limiter.on_assignment_deleted(job, worker, self.now);
        }
        if self.is_owner(worker, job) {
            self.deadlines.remove(job);
            if self.backlog.contains(job) {
                self.owners.remove(job);
            } else {
                self.owners.set_former(job);
            }
        }
    }

    fn on_assignment_created(&mut self, worker: String, job: JobId, out: &mut Vec<Action>) {
        let Some(state) = self.workers.states.get(&worker) else {
            // The job was assigned manually, or claimed by a worker that has since left.
            self.add_orphan(worker, job, out);
            return;
        };
        let terms = state.pending.get(&job).cloned();
        if let Some(terms) = &terms {
            self.track(&worker, &job, terms, Duration::ZERO);
        }

        // The scan may have reported this assignment already.
        if !self.is_owner(&worker, &job) {
            if terms.is_none() {
                out.push(Action::ReadAssignment { worker: worker.clone(), job: job.clone() });
            }
            if !self.is_muted {
                let job = job.clone();
                let worker = worker.clone();
                out.push(Action::Emit(MasterEvent::Assigned { task: job, worker }));
            }
        }
        self.record_owner(worker, job);
    }

    /// Starts tracking an assignment that this master did not create.
    pub(crate) fn on_assignment_read(&mut self, worker: &str, job: &JobId, terms: AssignmentTerms) {
        if self.is_owner(worker, job) {
            self.adopt(job, worker, &terms, true);
            self.graph.on_assigned(job, &terms.links, self.now);
            self.track(worker, job, &terms, Duration::ZERO);
            self.deadlines.mark_outdated(worker);
        }
    }

    /// Counts an assignment that this scheduler did not send against its limits.
    fn adopt(&mut self, job: &JobId, worker: &str, terms: &AssignmentTerms, is_offer: bool) {
        for limit in terms.key_limit.iter().chain(self.tasks.limit(&terms.task)) {
            self.limiter.adopt(job, 0, worker, limit, is_offer);
        }
    }

    /// Applies the controls of the tasks. The jobs that workers already hold count towards a
    /// new `max_running`.
    pub(crate) fn on_controls_read(&mut self, controls: Controls) {
        self.tasks.finish_read(controls);
        self.has_service_changed = true;
        for (worker, state) in &self.workers.states {
            for (job, task) in &state.tasks {
                let Some(limit) = self.tasks.limit(task) else { continue };
                let generation = state.pending.get(job).map_or(0, |terms| terms.generation);
                self.limiter.adopt(job, generation, worker, limit, false);
            }
        }
    }

    /// Starts the deadlines of the offers that a worker has started, and withdraws those that are
    /// overdue. `found` is `None` if the read failed.
    pub(crate) fn on_starts_read(
        &mut self,
        worker: &str,
        found: Option<FoundStarts>,
        out: &mut Vec<Action>,
    ) {
        let (started, mut overdue) = self.deadlines.finish_read(worker, found, self.now);
        for job in &started {
            self.limiter.on_started(job, self.now);
        }
        if let Some(state) = self.workers.states.get_mut(worker) {
            for job in &started {
                state.downloads.remove(job);
            }
        }

        overdue.retain(|job| self.is_owner(worker, job));
        if !overdue.is_empty() {
            let jobs = overdue.len();
            tracing::warn!(
                worker,
                tasks = jobs,
                "a worker does not start its jobs; withdrawing them"
            );
            self.expect_worker_read(worker);
            out.push(Action::SuspendWorker { worker: worker.to_owned() });
            let withdraw = |job| Action::Withdraw { worker: worker.to_owned(), job };
            out.extend(overdue.into_iter().map(withdraw));
        }
    }

    fn expect_worker_read(&mut self, worker: &str) {
        if let Some(state) = self.workers.states.get_mut(worker) {
            state.reads += 1;
        }
    }

    fn worker_left(&mut self, worker: String, out: &mut Vec<Action>) {
        let Some(state) = self.workers.states.remove(&worker) else { return };
        self.workers.has_shared_prefetch = false;
        self.has_service_changed = true;
        if self.workers.states.is_empty() {
            self.ranking = None;
        }
        self.limiter.on_worker_left(&worker, self.now);
        self.set_lingering_jobs(&worker, &[]);
        out.push(Action::Emit(MasterEvent::WorkerLeft { worker: worker.clone() }));

        let mut jobs: Vec<JobId> = state.assigned.into_iter().collect();
        jobs.sort_unstable();
        if jobs.is_empty() {
            out.push(Action::DeleteAssignmentParents { workers: vec![worker] });
            return;
        }
        for job in jobs {
            self.add_orphan(worker.clone(), job, out);
        }
    }

    /// Handles the deletion of an assignment.
    ///
    /// If this was the last assignment of a vanished worker, we also delete the worker's
    /// `assign/<id>` znode. Otherwise, every search for a job would have to read that znode.
    fn on_assignment_deleted(&mut self, worker: String, job: JobId, out: &mut Vec<Action>) {
        let orphan = (worker, job);
        if !self.orphans.remove(&orphan) || self.workers.states.contains_key(&orphan.0) {
            return;
        }
        // Check whether this worker has any other orphaned assignments. The set is sorted by
        // worker, so we only need to look at the neighboring entries.
        let neighbors =
            [self.orphans.range(..&orphan).next_back(), self.orphans.range(&orphan..).next()];
        if neighbors.into_iter().flatten().all(|(worker, _)| *worker != orphan.0) {
            out.push(Action::DeleteAssignmentParents { workers: vec![orphan.0] });
        }
    }

    /// Records a worker's registration. `head` is `None` if the znode is missing or is not a valid
    /// record.
    pub(crate) fn on_worker_read(
        &mut self,
        worker: &str,
        head: Option<WorkerHead>,
        out: &mut Vec<Action>,
    ) {
        if let Some(head) = head.as_ref().filter(|_| self.workers.states.contains_key(worker)) {
            self.set_lingering_jobs(worker, &head.lingering_jobs);
        }
        let Some(state) = self.workers.states.get_mut(worker) else { return };
        state.reads = state.reads.saturating_sub(1);
        let Some(head) = head else { return };
        self.workers.has_shared_prefetch = false;
        self.limiter.set_lingering(worker, &head.lingering_keys);
        if state.head.is_none() {
            out.push(Action::Emit(MasterEvent::WorkerJoined { worker: worker.to_owned() }));
        }
        self.has_service_changed |= state.set_head(worker, head);
    }

    /// Records the result of reading a job. `ready` is `None` if the job no longer exists or must
    /// be skipped.
    pub(crate) fn on_job_read(&mut self, job: &JobId, generation: u64, mut ready: Option<Ready>) {
        // A new master must not count the wait so far towards the job's start deadline.
        if let Some(ready) = ready.as_mut().filter(|_| self.lingering.holds_back_id(job, self.now))
        {
            ready.age = Duration::ZERO;
        }
        if let Some(Ready { head, .. }) = &ready
            && self.backlog.is_new_arrival(job, generation)
        {
            if head.has_just_failed() {
                self.on_attempt_failed(&head.scheduling.last_worker);
            } else if head.scheduling.unstarted {
                self.on_withdrawn(job);
            }
        }
        self.graph.on_job_read(&mut self.backlog, job, generation, ready, self.now);
    }

    /// Handles a new dead letter.
    pub(crate) fn on_dead_letter_read(&mut self, job: &JobId, letter: &DeadHead) {
        if letter.cause == Cause::Failed || letter.stopped {
            self.limiter.on_handler_ended(job);
        }
        if matches!(letter.cause, Cause::Failed | Cause::Deadline) {
            self.on_attempt_failed(&letter.worker);
        }
    }

    /// Counts a failed attempt against a worker.
    fn on_attempt_failed(&mut self, worker: &str) {
        if let Some(state) = self.workers.states.get_mut(worker) {
            let was_failing = state.throttle.is_failing(self.now);
            state.throttle.record_failure(self.now);
            if !was_failing && state.throttle.is_failing(self.now) {
                tracing::warn!(worker, "a worker fails most of its attempts; preferring others");
            }
        }
    }

    /// Handles the reply to an assignment. `failure` is `None` if the assignment succeeded.
    pub(crate) fn on_assign_reply(
        &mut self,
        worker: &str,
        ready: Ready,
        failure: Option<AssignFailure>,
        out: &mut Vec<Action>,
    ) {
        if let Some(state) = self.workers.states.get_mut(worker)
            && state.pending.contains_key(&ready.job)
        {
            if failure.is_none() {
                // Apache ZooKeeper before 3.6 sends the watch event after the reply. We record the
                // assignment without waiting for the event. Otherwise, the job would briefly not
                // count against the worker's capacity.
                self.on_assignment_created(worker.to_owned(), ready.job.clone(), out);
            } else {
                state.pending.remove(&ready.job);
                state.vacate(&ready.job);
            }
        }

        match &failure {
            None => {
                self.rejections = Rejections::default();
                let task = ready.head.options.needs.task();
                for limit in ready.limit.iter().chain(self.tasks.limit(task)) {
                    self.limiter.on_assigned(limit, ready.generation);
                }
            }
            Some(failure) => {
                self.limiter.cancel(
                    &ready.job,
                    ready.generation,
                    |key| failure.has_window(key),
                    self.now,
                );
            }
        }

        // Events are applied before replies, so the job may already have left the backlog or have
        // returned to it. This reply says nothing about a later generation.
        if !self.backlog.is_current(&ready.job, ready.generation) {
            return;
        }
        match failure {
            None | Some(AssignFailure::JobGone) => self.backlog.remove(&ready.job),
            Some(AssignFailure::JobChanged) => self.enqueue(ready.job),
            Some(AssignFailure::ParentMissing) => {
                out.push(Action::CreateAssignmentParent { worker: worker.to_owned() });
                self.backlog.put_back(ready);
            }
            Some(AssignFailure::WindowMissing(_)) => {
                out.push(Action::CreateWindowParent);
                // The server may also reject the parent, so do not retry in a tight loop.
                self.rejections.record(self.now);
                self.backlog.put_back(ready);
            }
            Some(
                AssignFailure::WorkerGone
                | AssignFailure::WindowExists(_)
                | AssignFailure::RolledBack,
            ) => {
                self.backlog.put_back(ready);
            }
            Some(AssignFailure::Rejected) => {
                self.rejections.record(self.now);
                let wait = REJECTION_DELAY * self.rejections.count.min(12);
                self.backlog.postpone(&ready.job, self.now + wait);
            }
        }
    }

    /// Handles an offer that has returned to the queue without being started.
    pub(crate) fn on_withdrawn(&mut self, job: &JobId) {
        self.limiter.on_withdrawn(job, self.now);
    }

    /// Schedules another try of writes whose multi was rejected because of another write.
    pub(crate) fn repeat_window_writes(&mut self, writes: &[WindowWrite]) {
        self.limiter.repeat_writes(writes, self.now);
    }

    /// Schedules another try after the server rejected a reclaim.
    pub(crate) fn on_reclaim_rejected(&mut self, worker: String, job: JobId) {
        self.reclaim_retries.insert((self.now + REJECTION_DELAY, worker, job));
    }

    /// Restores an assignment that turned out to belong to a live worker.
    pub(crate) fn restore_assignment(&mut self, worker: String, job: JobId) {
        if self.orphans.remove(&(worker.clone(), job.clone())) {
            self.record_owner(worker, job);
        }
    }

    /// Records the worker that the application chose for a job. `None` leaves the job waiting.
    pub(crate) fn on_answer(&mut self, job: &JobId, worker: Option<String>) {
        self.requests.answer(job, worker);
    }
}

#[cfg(test)]
mod tests;
