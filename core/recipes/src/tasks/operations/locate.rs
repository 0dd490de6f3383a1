//! Finds the current location of a task, waits for it to finish, and finds the reason why an
//! assignment was revoked.
//!
//! The search visits the locations in the order in which tasks move through them.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Client, Error, EventKind, Stat};
use tokio::sync::Semaphore;

use crate::base::bulk::{self, window};
use crate::base::payload::decode;
use crate::base::retry::Backoff;
use crate::base::session::{wait_for_connection, wait_for_watch};
use crate::base::znode::none_if_missing;
use crate::tasks::layout::{Layout, RecordKind};
use crate::tasks::model::task::{FoundTask, TaskState};
use crate::tasks::record::starts::StartRecord;
use crate::tasks::record::{Cause, DeadHead, TaskHead, TaskId};

/// How many times we repeat a search that does not find the task. A search can miss a task that
/// moves between znodes at the same time.
const SEARCH_RETRIES: u32 = 2;

/// The maximum number of workers whose assignments are read concurrently.
const MAX_IN_FLIGHT: usize = 64;

/// How long a caller waits for a task before we check that the task exists. Most tasks finish
/// sooner and need no check.
const EXISTENCE_CHECK_DELAY: Duration = Duration::from_secs(1);

/// Waits until a task has finished, and returns whether it has a result or a dead letter. That
/// record may already have been deleted again when this function returns. Its data is returned too
/// if the server has sent it with the event.
///
/// # Errors
/// Returns `NO_NODE` if the task does not exist or disappears. Also fails if the connection is lost
/// during a request, the session ends or the server rejects a request.
pub(crate) async fn wait_until_finished(
    client: &Client,
    layout: &Layout,
    task: &TaskId,
    searches: &Semaphore,
) -> Result<(RecordKind, Option<Bytes>), Error> {
    let (done, dead) = (layout.result(task), layout.dead_letter(task));
    loop {
        let watches = (client.exists_watch_with_data(&done), client.exists_watch(&dead));
        let ((done, mut done_watch), (dead, mut dead_watch)) = (watches.0.await?, watches.1.await?);
        if let Some(kind) = done.and(Some(RecordKind::Done)).or(dead.and(Some(RecordKind::Dead))) {
            return Ok((kind, None));
        }
        let (event, kind) = tokio::select! {
            biased;
            event = done_watch.next_with_data() => (event, RecordKind::Done),
            event = dead_watch.next_with_data() => (event, RecordKind::Dead),
            Err(error) = fail_when_missing(client, layout, task, searches) => return Err(error),
        };
        match event {
            Some((event, node)) if event.kind == EventKind::Created => {
                return Ok((kind, node.map(|(data, _)| data)));
            }
            Some(_) => {}
            None => wait_for_connection(client).await?,
        }
    }
}

/// Follows a task from znode to znode, and returns `NO_NODE` once it does not exist.
///
/// A task can disappear without an event for its result. The queue may be deleted, or the result
/// may be created and deleted while the client is disconnected. In both cases, the watch on the
/// task's last known znode fires.
///
/// There can be thousands of waiting callers, so the `searches` semaphore allows only one search at
/// a time.
async fn fail_when_missing(
    client: &Client,
    layout: &Layout,
    task: &TaskId,
    searches: &Semaphore,
) -> Result<Infallible, Error> {
    let mut was_found = false;
    loop {
        tokio::time::sleep(EXISTENCE_CHECK_DELAY).await;
        let permit = searches.acquire().await;
        let found = locate(client, layout, task).await?;
        drop(permit);
        let path = match &found {
            Some(Location::Waiting(..)) => layout.task(task),
            Some(Location::Assigned { worker, .. }) => layout.assignment(worker, task),
            Some(Location::Done(..)) => layout.result(task),
            Some(Location::Dead(..)) => layout.dead_letter(task),
            // A search can miss a task that keeps moving, so confirm that it has disappeared.
            None if std::mem::take(&mut was_found) => continue,
            None => {
                let message = format!("task {task} does not exist or was forgotten");
                return Err(Error::new(NoNode, message).with_path(layout.task(task)));
            }
        };
        drop(found);
        was_found = true;
        if let (Some(_), watch) = client.exists_watch(&path).await? {
            wait_for_watch(client, watch).await?;
        }
    }
}

/// The location of a task, with the data and stat of its znode.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Location {
    Waiting(Bytes, Stat),
    Assigned { worker: String, data: Bytes, stat: Stat },
    Done(Bytes, Stat),
    Dead(Bytes, Stat),
}

impl Location {
    /// Decodes the record of the task `id`.
    pub(crate) fn decode(self, id: TaskId) -> FoundTask {
        let (place, worker, data, stat) = match self {
            Location::Waiting(data, stat) => (TaskState::Waiting, String::new(), data, stat),
            Location::Assigned { worker, data, stat } => (TaskState::Assigned, worker, data, stat),
            Location::Done(data, stat) => (TaskState::Done, String::new(), data, stat),
            Location::Dead(data, stat) => (TaskState::Dead, String::new(), data, stat),
        };
        FoundTask::new(id, place, worker, data, stat)
    }
}

impl StartRecord {
    /// Reads a worker's start record and the version of its znode. The record is empty if the
    /// worker has not written one. The request is sent before this function returns.
    pub(crate) fn read(
        client: &Client,
        layout: &Layout,
        worker: &str,
    ) -> impl Future<Output = Result<(StartRecord, i32), Error>> + Send + use<> {
        let pending = client.get(&layout.assignments(worker));
        async move {
            let Some((data, stat)) = none_if_missing(pending.await)? else {
                return Ok((StartRecord::default(), 0));
            };
            Ok((StartRecord::decode(&data, &stat), stat.version))
        }
    }
}

/// Returns the location of a task. Returns `None` if the task was never submitted, or if its result
/// or dead letter has been deleted.
///
/// The search observes all writes that other sessions completed before the call.
///
/// # Errors
/// Returns an error if a read fails.
pub(crate) async fn locate(
    client: &Client,
    layout: &Layout,
    task: &TaskId,
) -> Result<Option<Location>, Error> {
    let mut backoff = Backoff::new();
    for _ in 0..SEARCH_RETRIES {
        let found = search_once(client, layout, task).await?;
        if found.is_some() {
            return Ok(found);
        }
        backoff.wait().await;
    }
    search_once(client, layout, task).await
}

async fn search_once(
    client: &Client,
    layout: &Layout,
    task: &TaskId,
) -> Result<Option<Location>, Error> {
    // These requests are pipelined. The server answers them in order, so the reads follow the
    // `sync`.
    let synced = client.sync(layout.root());
    let waiting = client.get(&layout.task(task));
    let parents = client.get_children(&layout.assign());
    let outcomes = (client.get(&layout.result(task)), client.get(&layout.dead_letter(task)));
    match synced.await {
        // A missing root only means that the queue has no tasks.
        Err(error) if !error.is(NoNode) => return Err(error),
        _ => {}
    }
    if let Some((data, stat)) = none_if_missing(waiting.await)? {
        return Ok(Some(Location::Waiting(data, stat)));
    }
    let parents = none_if_missing(parents.await)?.unwrap_or_default().0;
    if let Some((data, stat)) = none_if_missing(outcomes.0.await)? {
        return Ok(Some(Location::Done(data, stat)));
    }
    if let Some((data, stat)) = none_if_missing(outcomes.1.await)? {
        return Ok(Some(Location::Dead(data, stat)));
    }
    for parents in parents.chunks(window(client, MAX_IN_FLIGHT)) {
        let reads = parents.iter().map(|worker| async move {
            let read = client.get(&layout.assignment(worker, task)).await;
            Ok((worker, none_if_missing(read)?))
        });
        for read in join_all(reads).await {
            if let (worker, Some((data, stat))) = read? {
                return Ok(Some(Location::Assigned { worker: worker.clone(), data, stat }));
            }
        }
    }
    Ok(None)
}

/// Finds out why a task was revoked, and returns the cause and the reason.
///
/// This function starts its requests immediately, without waiting for the future to be polled. It
/// looks for the reason in the task's dead letter and in its record in the queue. If neither has a
/// reason, the task has already been reassigned, and we report `Vanished` as the cause.
pub(crate) fn revocation_reason(
    client: &Client,
    layout: &Layout,
    task: &TaskId,
) -> impl Future<Output = (Cause, String)> + Send + use<> {
    let dead = bulk::get(client, &layout.dead_letter(task));
    let waiting = bulk::get(client, &layout.task(task));
    async move {
        if let Ok((data, _)) = dead.await
            && let Ok((head, _)) = decode::<DeadHead>(&data)
        {
            return (head.cause, head.reason);
        }
        if let Ok((data, _)) = waiting.await
            && let Ok((head, _)) = decode::<TaskHead>(&data)
            && let Some(last) = head.history.last
        {
            return (last.cause, last.reason);
        }
        (Cause::Vanished, "the task is no longer assigned to this worker".to_owned())
    }
}
