//! Creates the dead letter of a job that has failed permanently or was cancelled.

use bytes::Bytes;
use pinfold_client::{Client, MultiOp};

use crate::base::payload::encode;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::read::clock::now;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{Cause, DeadHead, JobHead, JobId, truncate_reason};

/// The contents of a dead letter that is about to be created.
pub(crate) struct NewDeadLetter<'a> {
    pub(crate) job: &'a JobId,
    pub(crate) head: &'a JobHead,
    pub(crate) payload: &'a [u8],
    /// The ID of the worker that held the job. Empty if the job was not assigned.
    pub(crate) worker: &'a str,
    pub(crate) cause: Cause,
    pub(crate) reason: &'a str,
    /// The stack trace, already truncated to the size limit.
    pub(crate) trace: &'a str,
    /// The type of the exception, already truncated to the size limit, or `None` if unknown.
    pub(crate) error_type: Option<&'a str>,
    /// Identifies the writer of the dead letter. See [`DeadHead::writer_id`].
    pub(crate) by: String,
    pub(crate) now_ms: i64,
}

impl NewDeadLetter<'_> {
    /// Returns the operations that create the dead letter and delete the job's progress znode.
    pub(crate) fn ops(&self, creator: &Creator, layout: &Layout) -> Vec<MultiOp> {
        self.ops_with_input(creator, layout, None)
    }

    /// Returns the operations like [`NewDeadLetter::ops`], and records the input that has failed.
    pub(crate) fn ops_with_input(
        &self,
        creator: &Creator,
        layout: &Layout,
        failed_input: Option<CompactId>,
    ) -> Vec<MultiOp> {
        let dead = DeadHead { failed_input, ..self.head() };
        let mut ops = dead.creation_ops(creator, layout, self.job, self.payload);
        if self.head.scheduling.has_progress {
            ops.push(delete_progress(layout, self.job));
        }
        ops
    }

    pub(crate) fn head(&self) -> DeadHead {
        let mut job = self.head.clone();
        job.scheduling.has_progress = false;
        job.scheduling.last_worker = String::new();
        job.history.last_failure = None;
        job.history.last_error_type = None;
        DeadHead {
            attempt: self.head.attempt,
            worker: self.worker.to_owned(),
            reason: truncate_reason(self.reason).to_owned(),
            trace: self.trace.to_owned(),
            error_type: self.error_type.map(str::to_owned),
            cause: self.cause,
            id: self.head.id.clone(),
            writer_id: self.by.clone(),
            ended_ms: self.now_ms,
            job: Some(Box::new(job)),
            ..DeadHead::default()
        }
    }
}

impl DeadHead {
    /// Returns the operations that create the dead letter of `job` with this header.
    pub(crate) fn creation_ops(
        &self,
        creator: &Creator,
        layout: &Layout,
        job: &JobId,
        payload: &[u8],
    ) -> Vec<MultiOp> {
        let path = layout.dead_letter(job);
        let record = encode(self, payload);
        let version = self.job.as_ref().map_or(0, |job| job.history.letter_version.into());
        creator.versioned_ops(path, record, version)
    }
}

/// Returns the most recent stack trace of the job's earlier attempts, or an empty string.
pub(crate) fn last_trace(head: &JobHead) -> &str {
    head.history.last_failure.as_ref().map_or("", |last| &last.trace)
}

pub(crate) fn delete_progress(layout: &Layout, job: &JobId) -> MultiOp {
    MultiOp::Delete { path: layout.progress_of(job), version: -1 }
}

/// Returns the operation that creates a dead letter for an invalid job record. The dead letter
/// keeps the original data unchanged.
pub(crate) fn unreadable_letter_op(
    creator: &Creator,
    client: &Client,
    layout: &Layout,
    job: &JobId,
    data: &Bytes,
    reason: String,
) -> MultiOp {
    let cause = Cause::Unreadable;
    let ended_ms = now(client);
    let head = DeadHead { reason, cause, ended_ms, ..DeadHead::default() };
    creator.persistent_op(layout.dead_letter(job), encode(&head, data))
}
