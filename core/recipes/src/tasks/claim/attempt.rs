//! A worker's attempt to claim one task.

use std::sync::Arc;

use bytes::Bytes;
use pinfold_client::ErrorCode::{BadVersion, NoNode, NotEmpty};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp, MultiResult, Pending, Stat};
use tokio::sync::watch;

use crate::base::registration::Registration;
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{ErrorClass, classify};
use crate::tasks::claim::claim::Claim;
use crate::tasks::claim::policy::ClaimTicket;
use crate::tasks::layout::Layout;
use crate::tasks::master::backlog::Ready;
use crate::tasks::record::{TaskHead, TaskId, assigned_head, create_assignment_ops};
use crate::tasks::settlement::batcher::Batcher;
use crate::tasks::settlement::{HeldTask, Settlement};

/// The state of a claim request that has been sent to the server.
struct ClaimAttempt {
    client: Client,
    layout: Layout,
    worker: String,
    registration: Arc<Registration>,
    task: TaskId,
    record: (TaskHead, Bytes),
    batcher: Batcher,
    ticket: ClaimTicket,
    open_claim: watch::Receiver<()>,
}

/// The outcome of an attempt to claim a task.
pub(crate) enum ClaimOutcome {
    Claimed(Box<Claim>),
    /// The claim was not applied, and the task may still be waiting.
    NotApplied,
    /// Another worker claimed the task first, or the task's znode cannot be deleted.
    Unavailable,
    /// The worker is not registered. The task is still waiting.
    Unregistered,
    /// The claim succeeded, but the worker's registration has been deleted or replaced. A worker
    /// needs its registration to hold a task, so we returned the task to the queue.
    RegistrationLost,
}

/// The pending reads that verify a claim. They fetch the stats of two znodes: the assignment and
/// the worker's registration.
struct ClaimCheck {
    /// The `sync` request that we send if the reply to the claim was lost. The claim may still be
    /// in flight until the `sync` completes.
    synced: Option<Pending<()>>,
    claim: Pending<Option<Stat>>,
    registration: Pending<Option<Stat>>,
}

/// Sends the multi that claims a task, followed immediately by the reads that verify the claim.
///
/// The caller must poll the returned future to completion, because this function has already sent
/// the requests. If the future is dropped, the task could stay assigned to a worker that is unaware
/// of the assignment.
///
/// # Errors
/// Returns an error if the session ends or the server rejects a request.
pub(crate) fn start_claim(
    client: &Client,
    layout: &Layout,
    batcher: &Batcher,
    (worker, registration): (&str, Arc<Registration>),
    ready: &Ready,
    ticket: ClaimTicket,
    open_claim: watch::Receiver<()>,
) -> impl Future<Output = Result<ClaimOutcome, Error>> + Send + use<> {
    let (task, head) = (ready.task.clone(), assigned_head(client, &ready.head));
    let mut ops = vec![
        MultiOp::Check { path: layout.worker(worker), version: -1 },
        MultiOp::Delete { path: layout.task(&task), version: ready.version },
    ];
    ops.extend(create_assignment_ops(layout.assignment(worker, &task), &head, &ready.payload));
    let multi = client.multi(ops);
    let check = ClaimCheck::send(client, layout, worker, &task, None);
    let attempt = ClaimAttempt {
        client: client.clone(),
        layout: layout.clone(),
        worker: worker.to_owned(),
        registration,
        task,
        record: (head, ready.payload.clone()),
        batcher: batcher.clone(),
        ticket,
        open_claim,
    };
    attempt.finish(multi, check)
}

impl ClaimAttempt {
    async fn finish(
        self,
        multi: Pending<Vec<MultiResult>>,
        check: ClaimCheck,
    ) -> Result<ClaimOutcome, Error> {
        let (client, layout) = (&self.client, &self.layout);
        let recheck = || {
            let synced = client.sync(&layout.assignment(&self.worker, &self.task));
            ClaimCheck::send(client, layout, &self.worker, &self.task, Some(synced))
        };
        let mut check = match multi.await {
            Ok(_) => check,
            Err(error) if classify(&error) == ErrorClass::Connection => recheck(),
            Err(error) => return self.handle_rejection(error).await,
        };
        // Keep retrying after connection errors until we know the outcome for certain. We must
        // never report a claim as failed if the server could still apply it.
        let mut backoff = Backoff::new();
        let (claim, registration) = loop {
            match check.wait().await {
                Err(error) => backoff.retry_on_disconnect(client, error).await?,
                Ok(stats) => break stats,
            }
            check = recheck();
        };
        let Some(stat) = claim else { return Ok(ClaimOutcome::NotApplied) };
        let held_task = HeldTask::new(layout, &self.worker, &self.task, self.record, &stat);
        if registration.is_none_or(|found| found.czxid != self.registration.czxid()) {
            // Our registration is gone, so return the task to the queue. Another worker may have
            // registered with the same ID, and could treat the task as its own.
            held_task.settle(client, &Settlement::Returned).await?;
            return Ok(ClaimOutcome::RegistrationLost);
        }
        let held_task = held_task.batched(&self.batcher);
        let claim = Claim::new(client, held_task, self.registration, self.ticket, self.open_claim);
        Ok(ClaimOutcome::Claimed(Box::new(claim)))
    }

    /// Interprets the error with which the server rejected the claim.
    async fn handle_rejection(self, error: Error) -> Result<ClaimOutcome, Error> {
        match (error.op_index(), error.kind()) {
            (Some(0), Protocol(NoNode)) => Ok(ClaimOutcome::Unregistered),
            (Some(1), Protocol(NoNode | BadVersion)) => Ok(ClaimOutcome::Unavailable),
            (Some(1), Protocol(NotEmpty)) => {
                tracing::warn!(%error, task = %self.task, "skipping a task that has children");
                Ok(ClaimOutcome::Unavailable)
            }
            // The worker's `assign/<id>` znode has been deleted. Recreate it.
            (Some(2), Protocol(NoNode)) => {
                let (client, layout) = (&self.client, &self.layout);
                retry_on_disconnect(client, || layout.prepare_assignments(client, &self.worker))
                    .await?;
                Ok(ClaimOutcome::NotApplied)
            }
            _ => Err(error),
        }
    }
}

impl ClaimCheck {
    fn send(
        client: &Client,
        layout: &Layout,
        worker: &str,
        task: &TaskId,
        synced: Option<Pending<()>>,
    ) -> ClaimCheck {
        let claim = client.exists(&layout.assignment(worker, task));
        ClaimCheck { synced, claim, registration: client.exists(&layout.worker(worker)) }
    }

    async fn wait(self) -> Result<(Option<Stat>, Option<Stat>), Error> {
        if let Some(synced) = self.synced {
            synced.await?;
        }
        Ok((self.claim.await?, self.registration.await?))
    }
}
