//! Settlement of an attempt, which moves an assigned job to its next state.
//!
//! An attempt ends with a result, a retry, a dead letter or a return to the queue. Each of these is
//! a single multi that deletes the assignment at its version, so it is settled at most once.
//! If the reply is lost, the worker reads the znodes to find out whether the multi was applied.
//!
//! A mark changes that version, so no settlement applies to a cancelled job. The worker finds the
//! mark when it reads the znodes, and writes the cancellation's outcome instead.

mod commit;
mod repetition;
mod reports;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, ErrorKind, MultiOp, Outcome, Stat};
use tokio::sync::Mutex;

pub(crate) use self::commit::{commit_settlement, expire_waiting_job, is_conflict_at};
use self::commit::{find_dead_letter, log_dead_letter};
use self::reports::Reports;
use crate::base::bulk;
use crate::base::bulk::Batcher;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::{decode, encode};
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{ErrorClass, claim_lost, classify, wait_for_connection};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::model::isolation::{apart_ms, can_hide_crash};
use crate::jobs::model::return_reason::ReturnReason;
use crate::jobs::read::clock::now;
use crate::jobs::read::locate::locate;
use crate::jobs::record::arguments::KeptArguments;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::error_type::truncate_error_type;
use crate::jobs::record::{
    Cause, DEFAULT_MAX_ATTEMPTS, DeadHead, History, JobHead, JobId, LastFailure, ResultHead,
    Scheduling, truncate_reason, truncate_trace,
};
use crate::jobs::settle::job_log;
use crate::jobs::settle::marked::MarkedJob;
use crate::jobs::settle::new_dead_letter::{NewDeadLetter, delete_progress};
use crate::jobs::submit::inputs::keep_ids;

/// The log target for failed attempts. Bindings that log handler exceptions themselves use it to
/// filter out these records.
pub const FAILED_ATTEMPT: &str = "pinfold_recipes::failed_attempt";

/// The maximum number of retries after a conflict. A conflict is a rejected request that may
/// succeed after we read the znodes again.
const MAX_CONFLICT_RETRIES: u32 = 8;

/// The maximum number of workers that a job remembers in order to avoid them.
const MAX_FAILED_ON: usize = 4;

/// The delay of a job that returns to a worker that has declined it before. That happens while the
/// other workers are paused.
const REPEAT_DELAY_MS: u64 = 1_000;

/// A version that no assignment reaches. It stands for the version of one that has a mark.
const MARKED_VERSION: i32 = i32::MAX;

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

/// The way in which an attempt ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Settlement {
    Done(Bytes),
    /// The handler has returned the output of this other job, or that job has replaced this one.
    /// The job returns to the queue, where it waits for that job's outcome.
    Forwarded(CompactId),
    Failed(AttemptFailure),
    /// The job returns to the queue unchanged, and the attempt is not counted.
    Returned,
    /// The worker declines the job. The job returns to the queue, and the attempt is not counted.
    /// We store the worker's ID in the job record, so that the master does not immediately choose
    /// the same worker again.
    Declined,
    /// The payload does not fit the worker's task. The job returns to the queue for the other
    /// workers, and the attempt is not counted.
    Unfit(Box<Misfit>),
}

/// The changes to a job that returns to the queue because it does not fit a worker's task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Misfit {
    pub(crate) declined_by: BTreeMap<String, i64>,
    /// The payload that replaces the job's own.
    pub(crate) payload: Option<Bytes>,
    pub(crate) is_delayed: bool,
}

impl Misfit {
    /// Returns the operations that put `job`, whose header is `next`, back into the queue.
    fn ops(
        &self,
        creator: &Creator,
        job: &HeldJob,
        mut next: JobHead,
        now_ms: i64,
    ) -> Vec<MultiOp> {
        next.scheduling.last_worker = job.worker.clone();
        next.scheduling.unstarted = true;
        next.history.declined_by.clone_from(&self.declined_by);
        if self.is_delayed {
            next.scheduling.delay_ms = REPEAT_DELAY_MS;
            next.scheduling.not_before_ms = now_ms.saturating_add_unsigned(REPEAT_DELAY_MS);
        }
        if self.payload.is_some() {
            next.options.links = next.options.links.without_placeholders();
        }
        let payload = self.payload.as_ref().unwrap_or(&job.payload);
        creator.job_ops(job.layout.job(&job.job), &next, payload)
    }
}

/// The reason why an attempt failed. Converting a string produces a retryable failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// A human-readable description, which is truncated to 4,096 bytes when it is stored.
    pub reason: String,
    /// Whether the job may be retried. If this is `false`, the job becomes a dead letter
    /// immediately.
    pub retryable: bool,
}

impl Failure {
    /// Creates a failure that is not retried.
    pub fn fatal(reason: impl Into<String>) -> Failure {
        Failure { retryable: false, ..Failure::from(reason) }
    }

    /// Converts the error for a rejected result into a failure. If the result was too large, the
    /// failure is not retryable, because another attempt would exceed the limit again.
    pub(crate) fn from_rejection(rejection: &Error) -> Failure {
        let retryable = rejection.kind() != ErrorKind::InvalidArgument;
        Failure { retryable, ..Failure::from(rejection.to_string()) }
    }

    /// Converts the failure into a settlement. `trace` is the stack trace for the log and the dead
    /// letter, and may be empty.
    pub(crate) fn into_settlement(self, trace: String) -> Settlement {
        Settlement::Failed(AttemptFailure { trace, ..self.into() })
    }

    /// Converts a failure that the queue itself has found, without an exception, into a settlement.
    pub(crate) fn without_exception(self) -> Settlement {
        Settlement::Failed(AttemptFailure { error_type: Some(String::new()), ..self.into() })
    }
}

impl<T: Into<String>> From<T> for Failure {
    fn from(reason: T) -> Failure {
        Failure { reason: reason.into(), retryable: true }
    }
}

/// The reason why an attempt failed, and whether the job may be retried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AttemptFailure {
    pub(crate) cause: Cause,
    pub(crate) reason: String,
    /// The stack trace of the handler's exception. Empty if there is none.
    pub(crate) trace: String,
    /// The name of the exception's class. Empty if there was no exception, and `None` if unknown.
    pub(crate) error_type: Option<String>,
    pub(crate) retryable: bool,
    /// The attempt limit for jobs that do not set their own.
    pub(crate) max_attempts: u32,
    /// The delay before the next attempt in milliseconds, if the handler has chosen one.
    pub(crate) delay_ms: Option<u64>,
    /// Whether a supervisor has stopped the handler, which shows that its worker has not crashed.
    pub(crate) is_supervised: bool,
}

impl AttemptFailure {
    /// Creates a retryable failure without a stack trace.
    pub(crate) fn new(cause: Cause, reason: String, max_attempts: u32) -> AttemptFailure {
        AttemptFailure {
            cause,
            reason,
            trace: String::new(),
            error_type: None,
            retryable: true,
            max_attempts,
            delay_ms: None,
            is_supervised: false,
        }
    }
}

impl From<Failure> for AttemptFailure {
    fn from(Failure { reason, retryable }: Failure) -> AttemptFailure {
        let failure = AttemptFailure::new(Cause::Failed, reason, DEFAULT_MAX_ATTEMPTS);
        AttemptFailure { retryable, ..failure }
    }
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

    /// Returns the operations that create the job's next znode. `progress` is whether the job has
    /// a progress znode.
    pub(crate) fn destination_ops(
        &self,
        creator: &Creator,
        settlement: &Settlement,
        progress: bool,
        now_ms: i64,
    ) -> Vec<MultiOp> {
        // A job whose handler has not been called keeps its kind.
        let stays_ordinary = matches!(settlement, Settlement::Returned | Settlement::Declined)
            && self.head.is_unstarted_ordinary();
        let head = || {
            let mut head = self.head.clone();
            head.scheduling.has_progress = progress;
            head.scheduling.offer = false;
            head.scheduling.ordinary = stays_ordinary;
            head
        };

        match settlement {
            Settlement::Done(result) => {
                let head = self.result_head(result, now_ms);
                let mut ops = result_ops(creator, &self.layout, &self.job, &head, result);
                if progress {
                    ops.push(delete_progress(&self.layout, &self.job));
                }
                ops
            }
            Settlement::Forwarded(other) => {
                let mut next = head();
                let forward = Some((*other, self.worker.clone()));
                next.options.links = next.options.links.with_forward(forward);
                creator.job_ops(self.layout.job(&self.job), &next, &self.payload)
            }
            Settlement::Returned => {
                creator.job_ops(self.layout.job(&self.job), &head(), &self.payload)
            }
            Settlement::Declined => {
                let mut next = head();
                next.scheduling.last_worker.clone_from(&self.worker);
                creator.job_ops(self.layout.job(&self.job), &next, &self.payload)
            }
            Settlement::Unfit(misfit) => misfit.ops(creator, self, head(), now_ms),
            Settlement::Failed(failure) => {
                self.retry_or_dead_letter_ops(creator, failure, &head(), now_ms)
            }
        }
    }

    fn result_head(&self, result: &[u8], now_ms: i64) -> ResultHead {
        let head = &self.head;
        let name = self.head.options.needs.task();
        ResultHead {
            attempt: head.attempt,
            worker: self.worker.clone(),
            id: head.id.clone(),
            token: self.czxid,
            key: head.options.key.clone(),
            submitted_ms: head.history.submitted_ms,
            due_ms: head.history.due_ms,
            started_ms: head.history.started_ms,
            ended_ms: now_ms,
            keep_result_ms: head.options.keep_result_ms,
            name: name.to_owned(),
            args: if name.is_empty() { None } else { KeptArguments::of(&self.payload) },
            metadata: head.options.metadata.clone(),
            inputs: head.options.links.to_ranges(result.len()),
        }
    }

    /// Returns the operations that requeue a failed job, or that create its dead letter if it
    /// cannot be retried.
    fn retry_or_dead_letter_ops(
        &self,
        creator: &Creator,
        failure: &AttemptFailure,
        head: &JobHead,
        now_ms: i64,
    ) -> Vec<MultiOp> {
        let max = head.options.max_attempts.unwrap_or(failure.max_attempts).max(1);
        let reason = truncate_reason(&failure.reason);
        let error_type = failure.error_type.as_deref().map(truncate_error_type);
        let trace = match &head.history.last_failure {
            Some(last) if failure.trace.is_empty() => last.trace.clone(),
            _ => truncate_trace(&failure.trace),
        };

        if failure.retryable && head.attempt < max {
            let last = LastFailure { cause: failure.cause, reason: reason.to_owned(), trace };
            let history =
                History { failed_on: self.workers_to_avoid(failure, head), ..head.history.clone() };
            let next = JobHead {
                attempt: head.attempt + 1,
                scheduling: self.retry_scheduling(failure, head, max, now_ms),
                history: history.with_failure(last, error_type.map(str::to_owned)),
                ..head.clone()
            };
            return creator.job_ops(self.layout.job(&self.job), &next, &self.payload);
        }

        let letter = NewDeadLetter {
            job: &self.job,
            head,
            payload: &self.payload,
            worker: &self.worker,
            cause: failure.cause,
            reason,
            trace: &trace,
            error_type,
            by: self.czxid.to_string(),
            now_ms,
        };
        letter.ops(creator, &self.layout)
    }

    /// Returns the workers that the attempt after `failure` should avoid, with the latest one last.
    fn workers_to_avoid(&self, failure: &AttemptFailure, head: &JobHead) -> Vec<String> {
        let mut failed_on = head.history.failed_on.clone();
        // A worker that has vanished is avoided too, because it can return under the same ID.
        if failure.delay_ms.is_none() {
            failed_on.retain(|worker| *worker != self.worker);
            failed_on.push(self.worker.clone());
            failed_on.drain(..failed_on.len().saturating_sub(MAX_FAILED_ON));
        }
        failed_on
    }

    /// Decides when the attempt after `failure` may start, and whether it is isolated.
    fn retry_scheduling(
        &self,
        failure: &AttemptFailure,
        head: &JobHead,
        max_attempts: u32,
        now_ms: i64,
    ) -> Scheduling {
        // A suspect stays one. A broken worker can fail the job before it gets as far as the
        // crash, so a failure does not show that the job is harmless.
        let mut next = Scheduling {
            not_before_ms: 0,
            delay_ms: 0,
            last_worker: String::new(),
            ..head.scheduling
        };
        if let Some(delay_ms) = failure.delay_ms {
            // A handler that asks for a retry works as intended, so its worker is not blamed.
            next.delay_ms = delay_ms;
        } else if failure.cause == Cause::Vanished {
            // Skip the backoff, because the session timeout has already delayed the job.
            next.keep_apart_ms = apart_ms(head.history.started_ms, now_ms);
        } else {
            let seed = (self.job.as_str(), self.czxid);
            next.delay_ms = head.retry_delay_ms(seed);
            next.last_worker.clone_from(&self.worker);

            // Most missed deadlines are not crashes, and isolating every retry would slow the queue
            // down. Isolating the last attempt is enough to save a healthy job.
            let is_last_retry = head.attempt + 1 == max_attempts;
            let may_be_crash = can_hide_crash(head.options.timeouts) && !failure.is_supervised;
            if failure.cause == Cause::Deadline && is_last_retry && may_be_crash {
                next.keep_apart_ms =
                    next.keep_apart_ms.max(apart_ms(head.history.started_ms, now_ms));
            }
        }

        if next.delay_ms > 0 {
            next.not_before_ms = now_ms.saturating_add_unsigned(next.delay_ms);
        }
        next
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

/// Returns the operations that create a job's result, and flag it if it has its own retention.
/// `master::expiry` explains the flag.
fn result_ops(
    creator: &Creator,
    layout: &Layout,
    job: &JobId,
    head: &ResultHead,
    result: &[u8],
) -> Vec<MultiOp> {
    let record = encode(head, result);
    let is_flagged = head.keep_result_ms > 0;
    let mut ops = creator.versioned_ops(layout.result(job), record, is_flagged.into());
    if is_flagged {
        ops.push(MultiOp::set(layout.results(), "", -1));
    }
    ops
}
