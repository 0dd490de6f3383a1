//! Reads the tasks of a workflow, and the other tasks that wait for them.

use pinfold_client::Error;

use super::{MAX_IN_FLIGHT, StateReader};
use crate::base::bulk::window;
use crate::tasks::model::task::{PLACES, TaskState};
use crate::tasks::model::workflow::{Demand, Workflow};
use crate::tasks::operations::scan::Scan;
use crate::tasks::record::compact::CompactId;

impl StateReader {
    /// Reads `root` and everything that it depends on, after all completed writes.
    pub(crate) async fn workflow(&self, root: CompactId) -> Result<Workflow, Error> {
        self.sync().await?;
        let mut workflow = Workflow::new(root);
        loop {
            let unread = workflow.take_unread();
            if unread.is_empty() {
                return Ok(workflow);
            }
            let unread = unread.into_iter().map(CompactId::expand);
            let mut scan = Scan::new(&self.client, &self.layout, &PLACES).among(unread);
            while let Some(page) = scan.next_page().await? {
                for batch in page.chunks(window(&self.client, MAX_IN_FLIGHT)) {
                    for (task, standing) in self.classify(scan.read_tasks(batch).await?).await? {
                        workflow.add(&task, standing.state());
                    }
                }
            }
            scan.finish()?;
        }
    }

    /// Reads all waiting tasks, because an input does not know its dependents.
    pub(crate) async fn demand(&self) -> Result<Demand, Error> {
        let mut demand = Demand::default();
        let mut scan = Scan::new(&self.client, &self.layout, &[TaskState::Waiting]);
        while let Some(page) = scan.next_page().await? {
            for batch in page.chunks(window(&self.client, MAX_IN_FLIGHT)) {
                for task in scan.read_tasks(batch).await? {
                    if let Some(id) = CompactId::of(&task.id) {
                        demand.add(id, &task.head);
                    }
                }
            }
        }
        scan.finish().map(|()| demand)
    }
}
