//! The calls that a binding makes for each task. They take effect at once, and have no ticket.

use bytes::Bytes;

use super::Client;
use crate::{AttemptDetails, Item};

impl Client {
    /// Like [`Client::drain`], but returns consecutive assignments together. The binding must call
    /// [`Client::admit_task`] just before each handler, and skip the tasks that it refuses.
    pub fn drain_unadmitted(&self, max: usize) -> Vec<Item> {
        self.0.inbox.drain_with_tasks(max, max)
    }

    /// Returns the details of a task if its handler may be called now.
    pub fn admit_task(&self, worker: u64, task: &str, token: i64) -> Option<AttemptDetails> {
        self.check_open().ok()?;
        self.0.inbox.liveness().record_activity();
        self.0.recipes.admit_task(worker, task, token)
    }

    /// Returns `true` if `task` is still assigned to `worker`. See [`Client::holds`] for the
    /// guarantees.
    ///
    /// `token` is the fencing token from the task's assignment event.
    pub fn holds_task(&self, worker: u64, task: &str, token: i64) -> bool {
        self.0.owner.check().is_ok() && self.0.recipes.holds_task(worker, task, token)
    }

    /// Returns the details of an assigned task, or `None` if `worker` no longer holds it.
    pub fn task_details(&self, worker: u64, task: &str, token: i64) -> Option<AttemptDetails> {
        self.0.owner.check().ok()?;
        self.0.recipes.task_details(worker, task, token)
    }

    /// Commits the result of a task, like `worker_complete` but without a reply.
    pub fn complete_task(&self, worker: u64, task: &str, token: i64, result: Bytes) {
        if self.check_open().is_ok() {
            self.0.recipes.complete_task(worker, task, token, result);
        }
    }

    /// Frees the slot of a revoked task for which the binding reports no outcome.
    pub fn free_slot(&self, worker: u64, task: &str, token: i64) {
        if self.0.owner.is_here() {
            self.0.recipes.free_slot(worker, task, token);
        }
    }

    /// Sets whether a master's `TaskAssigned` and `TaskCompleted` events are discarded. This saves
    /// two items per task if the application does not listen to them.
    pub fn mute_task_events(&self, master: u64, is_muted: bool) {
        if self.0.owner.is_here() {
            self.0.recipes.mute_job_events(master, is_muted);
        }
    }
}
