//! The workers of a queue and the tasks that they hold, for the server's metrics.

use pinfold_client::Error;

use super::{Inspector, child_count};
use crate::tasks::record::worker_head;

/// The counts of a queue that need no task's record.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct QueueLoad {
    /// The number of tasks that are assigned to registered workers.
    pub running: u64,
    /// The number of tasks whose worker has vanished, and that no master has reclaimed yet.
    pub orphaned: u64,
    /// The number of dead letters.
    pub dead: u64,
    /// The number of registered workers.
    pub workers: usize,
    /// The sum of the capacities that the workers publish.
    pub slots: u64,
    /// Whether a master leads.
    pub has_master: bool,
    /// Whether the queue is paused.
    pub is_paused: bool,
}

impl Inspector<'_> {
    /// Reads two znodes for each worker, and no task.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read a parent znode.
    pub fn load(&self) -> Result<QueueLoad, Error> {
        let workers = self.all_children(&self.layout.workers())?;
        let heads = workers.iter().filter_map(|(_, znode)| worker_head(&znode.as_ref()?.data));
        let mut load = QueueLoad {
            dead: child_count(self.tree.get(&self.layout.dead())?.as_ref()),
            workers: workers.len(),
            slots: heads.map(|head| u64::from(head.capacity)).sum(),
            has_master: self.masters()?.0 > 0,
            is_paused: self.has_marker(&self.layout.paused()),
            ..QueueLoad::default()
        };
        for (worker, parent) in self.all_children(&self.layout.assign())? {
            match workers.binary_search_by(|(id, _)| id.cmp(&worker)) {
                Ok(_) => load.running += child_count(parent.as_ref()),
                Err(_) => load.orphaned += child_count(parent.as_ref()),
            }
        }
        Ok(load)
    }
}
