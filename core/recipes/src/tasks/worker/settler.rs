//! Runs a worker's settlements in the background, so that they finish if the caller stops waiting.
//!
//! One Tokio task runs all of them. It ends when the worker is dropped and the last one is done.

use std::sync::Arc;

use futures::stream::{FuturesUnordered, StreamExt};
use pinfold_client::ErrorKind::ClaimLost;
use pinfold_client::{Client, Error};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::coop::unconstrained;

use crate::base::session::{ErrorClass, classify, wait_for_stop};
use crate::tasks::operations::settlement::{Failure, HeldTask, Settlement};
use crate::tasks::worker::held_tasks::HeldTasks;

/// The action that a worker takes if the server permanently rejects a settlement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnRejection {
    /// The worker keeps the task, and the caller can settle it in another way.
    Keep,
    /// The attempt fails with the rejection as its reason.
    Fail,
}

/// The sender of a settlement's outcome.
pub(super) type Reply = oneshot::Sender<Result<(), Error>>;

/// A settlement of a task that the table has marked as being settled.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) held_task: Arc<HeldTask>,
    /// The session in which the worker received the task.
    pub(super) client: Client,
    pub(super) settlement: Settlement,
    pub(super) on_rejection: OnRejection,
    pub(super) reply: Option<Reply>,
}

pub(super) struct Settler {
    pub(super) held_tasks: Arc<HeldTasks>,
    /// The client of the worker's current session.
    pub(super) current: watch::Receiver<Client>,
    pub(super) stopped: watch::Receiver<bool>,
}

impl Settler {
    /// Spawns the background task, and returns the channel that feeds it.
    pub(super) fn spawn(self) -> mpsc::UnboundedSender<Request> {
        let (sender, mut requests) = mpsc::unbounded_channel();
        // The number of held tasks bounds the work of one poll. With a cooperative budget, each
        // poll would visit all ready settlements but advance only a few.
        tokio::spawn(unconstrained(async move {
            let mut running = FuturesUnordered::new();
            loop {
                tokio::select! {
                    biased;
                    Some(request) = requests.recv() => running.push(self.run(request)),
                    Some(()) = running.next() => {}
                    else => return,
                }
            }
        }));
        sender
    }

    async fn run(&self, Request { held_task, client, settlement, on_rejection, reply }: Request) {
        let outcome = self.settle(&held_task, &client, &settlement).await;
        let mut rejection = outcome.clone().err().filter(is_rejection);
        if on_rejection == OnRejection::Fail
            && let Some(failure) = rejection.as_ref().map(failure_for)
            && !*self.stopped.borrow()
        {
            self.held_tasks.update(|table| table.record_outcome(&failure));
            self.held_tasks.announce_failure(&held_task, &failure);
            let failing = Box::pin(self.settle(&held_task, &client, &failure));
            rejection = failing.await.err().filter(is_rejection).inspect(|error| {
                let (task, effect) = (&held_task.task, "it is held until the worker stops");
                tracing::warn!(%error, %task, "cannot fail a task; {effect}");
            });
        }
        self.held_tasks.update(|table| table.finish_settlement(&held_task, rejection.is_some()));
        if let Some(reply) = reply {
            // The caller may have stopped waiting.
            drop(reply.send(outcome));
        }
    }

    /// Settles a task, using the session in which the worker received the task.
    async fn settle(
        &self,
        held_task: &HeldTask,
        client: &Client,
        settlement: &Settlement,
    ) -> Result<(), Error> {
        let give_up = async { wait_for_stop(&mut self.stopped.clone()).await };
        match held_task.settle_persistently(client, settlement, give_up).await {
            Err(error) if classify(&error) == ErrorClass::Session => match settlement {
                Settlement::Done(_) => Box::pin(self.verify(held_task, client, error)).await,
                // The master reclaims the task, which ends the attempt.
                _ => Ok(()),
            },
            outcome => outcome,
        }
    }

    /// Uses the next session to check whether a result was committed before the session of `client`
    /// ended with `error`. If the result is missing, the check also ensures that the old commit
    /// cannot succeed later.
    async fn verify(
        &self,
        held_task: &HeldTask,
        client: &Client,
        error: Error,
    ) -> Result<(), Error> {
        let (mut client, mut current) = (client.clone(), self.current.clone());
        loop {
            let known = client.session().map(|session| session.id);
            let next = current.wait_for(|next| next.session().map(|session| session.id) != known);
            match next.await {
                Ok(next) => client = next.clone(),
                Err(_) => return Err(error),
            }
            match held_task.was_committed(&client).await {
                Err(error) if classify(&error) == ErrorClass::Session => {}
                outcome => return outcome,
            }
        }
    }
}

/// Returns `true` if the worker still holds a task whose settlement has failed with `error`.
fn is_rejection(error: &Error) -> bool {
    classify(error) == ErrorClass::Rejected && error.kind() != ClaimLost
}

/// Returns the settlement of an attempt whose result has been rejected.
pub(super) fn failure_for(rejection: &Error) -> Settlement {
    Failure::from_rejection(rejection).into_settlement(String::new())
}
