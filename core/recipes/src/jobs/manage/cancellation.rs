//! Job cancellation.
//!
//! If a worker that knows [marks](crate::jobs::settle::marked) holds the job, the
//! cancellation marks the assignment. Otherwise, a single multi deletes the waiting or assigned
//! job and creates its dead letter, from which a worker reads the cause and the reason.
//!
//! The mark and the dead letter store a unique cancellation ID. After a lost reply, the caller uses
//! this ID to recognize its own write.

pub(crate) mod workflow;

use bytes::Bytes;
use futures::future::BoxFuture;
use pinfold_client::ErrorCode::{BadVersion, NoNode};
use pinfold_client::{Client, Error, MultiOp, Stat};

use crate::base::bulk;
use crate::base::payload::{decode, encode};
use crate::base::retry::Backoff;
use crate::base::session::unique_id;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::model::delays::DueTime;
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::read::clock::now;
use crate::jobs::read::locate::{Location, locate};
use crate::jobs::read::waiting::Waiters;
use crate::jobs::record::mark::{Mark, Sequel};
use crate::jobs::record::starts::StartRecord;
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
    pub(crate) scope: Scope,
}

/// Whether a job is cancelled by itself or with a workflow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Job,
    /// `may_repeat` is whether the job gives up its key and its receipt, unless its last attempt
    /// has started.
    Workflow {
        may_repeat: bool,
    },
}

impl Scope {
    /// Returns the header that the cancellation stores for a job in `place`. `has_started` is
    /// whether the handler of an assigned job may have been called.
    pub(crate) fn cancelled_head(
        self,
        head: JobHead,
        (place, stat): (Place, &Stat),
        has_started: bool,
    ) -> JobHead {
        let mut head = head.unmarked();
        // A delay counts from the creation of the job's znode, which the dead letter replaces.
        if let Some(due) = DueTime::of(&head, stat).filter(|_| place == Place::Waiting) {
            head.scheduling.not_before_ms = due.at_ms;
        }

        let has_run = has_started || head.options.links.forward().is_some();
        let is_spent = has_run && head.is_last_attempt();
        head.history.with_workflow = self != Scope::Job && place == Place::Assigned;
        head.history.repeatable = self == Scope::Workflow { may_repeat: true } && !is_spent;
        head
    }
}

/// The outcome of [`CancelCall::cancel`].
struct Cancelled {
    /// Whether this call has cancelled the job.
    is_by_this_call: bool,
    /// Whether the job had been assigned, and its handler had not returned.
    may_have_parts: bool,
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
            let is_cancelled = self.cancel().await?.is_by_this_call;
            if is_cancelled {
                let CancelCall { job, reason, layout, .. } = self;
                let root = layout.root();
                let message = "a cancelled job became a dead letter";
                tracing::warn!(target: LOG_TARGET, task = %job, root, reason, "{message}");
            }
            Ok(is_cancelled)
        })
    }

    async fn cancel(&self) -> Result<Cancelled, Error> {
        let by = unique_id(self.client);
        let mut backoff = Backoff::new();
        loop {
            match self.layout.keep_acl_fresh(self.client, self.attempt(&by)).await {
                Ok((CancelOutcome::Conflict, _)) => backoff.wait().await,
                Ok((outcome, may_have_parts)) => {
                    let is_by_this_call = matches!(outcome, CancelOutcome::Cancelled);
                    return Ok(Cancelled { is_by_this_call, may_have_parts });
                }
                Err(error) => backoff.retry_on_disconnect(self.client, error).await?,
            }
        }
    }

    /// Tries once to cancel the job, using the cancellation ID `by`. Also returns whether the job
    /// may have parts.
    async fn attempt(&self, by: &str) -> Result<(CancelOutcome, bool), Error> {
        let Some(found) = locate(self.client, self.layout, self.job).await? else {
            return Ok((CancelOutcome::NothingToCancel, false));
        };
        let may_have_parts =
            self.scope != Scope::Job && found.clone().decode(self.job.clone()).may_have_parts();
        let outcome = match found {
            Location::Done(..) => CancelOutcome::NothingToCancel,
            Location::Dead(data, _) => {
                // We may have created this dead letter ourselves, in an earlier attempt whose reply
                // was lost.
                let is_own = decode::<DeadHead>(&data).is_ok_and(|(head, _)| head.writer_id == by);
                if is_own { CancelOutcome::Cancelled } else { CancelOutcome::NothingToCancel }
            }
            Location::Waiting(data, stat) => {
                self.replace_with_letter(&self.prepare("", data, stat).await?, by).await?
            }
            Location::Assigned { worker, data, stat } => {
                self.cancel_assigned(&worker, data, stat, by).await?
            }
        };
        Ok((outcome, may_have_parts))
    }

    async fn cancel_assigned(
        &self,
        worker: &str,
        data: Bytes,
        stat: Stat,
        by: &str,
    ) -> Result<CancelOutcome, Error> {
        if let Some(marked) = MarkedJob::decode(self.job, worker, &data, &stat) {
            // Our own mark counts whatever its sequel. Writing it again could undo a later retry.
            if marked.mark.writer_id == by {
                return Ok(CancelOutcome::Cancelled);
            }
            // A job that has been retried since its cancellation can be cancelled again.
            if marked.mark.sequel != Sequel::Retry {
                return self.extend_mark(marked).await;
            }
        }

        // A mark is preferred, because the job then keeps its key and its limits until its handler
        // has ended.
        let target = self.prepare(worker, data, stat).await?;
        if let Some((head, payload)) = &target.record
            && may_mark(self.client, self.layout, worker, &stat).await?
        {
            match self.write_mark(&target, head.clone(), payload.clone(), by).await {
                Ok(()) => return Ok(CancelOutcome::Cancelled),
                Err(error) if target.has_changed(&error) => return Ok(CancelOutcome::Conflict),
                Err(error) if is_refusal(&error) => {}
                Err(error) => return Err(error),
            }
        }
        self.replace_with_letter(&target, by).await
    }

    /// Makes the mark of an earlier cancellation cover the job's workflow, if this one does.
    async fn extend_mark(&self, mut marked: MarkedJob) -> Result<CancelOutcome, Error> {
        if self.scope == Scope::Job || marked.head.history.with_workflow {
            return Ok(CancelOutcome::NothingToCancel);
        }
        marked.head.history.with_workflow = true;
        match bulk::multi(self.client, marked.write_ops(self.layout)).await {
            Err(error) if is_conflict_at(&error, 0) => Ok(CancelOutcome::Conflict),
            written => written.map(|_| CancelOutcome::NothingToCancel),
        }
    }

    /// Decides what the cancellation stores for a job. A waiting job has no `worker`.
    async fn prepare<'w>(
        &self,
        worker: &'w str,
        data: Bytes,
        stat: Stat,
    ) -> Result<Target<'w>, Error> {
        let &CancelCall { client, layout, job, scope, .. } = self;
        let place = if worker.is_empty() { Place::Waiting } else { Place::Assigned };
        let path = FoundJob::path_of(layout, job, place, worker);
        let mut target = Target { worker, path, data, stat, record: None, unstarted: None };
        let Ok((head, payload)) = decode::<JobHead>(&target.data) else { return Ok(target) };

        // A worker holds offers ahead of its slots, and the last attempt is always an offer.
        let depends_on_start = scope == Scope::Workflow { may_repeat: true }
            && place == Place::Assigned
            && head.scheduling.offer
            && head.is_last_attempt();
        if depends_on_start {
            let (starts, version) = StartRecord::read(client, layout, worker).await?;
            let check = MultiOp::Check { path: layout.assignments(worker), version };
            target.unstarted = (!starts.covers(job, stat.czxid)).then_some(check);
        }
        let has_started = place == Place::Assigned && target.unstarted.is_none();
        target.record = Some((scope.cancelled_head(head, (place, &stat), has_started), payload));
        Ok(target)
    }

    /// Replaces the job's znode with a dead letter.
    async fn replace_with_letter(
        &self,
        target: &Target<'_>,
        by: &str,
    ) -> Result<CancelOutcome, Error> {
        let creator = self.layout.creator(self.client).await?;
        let ops = self.letter_ops(&creator, target, by);
        match commit_settlement(self.client, self.layout, self.job, ops).await {
            Ok(_) => Ok(CancelOutcome::Cancelled),
            Err(error) if target.has_changed(&error) => Ok(CancelOutcome::Conflict),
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
        target: &Target<'_>,
        head: JobHead,
        payload: Bytes,
        by: &str,
    ) -> Result<(), Error> {
        let &CancelCall { client, layout, waiters, job, reason, .. } = self;
        let progress = head.scheduling.has_progress.then(|| delete_progress(layout, job));
        let mark = Mark::new(reason, by, now(client), Sequel::Letter);
        let marked = MarkedJob::new(job, target.worker, head, payload, &target.stat, mark);
        let mut ops = marked.write_ops(layout);
        ops.extend(progress);
        ops.extend(target.unstarted.clone());
        commit_settlement(client, layout, job, ops).await?;
        waiters.on_marked(job);
        Ok(())
    }

    /// Returns the operations that delete the job's znode and then create its dead letter. The
    /// caller tells their errors apart by these positions.
    fn letter_ops(&self, creator: &Creator, target: &Target<'_>, by: &str) -> Vec<MultiOp> {
        let Target { worker, path, data, stat, record, unstarted } = target;
        let cause = Cause::Cancelled;
        let now_ms = now(self.client);
        let mut ops = vec![MultiOp::delete(path, stat.version)];
        match record {
            Some((head, payload)) => {
                let letter = NewDeadLetter {
                    job: self.job,
                    head,
                    payload,
                    worker,
                    cause,
                    reason: self.reason,
                    trace: last_trace(head),
                    error_type: None,
                    by: by.to_owned(),
                    now_ms,
                };
                ops.extend(letter.ops(creator, self.layout));
            }
            // The znode is not a job record, so the dead letter keeps its data unchanged.
            None => {
                let dead = DeadHead {
                    worker: (*worker).to_owned(),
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
        ops.extend(unstarted.clone());
        ops
    }
}

/// The znode of an unfinished job that is about to be cancelled.
struct Target<'a> {
    /// The worker that holds the job, or an empty string.
    worker: &'a str,
    path: String,
    data: Bytes,
    stat: Stat,
    /// The header to store and the payload, unless the data is not a job record.
    record: Option<(JobHead, Bytes)>,
    /// The operation that fails if the worker starts the job, if the header relies on that.
    unstarted: Option<MultiOp>,
}

impl Target<'_> {
    /// Returns `true` if a multi has failed because the job has moved, changed or started.
    fn has_changed(&self, error: &Error) -> bool {
        let is_at_check = |check: &MultiOp| error.path() == Some(check.path());
        is_conflict_at(error, 0)
            || (error.is(BadVersion) && self.unstarted.as_ref().is_some_and(is_at_check))
    }
}
