//! The calls that hand a worker's settlements to its [`Settler`](super::super::settler::Settler).

use bytes::Bytes;
use pinfold_client::Error;
use tokio::sync::oneshot;

use super::Worker;
use crate::base::payload::check_payload;
use crate::base::session::claim_lost;
use crate::tasks::operations::settlement::{Failure, Settlement};
use crate::tasks::worker::assignment::TaskRef;
use crate::tasks::worker::settler::{OnRejection, Reply, Request, failure_for};

impl Worker {
    /// Completes or fails a task, depending on `outcome`.
    ///
    /// If [`Worker::complete`] rejects the result, for example because of its size, the attempt
    /// fails with the rejection as its reason.
    ///
    /// # Errors
    /// Returns the same errors as [`Worker::complete`] and [`Worker::fail`]. After `CLAIM_LOST`,
    /// another worker runs the task.
    pub async fn report(
        &self,
        held: impl TaskRef,
        outcome: Result<Bytes, Failure>,
    ) -> Result<(), Error> {
        let result = match outcome {
            Ok(result) => result,
            Err(failure) => return self.fail(&held, failure).await,
        };
        match self.check_result(&held, &result) {
            Ok(()) => self.settle_or(&held, Settlement::Done(result), OnRejection::Fail).await,
            Err(rejection) => {
                drop(self.settle(&held, failure_for(&rejection)).await);
                Err(rejection)
            }
        }
    }

    /// Starts to [`report`](Worker::report) a result, for a caller that needs no outcome.
    #[doc(hidden)]
    pub fn report_detached(&self, held: &impl TaskRef, result: Bytes) {
        let (settlement, on_rejection) = match self.check_result(held, &result) {
            Ok(()) => (Settlement::Done(result), OnRejection::Fail),
            Err(rejection) => (failure_for(&rejection), OnRejection::Keep),
        };
        self.begin_settlement(held, settlement, on_rejection, None);
    }

    pub(super) fn check_result(&self, held: &impl TaskRef, result: &[u8]) -> Result<(), Error> {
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
        let (task, (reply, outcome)) = (held.task(), oneshot::channel());
        if !self.begin_settlement(held, settlement, on_rejection, Some(reply)) {
            return Err(self.not_held_error(task));
        }
        let interrupted = |_| Err(claim_lost(task.as_str(), "the runtime is shutting down"));
        outcome.await.unwrap_or_else(interrupted)
    }

    /// Frees the task's slot and starts its settlement. Returns `false` if the task is not held.
    pub(super) fn begin_settlement(
        &self,
        held: &impl TaskRef,
        settlement: Settlement,
        on_rejection: OnRejection,
        reply: Option<Reply>,
    ) -> bool {
        let (task, token) = (held.task(), held.token());
        let begun = self.held_tasks.update(|table| {
            table.free_slot(task, token);
            table.begin_settlement(task, token).inspect(|_| table.record_outcome(&settlement))
        });
        let Some((held_task, client)) = begun else { return false };
        self.held_tasks.announce_failure(&held_task, &settlement);
        // The channel only closes if the runtime shuts down, which the reply then reports.
        drop(self.settler.send(Request { held_task, client, settlement, on_rejection, reply }));
        true
    }
}
