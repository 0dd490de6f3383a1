//! Runs a worker's settlements in the background, so that they finish if the caller stops waiting.

use std::sync::Arc;

use bytes::Bytes;
use pinfold_client::ErrorKind::ClaimLost;
use pinfold_client::{Client, Error};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::Worker;
use crate::base::payload::check_payload;
use crate::base::session::{ErrorClass, claim_lost, classify, wait_for_stop};
use crate::tasks::record::TaskId;
use crate::tasks::settlement::{HeldTask, Settlement};
use crate::tasks::worker::assignment::{Failure, TaskRef};

/// The action that a worker takes if the server permanently rejects a settlement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnRejection {
    /// The worker keeps the task, and the caller can settle it in another way.
    Keep,
    /// The attempt fails with the rejection as its reason.
    Fail,
}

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
        match outcome {
            Ok(result) => self.join(held.task(), self.spawn_report(&held, result)).await,
            Err(failure) => self.fail(&held, failure).await,
        }
    }

    /// Starts to [`report`](Worker::report) a result, for a caller that needs no outcome.
    ///
    /// # Panics
    /// Panics if it is called outside a Tokio runtime.
    #[doc(hidden)]
    pub fn report_detached(&self, held: &impl TaskRef, result: Bytes) {
        drop(self.spawn_report(held, result));
    }

    fn spawn_report(&self, held: &impl TaskRef, result: Bytes) -> Option<Settling> {
        let Err(rejection) = self.check_result(held, &result) else {
            return self.spawn_settlement(held, Settlement::Done(result), OnRejection::Fail);
        };
        let failing = self.spawn_settlement(held, failure_for(&rejection), OnRejection::Keep);
        Some(tokio::spawn(async move {
            if let Some(failing) = failing {
                drop(failing.await);
            }
            Err(rejection)
        }))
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
        self.join(held.task(), self.spawn_settlement(held, settlement, OnRejection::Keep)).await
    }

    async fn join(&self, task: &TaskId, settling: Option<Settling>) -> Result<(), Error> {
        let joined = settling.ok_or_else(|| self.not_held_error(task))?.await;
        joined.unwrap_or_else(|_| Err(claim_lost(task.as_str(), "the runtime is shutting down")))
    }

    /// Frees the task's slot and starts its settlement. Returns `None` if the task is not held.
    pub(super) fn spawn_settlement(
        &self,
        held: &impl TaskRef,
        settlement: Settlement,
        on_rejection: OnRejection,
    ) -> Option<Settling> {
        let task = held.task();
        let (held_task, client) = self.held_tasks.update(|table| {
            table.free_slot(task, held.token());
            table
                .begin_settlement(task, held.token())
                .inspect(|_| table.record_outcome(&settlement))
        })?;
        self.held_tasks.announce_failure(&held_task, &settlement);
        let (held_tasks, mut signals) =
            (Arc::clone(&self.held_tasks), (self.current.clone(), self.stop.subscribe()));
        Some(tokio::spawn(async move {
            let outcome =
                settle_across_sessions(&held_task, &client, &mut signals, &settlement).await;
            let mut rejection = outcome.clone().err().filter(is_rejection);
            let (_, stopped) = &signals;
            if on_rejection == OnRejection::Fail
                && !*stopped.borrow()
                && let Some(failure) = rejection.as_ref().map(failure_for)
            {
                held_tasks.update(|table| table.record_outcome(&failure));
                held_tasks.announce_failure(&held_task, &failure);
                let failing = settle_across_sessions(&held_task, &client, &mut signals, &failure);
                rejection = Box::pin(failing).await.err().filter(is_rejection).inspect(|error| {
                    let (task, effect) = (&held_task.task, "it is held until the worker stops");
                    tracing::warn!(%error, %task, "cannot fail a task; {effect}");
                });
            }
            held_tasks.update(|table| table.finish_settlement(&held_task, rejection.is_some()));
            outcome
        }))
    }
}

type Settling = JoinHandle<Result<(), Error>>;

/// Returns `true` if the worker still holds a task whose settlement has failed with `error`.
fn is_rejection(error: &Error) -> bool {
    classify(error) == ErrorClass::Rejected && error.kind() != ClaimLost
}

fn failure_for(rejection: &Error) -> Settlement {
    Failure::from_rejection(rejection).into_settlement(String::new())
}

/// Settles a task, using the session in which the worker received the task.
///
/// If that session ends during a commit, we use the next session to check whether the result was
/// committed. If the result is missing, the check also ensures that the old commit cannot succeed
/// later.
async fn settle_across_sessions(
    held_task: &HeldTask,
    client: &Client,
    (current, stopped): &mut (watch::Receiver<Client>, watch::Receiver<bool>),
    settlement: &Settlement,
) -> Result<(), Error> {
    let give_up = wait_for_stop(stopped);
    let error = match held_task.settle_persistently(client, settlement, give_up).await {
        Err(error) if classify(&error) == ErrorClass::Session => error,
        outcome => return outcome,
    };
    if !matches!(settlement, Settlement::Done(_)) {
        // The session has ended, so the master will reclaim the task. That ends the attempt, and
        // there is nothing left for us to do.
        return Ok(());
    }
    let mut client = client.clone();
    loop {
        let known = client.session().map(|session| session.id);
        let next = current.wait_for(|next| next.session().map(|session| session.id) != known);
        match next.await {
            Ok(next) => client = next.clone(),
            Err(_) => return Err(error),
        }
        match Box::pin(held_task.was_committed(&client)).await {
            Err(error) if classify(&error) == ErrorClass::Session => {}
            outcome => return outcome,
        }
    }
}
