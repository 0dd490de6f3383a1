//! Pausing, resuming and draining of a queue or a single worker.

use bytes::Bytes;
use pinfold_client::ErrorCode::{NoAuth, NoNode, NodeExists};
use pinfold_client::{Client, CreateMode, Error, EventKind, Watch};

use super::{QueueInner, TaskQueue};
use crate::base::bulk::read_each;
use crate::base::payload::decode;
use crate::base::registration::validate_id;
use crate::base::retry::retry_on_disconnect;
use crate::base::session::wait_for_connection;
use crate::base::turns::{Effect, switch_in_turn};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Layout;
use crate::jobs::layout::listing::Listing;
use crate::jobs::read::metrics::QueueCounts;
use crate::jobs::record::{JobId, WorkerHead};

impl TaskQueue {
    /// Pauses the queue, so that no job is assigned or claimed until it is resumed.
    ///
    /// The pause takes effect when masters and workers are notified of it, so an assignment that is
    /// in flight may still succeed. Jobs can still be submitted, assigned jobs keep running, and
    /// deadlines still apply. The pause outlives this session. The call retries after a disconnect.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects a request.
    pub async fn pause(&self) -> Result<(), Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        let path = layout.paused();
        let create = create_queue_marker(client.clone(), layout.clone(), path.clone());
        switch_in_turn(client, path, Effect::Pause, create).await
    }

    /// Resumes the queue. Does nothing if it is not paused.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::pause`].
    pub async fn resume(&self) -> Result<(), Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        let path = layout.paused();
        switch_in_turn(client, path.clone(), Effect::Resume, delete_marker(client.clone(), path))
            .await
    }

    /// Returns `true` if the queue is paused.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::pause`].
    pub async fn is_paused(&self) -> Result<bool, Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        let path = layout.paused();
        Ok(retry_on_disconnect(client, || client.exists(&path)).await?.is_some())
    }

    /// Stops assigning new jobs to a worker until [`TaskQueue::resume_worker`] is called.
    ///
    /// The pause takes effect when the worker is notified of it, and the worker keeps the jobs
    /// that it holds. The pause outlives this session, and also applies to any later worker with
    /// the same ID. If the worker's ID was generated, the pause ends with the worker.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the ID is not a valid znode name, and otherwise the same
    /// errors as [`TaskQueue::pause`].
    pub async fn pause_worker(&self, worker: &str) -> Result<(), Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        validate_id(worker)?;
        let path = layout.paused_worker(worker);
        let create = create_worker_marker(client.clone(), layout.clone(), path.clone());
        switch_in_turn(client, path, Effect::Pause, create).await
    }

    /// Allows a paused worker to receive jobs again. Does nothing if it is not paused.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::pause_worker`].
    pub async fn resume_worker(&self, worker: &str) -> Result<(), Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        validate_id(worker)?;
        let path = layout.paused_worker(worker);
        switch_in_turn(client, path.clone(), Effect::Resume, delete_marker(client.clone(), path))
            .await
    }

    /// Pauses a worker and waits until it holds no jobs or is not registered.
    ///
    /// An assignment that is in flight may still reach the worker.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::pause_worker`].
    pub async fn drain_worker(&self, worker: &str) -> Result<(), Error> {
        let inner = self.inner();
        self.pause_worker(worker).await?;
        worker_drained(&inner.client, &inner.layout, worker).await
    }

    /// Waits until the queue has no waiting or assigned jobs, then returns its counts.
    ///
    /// This does not pause the queue or block new submissions. If no worker takes a job, the call
    /// waits for as long as that job exists. It uses one watch at a time, and is cancel safe.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::pause`].
    pub async fn drain(&self) -> Result<QueueCounts, Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        drained(client, layout).await?;
        retry_on_disconnect(client, || self.counts()).await
    }
}

/// Creates the znode at `path` that pauses the queue, unless it exists.
async fn create_queue_marker(client: Client, layout: Layout, path: String) -> Result<(), Error> {
    let client = &client;
    retry_on_disconnect(client, || layout.prepare(client)).await?;
    let creator = retry_on_disconnect(client, || layout.control_creator(client)).await?;
    let create = || creator.create(client, &path, Bytes::new(), CreateMode::Persistent);
    match retry_on_disconnect(client, create).await {
        Err(error) if !error.is(NodeExists) => Err(error),
        _ => Ok(()),
    }
}

/// Creates the znode at `path` that pauses a worker, unless it exists.
async fn create_worker_marker(client: Client, layout: Layout, path: String) -> Result<(), Error> {
    let client = &client;
    let creator = retry_on_disconnect(client, || layout.control_creator(client)).await?;
    let create = |path: &str| creator.persistent_op(path.to_owned(), Bytes::new());
    // One multi creates the parent and the marker, so an ACL that denies the marker to this
    // client leaves no parent behind.
    for ops in [vec![create(&layout.paused_workers()), create(&path)], vec![create(&path)]] {
        match retry_on_disconnect(client, || client.multi(ops.clone())).await {
            Err(error) if error.is(NodeExists) || error.is(NoNode) || error.is(NoAuth) => {}
            outcome => return outcome.map(drop),
        }
    }
    // The marker exists, the queue does not, or only the default ACL admits this client.
    let creator = retry_on_disconnect(client, || layout.creator(client)).await?;
    retry_on_disconnect(client, || creator.create_path(client, &path)).await
}

/// Deletes the znode at `path`, unless it is missing.
pub(super) async fn delete_marker(client: Client, path: String) -> Result<(), Error> {
    none_if_missing(retry_on_disconnect(&client, || client.delete(&path, -1)).await).map(drop)
}

/// Waits until the worker advertises no capacity and holds no jobs, or is not registered.
async fn worker_drained(client: &Client, layout: &Layout, worker: &str) -> Result<(), Error> {
    let registration = layout.worker(worker);
    let parent = layout.assignments(worker);
    loop {
        let watched = retry_on_disconnect(client, || client.get_watch(&registration)).await;
        let Some((data, _, mut changed)) = none_if_missing(watched)? else { return Ok(()) };
        let watched = retry_on_disconnect(client, || client.get_children_watch(&parent)).await;
        let has_capacity = decode::<WorkerHead>(&data).is_ok_and(|(head, _)| head.capacity > 0);
        let event = match none_if_missing(watched)? {
            Some((jobs, _, mut moved)) if has_capacity || !jobs.is_empty() => tokio::select! {
                event = changed.next() => event,
                event = moved.next() => event,
            },
            None if has_capacity => changed.next().await,
            _ => return Ok(()),
        };
        if event.is_none() {
            wait_for_connection(client).await?;
        }
    }
}

/// Waits until the queue has no waiting or assigned jobs.
async fn drained(client: &Client, layout: &Layout) -> Result<(), Error> {
    while let Some((path, mut watch)) =
        retry_on_disconnect(client, || watch_unfinished_job(client, layout)).await?
    {
        // Watch a single job, to avoid receiving an event for every job in a large queue.
        loop {
            match watch.next().await {
                Some(event) if event.kind == EventKind::Deleted => break,
                Some(_) => {}
                None => {
                    wait_for_connection(client).await?;
                    break;
                }
            }
            let watched = retry_on_disconnect(client, || client.exists_watch(&path)).await?;
            let (Some(_), next) = watched else { break };
            watch = next;
        }
    }
    Ok(())
}

/// Finds an unfinished job, sets a watch on it, and returns its path and the watch. Returns `None`
/// if there was a moment during the call when every job had finished.
async fn watch_unfinished_job(
    client: &Client,
    layout: &Layout,
) -> Result<Option<(String, Watch)>, Error> {
    loop {
        none_if_missing(client.sync(layout.root()).await)?;
        let mut listing = Listing::descending(layout.jobs(), 64);
        let waiting = listing.next(client).await?.unwrap_or_default();
        let before = *listing.stat();
        if before.czxid == 0 {
            return Ok(None);
        }
        let mut unfinished = waiting.first().map(|job| layout.job(&job.expand()));
        if unfinished.is_none() {
            unfinished = assigned(client, layout).await?;
        }
        if let Some(path) = unfinished {
            match client.exists_watch(&path).await? {
                (Some(_), watch) => return Ok(Some((path, watch))),
                (None, _) => continue,
            }
        }
        // We could have missed a job that moved while we were listing the assignments. To rule
        // this out, we check the `pzxid` of the empty `tasks` znode. If the `pzxid` is unchanged,
        // no job has entered or left that znode.
        let after = client.exists(&layout.jobs()).await?;
        if after.is_some_and(|after| after.pzxid == before.pzxid) {
            return Ok(None);
        }
    }
}

async fn assigned(client: &Client, layout: &Layout) -> Result<Option<String>, Error> {
    let workers =
        none_if_missing(client.get_children(&layout.assign()).await)?.unwrap_or_default().0;
    let parents = workers.iter().map(|worker| layout.assignments(worker)).collect();
    let lists = read_each(client, parents, Client::get_children).await?;
    for (worker, list) in workers.iter().zip(lists) {
        if let Some(job) = newest(list.unwrap_or_default().0) {
            return Ok(Some(layout.assignment(worker, &job)));
        }
    }
    Ok(None)
}

/// Returns the newest job, which is the most likely to finish last.
fn newest(names: Vec<String>) -> Option<JobId> {
    let jobs = names.iter().filter_map(|name| JobId::parse(name));
    jobs.max_by_key(JobId::sequence)
}
