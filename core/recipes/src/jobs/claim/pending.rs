//! A worker's attempt to claim one job.

use std::sync::Arc;

use futures::future::{TryJoin, try_join};
use pinfold_client::ErrorCode::{BadVersion, NoNode, NotEmpty};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp, Pending, Stat};
use rustc_hash::FxHashMap;

use crate::base::bulk;
use crate::base::bulk::Batcher;
use crate::base::in_transit::InTransit;
use crate::base::registration::Registration;
use crate::base::retry::retry_on_disconnect;
use crate::base::session::{ErrorClass, classify};
use crate::jobs::claim::claim::Claim;
use crate::jobs::claim::policy::ClaimTicket;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::master::backlog::Ready;
use crate::jobs::read::clock::now;
use crate::jobs::read::succession::followed;
use crate::jobs::record::{JobId, assigned_head};
use crate::jobs::settle::job_log;
use crate::jobs::settle::payload::Unresolved;
use crate::jobs::settle::settlement::{HeldJob, Settlement};

/// The arguments for claiming one job for one worker.
pub(super) struct PendingClaim {
    pub(super) client: Client,
    pub(super) layout: Layout,
    pub(super) batcher: Batcher,
    pub(super) worker: String,
    pub(super) job: JobId,
    pub(super) registration: Arc<Registration>,
    pub(super) ticket: ClaimTicket,
    pub(super) in_transit: InTransit,
}

/// The outcome of an attempt to claim a job.
pub(super) enum ClaimOutcome {
    Claimed(Box<Claim>),
    /// The claim was not applied, and the job may still be waiting.
    NotApplied,
    /// Another worker claimed the job first, or the job's znode cannot be deleted.
    Unavailable,
    /// The job must wait until the assignment with this path has ended.
    Follows(String),
    /// The worker's registration has been deleted or replaced. The job is waiting.
    Unregistered,
}

impl PendingClaim {
    /// Sends the multi that claims a job, followed by the reads that verify the claim.
    ///
    /// The caller must poll the future to completion, because the requests have already been sent.
    /// Otherwise, the job could stay assigned to a worker that is unaware of the assignment.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects a request.
    pub(super) fn start(
        self,
        creator: &Creator,
        ready: &Ready,
    ) -> impl Future<Output = Result<ClaimOutcome, Error>> + Send + use<> {
        let path = self.layout.assignment(&self.worker, &self.job);
        let head = assigned_head(&ready.head, now(&self.client));
        let payload = ready.payload.clone();
        let mut ops = vec![
            MultiOp::Check { path: self.layout.worker(&self.worker), version: -1 },
            MultiOp::Delete { path: self.layout.job(&self.job), version: ready.version },
        ];
        ops.extend(creator.assignment_ops(path.clone(), &head, &payload));

        let is_paced = bulk::is_paced(&ops);
        let written = bulk::multi(&self.client, ops);
        // The reads would overtake a write that waits for room.
        let verified = (!is_paced).then(|| self.verify(&path));

        async move {
            let PendingClaim { client, layout, worker, job, .. } = &self;
            let sent = async {
                written.await?;
                verified.unwrap_or_else(|| self.verify(&path)).await
            };
            let (assigned, registered) = match sent.await {
                Ok(stats) => stats,
                // We must never report a claim as failed if the server could still apply it. After
                // a lost reply, the claim may be in flight until a `sync` completes.
                Err(error) if classify(&error) == ErrorClass::Connection => {
                    let recheck = || try_join(client.sync(&path), self.verify(&path));
                    retry_on_disconnect(client, recheck).await?.1
                }
                Err(error) => return self.handle_rejection(error).await,
            };

            let Some(stat) = assigned else { return Ok(ClaimOutcome::NotApplied) };
            let held_job = HeldJob::new(layout, worker, job, (head, payload), &stat);
            if registered.is_none_or(|found| found.czxid != self.registration.czxid()) {
                // Our registration is gone, so return the job to the queue. Another worker may
                // have registered with the same ID, and could treat the job as its own.
                held_job.settle(client, &Settlement::Returned).await?;
                return Ok(ClaimOutcome::Unregistered);
            }

            let mut payload = held_job.payload.clone();
            if held_job.needs_resolution() {
                match Box::pin(held_job.resolve_payload(client, FxHashMap::default())).await {
                    Ok(resolved) => payload = resolved,
                    Err(Unresolved::Interrupted(error)) => return Err(error),
                    Err(Unresolved::Ended(settlement)) => {
                        Box::pin(held_job.settle(client, &settlement)).await?;
                        return Ok(ClaimOutcome::NotApplied);
                    }
                }
            }

            job_log::started(job, worker, "the worker has claimed it");
            let held_job = held_job.batched(&self.batcher);
            let PendingClaim { client, registration, ticket, in_transit, .. } = self;
            let mut claim = Claim::new(&client, held_job, registration, ticket, in_transit);
            claim.payload = payload;
            Ok(ClaimOutcome::Claimed(Box::new(claim)))
        }
    }

    /// Claims a job that has taken the key of another one, unless that one is still running.
    pub(super) async fn start_successor(
        self,
        creator: Creator,
        ready: Ready,
    ) -> Result<ClaimOutcome, Error> {
        let read = || followed(&self.client, &self.layout, ready.head.scheduling.follows);
        match retry_on_disconnect(&self.client, read).await? {
            Some(running) => {
                Ok(ClaimOutcome::Follows(self.layout.assignment(&running.worker, &running.job)))
            }
            None => self.start(&creator, &ready).await,
        }
    }

    /// Requests the stats of the assignment and of the worker's registration.
    fn verify(&self, assignment: &str) -> TryJoin<Pending<Option<Stat>>, Pending<Option<Stat>>> {
        try_join(self.client.exists(assignment), self.client.exists(self.registration.path()))
    }

    /// Interprets the error with which the server rejected the claim.
    async fn handle_rejection(&self, error: Error) -> Result<ClaimOutcome, Error> {
        let PendingClaim { client, layout, worker, job, .. } = self;
        match (error.op_index(), error.kind()) {
            (Some(0), Protocol(NoNode)) => Ok(ClaimOutcome::Unregistered),
            (Some(1), Protocol(NoNode | BadVersion)) => Ok(ClaimOutcome::Unavailable),
            (Some(1), Protocol(NotEmpty)) => {
                tracing::warn!(%error, task = %job, "skipping a job that has children");
                Ok(ClaimOutcome::Unavailable)
            }
            // The worker's `assign/<id>` znode has been deleted. Recreate it.
            (Some(2), Protocol(NoNode)) => {
                retry_on_disconnect(client, || layout.prepare_assignments(client, worker)).await?;
                Ok(ClaimOutcome::NotApplied)
            }
            _ => Err(error),
        }
    }
}
