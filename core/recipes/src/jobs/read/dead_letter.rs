//! Reads dead letters, the records of jobs that failed permanently or were cancelled.

use std::future::ready;
use std::str::FromStr;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use pinfold_client::{Client, Error, Stat};

use crate::base::bulk;
use crate::base::payload::decode;
use crate::base::retry::retry_on_disconnect;
use crate::base::session::invalid_argument;
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::jobs::layout::Layout;
use crate::jobs::layout::listing::{FULL_PAGE, Listing};
use crate::jobs::model::options::TaskOptions;
use crate::jobs::read::locate::locate;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{
    CancelledRun, Cause, DeadHead, History, JobHead, JobId, LastFailure, Scheduling,
};

/// The maximum number of concurrent dead letter reads.
const MAX_IN_FLIGHT: usize = 64;

/// The number of initial versions through which a job's dead letters cycle. Each version above 0
/// costs an operation.
const LETTER_VERSIONS: i32 = 16;

const CAUSES: [Cause; 5] =
    [Cause::Failed, Cause::Vanished, Cause::Deadline, Cause::Cancelled, Cause::Unreadable];

/// The record of a job that failed permanently or was cancelled.
#[derive(Clone, Debug, PartialEq)]
pub struct DeadLetter {
    /// The ID of the job.
    pub job: JobId,
    /// The number of the last attempt, starting at 1. It is 0 if the znode was not a valid job
    /// record.
    pub attempt: u32,
    /// The ID of the worker that held the job. Empty if the job was not assigned.
    pub worker: String,
    /// The category of the failure.
    pub cause: Cause,
    /// A human-readable description of the failure.
    pub reason: String,
    /// The type of the failure, such as the class of an exception. Empty if it has none.
    pub error_type: String,
    /// The stack trace of the handler's most recent exception, truncated to 8 KiB. Empty if there
    /// is none.
    pub trace: String,
    /// The time at which the job became a dead letter, in milliseconds since the Unix epoch, or 0
    /// if unknown.
    pub ended_ms: i64,
    /// The payload that was submitted. If the znode was not a valid job record, this is its raw
    /// data.
    pub payload: Bytes,
    /// The options that the job was submitted with, or the defaults if they are unknown. Those
    /// that only concern the submission are omitted: the delay, the inputs, `key_until`, `replace`
    /// and `max_waiting`.
    pub options: TaskOptions,
}

/// A decoded dead letter and the stat of its znode.
pub(crate) struct DeadJob {
    pub(crate) job: JobId,
    pub(crate) head: DeadHead,
    pub(crate) payload: Bytes,
    pub(crate) stat: Stat,
}

impl DeadJob {
    pub(crate) fn decode(job: JobId, data: Bytes, stat: Stat) -> DeadJob {
        let (head, payload) = match decode::<DeadHead>(&data) {
            Ok(record) => record,
            // The znode was not written by the task queue.
            Err(reason) => {
                let cause = Cause::Unreadable;
                (DeadHead { reason, cause, ended_ms: stat.ctime, ..DeadHead::default() }, data)
            }
        };
        DeadJob { job, head, payload, stat }
    }

    /// Returns `true` if a client has cancelled this job itself, rather than one of its inputs.
    pub(crate) fn is_cancelled(&self) -> bool {
        self.head.is_cancelled()
    }

    /// Returns the cancelled attempt whose handler may still be running.
    pub(crate) fn cancelled_run(&self) -> Option<CancelledRun> {
        CancelledRun::of(&self.job, &self.head, self.stat.ctime)
    }

    /// Returns the job whose output the handler has returned. Returns `None` if that output was
    /// itself the fault, because it had been deleted or would have closed a cycle.
    pub(crate) fn returned_output(&self) -> Option<CompactId> {
        let is_own_fault = self.head.failed_input.is_none() && !self.is_cancelled();
        self.head.job.as_ref()?.options.links.forward().filter(|_| !is_own_fault)
    }

    /// Returns the jobs whose outcomes this job needs after a retry, in ascending order.
    pub(crate) fn needed_results(&self) -> Vec<CompactId> {
        match (self.returned_output(), &self.head.job) {
            (Some(output), _) => vec![output],
            (None, Some(job)) => job.options.links.outputs(),
            (None, None) => Vec::new(),
        }
    }

    /// Returns `true` if the job continues after a retry although `input` has failed.
    pub(crate) fn accepts_failure_of(&self, input: CompactId) -> bool {
        let outcomes = self.head.job.as_ref().map_or(&[][..], |job| job.options.links.outcomes());
        self.returned_output().is_none() && outcomes.binary_search(&input).is_ok()
    }

    /// Returns the jobs that must finish before this job can, in ascending order.
    pub(crate) fn needed_inputs(&self) -> Vec<CompactId> {
        match &self.head.job {
            Some(job) if job.scheduling.assignments == 0 => job.awaited(),
            _ => self.needed_results(),
        }
    }

    /// Returns the end of the job's delay, if it has one and has never been assigned. A retry keeps
    /// that time.
    pub(crate) fn due_ms(&self) -> Option<i64> {
        let Scheduling { assignments, not_before_ms, .. } = self.head.job.as_ref()?.scheduling;
        (assignments == 0 && not_before_ms != 0).then_some(not_before_ms)
    }

    /// Returns `true` if the header of a retry or a replay depends on the servers' time.
    pub(crate) fn needs_server_time(&self) -> bool {
        self.cancelled_run().is_some() || self.due_ms().is_some()
    }

    /// Returns the version at which the job's next dead letter starts.
    pub(crate) fn next_version(&self) -> u8 {
        (self.stat.version.wrapping_add(1) & (LETTER_VERSIONS - 1)) as u8
    }

    /// Returns the header for a replay of this job. The header records why the original job
    /// failed.
    pub(crate) fn replay_head(&self, submitted_ms: i64) -> JobHead {
        let DeadHead { cause, reason, trace, error_type, .. } = self.head.clone();
        let last = LastFailure { cause, reason, trace };
        // If the original was not a job record, its deadlines are unknown, so set none.
        let job = self.head.job.as_deref().cloned().unwrap_or_else(JobHead::without_deadlines);
        let JobHead { mut options, scheduling, unknown, .. } = job.unmarked();
        options.links = options.links.with_forward(None);
        let cancelled_run = self.cancelled_run();
        let delay_ms = cancelled_run.map_or(0, |run| run.report_delay_ms(submitted_ms));
        let not_before_ms = match delay_ms {
            0 => self.due_ms().filter(|due_ms| *due_ms > submitted_ms).unwrap_or(0),
            _ => submitted_ms.saturating_add_unsigned(delay_ms),
        };
        JobHead {
            attempt: 1,
            id: format!("replay-{:x}", self.stat.czxid),
            options,
            scheduling: Scheduling {
                assignments: 0,
                not_before_ms,
                delay_ms,
                outbox_wait_ms: 0,
                keep_apart_ms: 0,
                cancelled_run,
                ..scheduling
            },
            history: History { submitted_ms, ..History::default() }.with_failure(last, error_type),
            cancelled: None,
            unknown,
        }
    }

    pub(crate) fn into_letter(self) -> DeadLetter {
        let options = self.head.job.as_deref().map(TaskOptions::from_head).unwrap_or_default();
        let error_type = self.head.error_type().to_owned();
        let DeadJob { job, head, payload, .. } = self;
        let DeadHead { attempt, worker, cause, reason, trace, ended_ms, .. } = head;
        DeadLetter {
            job,
            attempt,
            worker,
            cause,
            reason,
            error_type,
            trace,
            ended_ms,
            payload,
            options,
        }
    }
}

impl FromStr for Cause {
    type Err = Error;

    /// Parses a name that [`Cause::as_str`] returns.
    fn from_str(name: &str) -> Result<Cause, Error> {
        CAUSES.into_iter().find(|cause| cause.as_str() == name).ok_or_else(|| {
            let names = CAUSES.map(Cause::as_str).join(", ");
            invalid_argument(format!("unknown cause {name:?}: it must be one of {names}"))
        })
    }
}

/// Returns the jobs that have a dead letter, in ascending order of job number.
pub(crate) async fn list_dead(client: &Client, layout: &Layout) -> Result<Vec<JobId>, Error> {
    Listing::ascending(layout.dead(), FULL_PAGE).collect(client).await
}

/// Reads the dead letters of `jobs` in order, and skips those that are missing or unreadable.
pub(crate) fn read_letters<'a>(
    client: &'a Client,
    layout: &'a Layout,
    jobs: Vec<JobId>,
) -> BoxStream<'a, Result<DeadLetter, Error>> {
    let reads = stream::iter(jobs).map(move |job| read_dead(client, layout, job));
    let letter = |read: Result<Option<DeadJob>, Error>| {
        let found = none_if_unreadable(read).map(Option::flatten).transpose();
        ready(found.map(|found| found.map(DeadJob::into_letter)))
    };
    reads.buffered(MAX_IN_FLIGHT).filter_map(letter).boxed()
}

pub(crate) async fn read_dead(
    client: &Client,
    layout: &Layout,
    job: JobId,
) -> Result<Option<DeadJob>, Error> {
    read_dead_estimated(client, layout, job, None).await
}

/// Reads a dead letter like [`read_dead`], for a caller that may know its approximate size.
pub(crate) async fn read_dead_estimated(
    client: &Client,
    layout: &Layout,
    job: JobId,
    bytes: Option<usize>,
) -> Result<Option<DeadJob>, Error> {
    let path = layout.dead_letter(&job);
    let read = || bulk::get_estimated(client, &path, bytes);
    let found = none_if_missing(retry_on_disconnect(client, read).await)?;
    Ok(found.map(|(data, stat)| DeadJob::decode(job, data, stat)))
}

/// Returns the dead letter of `job`, if it has one or will have one when its handler has ended.
pub(crate) async fn dead_letter(
    client: &Client,
    layout: &Layout,
    job: &JobId,
) -> Result<Option<DeadLetter>, Error> {
    if let Some(letter) = read_dead(client, layout, job.clone()).await? {
        return Ok(Some(letter.into_letter()));
    }
    let found = retry_on_disconnect(client, || locate(client, layout, job)).await;
    let letter = none_if_unreadable(found)?.flatten().and_then(|found| found.letter(job));
    Ok(letter.map(DeadJob::into_letter))
}
