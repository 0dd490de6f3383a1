//! Stops handlers while their assignments stay in place, so that no other attempt can start.

use std::collections::BTreeMap;
use std::sync::Arc;

use pinfold_client::Client;
use tokio::time::Instant;

use super::{JobTable, Stage};
use crate::jobs::model::return_reason::ReturnReason;
use crate::jobs::record::{JobHead, JobId};
use crate::jobs::settle::interruption::{WORKER_STOPS, interruption_settlement};
use crate::jobs::settle::settlement::{HeldJob, Settlement};
use crate::jobs::worker::slots::AssignmentKey;

/// An interrupted job whose handler has returned.
pub(crate) struct StoppedJob {
    pub(crate) held_job: Arc<HeldJob>,
    /// The session in which the worker received the job.
    pub(crate) client: Client,
    pub(crate) settlement: Settlement,
}

impl JobTable {
    /// Refuses the jobs that are not running, and interrupts the running ones for which `settle`
    /// returns a settlement. Returns the interrupted jobs with their fencing tokens.
    pub(crate) fn interrupt(
        &mut self,
        settle: impl Fn(&JobHead) -> Option<Settlement>,
    ) -> Vec<(JobId, i64)> {
        for job in &self.select(|entry| !matches!(entry.stage, Stage::Running)) {
            self.set_return_reason(job, None, ReturnReason::Interrupted);
            self.refuse(job);
        }

        let mut interrupted = Vec::new();
        for job in self.running_jobs() {
            if let Some(entry) = self.entries.get(&job)
                && let Some(settlement) = settle(&entry.held_job.head)
                && let Some(token) = self.interrupt_job(&job, settlement, ReturnReason::Interrupted)
            {
                interrupted.push((job, token));
            }
        }
        interrupted
    }

    /// Interrupts a job whose assignment has a mark. Returns its fencing token if it was running,
    /// in which case the application must be notified.
    pub(crate) fn cancel(&mut self, job: &JobId) -> Option<i64> {
        if !self.entries.get(job)?.is_open(None) {
            return None;
        }

        // `interrupt_job` bypasses `advance`, so a job that is not running must first leave the
        // set of its stage.
        self.refuse(job);
        // The mark takes the place of any settlement.
        self.interrupt_job(job, Settlement::Returned, ReturnReason::Cancelled)
    }

    /// Returns `true` if [`JobTable::cancel`] has interrupted the assignment with this token.
    pub(crate) fn is_cancelled(&self, job: &JobId, token: Option<i64>) -> bool {
        self.entries.get(job).is_some_and(|entry| {
            token == Some(entry.held_job.czxid)
                && entry.held_job.return_reason == Some(ReturnReason::Cancelled)
        })
    }

    pub(super) fn interrupt_job(
        &mut self,
        job: &JobId,
        settlement: Settlement,
        reason: ReturnReason,
    ) -> Option<i64> {
        let entry = self.entries.get_mut(job)?;
        Arc::make_mut(&mut entry.held_job).return_reason = Some(reason);
        let before = std::mem::replace(&mut entry.stage, Stage::Interrupted(Box::new(settlement)));
        self.slots.revoke(&entry.key(), entry.held_job.head.limit_keys(), Instant::now());
        self.interrupted.insert(entry.key());
        matches!(before, Stage::Running).then_some(entry.held_job.czxid)
    }

    /// Withdraws the interruption of a job whose handler has finished its work regardless, so that
    /// the result can be settled. If the job was cancelled, its mark still overrides the result.
    pub(crate) fn resume(&mut self, job: &JobId, token: Option<i64>) {
        if let Some(entry) = self.entries.get_mut(job)
            && matches!(entry.stage, Stage::Interrupted(_))
            && token == Some(entry.held_job.czxid)
            && self.slots.has_handler(&entry.key())
        {
            self.interrupted.remove(&entry.key());
            entry.stage = Stage::Running;
        }
    }

    /// Lets an interrupted job return to the queue even if it has only one attempt, because its
    /// handler has given it back or has not been called.
    pub(crate) fn allow_restart(&mut self, job: &JobId, token: Option<i64>) {
        if let Some(entry) = self.entries.get_mut(job)
            && token == Some(entry.held_job.czxid)
            && let Stage::Interrupted(settlement) = &mut entry.stage
        {
            **settlement = Settlement::Returned;
        }
    }

    /// Removes all jobs that are not being settled, because the worker stops. Returns the
    /// settlement of each.
    pub(crate) fn remove_for_stop(&mut self) -> BTreeMap<AssignmentKey, Settlement> {
        let mut settlements = BTreeMap::new();
        for job in self.open_jobs() {
            let entry = &self.entries[&job];
            let settlement = match &entry.stage {
                Stage::Running => interruption_settlement(&entry.held_job.head, WORKER_STOPS),
                Stage::Interrupted(settlement) => Settlement::clone(settlement),
                _ => Settlement::Returned,
            };
            settlements.insert(entry.key(), settlement);
            self.remove(&job);
        }
        settlements
    }

    /// Records that the stopped handler of an assignment leaves work running. Returns `false` and
    /// does nothing if the end of a provided hold has stopped the handler.
    pub(crate) fn add_left_work(&mut self, key: AssignmentKey) -> bool {
        let entry = self.entries.get(&key.1).filter(|entry| entry.held_job.czxid == key.0);
        let held_job = entry.map(|entry| &entry.held_job);
        if held_job.is_some_and(|job| job.return_reason == Some(ReturnReason::HoldEnded)) {
            return false;
        }
        let limit_keys = held_job.map(|job| job.head.limit_keys());
        let limit_keys = limit_keys.or_else(|| self.slots.limit_keys(&key).cloned());
        self.slots.left_work.add(key, limit_keys.unwrap_or_default(), Instant::now());
        true
    }

    pub(crate) fn has_interrupted(&self) -> bool {
        !self.interrupted.is_empty()
    }

    /// Begins to settle an interrupted job whose handler has returned, and returns it.
    pub(crate) fn take_interrupted(&mut self) -> Option<StoppedJob> {
        while let Some(key) =
            self.interrupted.iter().find(|key| !self.slots.has_handler(key)).cloned()
        {
            self.interrupted.remove(&key);
            // The job may have been revoked, and even assigned again.
            if let Some(entry) = self.entries.get_mut(&key.1).filter(|entry| entry.key() == key)
                && let Stage::Interrupted(settlement) = &entry.stage
            {
                entry.settling = true;
                self.replies.on_sent(Instant::now());
                Arc::make_mut(&mut entry.held_job).head.scheduling.unstarted = false;
                return Some(StoppedJob {
                    held_job: Arc::clone(&entry.held_job),
                    client: entry.client.clone(),
                    settlement: Settlement::clone(settlement),
                });
            }
        }
        None
    }
}
