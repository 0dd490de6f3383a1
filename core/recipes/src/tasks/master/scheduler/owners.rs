//! The worker of each task, from its assignment until the master has seen its outcome.

use rustc_hash::FxHashMap;

use crate::tasks::record::TaskId;

#[derive(Debug)]
struct Owner {
    worker: String,
    /// Whether the assignment has been deleted. Apache ZooKeeper before 3.6 can report that before
    /// it reports the task's result.
    is_former: bool,
}

#[derive(Debug, Default)]
pub(super) struct Owners(FxHashMap<TaskId, Owner>);

impl Owners {
    pub(super) fn insert(&mut self, task: TaskId, worker: String) {
        self.0.insert(task, Owner { worker, is_former: false });
    }

    /// Returns the worker that holds a task.
    pub(super) fn current(&self, task: &TaskId) -> Option<&str> {
        self.0.get(task).filter(|owner| !owner.is_former).map(|owner| &*owner.worker)
    }

    /// Notes that a task's assignment has been deleted.
    pub(super) fn set_former(&mut self, task: &TaskId) {
        if let Some(owner) = self.0.get_mut(task) {
            owner.is_former = true;
        }
    }

    /// Forgets a task, and returns its current or former worker.
    pub(super) fn remove(&mut self, task: &TaskId) -> Option<String> {
        self.0.remove(task).map(|owner| owner.worker)
    }

    /// Forgets a task unless a worker still holds it.
    pub(super) fn remove_former(&mut self, task: &TaskId) {
        if self.0.get(task).is_some_and(|owner| owner.is_former) {
            self.0.remove(task);
        }
    }

    /// Returns each task with its current or former worker, oldest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&TaskId, &String)> {
        let mut owners: Vec<_> = self.0.iter().map(|(task, owner)| (task, &owner.worker)).collect();
        owners.sort_unstable();
        owners.into_iter()
    }
}
