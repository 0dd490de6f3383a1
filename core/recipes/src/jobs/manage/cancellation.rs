//! Job cancellation.
//!
//! If a worker that knows [marks](crate::jobs::settle::marked) holds the job, the
//! cancellation marks the assignment. Otherwise, a single multi deletes the waiting or assigned
//! job and creates its dead letter, from which a worker reads the cause and the reason.
//!
//! The mark and the dead letter store a unique cancellation ID. After a lost reply, the caller uses
//! this ID to recognize its own write.

use bytes::Bytes;
use futures::future::BoxFuture;
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Client, Error, MultiOp, Stat};

use crate::base::payload::{decode, encode};
use crate::base::retry::Backoff;
use crate::base::session::unique_id;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::read::clock::now;
use crate::jobs::read::locate::{Location, locate};
use crate::jobs::read::waiting::Waiters;
use crate::jobs::record::mark::{Mark, Sequel};
use crate::jobs::record::{Cause, DeadHead, JobHead, JobId, truncate_reason};
use crate::jobs::settle::marked::{MarkedJob, is_refusal, may_mark};
use crate::jobs::settle::new_dead_letter::{NewDeadLetter, delete_progress, last_trace};
use crate::jobs::settle::settlement::{commit_settlement, is_conflict_at};

/// The log target for cancellations. Log filters, such as the default filter of the command line,
/// select it by this name.
const LOG_TARGET: &str = "pinfold_recipes::jobs::manage::cancellation";

/// The arguments of one call to `TaskQueue::cancel`.
pub(crate) struct CancelCall<'a> {
    pub(crate) client: &'a Client,
    pub(crate) layout: &'a Layout,
    pub(crate) waiters: &'a Waiters,
    pub(crate) job: &'a JobId,
    pub(crate) reason: &'a str,
}

/// The outcome of one try to cancel a job.
enum CancelOutcome {
    /// This call has cancelled the job, possibly in an earlier try whose reply was lost.
    Cancelled,
    /// The job has finished, does not exist or has been cancelled by another call.
    NothingToCancel,
    /// A znode has changed since the job was located, so it must be located again.
    Conflict,
}

impl CancelCall<'_> {
    /// Cancels the job.
    ///
    /// Returns `true` if this call cancelled the job, and `false` if the job had already finished
    /// or does not exist.
    pub(crate) fn run(&self) -> BoxFuture<'_, Result<bool, Error>> {
        Box::pin(async move {
            let by = unique_id(self.client);
            let mut backoff = Backoff::new();
            loop {
                match self.layout.keep_acl_fresh(self.client, self.attempt(&by)).await {
                    Ok(CancelOutcome::NothingToCancel) => return Ok(false),
                    Ok(CancelOutcome::Cancelled) => {
                        let CancelCall { job, reason, layout, .. } = self;
                        let root = layout.root();
                        tracing::warn!(
                            target: LOG_TARGET,
                            task = %job,
                            root,
                            reason,
                            "a cancelled job became a dead letter"
                        );
                        return Ok(true);
                    }
                    Ok(CancelOutcome::Conflict) => backoff.wait().await,
                    Err(error) => backoff.retry_on_disconnect(self.client, error).await?,
                }
            }
        })
    }

    /// Tries once to cancel the job, using the cancellation ID `by`.
    async fn attempt(&self, by: &str) -> Result<CancelOutcome, Error> {
        match locate(self.client, self.layout, self.job).await? {
            None | Some(Location::Done(..)) => Ok(CancelOutcome::NothingToCancel),
            Some(Location::Dead(data, _)) => {
                // We may have created this dead letter ourselves, in an earlier attempt whose reply
                // was lost.
                let is_own = decode::<DeadHead>(&data).is_ok_and(|(head, _)| head.writer_id == by);
                Ok(if is_own { CancelOutcome::Cancelled } else { CancelOutcome::NothingToCancel })
            }
            Some(Location::Waiting(data, stat)) => {
                self.replace_with_letter(self.layout.job(self.job), "", &data, &stat, by).await
            }
            Some(Location::Assigned { worker, data, stat }) => {
                // A mark is preferred, because the job then keeps its key and its limits until
                // its handler has ended.
                if let Some(outcome) = self.try_mark(&worker, &data, &stat, by).await? {
                    return Ok(outcome);
                }
                let path = self.layout.assignment(&worker, self.job);
                self.replace_with_letter(path, &worker, &data, &stat, by).await
            }
        }
    }

    /// Cancels an assigned job with a mark. Returns `None` if the assignment cannot have one.
    async fn try_mark(
        &self,
        worker: &str,
        data: &Bytes,
        stat: &Stat,
        by: &str,
    ) -> Result<Option<CancelOutcome>, Error> {
        let Ok((head, payload)) = decode::<JobHead>(data) else { return Ok(None) };
        if let Some(mark) = head.mark() {
            // Our own mark counts whatever its sequel. Writing it again could undo a later retry.
            if mark.writer_id == by {
                return Ok(Some(CancelOutcome::Cancelled));
            }
            // A job that has been retried since its cancellation can be cancelled again.
            if mark.sequel != Sequel::Retry {
                return Ok(Some(CancelOutcome::NothingToCancel));
            }
        }

        if !may_mark(self.client, self.layout, worker, stat).await? {
            return Ok(None);
        }
        match self.write_mark(worker, head, payload, stat, by).await {
            Ok(()) => Ok(Some(CancelOutcome::Cancelled)),
            Err(error) if is_conflict_at(&error, 0) => Ok(Some(CancelOutcome::Conflict)),
            Err(error) if is_refusal(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Replaces the job's znode at `path` with a dead letter. A waiting job has no `worker`.
    async fn replace_with_letter(
        &self,
        path: String,
        worker: &str,
        data: &Bytes,
        stat: &Stat,
        by: &str,
    ) -> Result<CancelOutcome, Error> {
        let creator = self.layout.creator(self.client).await?;
        let ops = self.letter_ops(&creator, path, worker, data, stat, by);
        match commit_settlement(self.client, self.layout, self.job, ops).await {
            Ok(_) => Ok(CancelOutcome::Cancelled),
            Err(error) if is_conflict_at(&error, 0) => Ok(CancelOutcome::Conflict),
            // The parent znode of the dead letters was deleted manually. Recreate it and retry.
            Err(error) if error.op_index() == Some(1) && error.is(NoNode) => {
                self.layout.prepare(self.client).await?;
                Ok(CancelOutcome::Conflict)
            }
            Err(error) => Err(error),
        }
    }

    async fn write_mark(
        &self,
        worker: &str,
        head: JobHead,
        payload: Bytes,
        stat: &Stat,
        by: &str,
    ) -> Result<(), Error> {
        let &CancelCall { client, layout, waiters, job, reason } = self;
        let progress = head.scheduling.has_progress.then(|| delete_progress(layout, job));
        let mark = Mark::new(reason, by, now(client), Sequel::Letter);
        let mut ops = MarkedJob::new(job, worker, head, payload, stat, mark).write_ops(layout);
        ops.extend(progress);
        commit_settlement(client, layout, job, ops).await?;
        waiters.on_marked(job);
        Ok(())
    }

    /// Returns the operations that delete the job's znode and then create its dead letter. The
    /// caller tells their errors apart by these positions.
    fn letter_ops(
        &self,
        creator: &Creator,
        path: String,
        worker: &str,
        data: &Bytes,
        stat: &Stat,
        by: &str,
    ) -> Vec<MultiOp> {
        let cause = Cause::Cancelled;
        let now_ms = now(self.client);
        let mut ops = vec![MultiOp::Delete { path, version: stat.version }];
        match decode::<JobHead>(data) {
            Ok((head, payload)) => {
                let letter = NewDeadLetter {
                    job: self.job,
                    head: &head.clone().unmarked(),
                    payload: &payload,
                    worker,
                    cause,
                    reason: self.reason,
                    trace: last_trace(&head),
                    error_type: None,
                    by: by.to_owned(),
                    now_ms,
                };
                ops.extend(letter.ops(creator, self.layout));
            }
            // The znode is not a job record, so the dead letter keeps its data unchanged.
            Err(_) => {
                let dead = DeadHead {
                    worker: worker.to_owned(),
                    reason: truncate_reason(self.reason).to_owned(),
                    cause,
                    writer_id: by.to_owned(),
                    ended_ms: now_ms,
                    ..DeadHead::default()
                };
                let path = self.layout.dead_letter(self.job);
                ops.push(creator.persistent_op(path, encode(&dead, data)));
            }
        }
        ops
    }
}
