//! Repeats a settlement that the servers reject for lack of room or permission.
//!
//! A handler must not run again merely because its outcome could not be stored. The worker keeps
//! the outcome and the assignment, and flags the assignment so that no master revokes it when its
//! time limit passes.
//!
//! Stack traces can use up the room of a backlog, and every slot would then wait with a failure
//! that nothing makes room for. A failure that does not fit is therefore stored in a short form.
//! The worker first waits until the job's retry is due. A short failure still enlarges a waiting
//! job, and many of those would use up the servers' last reserve, which assignments need.

use std::pin::pin;
use std::time::Duration;

use pinfold_client::ErrorCode::{NoAuth, QuotaExceeded};
use pinfold_client::{Client, Error};
use tokio::time::{Instant, sleep};

use super::{ClaimStatus, HeldJob, Settlement, commit_settlement};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::encode;
use crate::base::retry::Backoff;
use crate::base::retry::retry_on_disconnect;
use crate::jobs::record::Scheduling;

impl HeldJob {
    /// Settles the assignment like [`HeldJob::settle`], and repeats a write that a quota, the
    /// servers' limit or an ACL rejects. `give_up` is only polled between two such writes.
    ///
    /// # Errors
    /// Returns the last rejection once `give_up` completes, and otherwise the same errors as
    /// [`HeldJob::settle`].
    pub(crate) async fn settle_persistently(
        &self,
        client: &Client,
        settlement: &Settlement,
        give_up: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        let outcome = self.settle(client, settlement).await;
        self.repeat_if_rejected(client, settlement, outcome, give_up).await
    }

    /// Continues like [`HeldJob::settle_persistently`] after a first try with this `outcome`.
    pub(crate) async fn repeat_if_rejected(
        &self,
        client: &Client,
        settlement: &Settlement,
        outcome: Result<(), Error>,
        give_up: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        match outcome {
            Err(error) if self.is_worth_repeating(settlement, &error) => {
                Box::pin(self.repeat(client, settlement, give_up)).await
            }
            outcome => outcome,
        }
    }

    /// Waits until no settlement is being repeated.
    pub(crate) async fn wait_for_repetition(&self) {
        drop(self.shared.repetition.lock().await);
    }

    fn is_worth_repeating(&self, settlement: &Settlement, error: &Error) -> bool {
        // `Worker::complete` promises `NO_AUTH` for an unnamed job, whose caller can then fail
        // it.
        let reports_denial =
            matches!(settlement, Settlement::Done(_)) && self.head.options.needs.task().is_empty();
        error.is(QuotaExceeded) || (error.is(NoAuth) && !reports_denial)
    }

    async fn repeat(
        &self,
        client: &Client,
        settlement: &Settlement,
        give_up: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        let _repeating = self.shared.repetition.lock().await;
        let mut backoff = Backoff::new();
        let mut give_up = pin!(give_up);
        let mut is_flagged = false;
        let start = Instant::now();
        let patience = self.patience(settlement);
        loop {
            let left = patience.saturating_sub(start.elapsed());
            let outcome = match self.settle_again(client, settlement).await {
                Err(error) if error.is(QuotaExceeded) && left.is_zero() => {
                    self.settle_shortened(client, settlement, error).await
                }
                outcome => outcome,
            };
            let error = match outcome {
                Err(error) if self.is_worth_repeating(settlement, &error) => error,
                outcome => return outcome,
            };
            if backoff.attempts() == 0 {
                let job = &self.job;
                let worker = &self.worker;
                tracing::warn!(%error, task = %job, worker, "cannot store an outcome; retrying");
            }
            is_flagged = is_flagged || self.flag_ended(client).await;
            tokio::select! {
                biased;
                () = &mut give_up => return Err(error),
                () = backoff.wait() => {}
                () = sleep(patience.saturating_sub(start.elapsed())), if !left.is_zero() => {}
            }
        }
    }

    /// Returns how long a failure waits for room before it is shortened.
    fn patience(&self, settlement: &Settlement) -> Duration {
        match settlement {
            Settlement::Failed(failure) => self.retry_delay(failure).unwrap_or_default(),
            _ => Duration::ZERO,
        }
    }

    /// Writes the short form of a failure. For any other settlement, returns the `rejection`.
    async fn settle_shortened(
        &self,
        client: &Client,
        settlement: &Settlement,
        rejection: Error,
    ) -> Result<(), Error> {
        let Settlement::Failed(failure) = settlement else { return Err(rejection) };
        if is_planted(client, Failpoint::KeepWholeFailure) {
            return Err(rejection);
        }
        self.settle_again(client, &Settlement::Failed(failure.shortened())).await?;
        tracing::warn!(
            error = %rejection,
            task = %self.job,
            worker = self.worker,
            "no room for a whole failure; stored it without its stack trace"
        );
        Ok(())
    }

    /// Writes the settlement once more, with its deletions first so that they make room.
    async fn settle_again(&self, client: &Client, settlement: &Settlement) -> Result<(), Error> {
        let mut state = self.shared.state.lock().await;
        state.deletes_first = true;
        // `flag_ended` changes the version, so only the czxid identifies the assignment.
        match self.read_claim_status(client, settlement, &mut state).await? {
            ClaimStatus::Held => {}
            ClaimStatus::Cancelled(marked) => {
                return self.end_cancelled(client, settlement, &mut state, *marked).await;
            }
            ClaimStatus::Settled => return Ok(()),
            ClaimStatus::Lost if state.reply_lost => {
                return Err(self.uncertain_loss_error(client).await);
            }
            ClaimStatus::Lost => return Err(self.claim_lost_error()),
        }
        let creator = retry_on_disconnect(client, || self.layout.creator(client)).await?;
        let (ops, letter) = self.plan(&creator, client, settlement, &state);
        match commit_settlement(client, &self.layout, &self.job, ops).await {
            Ok(_) => Ok(()),
            Err(error) => self.recover(client, settlement, &mut state, error, letter).await,
        }
    }

    /// Records in the assignment that its handler has returned. Returns `false` if the write fails.
    ///
    /// The flag `ended` replaces `offer` or `ordinary` and is no longer, so it needs no room.
    async fn flag_ended(&self, client: &Client) -> bool {
        let mut state = self.shared.state.lock().await;
        if is_planted(client, Failpoint::HideEndedAttempt) {
            return true;
        }
        let mut head = self.head.clone();
        let Scheduling { has_progress, offer, ordinary, ended, .. } = &mut head.scheduling;
        *has_progress = state.progress;
        *offer = false;
        *ordinary = false;
        *ended = true;
        let written = client.set(&self.path(), encode(&head, &self.payload), state.version).await;
        written.map(|stat| state.version = stat.version).is_ok()
    }
}
