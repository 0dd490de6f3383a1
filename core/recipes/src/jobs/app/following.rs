//! The state of one loop over the counts of a workflow.

use pinfold_client::{Error, ErrorCode};

use super::store::{JobStore, stalled};
use crate::jobs::model::workflow::{Workflow, WorkflowCounts};
use crate::jobs::queue::follow::WorkflowFollower;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;

/// The state of one loop over a workflow's counts: its follower, and the last counts.
#[derive(Default)]
pub(super) struct Following {
    follower: Option<Box<WorkflowFollower>>,
    last: Option<WorkflowCounts>,
    has_root_finished: bool,
}

impl Following {
    /// Waits for counts that differ from the last ones. Returns `None` once those have included the
    /// end of `root`.
    pub(super) async fn next(
        &mut self,
        store: &mut JobStore<'_>,
        root: &JobId,
    ) -> Result<Option<WorkflowCounts>, Error> {
        let missing = || Error::protocol(ErrorCode::NoNode);
        let id = CompactId::of(root).ok_or_else(missing)?;
        let summary = |workflow: &Workflow| (workflow.counts(), workflow.has_root_finished());
        while !self.has_root_finished {
            let (counts, has_root_finished) = match store {
                JobStore::Servers(queue) => {
                    let start = || Box::new(WorkflowFollower::new(queue, id));
                    summary(self.follower.get_or_insert_with(start).next().await?)
                }
                JobStore::Memory(queue, _) => summary(&queue.followed_workflow(id)),
            };
            let counts = counts.ok_or_else(missing)?;
            self.has_root_finished = has_root_finished;
            if has_root_finished {
                self.follower = None;
            }

            if self.last.replace(counts.clone()).as_ref() != Some(&counts) {
                return Ok(Some(counts));
            }
            if let JobStore::Memory(queue, _) = store
                && !has_root_finished
            {
                return Err(stalled(queue, root));
            }
        }
        Ok(None)
    }
}

impl std::fmt::Debug for Following {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Following").field("last", &self.last).finish_non_exhaustive()
    }
}
