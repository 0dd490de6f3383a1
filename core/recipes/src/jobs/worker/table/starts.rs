//! Starts jobs, and decides when the start record is written: before the handler of an offer runs,
//! and once the handler of an ordinary assignment has run for [`RECORD_DELAY`] or holds up the
//! assignment of further large jobs.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Entry, InputState, JobTable, Stage};
use crate::base::guard::is_alive_at;
use crate::jobs::model::offers::{MAX_DOWNLOAD_BYTES, RECORD_DELAY, download_bytes};
use crate::jobs::record::JobId;
use crate::jobs::settle::settlement::HeldJob;
use crate::jobs::worker::assignment::Assignment;
use crate::jobs::worker::slots::AssignmentKey;

impl Entry {
    /// Returns the stage of a job that no longer waits for the start record.
    fn stage_after_start(&self, waiter: Option<oneshot::Sender<()>>) -> Stage {
        match (&self.inputs, waiter) {
            (InputState::Ready(_), None) => Stage::Ready,
            (InputState::Ready(_), Some(waiter)) => {
                // The caller may have stopped waiting.
                let _ = waiter.send(());
                Stage::Running
            }
            (_, waiter) => Stage::Resolving(waiter),
        }
    }

    /// Returns `true` if the handler has been called, and the start record does not show that yet.
    fn is_unrecorded(&self) -> bool {
        let is_running = matches!(self.stage, Stage::Running | Stage::Interrupted(_));
        is_running && !self.is_queued && !self.is_recorded
    }
}

impl JobTable {
    /// Returns the next job that may run. If there is none, starts waiting jobs.
    ///
    /// If the application runs one job at a time, this starts exactly one job. If it asks while
    /// `n` jobs are still running, this starts up to `n` more offers, which share one write.
    pub(crate) fn next_started(&mut self) -> Option<Assignment> {
        self.on_asked();
        if self.ready.is_empty() && self.starting.is_empty() {
            let started = self.entries.values().filter(|entry| entry.is_started());
            for _ in 0..started.take(self.waiting.len()).count().max(1) {
                let key = self.next_for_free_slot()?;
                self.start(&key.1, None);
                self.slots.start(key);
                if !self.ready.is_empty() {
                    break;
                }
            }
        }
        let (_, job) = self.ready.first()?.clone();
        let assignment = self.advance(&job, Stage::Running)?.assignment();
        self.report_downloads(&job);
        Some(assignment)
    }

    /// Starts a job that has been offered to the application. `started` is notified when the
    /// handler may run, and dropped if it must not. Without it, the job becomes ready.
    pub(crate) fn begin(
        &mut self,
        job: &JobId,
        token: Option<i64>,
        started: Option<oneshot::Sender<()>>,
    ) {
        let Some(key) = self.slot_key(job, token) else { return };
        let entry = self.entries.get(job).filter(|entry| entry.is_open(token));
        if entry.is_some_and(|entry| matches!(entry.stage, Stage::Offered)) {
            self.start(job, started);
            self.slots.start(key);
            self.report_downloads(job);
        } else {
            self.slots.free_offer(&key);
        }
    }

    /// Returns `true` if a job may run without waiting for the start record.
    ///
    /// While the servers are silent, an ordinary assignment is treated like an offer. Its start
    /// then queues behind the unanswered writes, so a slow link only slows the worker down.
    pub(super) fn may_run_first(&self, job: &JobId, now: Instant) -> bool {
        self.entries.get(job).is_some_and(|Entry { held_job, client, .. }| {
            held_job.head.is_ordinary()
                && !self.replies.are_overdue(now)
                && is_alive_at(client, now)
        })
    }

    /// Starts a job. The caller must give it a slot.
    fn start(&mut self, job: &JobId, waiter: Option<oneshot::Sender<()>>) {
        let now = Instant::now();
        if let Some(stage) = self.prepare_start(job, self.may_run_first(job, now), waiter) {
            self.advance_at(job, stage, now);
        }
    }

    /// Asks the worker loop for what a job still needs before its handler may run: its inputs, and
    /// its start record unless it `runs_first`. Returns the stage to which the job must advance.
    pub(super) fn prepare_start(
        &mut self,
        job: &JobId,
        runs_first: bool,
        waiter: Option<oneshot::Sender<()>>,
    ) -> Option<Stage> {
        let entry = self.entries.get_mut(job)?;
        if let InputState::Unread = entry.inputs {
            entry.inputs = InputState::Reading;
            self.unread.push(Arc::clone(&entry.held_job));
        }

        // If the handler runs first, `check_handlers` decides later whether it needs a record.
        self.is_watched |= runs_first;
        self.has_new_work |= !runs_first || !self.unread.is_empty();
        Some(if runs_first { entry.stage_after_start(waiter) } else { Stage::Starting(waiter) })
    }

    /// Returns `true` once after the table has found work for the worker loop.
    pub(crate) fn take_new_work(&mut self) -> bool {
        std::mem::take(&mut self.has_new_work)
    }

    pub(crate) fn is_watched(&self) -> bool {
        self.is_watched
    }

    /// Asks for the start record to be written if a handler has run for [`RECORD_DELAY`] without
    /// it, and applies the deadlines of a host. Returns the time of the next check, if any.
    pub(crate) fn check_handlers(&mut self, now: Instant) -> Option<Instant> {
        self.expire_offers(now);

        // A job whose handler has not been called keeps the checks going, but it counts from
        // `now`, so it never makes the record due.
        let is_pending = |entry: &&Entry| {
            let is_unrecorded = entry.is_started() && !entry.is_recorded && !entry.settling;
            is_unrecorded || matches!(entry.stage, Stage::Handed)
        };
        let pending = self.entries.values().filter(is_pending);
        let oldest =
            pending.map(|entry| if entry.is_unrecorded() { entry.since } else { now }).min();
        self.is_watched = oldest.is_some();

        let due_at = oldest? + RECORD_DELAY;
        if due_at <= now {
            self.request_record(now);
        }
        Some(due_at.max(now + RECORD_DELAY / 2))
    }

    /// Asks for the start record at once if the handler of `job` has just been called, and the
    /// running jobs take half of the room for downloads. The master only frees that room when it
    /// learns of their starts.
    pub(super) fn report_downloads(&mut self, job: &JobId) {
        let bytes = |entry: &Entry| download_bytes(&entry.held_job.payload);
        if self.entries.get(job).is_none_or(|entry| bytes(entry) == 0) {
            return;
        }
        let running =
            self.entries.values().filter(|entry| entry.is_unrecorded() && !entry.settling);
        if 2 * running.map(bytes).sum::<usize>() >= MAX_DOWNLOAD_BYTES {
            self.request_record(Instant::now());
        }
    }

    fn request_record(&mut self, now: Instant) {
        if !std::mem::replace(&mut self.is_record_due, true) {
            self.has_new_work = true;
            self.replies.on_sent(now);
        }
    }

    /// Returns `true` if the start record must be written.
    pub(crate) fn needs_start_record(&self) -> bool {
        self.is_record_due || !self.starting.is_empty()
    }

    /// Returns the jobs that wait for the start record, in order of assignment.
    pub(crate) fn starting(&self) -> impl Iterator<Item = &HeldJob> {
        self.starting.iter().filter_map(|(_, job)| Some(&*self.entries.get(job)?.held_job))
    }

    /// Returns the jobs whose handlers have been called before their start was recorded.
    pub(crate) fn unrecorded(&self) -> impl Iterator<Item = AssignmentKey> {
        self.entries.values().filter(|entry| entry.is_unrecorded()).map(Entry::key)
    }

    /// Returns `true` if the start of this assignment is known to be durable.
    pub(crate) fn is_recorded(&self, job: &JobId, token: i64) -> bool {
        self.entries
            .get(job)
            .is_some_and(|entry| entry.held_job.czxid == token && entry.is_recorded)
    }

    /// Notes that the start record covers `keys`, and lets those jobs run that have waited for it.
    pub(crate) fn confirm_starts(&mut self, keys: &[AssignmentKey]) {
        if std::mem::take(&mut self.is_record_due) {
            self.replies.on_answered(Instant::now());
        }
        for (token, job) in keys {
            let entry = self.entries.get_mut(job).filter(|entry| entry.held_job.czxid == *token);
            let Some(entry) = entry else { continue };
            entry.is_recorded = true;
            if let Stage::Starting(waiter) = &mut entry.stage {
                let waiter = waiter.take();
                let stage = entry.stage_after_start(waiter);
                self.advance(job, stage);
            }
        }
    }

    /// Returns the jobs whose inputs must be read. [`JobTable::on_resolved`] must follow for
    /// each, unless the job is settled.
    pub(crate) fn take_unread(&mut self) -> Vec<Arc<HeldJob>> {
        std::mem::take(&mut self.unread)
    }

    /// Stores the payload with the results of a job's inputs, and lets the job run unless it
    /// waits for the start record. Does nothing if the worker has lost the job.
    pub(crate) fn on_resolved(&mut self, held_job: &HeldJob, payload: Bytes) {
        let entry = self.entries.get_mut(&held_job.job);
        let Some(entry) = entry.filter(|entry| entry.is_open(Some(held_job.czxid))) else {
            return;
        };
        entry.inputs = InputState::Ready(Some(payload));
        if let Stage::Resolving(waiter) = &mut entry.stage {
            let waiter = waiter.take();
            let stage = entry.stage_after_start(waiter);
            self.advance(&held_job.job, stage);
        }
    }
}
