//! The calls that a binding makes for each job. They take effect at once, and have no ticket.

use bytes::Bytes;

use super::Client;
use crate::{AttemptDetails, Item, Start};

impl Client {
    /// Like [`Client::drain`], but returns consecutive assignments together. The binding must call
    /// [`Client::admit_job`] just before each handler, and skip the jobs that it refuses.
    pub fn drain_unadmitted(&self, max: usize) -> Vec<Item> {
        self.0.inbox.drain_with_jobs(max, max)
    }

    /// Describes the attempt of a job if its handler may be called now.
    pub fn admit_job(&self, worker: u64, job: &str, token: i64) -> Option<Start> {
        self.check_open().ok()?;
        self.0.inbox.liveness().record_activity();
        self.0.recipes.admit_job(worker, job, token)
    }

    /// Returns `true` if `job` is still assigned to `worker`. See [`Client::holds`] for the
    /// guarantees.
    ///
    /// `token` is the fencing token from the job's assignment event.
    pub fn holds_job(&self, worker: u64, job: &str, token: i64) -> bool {
        self.0.owner.check().is_ok() && self.0.recipes.holds_job(worker, job, token)
    }

    /// Returns the details of an assigned job, or `None` if `worker` no longer holds it.
    pub fn job_details(&self, worker: u64, job: &str, token: i64) -> Option<AttemptDetails> {
        self.0.owner.check().ok()?;
        self.0.recipes.job_details(worker, job, token)
    }

    /// Commits the result of a job, like `worker_complete` but without a reply.
    pub fn complete_job(&self, worker: u64, job: &str, token: i64, result: Bytes) {
        if self.check_open().is_ok() {
            self.0.recipes.complete_job(worker, job, token, result);
        }
    }

    /// Frees the slot of a revoked job for which the binding reports no outcome.
    pub fn free_slot(&self, worker: u64, job: &str, token: i64) {
        if self.0.owner.is_here() {
            self.0.recipes.free_slot(worker, job, token);
        }
    }

    /// Sets whether a master's `TaskAssigned` and `TaskCompleted` events are discarded. This saves
    /// two items per job if the application does not listen to them.
    pub fn mute_job_events(&self, master: u64, is_muted: bool) {
        if self.0.owner.is_here() {
            self.0.recipes.mute_job_events(master, is_muted);
        }
    }
}
