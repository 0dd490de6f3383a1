//! Operations for claiming jobs without a master, and the arguments that they share with workers.

use std::time::Duration;

use pinfold_client as core;
use pinfold_recipes::internal::{OFFER_TIMEOUT, drop_undelivered};
use pinfold_recipes::{Claim, Failure, TaskQueue};
use tokio::time::{sleep, timeout};

use crate::api::{Arg, Default as DefaultValue, Kind, Operation, arg, opt};
use crate::error::code;
use crate::invocation::Invocation;
use crate::operations::{Entry, HANDLE, ROOT};
use crate::running::{Ordering, Recipe, Recipes, revocation_reason};
use crate::value::{Field, Record};
use crate::{Error, RecipeEvent, RecipeEventKind, Value};

pub(super) const TOKEN: Arg = opt(
    "token",
    Kind::I64,
    DefaultValue::Number(0),
    "The fencing token from the `assigned` event, which identifies one assignment of the job. 0 \
     selects the worker's current assignment.",
);
pub(super) const REASON: Arg = arg("reason", Kind::Text, "A description of the failure.");
pub(super) const RETRYABLE: Arg = opt(
    "retryable",
    Kind::Bool,
    DefaultValue::Bool(true),
    "Whether another attempt could succeed. If false, the job becomes a dead letter immediately.",
);
pub(super) const TRACE: Arg = opt(
    "trace",
    Kind::Text,
    DefaultValue::Empty,
    "A stack trace to record in the log and in the dead letter. The dead letter keeps up to 8 KiB \
     of the trace.",
);
pub(super) const PROGRESS: Arg =
    arg("data", Kind::Bytes, "Application-defined progress data, up to 16 KiB.");
pub(super) const RESULT: Arg =
    arg("result", Kind::Bytes, "The result of the job, up to 1,000,000 bytes.");

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "task_queue_claim",
        doc: "Waits until a job is available and claims it, without involving a master.{events: \
              The {loss:returned handle emits a `revoked` event} if this client loses the job.}",
        args: &[
            ROOT,
            arg(
                "worker",
                Kind::Text,
                "The worker ID to claim under, which must be unique among live workers. If another \
                 client is using the ID, the call waits until that client is gone. If empty, a \
                 unique ID is generated.",
            ),
            opt(
                "abilities",
                Kind::TextList,
                DefaultValue::Empty,
                "The abilities of this worker, which are matched against each job's `needs`. \
                 Include `resize()`, for example, to accept jobs named `resize`.",
            ),
        ],
        result: "claim",
        errors: &["CLOSED"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let worker = call.text("worker")?;
        let abilities = call.strings("abilities")?;
        let queue = recipes.task_queue(&mut call)?;
        let claim = recipes.claim_for_caller(call.ticket, &queue, &worker, &abilities).await?;
        let record = Record::new([
            ("recipe", Field::Handle(call.ticket)),
            ("task", Field::Text(claim.job.to_string())),
            ("payload", Field::Bytes(claim.payload.clone())),
            ("attempt", Field::Int(claim.attempt)),
            ("token", Field::Long(claim.token())),
            ("name", Field::Text(claim.name.clone())),
        ]);
        recipes.register(call.ticket, claim);
        Ok(Value::Record(record.into_dequeued()))
    })
    .methods(&["TaskQueue.claim"]),
    Operation {
        name: "claim_complete",
        doc: "Commits the result of a claimed job. A job's result is committed at most once. Fails \
              with `CLAIM_LOST` if this client has lost the job.",
        args: &[HANDLE, RESULT],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let result = call.bytes("result")?;
        recipes.settle(call.handle()?, async |claim| claim.complete(result).await).await
    })
    .ends_handle(),
    Operation {
        name: "claim_fail",
        doc: "Reports that a claimed job failed. The job is retried until it runs out of attempts, \
              and then becomes a dead letter that records the reason.",
        args: &[HANDLE, REASON, RETRYABLE, TRACE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let (failure, trace) = failure(&mut call)?;
        let fail = async |claim: &Claim| claim.fail_traced(failure, trace).await;
        recipes.settle(call.handle()?, fail).await
    })
    .ends_handle(),
    Operation {
        name: "claim_release",
        doc: "Returns a claimed job to the queue without counting the attempt.",
        args: &[HANDLE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let release = recipes.settle(recipe, async |claim| claim.release().await);
        recipes.release_once(call.ticket, recipe, release).await
    })
    .ends_handle(),
    Operation {
        name: "claim_progress",
        doc: "Reports progress on a claimed job. Frequent reports are coalesced, and only the \
              newest one is written. Fails with `CLAIM_LOST` if this client has lost the job, in \
              which case the caller should stop working on it.",
        args: &[HANDLE, PROGRESS],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .runs(Ordering::Inline, &async |recipes, mut call| {
        recipes.report_progress(call.handle()?, &call.bytes("data")?).await
    }),
];

/// How long a claim waits for its caller before we start to watch for the loss of the job. The
/// watch costs a request, and a responsive caller never takes this long.
const LOSS_WATCH_DELAY: Duration = Duration::from_millis(100);

/// A claim that the caller has not received. Dropping it does not use an attempt of the job.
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
        Some(RecipeEvent { reason, ..RecipeEvent::job(RecipeEventKind::Revoked, &self.job) })
    }

    async fn end(self) -> Result<(), core::Error> {
        self.leave().await
    }

    async fn abandon(self) -> Result<(), core::Error> {
        Claim::abandon(self).await
    }
}

impl Recipes {
    /// Claims a job, and returns it once the caller of the operation `ticket` can receive it.
    ///
    /// The host may have hung since it made the call. If so, the job returns to the queue, and we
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
            // A host that is merely slow might never receive a job within the shorter timeout.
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
/// operations that report a job as failed.
pub(crate) fn failure(call: &mut Invocation) -> Result<(Failure, String), Error> {
    let reason = call.text("reason")?;
    let retryable = call.boolean("retryable")?;
    Ok((Failure { reason, retryable }, call.text("trace")?))
}
