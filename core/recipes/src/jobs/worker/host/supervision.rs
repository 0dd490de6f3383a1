//! The calls that a worker needs if its handlers run in processes that it supervises.

use std::sync::atomic::Ordering;
use std::time::Duration;

use pinfold_client::{Error, SessionState};
use tokio::time::Instant;

use super::HostHandle;
use crate::base::guard::{deadline, is_alive, safety_margin};
use crate::base::session::has_ended;
use crate::jobs::model::return_reason::ReturnReason;
use crate::jobs::record::{Cause, DEFAULT_MAX_ATTEMPTS, ExclusiveSlots, JobHead};
use crate::jobs::settle::interruption::interruption_settlement;
use crate::jobs::settle::job_log;
use crate::jobs::settle::settlement::{AttemptFailure, Settlement};
use crate::jobs::worker::assignment::{Assignment, JobRef};
use crate::jobs::worker::table::JobTable;

/// The conditions under which one attempt of a job runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AttemptTerms {
    /// How long the attempt may run, or `None` if the job has no `start_to_close_ms`.
    pub time_limit: Option<Duration>,
    /// How long the attempt may run without a progress report, or `None` if there is no limit.
    pub heartbeat: Option<Duration>,
    /// Whether the job becomes a dead letter if the worker fails this attempt.
    pub is_last: bool,
    /// Whether the job has only one attempt, so that its handler must not be called again.
    pub runs_once: bool,
    /// Whether the handler may continue after [`HostHandle::handler_deadline`].
    pub may_run_through_outage: bool,
    /// Whether the job may have crashed or blocked a process in an earlier run.
    pub is_suspect: bool,
    /// Whether the attempt must not share a process with other jobs.
    pub needs_own_process: bool,
    /// Whether the job has a `max_running` limit. Settling such a job lets the next job of its
    /// key start, so its handler must have stopped by then.
    pub has_running_limit: bool,
    /// Whether [`HostHandle::dispatch`] can start the job at the moment.
    pub runs_at_once: bool,
    /// How long the job may wait for its handler in a slot of its own.
    pub handover_timeout: Duration,
    /// How long the job was due before this assignment.
    pub waited: Duration,
}

impl AttemptTerms {
    /// Returns the terms of a job's current attempt, or `None` if `table` does not hold it.
    fn find(table: &JobTable, held: &impl JobRef) -> Option<AttemptTerms> {
        let (held_job, _) = table.find(held.job(), held.token())?;
        Some(AttemptTerms::of(&held_job.head, table.runs_at_once(held.job())))
    }

    fn of(head: &JobHead, runs_at_once: bool) -> AttemptTerms {
        let is_last = head.is_last_attempt();
        let is_suspect = head.is_suspect();
        let limit = head.options.key_limit.as_ref();
        let duration = |ms| (ms > 0).then(|| Duration::from_millis(ms));
        let waited_ms = head
            .history
            .started_ms
            .saturating_sub(head.history.submitted_ms.max(head.history.due_ms));
        AttemptTerms {
            time_limit: duration(head.options.timeouts.start_to_close_ms),
            heartbeat: duration(head.options.timeouts.heartbeat_ms),
            is_last,
            runs_once: head.runs_once(),
            may_run_through_outage: head.may_run_through_outage(),
            is_suspect,
            needs_own_process: head.needs_own_process(),
            has_running_limit: limit.as_ref().is_some_and(|limit| limit.max_running > 0),
            runs_at_once,
            handover_timeout: head.handover_timeout(runs_at_once),
            waited: Duration::from_millis(u64::try_from(waited_ms).unwrap_or(0)),
        }
    }
}

impl HostHandle {
    /// Changes the number of jobs that the worker holds at once. With 0, it receives no jobs.
    ///
    /// The worker keeps the jobs that the application has received. If the master assigns more
    /// than the new capacity before it learns of the change, the worker returns them to the queue.
    pub fn set_capacity(&self, capacity: u32) {
        self.held_jobs.update(|table| table.set_capacity(capacity));
    }

    /// Limits how many of the worker's jobs may need a process of their own. Those are the jobs
    /// of `tasks`, and the attempts with [`AttemptTerms::needs_own_process`].
    pub fn set_exclusive_capacity<'a>(
        &self,
        capacity: u32,
        tasks: impl Iterator<Item = &'a String>,
    ) {
        let slots = ExclusiveSlots { capacity, tasks: tasks.cloned().collect() };
        self.held_jobs.exclusive.send_replace(Some(slots));
        self.held_jobs.usable.send_modify(|_| {});
    }

    /// Declares that the application runs each suspect ([`AttemptTerms::is_suspect`]) in a process
    /// of its own. The master then assigns suspects to this worker like any other job, instead of
    /// draining the worker for each of them. It also leaves the application time to enforce
    /// [`AttemptTerms::time_limit`] and [`AttemptTerms::heartbeat`] itself.
    pub fn isolate_suspects(&self) {
        self.held_jobs.isolates.store(true, Ordering::Relaxed);
        // This makes the worker publish its registration again.
        self.held_jobs.usable.send_modify(|_| {});
    }

    /// Makes the worker keep its jobs for as long as the servers keep its session. The worker
    /// needs a client of its own, whose calls then wait for an outage of any length.
    ///
    /// When no server has responded for almost a session timeout, the worker reports its running
    /// jobs as revoked, except those with [`AttemptTerms::may_run_through_outage`]. If the session
    /// survives, each revoked job returns to the queue without using an attempt, once its slot is
    /// free. A job with [`AttemptTerms::runs_once`] fails instead.
    ///
    /// The worker also keeps the assignment of a cancelled job until its slot is free. After
    /// [`HostHandle::isolate_suspects`], no master takes a job back because of a time limit.
    pub fn outlast_outages(&self) {
        self.held_jobs.outlasts_outages.store(true, Ordering::Relaxed);
        self.current.borrow().outlast_outages();
        self.held_jobs.usable.send_modify(|_| {});
    }

    /// Reports all running jobs as revoked, and returns each to the queue once its slot is free.
    /// A job with [`AttemptTerms::runs_once`] fails instead. Returns `false` if no job is running,
    /// or if [`HostHandle::outlast_outages`] was not called.
    ///
    /// As in an outage, the worker still accepts the result or the release of such a job. For a
    /// handler that has merely stopped, the caller must call [`HostHandle::settle_stopped`].
    pub fn interrupt_handlers(&self, reason: &str) -> bool {
        let settle = |head: &JobHead| Some(interruption_settlement(head, reason));
        self.held_jobs.outlasts_outages.load(Ordering::Relaxed)
            && self.held_jobs.interrupt(&self.events, reason, settle) > 0
    }

    /// Returns the time by which handlers must be dead unless a server responds. It is halfway
    /// between the revocation of their jobs and the earliest expiry of the session.
    pub fn handler_deadline(&self) -> Instant {
        let client = self.current.borrow();
        deadline(&client) + safety_margin(client.session_timeout()) / 2
    }

    /// Returns `true` if the servers have been silent for so long that the session may expire.
    pub fn is_in_outage(&self) -> bool {
        let client = self.current.borrow();
        !is_alive(&client) && !has_ended(client.state())
    }

    /// Returns `true` if the worker's session is connected to a server that accepts writes.
    pub fn is_connected(&self) -> bool {
        self.current.borrow().state() == SessionState::Connected
    }

    /// Returns the terms of a job's current attempt, or `None` if the worker does not hold it.
    pub fn terms(&self, held: &impl JobRef) -> Option<AttemptTerms> {
        self.held_jobs.read(|table| AttemptTerms::find(table, held))
    }

    /// Returns all further offers that have a slot now, each with its [`HostHandle::terms`].
    ///
    /// Call this directly after [`HostHandle::next_offer`] has returned an offer. No other event is
    /// waiting then, so these offers overtake none.
    pub fn take_offers(&self) -> Vec<(Assignment, Option<AttemptTerms>)> {
        self.held_jobs.apply(|table| {
            let mut offers = Vec::new();
            while let Some(offer) = table.next_offer() {
                let terms = AttemptTerms::find(table, &offer);
                offers.push((offer, terms));
            }
            offers
        })
    }

    /// Sets how many jobs can wait in the application's processes beyond the capacity. While jobs
    /// are short, the worker then offers up to that many more with [`AttemptTerms::runs_at_once`].
    pub fn set_queue_room(&self, jobs: u32) {
        self.held_jobs.update(|table| table.set_queue_room(jobs));
    }

    /// Starts an offer like [`HostHandle::begin`], for a process that calls its handler later.
    /// Returns `false` and does nothing unless the job has [`AttemptTerms::runs_at_once`].
    ///
    /// The caller must report the call with [`HostHandle::confirm_call`], or release the job.
    pub fn dispatch(&self, offer: &Assignment) -> bool {
        self.held_jobs.apply(|table| table.dispatch(offer))
    }

    /// Reports that the handler of a job has been called. Its start is recorded if it runs on.
    pub fn confirm_call(&self, job: &Assignment) {
        self.held_jobs.apply(|table| table.on_called(job));
        job_log::started(&job.task, &self.id, "a process has called its handler");
    }

    /// Flags a job as one that may have crashed or blocked the process of its handler.
    ///
    /// The flag is stored when the job is released or failed. From then on,
    /// [`AttemptTerms::is_suspect`] is `true` on every worker.
    pub fn suspect(&self, held: &impl JobRef) {
        self.held_jobs.update(|table| table.set_alone(held.job(), held.token()));
    }

    /// Fails the current attempt with [`Cause::Deadline`], because its handler has exceeded
    /// [`AttemptTerms::time_limit`]. If the handler did not stop when it was asked to, call
    /// [`HostHandle::suspect`] first.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Worker::fail`].
    pub async fn time_out(&self, held: &impl JobRef, reason: String) -> Result<(), Error> {
        self.time_out_at(held, reason, String::new()).await
    }

    /// Fails the attempt like [`HostHandle::time_out`], and stores the handler's stack.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Worker::fail`].
    pub async fn time_out_at(
        &self,
        held: &impl JobRef,
        reason: String,
        trace: String,
    ) -> Result<(), Error> {
        let failure = AttemptFailure::new(Cause::Deadline, reason, DEFAULT_MAX_ATTEMPTS);
        self.settle(
            held,
            Settlement::Failed(AttemptFailure { trace, is_supervised: true, ..failure }),
        )
        .await
    }
}

/// Notes why the caller is about to release a job or to free its slot.
pub fn set_return_reason(host: &HostHandle, job: &Assignment, reason: ReturnReason) {
    host.held_jobs.apply(|table| table.set_return_reason(&job.task, Some(job.token), reason));
}
