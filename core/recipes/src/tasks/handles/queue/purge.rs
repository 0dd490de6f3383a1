//! Deletion of tasks in bulk.
//!
//! A purge creates no znode, so it works however full the queue or the servers are. Each task is
//! deleted in the same multi as its idempotence key and its progress report.

use std::sync::atomic::{AtomicU64, Ordering};

use futures::stream::{self, StreamExt};
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Client, Error, MultiOp};
use serde::Deserialize;

use super::{Inner, TaskQueue};
use crate::base::bulk::{self, Batcher, window};
use crate::base::payload::decode;
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{ErrorClass, after_partial_write, classify};
use crate::base::znode::{none_if_missing, parent};
use crate::tasks::layout::Layout;
use crate::tasks::layout::listing::{FULL_PAGE, Listing};
use crate::tasks::model::task::TaskState;
use crate::tasks::operations::dead_letter::delete_progress;
use crate::tasks::operations::discards::DiscardLog;
use crate::tasks::operations::receipts::receipt_deletion;
use crate::tasks::operations::retention::{Deletion, is_conflict};
use crate::tasks::operations::submission::{GuardedKey, Key};
use crate::tasks::record::TaskId;
use crate::tasks::record::needs::Needs;

/// The maximum number of tasks that are read or deleted concurrently.
const MAX_IN_FLIGHT: usize = 128;

/// Selects the tasks that [`TaskQueue::purge`] deletes.
///
/// ```
/// use pinfold_recipes::{PurgeOptions, TaskState};
///
/// let options = PurgeOptions::new().states([TaskState::Waiting, TaskState::Dead]).names(["mail"]);
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct PurgeOptions {
    states: Vec<TaskState>,
    names: Option<Vec<String>>,
    is_dry_run: bool,
}

impl Default for PurgeOptions {
    fn default() -> PurgeOptions {
        PurgeOptions { states: vec![TaskState::Waiting], names: None, is_dry_run: false }
    }
}

impl PurgeOptions {
    /// Returns the options that select all waiting tasks, including delayed ones.
    pub fn new() -> PurgeOptions {
        PurgeOptions::default()
    }

    /// Selects the tasks in these states, instead of the waiting tasks.
    pub fn states(self, states: impl IntoIterator<Item = TaskState>) -> PurgeOptions {
        PurgeOptions { states: states.into_iter().collect(), ..self }
    }

    /// Selects only the tasks with one of these names. An empty name selects unnamed tasks.
    pub fn names(self, names: impl IntoIterator<Item = impl Into<String>>) -> PurgeOptions {
        PurgeOptions { names: Some(names.into_iter().map(Into::into).collect()), ..self }
    }

    /// Sets whether the selected tasks are only counted.
    pub fn dry_run(self, is_dry_run: bool) -> PurgeOptions {
        PurgeOptions { is_dry_run, ..self }
    }
}

impl TaskQueue {
    /// Deletes the selected tasks with their idempotence keys, and returns how many were deleted.
    ///
    /// Unlike [`TaskQueue::cancel`], this leaves no dead letter, so it needs no free room. A call
    /// that waits for a deleted task fails with `NO_NODE`, and a worker that holds one loses it.
    ///
    /// A task that is submitted or changes its state during the call may be left. Pause the queue
    /// first to keep waiting tasks from being assigned. The call retries after a disconnect.
    ///
    /// # Errors
    /// Returns `NO_NODE` if the queue does not exist. Also fails if the session ends. If the server
    /// rejects a request for one task, the others are still deleted, and the first rejection is
    /// returned. The outcome is `MaybeApplied` if some tasks were deleted.
    pub async fn purge(&self, options: &PurgeOptions) -> Result<u64, Error> {
        let Inner { client, layout, discards, .. } = &*self.inner();
        let (batcher, count) = (Batcher::start(client), AtomicU64::new(0));
        let purge = Purge { client, layout, discards, options, batcher, count };
        let outcome = purge.run().await;
        let count = purge.count.into_inner();
        let has_deleted = count > 0 && !options.is_dry_run;
        outcome.map(|()| count).map_err(|error| after_partial_write(error, has_deleted))
    }
}

/// The fields that a purge needs from the header of a task, a result or a dead letter.
#[derive(Default, Deserialize)]
#[serde(default)]
struct PurgedHead {
    id: String,
    key: String,
    /// The name in a result.
    name: String,
    /// The needs of an unfinished task, which include its name.
    needs: Needs,
    progress: bool,
    /// The task in a dead letter.
    task: Option<Box<PurgedHead>>,
}

/// One call to [`TaskQueue::purge`].
struct Purge<'a> {
    client: &'a Client,
    layout: &'a Layout,
    discards: &'a DiscardLog,
    options: &'a PurgeOptions,
    batcher: Batcher,
    count: AtomicU64,
}

impl Purge<'_> {
    async fn run(&self) -> Result<(), Error> {
        let mut rejection = None;
        for parent in retry_on_disconnect(self.client, || self.parents()).await? {
            // The workers take the oldest tasks, so start at the other end.
            let mut listing = Listing::descending(parent.clone(), FULL_PAGE);
            while let Some(tasks) = listing.next_ids(self.client).await? {
                let mut deletions = stream::iter(tasks)
                    .map(|task| self.delete(format!("{parent}/{task}"), task))
                    .buffer_unordered(window(self.client, MAX_IN_FLIGHT));
                while let Some(deleted) = deletions.next().await {
                    match deleted {
                        Err(error) if classify(&error) == ErrorClass::Rejected => {
                            rejection.get_or_insert(error);
                        }
                        deleted => deleted?,
                    }
                }
            }
        }
        rejection.map_or(Ok(()), Err)
    }

    /// Returns the parent znodes of the selected states, in the order in which tasks pass them.
    async fn parents(&self) -> Result<Vec<String>, Error> {
        let (client, layout) = (self.client, self.layout);
        let is_selected = |state| self.options.states.contains(&state);
        let (synced, workers) = (client.sync(layout.root()), client.get_children(&layout.assign()));
        none_if_missing(synced.await)?;
        let Some((workers, _)) = none_if_missing(workers.await)? else {
            return Err(Error::new(NoNode, "no task queue has this root").with_path(layout.root()));
        };
        let mut parents = Vec::from_iter(is_selected(TaskState::Waiting).then(|| layout.tasks()));
        if is_selected(TaskState::Assigned) {
            parents.extend(workers.iter().map(|worker| layout.assignments(worker)));
        }
        parents.extend(is_selected(TaskState::Done).then(|| layout.results()));
        parents.extend(is_selected(TaskState::Dead).then(|| layout.dead()));
        Ok(parents)
    }

    /// Deletes and counts the task at `path`, unless it is not selected or has moved.
    async fn delete(&self, path: String, task: TaskId) -> Result<(), Error> {
        let (mut backoff, mut is_reply_lost) = (Backoff::new(), false);
        loop {
            let Some((ops, key)) =
                retry_on_disconnect(self.client, || self.ops(&path, &task)).await?
            else {
                self.count.fetch_add(u64::from(is_reply_lost), Ordering::Relaxed);
                return Ok(());
            };
            if !self.options.is_dry_run && path != self.layout.result(&task) {
                self.discards.record(self.client, self.layout, std::slice::from_ref(&task)).await?;
            }
            let len = ops.len();
            let deleted = match self.options.is_dry_run {
                true => Ok(()),
                false => self.batcher.multi(ops).await,
            };
            match deleted {
                Ok(()) => break key.into_iter().for_each(GuardedKey::applied),
                Err(error) if is_conflict(&error, len, &key) => {
                    backoff.wait().await;
                }
                Err(error) => {
                    backoff.retry_on_disconnect(self.client, error).await?;
                    is_reply_lost = true;
                }
            }
        }
        self.count.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the operations that delete the task at `path`, or `None` if it is missing or is not
    /// selected. A znode that is not a valid record counts as an unnamed task.
    async fn ops(&self, path: &str, task: &TaskId) -> Result<Option<Deletion>, Error> {
        let (client, layout) = (self.client, self.layout);
        let Some((data, stat)) = none_if_missing(bulk::get(client, path).await)? else {
            return Ok(None);
        };
        let outer = decode::<PurgedHead>(&data).map(|(head, _)| head).unwrap_or_default();
        let head = outer.task.as_deref().unwrap_or(&outer);
        let name = if head.name.is_empty() { head.needs.function() } else { &head.name };
        if self.options.names.as_ref().is_some_and(|names| names.iter().all(|it| it != name)) {
            return Ok(None);
        }
        let mut ops = vec![MultiOp::Delete { path: path.to_owned(), version: stat.version }];
        if head.progress && client.exists(&layout.progress_of(task)).await?.is_some() {
            ops.push(delete_progress(layout, task));
        }
        if parent(path) != layout.results() {
            ops.extend(receipt_deletion(client, layout, &head.id).await?);
        }
        // Guarding a key is a write, which a dry run must not make.
        let key = if self.options.is_dry_run { "" } else { &head.key };
        let key = Key::guard_own((client, layout), key, task, &head.id).await?;
        ops.extend(key.iter().flat_map(GuardedKey::deletion_ops));
        Ok(Some((ops, key)))
    }
}
