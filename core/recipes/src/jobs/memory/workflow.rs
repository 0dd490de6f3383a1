//! Reads and cancels the workflows of a queue in memory.

use std::collections::BTreeSet;

use super::{Agenda, MemoryQueue};
use crate::JobId;
use crate::jobs::manage::cancellation::Scope;
use crate::jobs::model::hold_up::HoldUp;
use crate::jobs::model::workflow::Workflow;
use crate::jobs::model::workflow::unneeded::Demand;
use crate::jobs::record::call_receipt::parent_of;
use crate::jobs::record::compact::CompactId;

impl MemoryQueue {
    /// Reads the workflow of a job, without the jobs that have been deleted.
    pub(crate) fn workflow(&self, job: &JobId) -> Option<Workflow> {
        Some(self.read_workflow(Workflow::new(CompactId::of(job)?), false))
    }

    /// Reads a workflow as its follower sees it, for which a deleted result still counts.
    pub(crate) fn followed_workflow(&self, root: CompactId) -> Workflow {
        self.read_workflow(Workflow::new(root), true)
    }

    /// Cancels a workflow like [`crate::TaskQueue::cancel_workflow`].
    pub fn cancel_workflow(&mut self, agenda: &mut Agenda, job: &JobId, reason: &str) -> bool {
        let scope = Scope::Workflow { may_repeat: false };
        let Some(root) = CompactId::of(job) else { return false };
        let is_cancelled = self.cancel_in(agenda, job, reason, scope);
        self.cancel_unneeded(agenda, Workflow::new(root), reason) || is_cancelled
    }

    /// Cancels the output that the handler of `job` has returned, if `job` was cancelled with its
    /// workflow.
    pub(super) fn cancel_late_output(&mut self, agenda: &mut Agenda, job: &JobId, output: &JobId) {
        if self.found(job).is_some_and(|job| job.is_cancelled_with_workflow())
            && let (Some(root), Some(letter)) = (CompactId::of(job), self.dead_job(job))
        {
            let workflow = Workflow::with_late_output(root, CompactId::of(output));
            self.cancel_unneeded(agenda, workflow, &letter.head.reason);
        }
    }

    fn cancel_unneeded(&mut self, agenda: &mut Agenda, workflow: Workflow, reason: &str) -> bool {
        let stages = self.read_workflow(workflow, false).unneeded(&self.demand());
        let mut has_cancelled = false;
        for unneeded in stages.concat() {
            let job = unneeded.job.expand();
            let may_repeat = unneeded.may_repeat(self.parts_of(&job).len());
            has_cancelled |= self.cancel_in(agenda, &job, reason, Scope::Workflow { may_repeat });
            self.closed.insert(job);
        }
        has_cancelled
    }

    fn demand(&self) -> Demand {
        let mut demand = Demand::default();
        for (job, _) in self.jobs.iter().filter(|(_, entry)| entry.is_unfinished()) {
            let (Some(id), Some(found)) = (CompactId::of(job), self.found(job)) else { continue };
            if self.waiting_job(job).is_some() {
                demand.add(id, &found.head);
            }
            if found.may_have_parts() {
                demand.add_parts(id, &found.head, &self.parts_of(job));
            }
        }
        demand
    }

    fn parts_of(&self, handler: &JobId) -> Vec<CompactId> {
        let receipts = self.receipts.range(format!("{handler}/")..);
        let own = receipts.take_while(|(name, _)| parent_of(name).as_ref() == Some(handler));
        own.filter_map(|(_, job)| CompactId::of(job)).collect()
    }

    fn read_workflow(&self, mut workflow: Workflow, counts_expired: bool) -> Workflow {
        loop {
            let unread = workflow.take_unread();
            if unread.is_empty() {
                return workflow;
            }
            for id in unread {
                if let Some(job) = self.found(&id.expand()) {
                    workflow.add(&job, self.standing(&job).state());
                } else if counts_expired
                    && id != workflow.root()
                    && self.expired.contains(&id.expand())
                {
                    workflow.add_expired(id);
                }
            }
            for handler in workflow.take_handlers() {
                workflow.set_parts(handler, self.parts_of(&handler.expand()));
            }
        }
    }

    /// Returns the job that holds up `job`, or `None` unless `job` is blocked.
    pub(crate) fn hold_up(&self, job: &JobId) -> Option<HoldUp> {
        let mut seen = BTreeSet::new();
        let mut next = self.job(job)?.blocked_by;
        let mut reached = None;
        while let Some(input) = next.filter(|input| seen.insert(*input))
            && let Some(job) = self.job(&input.expand())
        {
            next = job.blocked_by;
            reached = Some(HoldUp { job, now_ms: self.now_ms });
        }
        reached
    }
}
