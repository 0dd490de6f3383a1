//! Lists the registered workers of a queue.

use pinfold_client::Error;
use serde::Serialize;

use super::excerpt::labels;
use super::{Inspector, child_count};
use crate::jobs::record::needs::split_tasks;
use crate::jobs::record::worker_head;

/// A registered worker.
#[derive(Debug, Serialize)]
pub struct WorkerView {
    id: String,
    /// The number of jobs that a master may assign. It is 0 if the worker is paused or draining,
    /// or claims its own jobs.
    capacity: u32,
    assigned: u64,
    #[serde(rename = "functions")]
    tasks: Vec<String>,
    abilities: Vec<String>,
    is_paused: bool,
    since_ms: i64,
}

impl Inspector<'_> {
    /// Examines up to `limit` workers after the ID `after`. Returns those that the user may read,
    /// and the position of the next page if there is one.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not list the workers.
    pub fn workers(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<WorkerView>, Option<String>), Error> {
        let (children, next) = self.page_of(&self.layout.workers(), after, limit)?;
        let views = children.into_iter().map(|(id, znode)| {
            let head = worker_head(&znode.data).unwrap_or_default();
            let (tasks, abilities) = split_tasks(&head.abilities);
            WorkerView {
                capacity: head.capacity,
                assigned: self.assigned_to(&id),
                tasks: labels(tasks),
                abilities: labels(abilities),
                is_paused: self.is_worker_paused(&id),
                since_ms: znode.stat.ctime,
                id,
            }
        });
        Ok((views.collect(), next))
    }

    /// Returns the number of a worker's assignments, or 0 if the user may not count them.
    pub(super) fn assigned_to(&self, worker: &str) -> u64 {
        child_count(self.tree.get(&self.layout.assignments(worker)).ok().flatten().as_ref())
    }

    pub(super) fn is_worker_paused(&self, worker: &str) -> bool {
        matches!(self.tree.get(&self.layout.paused_worker(worker)), Ok(Some(_)))
    }
}
