//! The record of a waiting job, as the backlog caches it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, Stat};

use crate::base::payload::decode;
use crate::jobs::model::delays::DueTime;
use crate::jobs::read::clock::now;
use crate::jobs::record::key_limit::KeyLimit;
use crate::jobs::record::{JobHead, JobId};

/// The estimated memory of a cached record without its payload, in bytes.
pub(super) const HEADER_BYTES: usize = 1_024;
/// The minimum delay before a job that a worker declined or failed is assigned or claimed again.
/// Without it, a single worker would receive that job in a tight loop, and no later one.
const REASSIGN_DELAY: Duration = Duration::from_millis(100);

/// A waiting job whose record and payload have been read.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Ready {
    pub(crate) job: JobId,
    pub(crate) generation: u64,
    pub(crate) head: Box<JobHead>,
    /// The job's limit, if the owner of the backlog enforces it. Only a master does.
    pub(crate) limit: Option<Arc<KeyLimit>>,
    /// Whether an assignment has changed `head` according to a definition of the job's task.
    pub(crate) has_inherited: bool,
    pub(crate) payload: Bytes,
    /// The number of bytes of the payload that have not been read. Such a record is never cached.
    pub(crate) omitted: usize,
    pub(crate) version: i32,
    /// The end of the job's delay, if it has one.
    pub(crate) due_time: Option<DueTime>,
    /// The remaining delay until the job is due, measured from when it was read.
    pub(crate) due_in: Duration,
    /// How overdue the job was when we read it, according to the servers' clock. This is never
    /// more than the age of the job's current znode.
    pub(crate) age: Duration,
    /// The time since the job was submitted or last became due. This is not reset when a worker
    /// returns the job to the queue.
    pub(crate) waited: Duration,
}

impl Ready {
    /// Applies [`REASSIGN_DELAY`] if a worker has just declined or failed the job.
    pub(crate) fn delay_if_returned(&mut self) {
        if !self.head.scheduling.last_worker.is_empty() {
            self.due_in = self.due_in.max(REASSIGN_DELAY);
            if let Some(due) = &mut self.due_time {
                due.wait = due.wait.max(REASSIGN_DELAY);
            }
        }
    }
}

/// Returns the estimated size of a record, in bytes.
pub(super) fn size(ready: &Ready) -> usize {
    let last = ready
        .head
        .history
        .last_failure
        .as_ref()
        .map_or(0, |last| last.reason.len() + last.trace.len());
    let metadata = ready.head.options.metadata.iter().map(|(name, value)| name.len() + value.len());
    ready.payload.len()
        + ready.omitted
        + ready.head.options.links.memory()
        + last
        + metadata.sum::<usize>()
        + HEADER_BYTES
}

/// Decodes a waiting job that has just been read. If the data is not a job record, the error
/// describes why.
pub(crate) fn decode_ready(
    client: &Client,
    job: &JobId,
    generation: u64,
    data: &Bytes,
    stat: &Stat,
) -> Result<Ready, String> {
    let (mut head, payload) = decode::<JobHead>(data)?;
    if head.history.submitted_ms == 0 {
        head.history.submitted_ms = stat.ctime;
    }

    let now = now(client);
    let span = |ms: i64| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
    let due_time = DueTime::of(&head, stat);
    let due_in = due_time.map_or(Duration::ZERO, |due| due.remaining(now));
    let due_ms = due_time.map_or(0, |due| due.at_ms);
    let age = span(now.saturating_sub(stat.ctime.max(due_ms)));
    // Measure the wait from the job's submission. This way, the waiting time is not reset when a
    // worker returns the job to the queue.
    let waited = span(now.saturating_sub(head.history.submitted_ms.max(due_ms)));

    let job = job.clone();
    let head = Box::new(head);
    let version = stat.version;
    Ok(Ready {
        job,
        generation,
        head,
        limit: None,
        has_inherited: false,
        payload,
        omitted: (stat.data_length.unsigned_abs() as usize).saturating_sub(data.len()),
        version,
        due_time,
        due_in,
        age,
        waited,
    })
}
