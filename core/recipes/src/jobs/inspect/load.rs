//! The workers of a queue and the jobs that they hold, for the server's metrics.

use pinfold_client::Error;

use super::{Inspector, child_count};
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::state::{Facts, Holder, Standing, classify};
use crate::jobs::model::waiting::MAX_ASSIGNMENTS_READ;
use crate::jobs::record::{JobId, worker_head};

/// The counts of a queue that need no record of a waiting job.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct QueueLoad {
    /// The number of jobs that a live worker has started.
    pub running: u64,
    /// The number of jobs that a live worker holds, but has not started.
    pub offered: u64,
    /// The number of jobs that are still assigned to a worker that has vanished.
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
    /// Reads the workers and their assignments. Beyond the first 4,096, an assignment is not read,
    /// and is taken to be running if its worker is registered.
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
            has_master: self.masters()?.candidates > 0,
            is_paused: self.has_marker(&self.layout.paused()),
            ..QueueLoad::default()
        };

        let mut budget = MAX_ASSIGNMENTS_READ as u64;
        for (worker, parent) in self.all_children(&self.layout.assign())? {
            let holder = self.holder(&worker);
            let assigned = child_count(parent.as_ref());
            match (budget.checked_sub(assigned), holder.registered) {
                (_, None) => load.orphaned += assigned,
                (None, _) => load.running += assigned,
                (Some(rest), _) => {
                    budget = rest;
                    self.count_assignments(&worker, &holder, &mut load)?;
                }
            }
        }
        Ok(load)
    }

    fn count_assignments(
        &self,
        worker: &str,
        holder: &Holder,
        load: &mut QueueLoad,
    ) -> Result<(), Error> {
        let facts = Facts { holder: Some(holder), ..Facts::default() };
        for (name, znode) in self.all_children(&self.layout.assignments(worker))? {
            let (Some(id), Some(znode)) = (JobId::parse(&name), znode) else { continue };
            let job = FoundJob::new(id, Place::Assigned, String::new(), znode.data, znode.stat);
            match classify(&job, &facts) {
                Standing::Offered => load.offered += 1,
                Standing::Orphaned { .. } => load.orphaned += 1,
                _ => load.running += 1,
            }
        }
        Ok(())
    }
}
