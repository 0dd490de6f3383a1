//! Operations for claiming tasks without a master and for reporting their outcome.

use std::time::Duration;

use pinfold_client as core;
use pinfold_recipes::internal::{OFFER_TIMEOUT, drop_undelivered};
use pinfold_recipes::{Claim, Failure, TaskQueue};
use tokio::time::{sleep, timeout};

use super::{Recipes, not_implemented};
use crate::error::code;
use crate::invocation::Invocation;
use crate::running::Recipe;
use crate::running::revocation_reason;
use crate::value::{Field, Record};
use crate::{Error, RecipeEvent, RecipeEventKind, Value};

/// How long a claim waits for its caller before we start to watch for the loss of the task. The
/// watch costs a request, and a responsive caller never takes this long.
const LOSS_WATCH_DELAY: Duration = Duration::from_millis(100);

/// A claim that the caller has not received. Dropping it does not use an attempt of the task.
struct UnreceivedClaim {
    claim: Option<Claim>,
}

impl Drop for UnreceivedClaim {
    fn drop(&mut self) {
        if let Some(claim) = self.claim.take() {
            drop_undelivered(claim);
        }
    }
}

impl Recipe for Claim {
    const DESCRIPTION: &'static str = "a claim";
    const ENDS_ON_LOSS: bool = true;

    fn is_held(&self) -> bool {
        Claim::is_held(self)
    }

    async fn next(&self) -> Option<RecipeEvent> {
        let (cause, reason) = self.lost().await;
        let reason = revocation_reason(cause, &reason);
        Some(RecipeEvent { reason, ..RecipeEvent::task(RecipeEventKind::Revoked, &self.job) })
    }

    async fn end(self) -> Result<(), core::Error> {
        self.leave().await
    }

    async fn abandon(self) -> Result<(), core::Error> {
        Claim::abandon(self).await
    }
}

impl Recipes {
    pub(super) async fn run_claim(
        &self,
        ticket: u64,
        mut call: Invocation,
    ) -> Result<Value, Error> {
        match call.operation.name {
            "task_queue_claim" => {
                let worker = call.text("worker")?;
                let abilities = call.strings("abilities")?;
                let queue = self.task_queue(&mut call)?;
                let claim = self.claim_for_caller(ticket, &queue, &worker, &abilities).await?;
                let record = Record::new([
                    ("recipe", Field::Handle(ticket)),
                    ("task", Field::Text(claim.job.to_string())),
                    ("payload", Field::Bytes(claim.payload.clone())),
                    ("attempt", Field::Int(claim.attempt)),
                    ("token", Field::Long(claim.token())),
                    ("name", Field::Text(claim.name.clone())),
                ]);
                self.register(ticket, claim);
                Ok(Value::Record(record.into_dequeued()))
            }
            "claim_complete" => {
                let result = call.bytes("result")?;
                self.settle(call.handle()?, async |claim| claim.complete(result).await).await
            }
            "claim_fail" => {
                let (failure, trace) = failure(&mut call)?;
                let fail = async |claim: &Claim| claim.fail_traced(failure, trace).await;
                self.settle(call.handle()?, fail).await
            }
            "claim_progress" => self.report_progress(call.handle()?, &call.bytes("data")?).await,
            "claim_release" => {
                let recipe = call.handle()?;
                let release = self.settle(recipe, async |claim| claim.release().await);
                self.release_once(ticket, recipe, release).await
            }
            _ => Err(not_implemented(&call)),
        }
    }

    /// Claims a task, and returns it once the caller of the operation `ticket` can receive it.
    ///
    /// The host may have hung since it made the call. If so, the task returns to the queue, and we
    /// claim another one when the host responds.
    async fn claim_for_caller(
        &self,
        ticket: u64,
        queue: &TaskQueue,
        worker: &str,
        abilities: &[String],
    ) -> Result<Claim, Error> {
        let mut is_slow = false;
        loop {
            let claim = queue.claim_able(worker, abilities).await?;
            let mut unreceived = UnreceivedClaim { claim: None };
            let claim = &*unreceived.claim.insert(claim);
            let lost = async {
                sleep(LOSS_WATCH_DELAY).await;
                claim.lost().await
            };
            // A host that is merely slow might never receive a task within the shorter timeout.
            let patience = if is_slow { OFFER_TIMEOUT } else { claim.delivery_timeout() };
            let is_received = tokio::select! {
                biased;
                _ = timeout(patience, lost) => false,
                () = self.inbox.wait_for_caller(ticket) => true,
            };
            if let Some(claim) = unreceived.claim.take_if(|claim| is_received && claim.is_held()) {
                return Ok(claim);
            }
            drop(unreceived);
            is_slow = true;
            self.inbox.wait_for_caller(ticket).await;
        }
    }

    /// Reports progress on a claim, without delaying a call that ends the claim.
    async fn report_progress(&self, recipe: u64, data: &[u8]) -> Result<Value, Error> {
        let running = self.find::<Claim>(recipe)?;
        if let Ok(reported) = running.wait(recipe, async |claim| claim.progress(data).await).await {
            return Ok(reported.map(|()| Value::Done)?);
        }
        // The claim has ended. Unless it was lost, its outcome has superseded this report.
        let error = self.missing_handle_error(recipe, Claim::DESCRIPTION);
        if error.code == code::CLAIM_LOST { Err(error) } else { Ok(Value::Done) }
    }

    /// Ends a claim by calling `end`, and invalidates the claim's handle.
    ///
    /// If `end` fails and we cannot tell whether it took effect, the handle stays valid. The caller
    /// can then retry.
    async fn settle(
        &self,
        recipe: u64,
        end: impl AsyncFnOnce(&Claim) -> Result<(), core::Error>,
    ) -> Result<Value, Error> {
        let running = self.find::<Claim>(recipe)?;
        let _loss_guard = running.defer_loss_events();
        let claim = running.borrow(recipe).await?;
        let result = end(&claim).await;
        drop(claim);
        let is_outcome_unknown =
            matches!(&result, Err(error) if error.outcome() == core::Outcome::MaybeApplied);
        if !is_outcome_unknown && let Some((settled, _ended_guard)) = self.unregister(recipe) {
            settled.end().await?;
        }
        result?;
        Ok(Value::Done)
    }
}

/// Reads the failure description and the stack trace from the call's arguments. This is used by the
/// operations that report a task as failed.
pub(super) fn failure(call: &mut Invocation) -> Result<(Failure, String), Error> {
    let reason = call.text("reason")?;
    let retryable = call.boolean("retryable")?;
    Ok((Failure { reason, retryable }, call.text("trace")?))
}
