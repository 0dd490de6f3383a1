//! Settlement of an attempt, which moves an assigned job to its next state.
//!
//! An attempt ends with a result, a retry, a dead letter or a return to the queue. Each of these is
//! a single multi that deletes the assignment at its version, so it is settled at most once.
//! If the reply is lost, the worker reads the znodes to find out whether the multi was applied.
//!
//! A mark changes that version, so no settlement applies to a cancelled job. The worker finds the
//! mark when it reads the znodes, and writes the cancellation's outcome instead.

mod commit;
mod destination;
mod ending;
mod repetition;
mod reports;

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp, Outcome, Stat};
use tokio::sync::Mutex;

pub(crate) use self::commit::{commit_settlement, is_conflict_at};
use self::commit::{find_dead_letter, log_dead_letter};
pub use self::ending::Failure;
pub(crate) use self::ending::{AttemptFailure, Misfit, Settlement};
use self::reports::Reports;
use crate::base::bulk;
use crate::base::bulk::Batcher;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::decode;
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{ErrorClass, claim_lost, classify, wait_for_connection};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::model::return_reason::ReturnReason;
use crate::jobs::read::clock::now;
use crate::jobs::read::locate::locate;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{Cause, DeadHead, JobHead, JobId, ResultHead};
use crate::jobs::settle::job_log;
use crate::jobs::settle::marked::MarkedJob;
use crate::jobs::submit::inputs::keep_ids;

/// The log target for failed attempts. Bindings that log handler exceptions themselves use it to
/// filter out these records.
pub const FAILED_ATTEMPT: &str = "pinfold_recipes::failed_attempt";

/// The maximum number of retries after a conflict. A conflict is a rejected request that may
/// succeed after we read the znodes again.
const MAX_CONFLICT_RETRIES: u32 = 8;

/// A version that no assignment reaches. It stands for the version of one that has a mark.
const MARKED_VERSION: i32 = i32::MAX;

/// Cancels the output that a handler has returned after its job was cancelled with its workflow.
pub(crate) type LateOutputHandler =
    for<'a> fn(&'a Client, &'a Layout, &'a MarkedJob, CompactId) -> BoxFuture<'a, ()>;

/// A job that is assigned to a worker, tied to the session that received it. Clones share their
/// state.
#[derive(Clone, Debug)]
pub(crate) struct HeldJob {
    pub(crate) layout: Layout,
    pub(crate) worker: String,
    pub(crate) job: JobId,
    pub(crate) head: JobHead,
    pub(crate) payload: Bytes,
    /// The czxid of the assignment. It is the fencing token, and distinguishes this assignment from
    /// later ones.
    pub(crate) czxid: i64,
    /// The reason for returning the job, once the worker has decided to do so.
    pub(crate) return_reason: Option<ReturnReason>,
    /// Set if a [`Settlement::Forwarded`] comes from the handler. It is called before the
    /// assignment ends, so that neither a retry nor the next job of the key can find those jobs.
    pub(crate) on_late_output: Option<LateOutputHandler>,
    /// The version that the assignment's znode had when it was read.
    version: i32,
    /// Combines the first try of a claim's settlement with the session's other writes.
    batcher: Option<Batcher>,
    shared: Arc<SharedClaimState>,
}

#[derive(Debug)]
struct SharedClaimState {
    state: Mutex<ClaimState>,
    /// Locked while a rejected settlement is being repeated.
    repetition: Mutex<()>,
    reports: Reports,
}

/// The mutable state of an assignment. Each operation keeps this state locked until the operation
/// completes.
#[derive(Debug)]
struct ClaimState {
    /// The last known version of the assignment's znode without a mark.
    version: i32,
    /// Whether the assignment's record indicates that the job has a progress znode.
    progress: bool,
    /// Whether a reply has been lost, in which case a settlement may already have been applied.
    reply_lost: bool,
    /// Whether a settlement has been rejected, so that the next one must first make room.
    deletes_first: bool,
}

/// The state of an assignment, as read from the server after a failed settlement.
enum ClaimStatus {
    Held,
    Cancelled(Box<MarkedJob>),
    Settled,
    Lost,
}

impl HeldJob {
    /// Creates the state for a job that is assigned to `worker`. `stat` is the stat of the
    /// assignment's znode.
    pub(crate) fn new(
        layout: &Layout,
        worker: &str,
        job: &JobId,
        record: (JobHead, Bytes),
        stat: &Stat,
    ) -> HeldJob {
        let (head, payload) = record;
        let version = if head.mark().is_some() { MARKED_VERSION } else { stat.version };
        let progress = head.scheduling.has_progress;
        let state = ClaimState { version, progress, reply_lost: false, deletes_first: false };
        HeldJob {
            layout: layout.for_outcome(),
            worker: worker.to_owned(),
            job: job.clone(),
            head,
            payload,
            czxid: stat.czxid,
            return_reason: None,
            on_late_output: None,
            version: stat.version,
            batcher: None,
            shared: Arc::new(SharedClaimState {
                state: Mutex::new(state),
                repetition: Mutex::default(),
                reports: Reports::default(),
            }),
        }
    }

    /// Sends the job's settlement through `batcher`, which must use the job's session.
    pub(crate) fn batched(self, batcher: &Batcher) -> HeldJob {
        HeldJob { batcher: Some(batcher.clone()), ..self }
    }

    /// Returns the operation that checks that the assignment is unchanged since it was read.
    pub(crate) fn check_op(&self) -> MultiOp {
        MultiOp::Check { path: self.path(), version: self.version }
    }

    pub(crate) fn path(&self) -> String {
        self.layout.assignment(&self.worker, &self.job)
    }

    /// Returns the operations that create the job's next znode and delete the assignment.
    fn ops(
        &self,
        creator: &Creator,
        settlement: &Settlement,
        state: &ClaimState,
        now_ms: i64,
    ) -> Vec<MultiOp> {
        let mut ops = self.destination_ops(creator, settlement, state.progress, now_ms);
        // Delete the assignment before creating the job's next znode. This frees space for the new
        // znode even if a quota is full. A result is created first unless it has been rejected, so
        // that masters learn of it before they see the assignment disappear.
        let at = if matches!(settlement, Settlement::Done(_)) { ops.len() } else { 0 };
        ops.insert(at, MultiOp::Delete { path: self.path(), version: state.version });
        if state.deletes_first {
            ops.sort_by_key(|op| !matches!(op, MultiOp::Delete { .. }));
        }
        ops
    }

    /// Settles the assignment, retrying after a disconnect.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the job has been reassigned. Also fails if the session ends or the
    /// server rejects the request.
    pub(crate) async fn settle(
        &self,
        client: &Client,
        settlement: &Settlement,
    ) -> Result<(), Error> {
        self.log_failure(settlement);
        self.shared.reports.discard();
        if matches!(settlement, Settlement::Forwarded(_)) {
            Box::pin(keep_ids(client, &self.layout)).await?;
        }
        let creator = match self.layout.try_creator(client) {
            Some(creator) => creator,
            None => Box::pin(retry_on_disconnect(client, || self.layout.creator(client))).await?,
        };

        // The lock is held until the outcome is known, so that no progress report changes the
        // assignment's version meanwhile.
        let mut state = self.shared.state.lock().await;
        let (ops, letter) = self.plan(&creator, client, settlement, &state);
        // A dead letter needs `commit_settlement`, which also submits its `on_failure` job.
        let outcome = match &self.batcher {
            Some(batcher) if letter.is_none() => batcher.multi(ops).await,
            _ => commit_settlement(client, &self.layout, &self.job, ops).await.map(drop),
        };
        let outcome = match outcome {
            Ok(()) => Ok(()),
            Err(error) => self.recover(client, settlement, &mut state, error, letter).await,
        };
        job_log::settled(self, settlement, outcome.as_ref().err());
        outcome
    }

    /// Returns the operations of a settlement for a multi that settles other jobs too. Returns
    /// `None` if the settlement needs other requests, or while a progress report is being written.
    ///
    /// If the server rejects that multi, [`HeldJob::settle`] must follow. After any other error,
    /// [`HeldJob::resume`] must.
    pub(crate) fn batch_ops(
        &self,
        client: &Client,
        settlement: &Settlement,
    ) -> Option<Vec<MultiOp>> {
        if !matches!(settlement, Settlement::Done(_) | Settlement::Returned | Settlement::Declined)
        {
            return None;
        }
        let creator = self.layout.try_creator(client)?;
        self.shared.reports.discard();
        let state = self.shared.state.try_lock().ok()?;
        let (ops, _) = self.plan(&creator, client, settlement, &state);
        Some(ops)
    }

    /// Continues a settlement from [`HeldJob::batch_ops`] that may have been applied.
    ///
    /// # Errors
    /// Returns the same errors as [`HeldJob::settle`].
    pub(crate) async fn resume(
        &self,
        client: &Client,
        settlement: &Settlement,
        error: Error,
    ) -> Result<(), Error> {
        let mut state = self.shared.state.lock().await;
        let outcome = self.recover(client, settlement, &mut state, error, None).await;
        job_log::settled(self, settlement, outcome.as_ref().err());
        outcome
    }

    /// Returns the operations of a settlement, and the dead letter that they create, if any.
    fn plan(
        &self,
        creator: &Creator,
        client: &Client,
        settlement: &Settlement,
        state: &ClaimState,
    ) -> (Vec<MultiOp>, Option<Box<DeadHead>>) {
        let mut ops = self.ops(creator, settlement, state, now(client));
        if is_planted(client, Failpoint::CommitWithoutCheck) {
            ops.retain(|op| op.path() != self.path());
        }
        let letter = match settlement {
            Settlement::Failed(_) => find_dead_letter(&self.layout, &self.job, &ops),
            _ => None,
        };
        (ops, letter.map(Box::new))
    }

    /// Finds out whether a settlement that failed with `error` was applied, and repeats it if not.
    fn recover<'a>(
        &'a self,
        client: &'a Client,
        settlement: &'a Settlement,
        state: &'a mut ClaimState,
        mut error: Error,
        mut letter: Option<Box<DeadHead>>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let mut backoff = Backoff::new();
            loop {
                match classify(&error) {
                    ErrorClass::Session => return Err(error),
                    ErrorClass::Connection => {
                        state.reply_lost = true;
                        wait_for_connection(client).await?;
                    }
                    ErrorClass::Rejected => match error.kind() {
                        Protocol(NoNode | BadVersion | NodeExists)
                            if backoff.attempts() < MAX_CONFLICT_RETRIES => {}
                        _ => return Err(error),
                    },
                }

                // The error does not show who holds the job: a conflict can also be caused by a
                // mark, or by an earlier try whose reply was lost.
                match self.read_claim_status(client, settlement, state).await? {
                    ClaimStatus::Settled => {
                        // Unless a reply was lost, another client has ended the assignment.
                        if state.reply_lost
                            && let Some(letter) = letter
                        {
                            log_dead_letter(&self.layout, &self.job, &letter);
                        }
                        return Ok(());
                    }
                    ClaimStatus::Cancelled(marked) => {
                        return self.end_cancelled(client, settlement, state, *marked).await;
                    }
                    ClaimStatus::Lost if state.reply_lost => {
                        return Err(self.uncertain_loss_error(client).await);
                    }
                    ClaimStatus::Lost => return Err(self.claim_lost_error()),
                    ClaimStatus::Held if error.is(NodeExists) => {
                        return self.abandon(client, settlement, state.version).await;
                    }
                    // The assignment exists, so `NoNode` means that a parent znode is missing.
                    ClaimStatus::Held if error.is(NoNode) => self.layout.prepare(client).await?,
                    ClaimStatus::Held => {}
                }

                // The read may have updated `state`, so the operations are built again.
                backoff.wait().await;
                let creator = retry_on_disconnect(client, || self.layout.creator(client)).await?;
                let (ops, next_letter) = self.plan(&creator, client, settlement, state);
                letter = next_letter;
                match commit_settlement(client, &self.layout, &self.job, ops).await {
                    Ok(_) => return Ok(()),
                    Err(next) => error = next,
                }
            }
        })
    }

    /// Writes the outcome of a cancellation in place of `settlement`. A result is discarded with
    /// `CLAIM_LOST`.
    async fn end_cancelled(
        &self,
        client: &Client,
        settlement: &Settlement,
        state: &mut ClaimState,
        mut marked: MarkedJob,
    ) -> Result<(), Error> {
        if let (Settlement::Forwarded(output), Some(cancel)) = (settlement, self.on_late_output)
            && marked.head.history.with_workflow
        {
            cancel(client, &self.layout, &marked, *output).await;
        }

        let mut backoff = Backoff::new();
        loop {
            match Box::pin(marked.end(client, &self.layout, &[], true)).await {
                Ok(true) => break,
                Ok(false) => backoff.wait().await,
                Err(error) => backoff.retry_on_disconnect(client, error).await?,
            }
            // A retry or a purge may have changed the mark's sequel.
            match self.read_claim_status(client, settlement, state).await? {
                ClaimStatus::Cancelled(next) => marked = *next,
                _ => break,
            }
        }
        if matches!(settlement, Settlement::Done(_)) {
            Err(self.claim_lost_error())
        } else {
            Ok(())
        }
    }

    /// Logs a failure that the handler reported, because the submitter may never read the dead
    /// letter.
    fn log_failure(&self, settlement: &Settlement) {
        if let Settlement::Failed(AttemptFailure { cause: Cause::Failed, reason, trace, .. }) =
            settlement
        {
            let job = &self.job;
            let attempt = self.head.attempt;
            let worker = &self.worker;
            let separator = if trace.is_empty() { "" } else { "\n" };
            let message = format!("an attempt failed: {reason}{separator}{trace}");
            tracing::warn!(target: FAILED_ATTEMPT, task = %job, attempt, worker, "{message}");
        }
    }

    pub(crate) fn claim_lost_error(&self) -> Error {
        claim_lost(
            &self.path(),
            format!("job {} is no longer assigned to {}", self.job, self.worker),
        )
    }

    /// Returns the error for an assignment that has disappeared without a result that we can find.
    ///
    /// If there is no trace of the job, then the job has finished and its final record has been
    /// deleted. We cannot tell whether we wrote that record. In that case, the error's outcome is
    /// `MaybeApplied`.
    async fn uncertain_loss_error(&self, client: &Client) -> Error {
        let find = || locate(client, &self.layout, &self.job);
        match retry_on_disconnect(client, find).await {
            Ok(Some(_)) => self.claim_lost_error(),
            Err(error) if classify(&error) == ErrorClass::Session => error,
            _ => self.claim_lost_error().with_outcome(Outcome::MaybeApplied),
        }
    }

    /// Uses a new session to check whether the result was committed before the old session was
    /// lost.
    ///
    /// The old session may still be alive on the servers, with the commit in flight. This method
    /// therefore increments the assignment's version before it reports `CLAIM_LOST`, which
    /// guarantees that the commit cannot succeed later.
    ///
    /// # Errors
    /// Returns the same errors as [`HeldJob::settle`].
    pub(crate) async fn was_committed(&self, client: &Client) -> Result<(), Error> {
        let settlement = Settlement::Done(Bytes::new());
        let path = self.path();
        let mut state = self.shared.state.lock().await;
        loop {
            match self.read_claim_status(client, &settlement, &mut state).await? {
                ClaimStatus::Settled => return Ok(()),
                ClaimStatus::Lost => return Err(self.uncertain_loss_error(client).await),
                ClaimStatus::Cancelled(_) => return Err(self.claim_lost_error()),
                ClaimStatus::Held => {}
            }
            let Some((data, stat)) = self.read_assignment(client).await? else { continue };
            match retry_on_disconnect(client, || client.set(&path, data.clone(), stat.version))
                .await
            {
                Err(error) if matches!(error.kind(), Protocol(NoNode | BadVersion)) => {}
                outcome => return Err(outcome.err().unwrap_or_else(|| self.claim_lost_error())),
            }
        }
    }

    /// Reads the assignment. Returns `None` if it has been deleted.
    async fn read_assignment(&self, client: &Client) -> Result<Option<(Bytes, Stat)>, Error> {
        let path = self.path();
        let found =
            none_if_missing(retry_on_disconnect(client, || bulk::get(client, &path)).await)?;
        Ok(found.filter(|(_, stat)| stat.czxid == self.czxid))
    }

    /// Reads the current state of the assignment.
    ///
    /// We read the assignment first and the result second. A deleted assignment can no longer
    /// produce a result. If the first read finds the assignment gone, the second read is therefore
    /// conclusive.
    async fn read_claim_status(
        &self,
        client: &Client,
        settlement: &Settlement,
        state: &mut ClaimState,
    ) -> Result<ClaimStatus, Error> {
        let path = self.path();
        let read = retry_on_disconnect(client, || async {
            let synced = client.sync(&path);
            let assignment = client.exists(&path);
            let result = bulk::get(client, &self.layout.result(&self.job));
            synced.await?;
            Ok((assignment.await?, none_if_missing(result.await)?))
        });
        let (assignment, result) = read.await?;
        if let Some(stat) = assignment.filter(|stat| stat.czxid == self.czxid) {
            // A mark changes the version. So do a manual edit, and a progress call that set the
            // progress flag before it was cancelled.
            if stat.version != state.version
                && let Some((data, stat)) = self.read_assignment(client).await?
            {
                if let Some(marked) = MarkedJob::decode(&self.job, &self.worker, &data, &stat) {
                    return Ok(ClaimStatus::Cancelled(Box::new(marked)));
                }
                state.version = stat.version;
                state.progress = true;
            }
            return Ok(ClaimStatus::Held);
        }
        // A result records its writer, so we can check that the result is ours. For any other kind
        // of settlement, we report success as soon as the assignment is gone. It does not matter
        // which client deleted the assignment.
        let Settlement::Done(_) = settlement else { return Ok(ClaimStatus::Settled) };
        let is_own = result.is_some_and(|(data, _)| self.wrote(&data));
        Ok(if is_own { ClaimStatus::Settled } else { ClaimStatus::Lost })
    }

    /// Returns `true` if the result in `data` was committed by this assignment.
    fn wrote(&self, data: &Bytes) -> bool {
        decode::<ResultHead>(data).is_ok_and(|(head, _)| head.token == self.czxid)
    }

    /// Deletes the assignment without creating a znode for the job's next state.
    ///
    /// We use this method when that znode already exists, which only happens after a manual edit.
    /// The existing znode is kept.
    async fn abandon(
        &self,
        client: &Client,
        settlement: &Settlement,
        version: i32,
    ) -> Result<(), Error> {
        match client.delete(&self.path(), version).await {
            Err(error) if !error.is(NoNode) => Err(error),
            _ if matches!(settlement, Settlement::Done(_)) => Err(self.claim_lost_error()),
            _ => Ok(()),
        }
    }
}
