//! Reads the tasks of a workflow, and the other tasks that wait for them.

use std::collections::BTreeSet;

use pinfold_client::Error;

use super::{MAX_IN_FLIGHT, Place, StateReader};
use crate::base::bulk::window;
use crate::base::retry::retry_on_disconnect;
use crate::base::znode::none_if_missing;
use crate::tasks::layout::listing::{FULL_PAGE, Listing};
use crate::tasks::model::task::TaskState::{self, Assigned, Dead, Done, Waiting};
use crate::tasks::model::workflow::{Demand, Workflow};
use crate::tasks::record::TaskId;
use crate::tasks::record::compact::CompactId;

/// The number of searches after which a task counts as deleted. One search can miss a task that
/// returns to the queue.
const PASSES: usize = 3;

impl StateReader {
    /// Reads `root` and everything that it depends on, after all completed writes.
    pub(crate) async fn workflow(&self, root: CompactId) -> Result<Workflow, Error> {
        let sync = || self.client.sync(self.layout.root());
        none_if_missing(retry_on_disconnect(&self.client, sync).await)?;
        let mut workflow = Workflow::new(root);
        loop {
            let mut unread: BTreeSet<_> = workflow.take_unread().into_iter().collect();
            if unread.is_empty() {
                return Ok(workflow);
            }
            for state in [[Waiting, Assigned, Done, Dead]; PASSES].concat() {
                let places = self.places(&unread, state).await?;
                for batch in places.chunks(window(&self.client, MAX_IN_FLIGHT)) {
                    let found = self.read_at(batch).await?.into_iter().flatten().collect();
                    for (task, standing) in self.classify(found).await? {
                        if let Some(id) = CompactId::of(&task.id) {
                            unread.remove(&id);
                        }
                        workflow.add(&task, standing.state());
                    }
                }
            }
        }
    }

    /// Returns where `tasks` would be stored in `state`.
    async fn places(
        &self,
        tasks: &BTreeSet<CompactId>,
        state: TaskState,
    ) -> Result<Vec<(TaskId, Place)>, Error> {
        if state != Assigned || tasks.is_empty() {
            return Ok(tasks.iter().map(|task| (task.expand(), (state, String::new()))).collect());
        }
        let mut assigned = self.assignments().await?;
        assigned.retain(|(task, _)| CompactId::of(task).is_some_and(|task| tasks.contains(&task)));
        Ok(assigned)
    }

    /// Reads all waiting tasks, because an input does not know its dependents.
    pub(crate) async fn demand(&self) -> Result<Demand, Error> {
        let mut demand = Demand::default();
        let mut listing = Listing::ascending(self.layout.tasks(), FULL_PAGE);
        while let Some(page) = listing.next_ids(&self.client).await? {
            let places: Vec<_> =
                page.into_iter().map(|id| (id, (Waiting, String::new()))).collect();
            for batch in places.chunks(window(&self.client, MAX_IN_FLIGHT)) {
                for task in self.read_at(batch).await?.into_iter().flatten() {
                    if let Some(id) = CompactId::of(&task.id) {
                        demand.add(id, &task.head);
                    }
                }
            }
        }
        Ok(demand)
    }
}
