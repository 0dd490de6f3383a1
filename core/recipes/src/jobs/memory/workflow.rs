//! Counts and cancels the workflows of a queue in memory.

use super::{Agenda, MemoryQueue};
use crate::JobId;
use crate::internal::WorkflowCounts;
use crate::jobs::model::workflow::{Demand, Workflow};
use crate::jobs::record::compact::CompactId;

impl MemoryQueue {
    /// Counts a workflow like [`crate::TaskQueue::workflow`].
    pub fn workflow(&self, job: &JobId) -> Option<WorkflowCounts> {
        self.read_workflow(job)?.counts()
    }

    /// Cancels a workflow like [`crate::TaskQueue::cancel_workflow`].
    pub fn cancel_workflow(&mut self, agenda: &mut Agenda, job: &JobId, reason: &str) -> bool {
        let mut has_cancelled = self.cancel(agenda, job, reason);
        let mut demand = Demand::default();
        for job in self.jobs.keys() {
            if let Some(id) = CompactId::of(job)
                && let Some((head, _)) = self.waiting_job(job)
            {
                demand.add(id, &head);
            }
        }
        let stages =
            self.read_workflow(job).map(|workflow| workflow.unneeded(&demand)).unwrap_or_default();
        for job in stages.concat() {
            has_cancelled |= self.cancel(agenda, &job.expand(), reason);
        }
        has_cancelled
    }

    fn read_workflow(&self, root: &JobId) -> Option<Workflow> {
        let mut workflow = Workflow::new(CompactId::of(root)?);
        loop {
            let unread = workflow.take_unread();
            if unread.is_empty() {
                return Some(workflow);
            }
            for job in unread.into_iter().filter_map(|job| self.found(&job.expand())) {
                workflow.add(&job, self.standing(&job).state());
            }
        }
    }
}
