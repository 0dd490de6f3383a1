//! Keeps a job from running without the holds during which the worker provides its abilities.

use super::{Entry, JobTable, Stage};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::jobs::model::return_reason::ReturnReason;
use crate::jobs::record::JobId;
use crate::jobs::settle::interruption::interruption_settlement;
use crate::jobs::settle::settlement::Settlement;
use crate::jobs::worker::provisions::Provisions;

impl JobTable {
    pub(crate) fn provisions(&self) -> &Provisions {
        &self.provisions
    }

    pub(crate) fn provisions_mut(&mut self) -> &mut Provisions {
        &mut self.provisions
    }

    /// Flags a job whose handler has not been called for return to the queue, if the worker lacks
    /// one of its abilities. Returns `true` in that case.
    pub(super) fn refuse_if_unable(&mut self, job: &JobId) -> bool {
        let Some(entry) = self.entries.get(job) else { return false };
        if self.provisions.meet(&entry.held_job.head.options.needs)
            || is_planted(&entry.client, Failpoint::StartWithoutHold)
        {
            return false;
        }

        // A job from `begin` is running before its handler is called.
        if matches!(entry.stage, Stage::Running) {
            self.slots.free(&entry.key());
            self.advance(job, Stage::Refused);
        }
        self.set_return_reason(job, None, ReturnReason::HoldEnded);
        self.refuse(job);
        self.provisions.request_publication();
        true
    }

    /// Checks the holds of a job directly before its handler is called. If one has ended, flags
    /// the job for return to the queue and returns `false`.
    pub(crate) fn confirm_holds(&mut self, job: &JobId, token: i64) -> bool {
        if self.provisions.is_unused() {
            return true;
        }
        if self.find(job, Some(token)).is_none() || self.refuse_if_unable(job) {
            return false;
        }
        if let Some(entry) = self.entries.get(job) {
            let needs = &entry.held_job.head.options.needs;
            self.provisions.record_call(needs, &entry.key(), &self.slots);
        }
        true
    }

    /// Removes an ability whose hold has ended from the registration, and flags the jobs that need
    /// it and are not running for return to the queue.
    pub(crate) fn withdraw_ability(&mut self, ability: &str) {
        self.provisions.list(ability, false);
        let is_affected = |entry: &Entry| {
            !matches!(entry.stage, Stage::Running | Stage::Interrupted(_) | Stage::Refused)
                && entry.held_job.head.options.needs.abilities().any(|need| need == ability)
        };
        for job in self.select(is_affected) {
            self.refuse_if_unable(&job);
        }
    }

    /// Returns `true` if a handler that needs a provided `ability` has not returned, or has left
    /// work running.
    pub(crate) fn has_handlers_of(&self, ability: &str) -> bool {
        self.provisions.handlers(ability, &self.slots).next().is_some()
    }

    /// Interrupts the running jobs that need a provided `ability`, like [`JobTable::interrupt`].
    pub(crate) fn interrupt_handlers_of(&mut self, ability: &str, why: &str) -> Vec<(JobId, i64)> {
        let handlers: Vec<_> = self.provisions.handlers(ability, &self.slots).cloned().collect();
        let interrupt = |(token, job)| {
            let settlement = interruption_settlement(&self.find(&job, Some(token))?.0.head, why);
            self.interrupt_job(&job, settlement, ReturnReason::HoldEnded)?;
            Some((job, token))
        };
        handlers.into_iter().filter_map(interrupt).collect()
    }

    /// Returns the settlement that replaces a handler's failure, if the job's hold has been lost.
    /// A handler can notice the loss before the worker does, for example as a rejected token.
    pub(crate) fn excuse_failure(&mut self, job: &JobId, token: Option<i64>) -> Option<Settlement> {
        let head = &self.find(job, token)?.0.head;
        let why = "the worker has lost the hold for an ability that the job needs";
        let has_lost = self.provisions.has_lost(&head.options.needs);
        let settlement = has_lost.then(|| interruption_settlement(head, why))?;
        self.set_return_reason(job, token, ReturnReason::HoldEnded);
        Some(settlement)
    }
}
