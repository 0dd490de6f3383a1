//! Settles a worker's tasks.
//!
//! The settlements run in the background, so that they finish if the caller stops waiting. One
//! Tokio task runs all of them. It ends when the last [`Settlements`] is dropped and the last
//! settlement is done.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use pinfold_client::ErrorKind::ClaimLost;
use pinfold_client::{Client, Error};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::coop::unconstrained;

use crate::base::payload::check_payload;
use crate::base::session::{ErrorClass, claim_lost, classify, wait_for_stop};
use crate::tasks::operations::reclaim::vanished_failure;
use crate::tasks::operations::settlement::{Failure, HeldTask, Settlement};
use crate::tasks::record::DEFAULT_MAX_ATTEMPTS;
use crate::tasks::worker::assignment::TaskRef;
use crate::tasks::worker::held_tasks::HeldTasks;
use crate::tasks::worker::host::HostHandle;
use crate::tasks::worker::table::TaskTable;

/// The action that a worker takes if the server permanently rejects a settlement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OnRejection {
    /// The worker keeps the task, and the caller can settle it in another way.
    Keep,
    /// The attempt fails with the rejection as its reason.
    Fail,
}

/// The sender of a settlement's outcome.
type Reply = oneshot::Sender<Result<(), Error>>;

/// A settlement of a task that the table has marked as being settled.
#[derive(Debug)]
pub(super) struct Request {
    held_task: Arc<HeldTask>,
    /// The session in which the worker received the task.
    client: Client,
    settlement: Settlement,
    on_rejection: OnRejection,
    reply: Option<Reply>,
}

/// The settlements that the settler has not taken yet.
#[derive(Debug, Default)]
struct Outbox(Mutex<Vec<Request>>);

impl Outbox {
    fn lock(&self) -> MutexGuard<'_, Vec<Request>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A handle that passes settlements to the settler.
#[derive(Clone, Debug)]
pub(super) struct Settlements {
    outbox: Arc<Outbox>,
    wake: mpsc::Sender<()>,
}

impl Settlements {
    /// Wakes the settler if settlements are waiting.
    pub(super) fn flush(&self) {
        if !self.outbox.lock().is_empty() {
            // The channel is full if the settler has already been woken.
            let _ = self.wake.try_send(());
        }
    }

    /// Returns tasks to the queue that the table has marked as being settled.
    pub(super) fn give_back(&self, tasks: Vec<(Arc<HeldTask>, Client)>) {
        let (settlement, on_rejection) = (Settlement::Returned, OnRejection::Keep);
        self.outbox.lock().extend(tasks.into_iter().map(|(held_task, client)| Request {
            held_task,
            client,
            settlement: settlement.clone(),
            on_rejection,
            reply: None,
        }));
        self.flush();
    }
}

impl HostHandle {
    /// Commits a result. If it is rejected, the worker keeps the task.
    pub(super) async fn complete(&self, held: &impl TaskRef, result: Bytes) -> Result<(), Error> {
        self.check_result(held, &result).inspect_err(|_| self.free_slot(held))?;
        self.settle(held, Settlement::Done(result)).await
    }

    /// Commits a result. If it is rejected, the attempt fails with the rejection as its reason.
    pub(super) async fn report(&self, held: &impl TaskRef, result: Bytes) -> Result<(), Error> {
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

    pub(super) async fn fail(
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

    pub(super) async fn settle(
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
    fn begin_settlement(
        &self,
        held: &impl TaskRef,
        settlement: Settlement,
        on_rejection: OnRejection,
        reply: Option<Reply>,
    ) -> bool {
        let (task, token) = (held.task(), held.token());
        self.update_in_batch(|table| {
            table.free_slot(task, token);
            let Some((held_task, client)) = table.begin_settlement(task, token) else {
                return false;
            };
            table.record_outcome(task, &settlement);
            self.held_tasks.announce_failure(&held_task, &settlement);
            let request = Request { held_task, client, settlement, on_rejection, reply };
            self.settlements.outbox.lock().push(request);
            true
        })
    }
}

pub(super) struct Settler {
    pub(super) held_tasks: Arc<HeldTasks>,
    /// The client of the worker's current session.
    pub(super) current: watch::Receiver<Client>,
    pub(super) stopped: watch::Receiver<bool>,
}

impl Settler {
    /// Spawns the background task, and returns the handle that feeds it.
    pub(super) fn spawn(self) -> Settlements {
        let (outbox, (wake, mut woken)) = (Arc::<Outbox>::default(), mpsc::channel(1));
        let settlements = Settlements { outbox: Arc::clone(&outbox), wake };
        // The number of held tasks bounds the work of one poll. With a cooperative budget, each
        // poll would visit all ready settlements but advance only a few.
        tokio::spawn(unconstrained(async move {
            let mut running = FuturesUnordered::new();
            loop {
                tokio::select! {
                    biased;
                    Some(()) = woken.recv() => {
                        let requests = std::mem::take(&mut *outbox.lock());
                        running.extend(requests.into_iter().map(|request| self.run(request)));
                    }
                    Some(()) = running.next() => {}
                    else => return,
                }
            }
        }));
        settlements
    }

    async fn run(&self, Request { held_task, client, settlement, on_rejection, reply }: Request) {
        let outcome = self.settle(&held_task, &client, &settlement).await;
        let mut rejection = outcome.clone().err().filter(is_rejection);
        if on_rejection == OnRejection::Fail
            && let Some(failure) = rejection.as_ref().map(failure_for)
            && !*self.stopped.borrow()
        {
            self.held_tasks.update(|table| table.record_outcome(&held_task.task, &failure));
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
fn failure_for(rejection: &Error) -> Settlement {
    Failure::from_rejection(rejection).without_exception()
}
