//! Finds a job and describes it, in whichever state it is.

pub(super) mod related;

use bytes::Bytes;
use pinfold_client::{Error, ErrorCode};
use serde::Serialize;

use self::related::Relations;
use super::Inspector;
use super::excerpt::{Excerpt, FULL, label, labels, shorten};
use super::state::{WaitContext, WaitView};
use crate::base::payload::decode;
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::state::JobState;
use crate::jobs::record::metadata::{MAX_METADATA, Metadata};
use crate::jobs::record::{Cause, JobId, ProgressHead, UNLIMITED_ATTEMPTS};

/// How often the locations of a job are searched while the queue keeps changing.
const MAX_SEARCHES: usize = 100;

/// A job in a list. Times are in milliseconds since the Unix epoch, or 0 if unknown.
#[derive(Debug, Serialize)]
pub(super) struct JobRow {
    id: String,
    /// The kind of record.
    state: &'static str,
    job_state: JobState,
    #[serde(rename = "function")]
    task: String,
    key: String,
    attempt: u32,
    max_attempts: Option<u32>,
    /// The priority, which a result does not keep.
    priority: Option<i32>,
    worker: String,
    submitted_ms: i64,
    due_ms: Option<i64>,
    started_ms: i64,
    ended_ms: Option<i64>,
    wait: Option<WaitView>,
    /// The failure of a dead letter, or of the previous attempt of an unfinished job.
    failure: Option<FailureView>,
    payload: Option<Excerpt>,
    result: Option<Excerpt>,
    progress: Option<Excerpt>,
    progress_ms: Option<i64>,
}

#[derive(Debug, Serialize)]
struct FailureView {
    cause: Cause,
    reason: String,
}

/// Everything that is stored about a job.
#[derive(Debug, Serialize)]
pub struct JobDetails {
    #[serde(flatten)]
    row: JobRow,
    path: String,
    trace: String,
    failed_on: Vec<String>,
    needs: Vec<String>,
    limit: Option<String>,
    schedule_to_start_ms: u64,
    start_to_close_ms: u64,
    heartbeat_ms: u64,
    metadata: Metadata,
    #[serde(flatten)]
    relations: Relations,
}

/// Returns the entries that fit into the size limit, which a foreign record can exceed.
fn shown_metadata(metadata: &Metadata) -> Metadata {
    let mut bytes = 0;
    let fitting = metadata.iter().take_while(|(name, value)| {
        bytes += name.len() + value.len();
        bytes <= MAX_METADATA
    });
    fitting.map(|(name, value)| (name.clone(), value.clone())).collect()
}

impl Inspector<'_> {
    /// Describes one job.
    ///
    /// # Errors
    /// Returns `NO_NODE` if the job does not exist, and `NO_AUTH` if the user may not read it.
    pub fn job(&self, job: &JobId) -> Result<JobDetails, Error> {
        let found = self.locate(job)?;
        let head = &found.head;
        Ok(JobDetails {
            row: self.row(&found, &self.wait_context(found.place)?, FULL),
            path: found.path(&self.layout),
            trace: head
                .history
                .last_failure
                .as_ref()
                .map(|last| shorten(&last.trace, FULL))
                .unwrap_or_default(),
            failed_on: labels(head.history.failed_on.iter().map(String::as_str)),
            needs: labels(head.options.needs.abilities()),
            limit: head.options.key_limit.as_ref().map(ToString::to_string),
            schedule_to_start_ms: head.options.timeouts.schedule_to_start_ms,
            start_to_close_ms: head.options.timeouts.start_to_close_ms,
            heartbeat_ms: head.options.timeouts.heartbeat_ms,
            metadata: shown_metadata(&head.options.metadata),
            relations: self.relations(&found),
        })
    }

    /// Describes a job with at most `max_bytes` of each piece of users' data.
    pub(super) fn row(&self, found: &FoundJob, context: &WaitContext, max_bytes: usize) -> JobRow {
        let head = &found.head;
        let excerpt = |data: &Bytes| Excerpt::new(data, max_bytes);
        let progress = self.progress(found);
        JobRow {
            id: found.id.to_string(),
            state: found.state().as_str(),
            job_state: self.standing(found).state(),
            task: label(found.task()),
            key: label(&head.options.key),
            attempt: head.attempt,
            max_attempts: head.options.max_attempts.filter(|max| *max != UNLIMITED_ATTEMPTS),
            priority: found.result.is_none().then_some(head.options.priority),
            worker: label(&found.worker),
            submitted_ms: head.history.submitted_ms,
            due_ms: found.due_ms(),
            started_ms: head.history.started_ms,
            ended_ms: found.ended_ms,
            wait: self.wait_reason(found, context),
            failure: head.history.last_failure.as_ref().map(|last| FailureView {
                cause: last.cause,
                reason: shorten(&last.reason, max_bytes),
            }),
            payload: (found.shown_payload())
                .map(|(prefix, bytes)| Excerpt::of_prefix(&prefix, bytes, max_bytes)),
            result: found.result.as_ref().map(excerpt),
            progress: progress.as_ref().map(|(_, data)| excerpt(data)),
            progress_ms: progress.map(|(report, _)| report.at_ms),
        }
    }

    /// Returns the latest progress report of the current attempt, if the user may read it.
    fn progress(&self, found: &FoundJob) -> Option<(ProgressHead, Bytes)> {
        if found.place != Place::Assigned {
            return None;
        }
        let znode = self.tree.get(&self.layout.progress_of(&found.id)).ok()??;
        let report = decode::<ProgressHead>(&znode.data).ok();
        report.filter(|(report, _)| report.attempt == found.head.attempt)
    }

    pub(super) fn locate(&self, job: &JobId) -> Result<FoundJob, Error> {
        let layout = &self.layout;
        // A job only moves backwards by entering `tasks`, which changes this zxid.
        let last_change = || self.tree.get(&layout.jobs()).ok()?.map(|znode| znode.stat.pzxid);
        for _ in 0..MAX_SEARCHES {
            let before = last_change();
            let workers = self.all_children(&layout.assign())?.into_iter();
            let assignments = workers
                .map(|(worker, _)| (Place::Assigned, layout.assignment(&worker, job), worker));
            // The locations are visited in the order in which a job moves through them.
            let locations = [(Place::Waiting, layout.job(job), String::new())]
                .into_iter()
                .chain(assignments)
                .chain([(Place::Done, layout.result(job), String::new())])
                .chain([(Place::Dead, layout.dead_letter(job), String::new())]);
            for (state, path, worker) in locations {
                if let Some(znode) = self.tree.get(&path)? {
                    return Ok(FoundJob::new(job.clone(), state, worker, znode.data, znode.stat));
                }
            }
            if last_change() == before {
                let message = format!(
                    "job {job} does not exist; it was never submitted, was retried under a new \
                     ID, or has been deleted"
                );
                return Err(Error::new(ErrorCode::NoNode, message));
            }
        }
        let message = format!("cannot find job {job}, because the queue keeps changing");
        Err(Error::new(ErrorCode::ConnectionLoss, message))
    }
}
