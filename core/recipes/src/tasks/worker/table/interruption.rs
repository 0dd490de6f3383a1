//! Stops handlers while their assignments stay in place, so that no other attempt can start.

use std::sync::Arc;

use pinfold_client::Client;
use tokio::time::Instant;

use super::{Stage, TaskTable};
use crate::tasks::model::return_reason::ReturnReason;
use crate::tasks::operations::settlement::{HeldTask, Settlement};
use crate::tasks::record::{TaskHead, TaskId};

/// An interrupted task whose handler has returned.
pub(crate) struct StoppedTask {
    pub(crate) held_task: Arc<HeldTask>,
    /// The session in which the worker received the task.
    pub(crate) client: Client,
    pub(crate) settlement: Settlement,
}

impl TaskTable {
    /// Refuses the tasks that are not running, and interrupts the running ones for which `settle`
    /// returns a settlement. Returns the interrupted tasks with their fencing tokens.
    pub(crate) fn interrupt(
        &mut self,
        settle: impl Fn(&TaskHead) -> Option<Settlement>,
    ) -> Vec<(TaskId, i64)> {
        for task in &self.select(|entry| !matches!(entry.stage, Stage::Running)) {
            self.set_return_reason(task, None, ReturnReason::Interrupted);
            self.refuse(task);
        }

        let mut interrupted = Vec::new();
        for task in self.running_tasks() {
            if let Some(entry) = self.entries.get(&task)
                && let Some(settlement) = settle(&entry.held_task.head)
                && let Some(token) =
                    self.interrupt_task(&task, settlement, ReturnReason::Interrupted)
            {
                interrupted.push((task, token));
            }
        }
        interrupted
    }

    /// Interrupts a task whose assignment has a mark. Returns its fencing token if it was running,
    /// in which case the application must be notified.
    pub(crate) fn cancel(&mut self, task: &TaskId) -> Option<i64> {
        if !self.entries.get(task)?.is_open(None) {
            return None;
        }

        // `interrupt_task` bypasses `advance`, so a task that is not running must first leave the
        // set of its stage.
        self.refuse(task);
        // The mark takes the place of any settlement.
        self.interrupt_task(task, Settlement::Returned, ReturnReason::Cancelled)
    }

    pub(super) fn interrupt_task(
        &mut self,
        task: &TaskId,
        settlement: Settlement,
        reason: ReturnReason,
    ) -> Option<i64> {
        let entry = self.entries.get_mut(task)?;
        Arc::make_mut(&mut entry.held_task).return_reason = Some(reason);
        let before = std::mem::replace(&mut entry.stage, Stage::Interrupted(Box::new(settlement)));
        self.slots.revoke(&entry.key(), entry.held_task.head.limit_keys(), Instant::now());
        self.interrupted.insert(entry.key());
        matches!(before, Stage::Running).then_some(entry.held_task.czxid)
    }

    /// Withdraws the interruption of a task whose handler has finished its work regardless, so that
    /// the result can be settled. If the task was cancelled, its mark still overrides the result.
    pub(crate) fn resume(&mut self, task: &TaskId, token: Option<i64>) {
        if let Some(entry) = self.entries.get_mut(task)
            && matches!(entry.stage, Stage::Interrupted(_))
            && token == Some(entry.held_task.czxid)
            && self.slots.has_handler(&entry.key())
        {
            self.interrupted.remove(&entry.key());
            entry.stage = Stage::Running;
        }
    }

    pub(crate) fn has_interrupted(&self) -> bool {
        !self.interrupted.is_empty()
    }

    /// Begins to settle an interrupted task whose handler has returned, and returns it.
    pub(crate) fn take_interrupted(&mut self) -> Option<StoppedTask> {
        while let Some(key) =
            self.interrupted.iter().find(|key| !self.slots.has_handler(key)).cloned()
        {
            self.interrupted.remove(&key);
            // The task may have been revoked, and even assigned again.
            if let Some(entry) = self.entries.get_mut(&key.1).filter(|entry| entry.key() == key)
                && let Stage::Interrupted(settlement) = &entry.stage
            {
                entry.settling = true;
                self.replies.on_sent(Instant::now());
                Arc::make_mut(&mut entry.held_task).head.scheduling.unstarted = false;
                return Some(StoppedTask {
                    held_task: Arc::clone(&entry.held_task),
                    client: entry.client.clone(),
                    settlement: Settlement::clone(settlement),
                });
            }
        }
        None
    }
}
