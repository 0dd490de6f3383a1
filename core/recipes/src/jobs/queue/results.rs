//! A stream of all results and dead letters in a queue. The stream does not need a separate watch
//! for each job.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use futures::stream::{FuturesUnordered, StreamExt};
use pinfold_client::{
    AddWatchMode, Client, Error, ErrorCode, EventKind, SessionState, Stat, Watch, WatchEvent,
};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::base::bulk::{self, window};
use crate::base::payload::decode;
use crate::base::retry::Backoff;
use crate::base::session::{session_ended_error, wait_for_connection};
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::jobs::layout::listing::{FULL_PAGE, Listing};
use crate::jobs::layout::{Layout, QueueNode, RecordKind};
use crate::jobs::record::{Cause, DeadHead, JobId, ResultHead};

/// The maximum number of results that are being read, or are waiting for room in the channel.
const MAX_IN_FLIGHT: usize = 64;
/// The maximum number of results in the channel to the reader.
const CHANNEL_CAPACITY: usize = 16;

/// The outcome of a finished job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobResult {
    /// The ID of the job.
    pub job: JobId,
    /// The number of the last attempt, starting at 1. It is 0 if the znode was not a valid job
    /// record.
    pub attempt: u32,
    /// The ID of the worker that held the job when it finished. Empty if the job was not
    /// assigned.
    pub worker: String,
    /// The result of the job, or the failure reason if it became a dead letter.
    pub result: Result<Bytes, String>,
}

/// Reads the result or the dead letter of a job. Returns `None` if the job has no record of that
/// kind.
pub(crate) async fn read_record(
    client: &Client,
    layout: &Layout,
    job: &JobId,
    kind: RecordKind,
) -> Result<Option<Bytes>, Error> {
    let found = none_if_missing(bulk::get(client, &kind.path(layout, job)).await)?;
    Ok(found.map(|(data, _)| data))
}

/// Decodes a result or a dead letter, and the cause if the job failed. An invalid record counts as
/// a failure.
pub(crate) fn parse_result(
    job: JobId,
    kind: RecordKind,
    data: &Bytes,
) -> (JobResult, Option<Cause>) {
    let decoded = match kind {
        RecordKind::Done => decode::<ResultHead>(data)
            .map(|(head, body)| (head.attempt, head.worker, Ok(body), None)),
        RecordKind::Dead => decode::<DeadHead>(data)
            .map(|(head, _)| (head.attempt, head.worker, Err(head.reason), Some(head.cause))),
    };
    let (attempt, worker, result, cause) =
        decoded.unwrap_or_else(|reason| (0, String::new(), Err(reason), Some(Cause::Unreadable)));
    (JobResult { job, attempt, worker, result }, cause)
}

/// A stream of a queue's results and dead letters, returned by [`crate::TaskQueue::results`]. Each
/// record appears once, so a job that fails and is then retried appears again.
///
/// The stream reads at most 80 results ahead of its reader. It misses a result that is deleted
/// before then, and logs a warning the first time that this happens.
#[derive(Debug)]
pub struct Results {
    results: mpsc::Receiver<Result<JobResult, Error>>,
    task: JoinHandle<()>,
}

impl Results {
    pub(crate) fn open(client: Client, layout: Layout) -> Results {
        let (sender, results) = mpsc::channel(CHANNEL_CAPACITY);
        let task = tokio::spawn(async move {
            let seen = BTreeSet::new();
            let todo = BTreeSet::new();
            let mut follower =
                ResultFollower { client, layout, sender, seen, todo, has_warned: false };
            if let Err(error) = follower.run().await {
                // Sending only fails if the stream has been dropped.
                drop(follower.sender.send(Err(error)).await);
            }
        });
        Results { results, task }
    }

    /// Returns the next result. Results arrive in no particular order, and the stream ends after an
    /// error.
    ///
    /// This method is cancel safe.
    pub async fn next(&mut self) -> Option<Result<JobResult, Error>> {
        self.results.recv().await
    }
}

impl Stream for Results {
    type Item = Result<JobResult, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.results.poll_recv(cx)
    }
}

impl Drop for Results {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A finished job, and the kind of its record.
type Found = (JobId, RecordKind);
type Read = (Found, Result<Option<(Bytes, Stat)>, Error>);
type Reads = FuturesUnordered<Pin<Box<dyn Future<Output = Read> + Send>>>;

struct ResultFollower {
    client: Client,
    layout: Layout,
    sender: mpsc::Sender<Result<JobResult, Error>>,
    /// The records that we have delivered or queued for delivery. We use this set to filter out
    /// duplicates, because a record can appear in a watch event and in several listings.
    seen: BTreeSet<Found>,
    /// The records that have not been read yet.
    todo: BTreeSet<Found>,
    /// Whether we have logged that a result was deleted before it was read.
    has_warned: bool,
}

impl ResultFollower {
    /// Forwards results until the receiver is dropped or the client is closed.
    async fn run(&mut self) -> Result<(), Error> {
        let mut backoff = Backoff::with_max_delay(Duration::from_millis(400));
        while let Err(error) = self.watch().await {
            backoff.retry_across_sessions(&mut self.client, error).await?;
        }
        Ok(())
    }

    async fn watch(&mut self) -> Result<(), Error> {
        let mut states = self.client.states();
        states.mark_unchanged();

        // The watches precede the listing, so that no record falls between the two.
        let mode = AddWatchMode::PersistentRecursive;
        let mut done = self.client.add_watch(&self.layout.results(), mode).await?;
        let mut dead = self.client.add_watch(&self.layout.dead(), mode).await?;
        let mut reads = Reads::new();
        self.list().await?;

        let sender = self.sender.clone();
        loop {
            while reads.len() < window(&self.client, MAX_IN_FLIGHT)
                && let Some(found) = self.todo.pop_first()
            {
                reads.push(self.read(found));
            }

            // Events are handled while the reader is slow. Otherwise they would pile up in the
            // watches, even for results that have been deleted again.
            let deliverable = async { Some((sender.reserve().await.ok()?, reads.next().await?)) };
            tokio::select! {
                Some((permit, ((job, kind), outcome))) = deliverable => match outcome {
                    Ok(Some((data, _))) => permit.send(Ok(parse_result(job, kind, &data).0)),
                    Ok(None) => self.skip(&(job, kind)),
                    Err(error) => {
                        self.todo.insert((job, kind));
                        self.requeue(reads).await;
                        return Err(error);
                    }
                },
                event = next_event(&mut done, &mut dead) => match event {
                    Some(event) => self.handle_event(event),
                    None => {
                        // Return a retryable error, so that the caller adds the watches again.
                        self.requeue(reads).await;
                        return Err(Error::protocol(ErrorCode::ConnectionLoss));
                    }
                },
                changed = states.changed() => {
                    // A persistent watch misses changes while the client is disconnected, so list
                    // the results again.
                    if changed.is_err() {
                        return Err(session_ended_error(SessionState::Closed));
                    }
                    let relisted = match wait_for_connection(&self.client).await {
                        Ok(()) => self.list().await,
                        error => error,
                    };
                    if let Err(error) = relisted {
                        self.requeue(reads).await;
                        return Err(error);
                    }
                }
                () = sender.closed() => return Ok(()),
            }
        }
    }

    /// Requeues the reads in flight after an error, so that they are retried later.
    async fn requeue(&mut self, mut reads: Reads) {
        while let Some((found, _)) = reads.next().await {
            self.todo.insert(found);
        }
    }

    async fn list(&mut self) -> Result<(), Error> {
        let list = |parent| Listing::ascending(parent, FULL_PAGE).collect(&self.client);
        let done = list(self.layout.results()).await?;
        let dead = list(self.layout.dead()).await?;
        let done = done.into_iter().map(|job| (job, RecordKind::Done));
        let dead = dead.into_iter().map(|job| (job, RecordKind::Dead));
        let listed: BTreeSet<Found> = done.chain(dead).collect();
        // Remove deleted records from `seen`. If the queue's root was deleted, job numbering
        // starts over. Stale entries would then make new jobs look like duplicates.
        self.seen.retain(|found| listed.contains(found));
        for found in listed {
            self.enqueue(found);
        }
        Ok(())
    }

    fn enqueue(&mut self, found: Found) {
        if self.seen.insert(found.clone()) {
            self.todo.insert(found);
        }
    }

    fn handle_event(&mut self, event: WatchEvent) {
        let found = match self.layout.parse_path(&event.path) {
            Some(QueueNode::Result(job)) => (job, RecordKind::Done),
            Some(QueueNode::Dead(job)) => (job, RecordKind::Dead),
            _ => return,
        };
        match event.kind {
            EventKind::Created => self.enqueue(found),
            EventKind::Deleted if self.todo.remove(&found) => self.skip(&found),
            // A deleted record cannot appear in a later listing, so stop tracking it.
            EventKind::Deleted => {
                self.seen.remove(&found);
            }
            _ => {}
        }
    }

    /// Stops tracking a record that cannot be read anymore.
    fn skip(&mut self, found @ (job, _): &Found) {
        self.seen.remove(found);
        if !std::mem::replace(&mut self.has_warned, true) {
            let root = self.layout.root();
            let advice = "read faster, or keep results for longer";
            tracing::warn!(
                task = %job,
                root,
                "the stream of results skips a missing record; {advice}"
            );
        }
    }

    fn read(&self, found: Found) -> Pin<Box<dyn Future<Output = Read> + Send>> {
        let pending = bulk::get(&self.client, &found.1.path(&self.layout, &found.0));
        Box::pin(async move { (found, none_if_unreadable(pending.await)) })
    }
}

/// Returns the next event of either watch, or `None` if one of them has ended.
async fn next_event(done: &mut Watch, dead: &mut Watch) -> Option<WatchEvent> {
    tokio::select! {
        event = done.next() => event,
        event = dead.next() => event,
    }
}
