//! Keeps a task from running without the holds during which the worker provides its abilities.

use super::{Entry, Stage, TaskTable};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::tasks::model::return_reason::ReturnReason;
use crate::tasks::operations::settlement::{AttemptFailure, Settlement};
use crate::tasks::record::{Cause, DEFAULT_MAX_ATTEMPTS, TaskHead, TaskId};
use crate::tasks::worker::provisions::Provisions;

/// Returns the settlement of a task whose handler was running when its hold was lost.
pub(crate) fn loss_settlement(head: &TaskHead) -> Settlement {
    if head.options.max_attempts != Some(1) {
        return Settlement::Returned;
    }
    let reason = "stopped because its worker lost the hold for an ability that it needs, and not \
                  started again because max_attempts is 1";
    let failure = AttemptFailure::new(Cause::Vanished, reason.to_owned(), DEFAULT_MAX_ATTEMPTS);
    Settlement::Failed(failure)
}

impl TaskTable {
    pub(crate) fn provisions(&self) -> &Provisions {
        &self.provisions
    }

    pub(crate) fn provisions_mut(&mut self) -> &mut Provisions {
        &mut self.provisions
    }

    /// Flags a task whose handler has not been called for return to the queue, if the worker lacks
    /// one of its abilities. Returns `true` in that case.
    pub(super) fn refuse_if_unable(&mut self, task: &TaskId) -> bool {
        let Some(entry) = self.entries.get(task) else { return false };
        if self.provisions.meet(&entry.held_task.head.options.needs)
            || is_planted(&entry.client, Failpoint::StartWithoutHold)
        {
            return false;
        }

        // A task from `begin` is running before its handler is called.
        if matches!(entry.stage, Stage::Running) {
            self.slots.free(&entry.key());
            self.advance(task, Stage::Refused);
        }
        self.set_return_reason(task, None, ReturnReason::HoldEnded);
        self.refuse(task);
        self.provisions.request_publication();
        true
    }

    /// Checks the holds of a task directly before its handler is called. If one has ended, flags
    /// the task for return to the queue and returns `false`.
    pub(crate) fn confirm_holds(&mut self, task: &TaskId, token: i64) -> bool {
        if self.provisions.is_unused() {
            return true;
        }
        if self.find(task, Some(token)).is_none() || self.refuse_if_unable(task) {
            return false;
        }
        if let Some(entry) = self.entries.get(task) {
            let needs = &entry.held_task.head.options.needs;
            self.provisions.record_call(needs, &entry.key(), &self.slots);
        }
        true
    }

    /// Removes an ability whose hold has ended from the registration, and flags the tasks that need
    /// it and are not running for return to the queue.
    pub(crate) fn withdraw_ability(&mut self, ability: &str) {
        self.provisions.list(ability, false);
        let is_affected = |entry: &Entry| {
            !matches!(entry.stage, Stage::Running | Stage::Interrupted(_) | Stage::Refused)
                && entry.held_task.head.options.needs.abilities().any(|need| need == ability)
        };
        for task in self.select(is_affected) {
            self.refuse_if_unable(&task);
        }
    }

    /// Returns `true` if a handler that needs a provided `ability` has not returned.
    pub(crate) fn has_handlers_of(&self, ability: &str) -> bool {
        self.provisions.handlers(ability, &self.slots).next().is_some()
    }

    /// Interrupts the running tasks that need a provided `ability`, like [`TaskTable::interrupt`].
    pub(crate) fn interrupt_handlers_of(
        &mut self,
        ability: &str,
        settle: impl Fn(&TaskHead) -> Settlement,
    ) -> Vec<(TaskId, i64)> {
        let handlers: Vec<_> = self.provisions.handlers(ability, &self.slots).cloned().collect();
        let interrupt = |(token, task)| {
            let settlement = settle(&self.find(&task, Some(token))?.0.head);
            self.interrupt_task(&task, settlement, ReturnReason::HoldEnded)?;
            Some((task, token))
        };
        handlers.into_iter().filter_map(interrupt).collect()
    }

    /// Returns the settlement that replaces a handler's failure, if the task's hold has been lost.
    /// A handler can notice the loss before the worker does, for example as a rejected token.
    pub(crate) fn excuse_failure(
        &mut self,
        task: &TaskId,
        token: Option<i64>,
    ) -> Option<Settlement> {
        let head = &self.find(task, token)?.0.head;
        let settlement =
            self.provisions.has_lost(&head.options.needs).then(|| loss_settlement(head))?;
        self.set_return_reason(task, token, ReturnReason::HoldEnded);
        Some(settlement)
    }
}
