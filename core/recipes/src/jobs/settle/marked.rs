//! Cancelled jobs whose handlers have not ended yet.
//!
//! Only its worker, or the end of that worker's session, ends an assignment. A cancellation
//! therefore [marks](crate::jobs::record::mark) the assignment, and the worker writes the outcome
//! once the handler has returned. Until then, the job keeps its key, its limits and its schedule.
//! Readers already treat it as they will treat that outcome.

use bytes::Bytes;
use pinfold_client::ErrorCode::{BadVersion, NoAuth, NoNode, NotEmpty, QuotaExceeded};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp, Stat};

use crate::base::bulk;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::{decode, encode};
use crate::base::znode::none_if_unreadable;
use crate::jobs::layout::Layout;
use crate::jobs::read::clock::now;
use crate::jobs::read::dead_letter::DeadJob;
use crate::jobs::read::locate::Location;
use crate::jobs::record::mark::{Mark, Sequel};
use crate::jobs::record::{Cause, JobHead, JobId, worker_head};
use crate::jobs::settle::failure_job::commit_with_failure_job;
use crate::jobs::settle::new_dead_letter::{NewDeadLetter, last_trace};
use crate::jobs::submit::submission::{GuardedKey, Key};

/// Returns `true` if the assignment with this stat may be marked. Its worker must be alive and must
/// handle marks. Otherwise, the caller deletes the assignment.
pub(crate) async fn may_mark(
    client: &Client,
    layout: &Layout,
    worker: &str,
    assignment: &Stat,
) -> Result<bool, Error> {
    let found = none_if_unreadable(client.get(&layout.worker(worker)).await)?;
    let handles_marks = found.is_some_and(|(data, stat)| {
        stat.czxid < assignment.czxid && worker_head(&data).is_some_and(|head| head.handles_marks)
    });
    Ok(handles_marks && !is_planted(client, Failpoint::CancelDeletesAssignment))
}

/// Returns `true` if the server has refused a mark, but may accept the deletion of the assignment.
pub(crate) fn is_refusal(error: &Error) -> bool {
    error.is(NoAuth) || error.is(QuotaExceeded)
}

/// An assignment with a mark.
#[derive(Clone, Debug)]
pub(crate) struct MarkedJob {
    pub(crate) job: JobId,
    pub(crate) worker: String,
    pub(crate) mark: Mark,
    /// The header without the mark.
    pub(crate) head: JobHead,
    pub(crate) payload: Bytes,
    pub(crate) stat: Stat,
}

impl Location {
    /// Returns the job if it is assigned and has a mark.
    pub(crate) fn marked(&self, job: &JobId) -> Option<MarkedJob> {
        let Location::Assigned { worker, data, stat } = self else { return None };
        MarkedJob::decode(job, worker, data, stat)
    }

    /// Returns the dead letter that the job has, or will have once its handler has ended.
    pub(crate) fn letter(&self, job: &JobId) -> Option<DeadJob> {
        match self {
            Location::Dead(data, stat) => Some(DeadJob::decode(job.clone(), data.clone(), *stat)),
            _ => self.marked(job)?.pending_letter(),
        }
    }

    /// Returns `true` if the job has been deleted, and only its handler has not ended yet.
    pub(crate) fn is_deleted(&self, job: &JobId) -> bool {
        self.marked(job).is_some_and(|marked| marked.mark.sequel.is_deletion())
    }
}

impl MarkedJob {
    /// Decodes an assignment. Returns `None` if it has no mark.
    pub(crate) fn decode(
        job: &JobId,
        worker: &str,
        data: &Bytes,
        stat: &Stat,
    ) -> Option<MarkedJob> {
        let (head, payload) = decode::<JobHead>(data).ok()?;
        let mark = head.mark()?.clone();
        Some(MarkedJob::new(job, worker, head, payload, stat, mark))
    }

    /// Returns an assignment with `mark`, which [`MarkedJob::write_ops`] then stores.
    pub(crate) fn new(
        job: &JobId,
        worker: &str,
        head: JobHead,
        payload: Bytes,
        stat: &Stat,
        mark: Mark,
    ) -> MarkedJob {
        MarkedJob {
            job: job.clone(),
            worker: worker.to_owned(),
            mark,
            head: head.unmarked(),
            payload,
            stat: *stat,
        }
    }

    /// Returns the operations that store the mark, unless the assignment has changed.
    ///
    /// They leave an odd version. A later assignment of the job starts at an even one, so a write
    /// that was meant for this assignment does not match it.
    pub(crate) fn write_ops(&self, layout: &Layout) -> Vec<MultiOp> {
        let path = layout.assignment(&self.worker, &self.job);
        let version = self.stat.version;
        let record = encode(&self.head.clone().marked(self.mark.clone()), &self.payload);
        match version % 2 {
            0 => vec![MultiOp::set(path, record, version)],
            _ => vec![MultiOp::set(&path, "", version), MultiOp::set(path, record, -1)],
        }
    }

    /// Returns the dead letter that the job has in the eyes of a caller, unless it has been
    /// retried or deleted since its cancellation.
    pub(crate) fn pending_letter(&self) -> Option<DeadJob> {
        (self.mark.sequel == Sequel::Letter).then(|| self.letter(self.mark.at_ms))
    }

    fn letter(&self, ended_ms: i64) -> DeadJob {
        let MarkedJob { job, worker, mark, head, payload, stat } = self;
        let letter = NewDeadLetter {
            job,
            head,
            payload,
            worker,
            cause: Cause::Cancelled,
            reason: &mark.reason,
            trace: last_trace(head),
            error_type: None,
            by: mark.writer_id.clone(),
            now_ms: ended_ms,
        };
        let stat = Stat { ctime: ended_ms, version: head.history.letter_version.into(), ..*stat };
        DeadJob { job: job.clone(), head: letter.head(), payload: payload.clone(), stat }
    }

    /// Deletes the assignment and carries out the mark's sequel, in a multi that begins with
    /// `guard`. `has_stopped` is whether the handler is known to have ended.
    ///
    /// Returns `false` if a znode has changed, in which case the caller reads the job again.
    pub(crate) async fn end(
        &self,
        client: &Client,
        layout: &Layout,
        guard: &[MultiOp],
        has_stopped: bool,
    ) -> Result<bool, Error> {
        let MarkedJob { job, worker, mark, head, payload, stat } = self;
        let mut letter = self.letter(now(client));
        letter.head.stopped = has_stopped;

        let mut ops = guard.to_vec();
        let mut key = None;
        ops.push(MultiOp::delete(layout.assignment(worker, job), stat.version));
        match mark.sequel {
            Sequel::Letter => {
                let creator = layout.creator(client).await?;
                ops.extend(letter.head.creation_ops(&creator, layout, job, payload));
            }
            Sequel::Retry => {
                let creator = layout.creator(client).await?;
                let next = letter.retry_head(false, letter.head.ended_ms);
                ops.extend(creator.job_ops(layout.job(job), &next, payload));
            }
            Sequel::Forget | Sequel::Purge => {
                key = Key::guard_own(client, layout, &head.options.key, job, &head.id).await?;
                ops.extend(key.iter().flat_map(GuardedKey::deletion_ops));
            }
        }

        let commit = |ops| bulk::multi(client, ops);
        let committed = match mark.sequel {
            Sequel::Purge => commit(ops).await,
            _ => commit_with_failure_job(client, layout, job, &letter.head, ops, commit).await,
        };
        let Err(error) = committed else {
            if let Some(key) = key {
                key.applied();
            }
            return Ok(true);
        };

        // The index counts from the deletion of the assignment. A failed guard has none, because
        // reading the job again would not help.
        match (error.op_index().and_then(|at| at.checked_sub(guard.len())), error.kind()) {
            // A parent znode may have been deleted manually.
            (Some(1..), Protocol(NoNode)) => layout.prepare(client).await.map(|()| false),
            (Some(_), Protocol(NoNode | BadVersion | NotEmpty)) => Ok(false),
            _ => Err(error),
        }
    }
}
