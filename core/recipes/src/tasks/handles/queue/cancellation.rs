//! Task cancellation.
//!
//! If a worker that knows [marks](crate::tasks::operations::marked) holds the task, the
//! cancellation marks the assignment. Otherwise, a single multi deletes the waiting or assigned
//! task and creates its dead letter, from which a worker reads the cause and the reason.
//!
//! The mark and the dead letter store a unique cancellation ID. After a lost reply, the caller uses
//! this ID to recognize its own write.

use bytes::Bytes;
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Client, Error, MultiOp, Stat};

use crate::base::payload::{decode, encode};
use crate::base::retry::Backoff;
use crate::base::session::unique_id;
use crate::tasks::layout::{Creator, Layout};
use crate::tasks::operations::clock::now;
use crate::tasks::operations::dead_letter::{NewDeadLetter, delete_progress, last_trace};
use crate::tasks::operations::locate::{Location, locate};
use crate::tasks::operations::marked::{MarkedTask, is_refusal, may_mark};
use crate::tasks::operations::settlement::{commit_settlement, is_conflict_at};
use crate::tasks::operations::waiting::Waiters;
use crate::tasks::record::mark::{Mark, Sequel};
use crate::tasks::record::{Cause, DeadHead, TaskHead, TaskId, truncate_reason};

/// The log target for cancellations. Log filters, such as the default filter of the command line,
/// select it by this name.
const LOG_TARGET: &str = "pinfold_recipes::tasks::cancellation";

/// The arguments of one call to `TaskQueue::cancel`.
pub(crate) struct CancelCall<'a> {
    pub(crate) client: &'a Client,
    pub(crate) layout: &'a Layout,
    pub(crate) waiters: &'a Waiters,
    pub(crate) task: &'a TaskId,
    pub(crate) reason: &'a str,
}

impl CancelCall<'_> {
    /// Cancels the task.
    ///
    /// Returns `true` if this call cancelled the task, and `false` if the task had already finished
    /// or does not exist.
    pub(crate) async fn run(&self) -> Result<bool, Error> {
        let by = unique_id(self.client);
        let mut backoff = Backoff::new();
        loop {
            match self.layout.keep_acl_fresh(self.client, self.attempt(&by)).await {
                Ok(Some(false)) => return Ok(false),
                Ok(Some(true)) => {
                    let CancelCall { task, reason, layout, .. } = self;
                    let root = layout.root();
                    tracing::warn!(
                        target: LOG_TARGET,
                        %task,
                        root,
                        reason,
                        "a cancelled task became a dead letter"
                    );
                    return Ok(true);
                }
                // The task moved after it was located, so locate it again.
                Ok(None) => backoff.wait().await,
                Err(error) => backoff.retry_on_disconnect(self.client, error).await?,
            }
        }
    }

    /// Tries once to cancel the task, using the cancellation ID `by`. Returns `None` if the caller
    /// should retry.
    async fn attempt(&self, by: &str) -> Result<Option<bool>, Error> {
        let found = locate(self.client, self.layout, self.task).await?;
        let (path, worker, data, stat) = match found {
            None | Some(Location::Done(..)) => return Ok(Some(false)),
            Some(Location::Dead(data, _)) => {
                // We may have created this dead letter ourselves, in an earlier attempt whose reply
                // was lost.
                let ours = decode::<DeadHead>(&data).is_ok_and(|(head, _)| head.by == by);
                return Ok(Some(ours));
            }
            Some(Location::Waiting(data, stat)) => {
                (self.layout.task(self.task), String::new(), data, stat)
            }
            Some(Location::Assigned { worker, data, stat }) => {
                if let Ok((head, payload)) = decode::<TaskHead>(&data) {
                    // A task that has been retried since its cancellation can be cancelled again.
                    if let Some(mark) = head.mark()
                        && (mark.by == by || mark.then != Sequel::Retry)
                    {
                        return Ok(Some(mark.by == by));
                    }
                    if may_mark(self.client, self.layout, &worker, &stat).await? {
                        match self.mark(&worker, head, payload, &stat, by).await {
                            Ok(()) => return Ok(Some(true)),
                            Err(error) if is_conflict_at(&error, 0) => return Ok(None),
                            Err(error) if !is_refusal(&error) => return Err(error),
                            Err(_) => {}
                        }
                    }
                }
                (self.layout.assignment(&worker, self.task), worker, data, stat)
            }
        };
        let creator = self.layout.creator(self.client).await?;
        let ops = self.ops(&creator, path, &worker, &data, &stat, by);
        match commit_settlement(self.client, self.layout, self.task, ops).await {
            Ok(_) => Ok(Some(true)),
            Err(error) if is_conflict_at(&error, 0) => Ok(None),
            // The parent znode of the dead letters was deleted manually. Recreate it and retry.
            Err(error) if error.op_index() == Some(1) && error.is(NoNode) => {
                self.layout.prepare(self.client).await?;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    async fn mark(
        &self,
        worker: &str,
        head: TaskHead,
        payload: Bytes,
        stat: &Stat,
        by: &str,
    ) -> Result<(), Error> {
        let &CancelCall { client, layout, waiters, task, reason } = self;
        let progress = head.scheduling.progress.then(|| delete_progress(layout, task));
        let mark = Mark::new(reason, by, now(client), Sequel::Letter);
        let mut ops = MarkedTask::new(task, worker, head, payload, stat, mark).write_ops(layout);
        ops.extend(progress);
        commit_settlement(client, layout, task, ops).await?;
        waiters.on_marked(task);
        Ok(())
    }

    fn ops(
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
        match decode::<TaskHead>(data) {
            Ok((head, payload)) => {
                let letter = NewDeadLetter {
                    task: self.task,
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
            // The znode is not a task record, so the dead letter keeps its data unchanged.
            Err(_) => {
                let dead = DeadHead {
                    worker: worker.to_owned(),
                    reason: truncate_reason(self.reason).to_owned(),
                    cause,
                    by: by.to_owned(),
                    ended: now_ms,
                    ..DeadHead::default()
                };
                let path = self.layout.dead_letter(self.task);
                ops.push(creator.persistent_op(path, encode(&dead, data)));
            }
        }
        ops
    }
}
