//! Counts and cancels the workflows of a queue in memory.

use super::{Agenda, MemoryQueue};
use crate::TaskId;
use crate::internal::WorkflowCounts;
use crate::tasks::model::workflow::{Demand, Workflow};
use crate::tasks::record::compact::CompactId;

impl MemoryQueue {
    /// Counts a workflow like [`crate::TaskQueue::workflow`].
    pub fn workflow(&self, task: &TaskId) -> Option<WorkflowCounts> {
        self.read_workflow(task)?.counts()
    }

    /// Cancels a workflow like [`crate::TaskQueue::cancel_workflow`].
    pub fn cancel_workflow(&mut self, agenda: &mut Agenda, task: &TaskId, reason: &str) -> bool {
        let mut has_cancelled = self.cancel(agenda, task, reason);
        let mut demand = Demand::default();
        for task in self.tasks.keys() {
            if let Some(id) = CompactId::of(task)
                && let Some((head, _)) = self.waiting_task(task)
            {
                demand.add(id, &head);
            }
        }
        let stages =
            self.read_workflow(task).map(|workflow| workflow.unneeded(&demand)).unwrap_or_default();
        for task in stages.concat() {
            has_cancelled |= self.cancel(agenda, &task.expand(), reason);
        }
        has_cancelled
    }

    fn read_workflow(&self, root: &TaskId) -> Option<Workflow> {
        let mut workflow = Workflow::new(CompactId::of(root)?);
        loop {
            let unread = workflow.take_unread();
            if unread.is_empty() {
                return Some(workflow);
            }
            for task in unread.into_iter().filter_map(|task| self.found(&task.expand())) {
                workflow.add(&task, self.standing(&task).state());
            }
        }
    }
}
