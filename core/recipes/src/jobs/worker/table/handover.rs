//! Hands jobs to a host that can block, and takes back those that it does not begin in time.
//!
//! The host receives any number of jobs, each with a deadline. It asks to admit a job just
//! before it calls the handler, and only calls it if the worker has not taken the job back.
//!
//! A host in this process admits a job under the table's lock. A supervisor applies the same rule
//! to its children itself, and only tells the table when a handler has been called.

use std::time::Duration;

use tokio::time::Instant;

use super::{Entry, InputState, JobTable, Stage};
use crate::base::guard::is_alive_at;
use crate::jobs::model::offers::{OFFER_TIMEOUT, delivery_timeout};
use crate::jobs::model::return_reason::ReturnReason;
use crate::jobs::record::JobId;
use crate::jobs::settle::settlement::HeldJob;
use crate::jobs::worker::assignment::{Assignment, WorkerEvent};
use crate::jobs::worker::slots::AssignmentKey;

/// The minimum time for the first job of a batch. A job with a tiny time limit would otherwise
/// return to the queue for ever.
const MIN_FIRST_TIMEOUT: Duration = Duration::from_millis(100);

/// The maximum number of jobs in one [`Handover::Jobs`]. The table is locked while they are
/// collected, and the host cannot begin the first of them until then.
const MAX_HANDOVER: usize = 256;

/// The next item for a host. [`HostHandle::next_handover`](crate::internal::HostHandle) returns it.
#[derive(Debug)]
pub enum Handover {
    /// One or more jobs, in order of assignment. Each must be admitted before it runs.
    Jobs(Vec<Assignment>),
    /// An event other than [`WorkerEvent::Assigned`].
    Event(WorkerEvent),
    /// Offers are waiting for the host to show that it responds. A host that hangs must not have
    /// their starts recorded.
    Probe,
}

impl Entry {
    /// Returns how long the job may wait for the host. An offer's time limits run meanwhile.
    fn handover_timeout(&self, is_first: bool) -> Duration {
        let timeout = delivery_timeout(self.held_job.head.options.timeouts);
        if self.held_job.head.is_ordinary() {
            self.held_job.head.handover_timeout(true)
        } else if is_first {
            // A host that is merely slow must still receive some jobs.
            (2 * timeout).clamp(MIN_FIRST_TIMEOUT, OFFER_TIMEOUT)
        } else {
            timeout
        }
    }
}

impl JobTable {
    /// Returns the next jobs that may run, and gives free slots to the waiting jobs.
    pub(crate) fn next_handover(&mut self) -> Option<Handover> {
        self.on_asked();
        if self.is_stalled {
            return None;
        }

        let now = Instant::now();
        let mut jobs = Vec::new();
        while jobs.len() < MAX_HANDOVER {
            if let Some(key) = self.ready.first().cloned() {
                jobs.push(self.hand_over(key, now)?);
                continue;
            }
            let Some(key) = self.next_for_free_slot() else { break };

            // A host that kept receiving jobs would never get to answer the probe.
            if self.unconfirmed.is_empty() && self.may_run_first(&key.1, now) {
                match self.prepare_start(&key.1, true, None)? {
                    Stage::Ready => jobs.push(self.hand_over(key, now)?),
                    stage => {
                        self.advance_at(&key.1, stage, now);
                        self.slots.start(key);
                    }
                }
            } else if jobs.is_empty() {
                self.offer(key.clone());
                self.unconfirmed.push(key);
                if self.unconfirmed.len() == 1 {
                    return Some(Handover::Probe);
                }
            } else {
                // The host must answer the probe after it has received the older jobs.
                break;
            }
        }
        (!jobs.is_empty()).then_some(Handover::Jobs(jobs))
    }

    /// Gives a job to the host. Its slot has a deadline until [`JobTable::admit`], so that a host
    /// that blocks loses the job.
    fn hand_over(&mut self, key: AssignmentKey, now: Instant) -> Option<Assignment> {
        let is_first = self.handed.is_empty();
        let entry = self.advance_at(&key.1, Stage::Handed, now)?;
        let job = entry.assignment();
        let deadline = now + entry.handover_timeout(is_first);
        self.handed.insert(key.clone());
        self.slots.offer(key, deadline);
        self.is_watched = true;
        Some(job)
    }

    /// Starts the offers that have waited for [`Handover::Probe`].
    pub(crate) fn on_host_response(&mut self) {
        for (token, job) in std::mem::take(&mut self.unconfirmed) {
            self.begin(&job, Some(token), None);
        }
    }

    /// Begins a job that the host has received, and returns it. Returns `None` and frees its slot
    /// if the worker has lost it or taken it back, or if one of its holds has ended.
    pub(crate) fn admit(&mut self, job: &JobId, token: i64) -> Option<&HeldJob> {
        let key = self.handed.take(&(token, job.clone()))?;
        let now = Instant::now();
        let may_run = |entry: &Entry| {
            entry.is_open(Some(token))
                && matches!(entry.stage, Stage::Handed)
                && is_alive_at(&entry.client, now)
        };
        if !self.entries.get(job).is_some_and(may_run) || !self.confirm_holds(job, token) {
            self.free_slot(job, Some(token));
            return None;
        }
        self.slots.start(key);
        self.advance_at(job, Stage::Running, now);
        self.report_downloads(job);
        Some(&self.entries.get(job)?.held_job)
    }

    /// Flags every job whose handler has not been called for return to the queue, and gives no
    /// later job a slot.
    pub(crate) fn withdraw_uncalled(&mut self) {
        for job in self.select(|entry| !matches!(entry.stage, Stage::Running)) {
            self.set_return_reason(&job, None, ReturnReason::Stopping);
            self.refuse(&job);
        }
        self.set_capacity(0);
    }

    /// Returns `true` if the host has further jobs to begin. [`JobTable::check_handlers`] is then
    /// due within a few milliseconds.
    pub(crate) fn is_host_busy(&self) -> bool {
        !self.handed.is_empty() && !self.is_stalled && self.is_watched
    }

    pub(crate) fn set_queue_room(&mut self, jobs: u32) {
        self.queue_room = jobs;
    }

    /// Returns how many jobs may wait in the host's processes. It is 0 unless jobs are short.
    pub(super) fn queue_length(&self) -> u32 {
        self.queue_room.min(self.prefetch.depth() / 2)
    }

    /// Returns `true` if a job needs neither a start record nor any input before it runs.
    pub(crate) fn runs_at_once(&self, job: &JobId) -> bool {
        let has_no_inputs = |entry: &Entry| matches!(entry.inputs, InputState::Ready(None));
        self.entries.get(job).is_some_and(has_no_inputs) && self.may_run_first(job, Instant::now())
    }

    /// Starts an offered job that another process will run, unless it would have to wait for that.
    pub(crate) fn dispatch(&mut self, Assignment { task: job, token, .. }: &Assignment) -> bool {
        let entry = self.entries.get(job).filter(|entry| entry.is_open(Some(*token)));
        if !entry.is_some_and(|entry| matches!(entry.stage, Stage::Offered))
            || !self.runs_at_once(job)
        {
            return false;
        }
        if let Some(entry) = self.advance(job, Stage::Running) {
            entry.is_queued = true;
        }
        self.slots.start((*token, job.clone()));
        self.slots.set_queued((*token, job.clone()), true);
        self.is_watched = true;
        true
    }

    /// Notes that the handler of a dispatched job has been called.
    pub(crate) fn on_called(&mut self, Assignment { task: job, token, .. }: &Assignment) {
        if let Some(entry) = self.entries.get_mut(job).filter(|entry| entry.is_open(Some(*token))) {
            entry.is_queued = false;
            entry.since = Instant::now();
            self.slots.set_queued((*token, job.clone()), false);
            self.report_downloads(job);
        }
    }
}
