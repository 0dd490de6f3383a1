//! The calls with which a host ends an attempt. They pass the settlement to the settler.

use bytes::Bytes;
use pinfold_client::Error;
use tokio::sync::oneshot;

use super::HostHandle;
use crate::base::payload::check_payload;
use crate::base::session::claim_lost;
use crate::tasks::operations::reclaim::vanished_failure;
use crate::tasks::operations::settlement::{Failure, Settlement};
use crate::tasks::record::DEFAULT_MAX_ATTEMPTS;
use crate::tasks::worker::assignment::TaskRef;
use crate::tasks::worker::settler::{OnRejection, Reply, SettlementRequest, failure_for};
use crate::tasks::worker::table::TaskTable;

impl HostHandle {
    /// Commits a result. If it is rejected, the worker keeps the task.
    pub(in crate::tasks::worker) async fn complete(
        &self,
        held: &impl TaskRef,
        result: Bytes,
    ) -> Result<(), Error> {
        self.check_result(held, &result).inspect_err(|_| self.free_slot(held))?;
        self.settle(held, Settlement::Done(result)).await
    }

    /// Commits a result. If it is rejected, the attempt fails with the rejection as its reason.
    pub(in crate::tasks::worker) async fn report(
        &self,
        held: &impl TaskRef,
        result: Bytes,
    ) -> Result<(), Error> {
        match self.check_result(held, &result) {
            Ok(()) => self.settle_or(held, Settlement::Done(result), OnRejection::Fail).await,
            Err(rejection) => {
                drop(self.settle(held, failure_for(&rejection)).await);
                Err(rejection)
            }
        }
    }

    /// Starts to commit a result like [`crate::Worker::report`], for a caller that needs no
    /// outcome. If the host has further tasks to begin, their results share one write.
    pub fn report_detached(&self, held: &impl TaskRef, result: Bytes) {
        let (settlement, on_rejection) = match self.check_result(held, &result) {
            Ok(()) => (Settlement::Done(result), OnRejection::Fail),
            Err(rejection) => (failure_for(&rejection), OnRejection::Keep),
        };
        self.begin_settlement(held, settlement, on_rejection, None);
    }

    pub(in crate::tasks::worker) async fn fail(
        &self,
        held: &impl TaskRef,
        failure: Failure,
        trace: String,
    ) -> Result<(), Error> {
        self.settle(held, failure.into_settlement(trace)).await
    }

    /// Returns a task to the queue without counting the attempt.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Worker::release`].
    pub async fn release(&self, held: &impl TaskRef) -> Result<(), Error> {
        self.settle(held, Settlement::Declined).await
    }

    /// Starts to fail each running attempt as if the worker had vanished.
    pub(crate) fn fail_running_tasks(&self) {
        for task in self.held_tasks.read(TaskTable::running_tasks) {
            let failure = vanished_failure(&self.id, DEFAULT_MAX_ATTEMPTS);
            self.begin_settlement(&task, Settlement::Failed(failure), OnRejection::Keep, None);
        }
    }

    fn check_result(&self, held: &impl TaskRef, result: &[u8]) -> Result<(), Error> {
        let task = held.task();
        check_payload(&self.current.borrow(), format_args!("the result of task {task}"), result)
            .map_err(|error| error.with_path(self.layout.assignment(&self.id, task)))
    }

    pub(in crate::tasks::worker) async fn settle(
        &self,
        held: &impl TaskRef,
        settlement: Settlement,
    ) -> Result<(), Error> {
        self.settle_or(held, settlement, OnRejection::Keep).await
    }

    async fn settle_or(
        &self,
        held: &impl TaskRef,
        settlement: Settlement,
        on_rejection: OnRejection,
    ) -> Result<(), Error> {
        let task = held.task();
        let (reply, outcome) = oneshot::channel();
        if !self.begin_settlement(held, settlement, on_rejection, Some(reply)) {
            return Err(self.not_held_error(task));
        }
        let interrupted = |_| Err(claim_lost(task.as_str(), "the runtime is shutting down"));
        outcome.await.unwrap_or_else(interrupted)
    }

    /// Frees the task's slot and starts its settlement. Returns `false` if the task is not held.
    fn begin_settlement(
        &self,
        held: &impl TaskRef,
        settlement: Settlement,
        on_rejection: OnRejection,
        reply: Option<Reply>,
    ) -> bool {
        let task = held.task();
        let token = held.token();
        self.update_in_batch(|table| {
            // This must precede `free_slot`, because only a task whose handler still has its slot
            // can be resumed.
            if table.has_interrupted()
                && matches!(settlement, Settlement::Done(_) | Settlement::Forwarded(_))
            {
                table.resume(task, token);
            }

            let is_failure = matches!(settlement, Settlement::Failed(_));
            let excused = is_failure.then(|| table.excuse_failure(task, token)).flatten();
            let settlement = excused.unwrap_or(settlement);

            // The handler has returned, so its slot is freed even if the task has been revoked.
            table.free_slot(task, token);
            let Some((held_task, client)) = table.begin_settlement(task, token) else {
                return false;
            };

            table.record_outcome(task, &settlement);
            self.held_tasks.announce_failure(&held_task, &settlement);
            let request = SettlementRequest { held_task, client, settlement, on_rejection, reply };
            self.settlements.push(request);
            true
        })
    }
}
