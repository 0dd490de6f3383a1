//! The worker of each job, from its assignment until the master has seen its outcome.

use rustc_hash::FxHashMap;

use crate::jobs::record::JobId;

#[derive(Debug)]
struct Owner {
    worker: String,
    /// Whether the assignment has been deleted. Apache ZooKeeper before 3.6 can report that before
    /// it reports the job's result.
    is_former: bool,
}

#[derive(Debug, Default)]
pub(super) struct Owners(FxHashMap<JobId, Owner>);

impl Owners {
    pub(super) fn insert(&mut self, job: JobId, worker: String) {
        self.0.insert(job, Owner { worker, is_former: false });
    }

    /// Returns the worker that holds a job.
    pub(super) fn current(&self, job: &JobId) -> Option<&str> {
        self.0.get(job).filter(|owner| !owner.is_former).map(|owner| &*owner.worker)
    }

    /// Notes that a job's assignment has been deleted.
    pub(super) fn set_former(&mut self, job: &JobId) {
        if let Some(owner) = self.0.get_mut(job) {
            owner.is_former = true;
        }
    }

    /// Forgets a job, and returns its current or former worker.
    pub(super) fn remove(&mut self, job: &JobId) -> Option<String> {
        self.0.remove(job).map(|owner| owner.worker)
    }

    /// Forgets a job unless a worker still holds it.
    pub(super) fn remove_former(&mut self, job: &JobId) {
        if self.0.get(job).is_some_and(|owner| owner.is_former) {
            self.0.remove(job);
        }
    }

    /// Returns each job with its current or former worker, oldest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&JobId, &String)> {
        let mut owners: Vec<_> = self.0.iter().map(|(job, owner)| (job, &owner.worker)).collect();
        owners.sort_unstable();
        owners.into_iter()
    }
}
