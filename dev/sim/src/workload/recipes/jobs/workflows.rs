//! Fans out into parts of every kind, and cancels workflows while their handlers do that.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Error;
use pinfold_recipes::internal::{CallReceipts, JobBatch};
use pinfold_recipes::{JobId, TaskOptions, to_json};
use tokio::time::{sleep, timeout};

use super::pick;
use crate::Random;
use crate::checks::recipes::jobs::{Call, Handling};
use crate::workload::recipes::{User, Waiting};

/// The delay of a job that should still be waiting when its workflow is cancelled.
const DELAY: Duration = Duration::from_millis(1_500);

/// Submits the parts of `parent`, unless an earlier attempt has, and returns the last one.
pub(super) async fn fan_out(
    user: &User,
    (parent, call): (&JobId, &Call),
    random: &mut Random,
) -> Result<JobId, Error> {
    // The run must not end while a call is in flight.
    let _submitting = Waiting::begin(&user.recorder, "the last fan-out");
    let queue = user.job_queue();
    let mut receipts = CallReceipts::new(parent.clone());
    let mut submit = async |payload: Bytes, options: TaskOptions| {
        let name = receipts.take("", "", &payload, "", &[]);
        let batch = JobBatch::new(vec![(payload, options)])?.with_receipts(&[name])?;
        Ok::<_, Error>(batch.submit(&queue).await?.remove(0))
    };
    let part = |number, handling| {
        to_json(&Call { part: Some((parent.to_string(), number)), handling, ..Call::default() })
    };
    let options = TaskOptions::new().max_attempts(1).keep_result(Duration::ZERO);

    // A failed parent keeps the results of its parts, but must not keep this key.
    let keyed = options.clone().key(format!("deleted-{parent}")).delay(DELAY);
    submit(part(0, Handling::FailOften)?, keyed).await?;

    // Every attempt must make the same calls, so the ID decides which there are.
    let variant = parent.as_str().bytes().last().unwrap_or(0) % 3;
    if variant == 0 {
        let payload = to_json(&Call::default())?;
        let shared = options.clone().key(format!("deleted-found-{parent}")).delay(DELAY);
        queue.submit_with(payload.clone(), shared.clone()).await?;
        submit(payload, shared).await?;
    }

    sleep(Duration::from_millis(random.below(800))).await;
    let is_nested = variant == 1 && call.part.is_none();
    let handling = if is_nested { Handling::FanOut } else { Handling::FailOften };
    if variant == 2 {
        submit(part(2, Handling::Finish)?, options.clone().detached(true).delay(DELAY)).await?;
    }
    submit(part(1, handling)?, options.submit_once(is_nested)).await
}

/// Cancels the workflow of a job that fans out, or else that of `recent`. Some callers crash
/// half-way, and the call is then repeated.
pub(super) async fn cancel(user: &User, recent: JobId, random: &mut Random) -> Result<(), Error> {
    let fan_out = pick(&user.with_jobs(|jobs| jobs.fan_outs()), random);
    let root = fan_out.filter(|_| !random.one_in(3)).unwrap_or(recent);
    let call = user.with_jobs(|jobs| jobs.begin_cancellation(root.to_string()));
    let queue = user.job_queue();
    if random.one_in(3) {
        let patience = Duration::from_millis(random.below(100));
        drop(timeout(patience, queue.cancel_workflow(&root, &call.reason())).await);
    }
    queue.cancel_workflow(&root, &call.reason()).await?;
    user.check(|checks| checks.recipes.jobs.finish_cancellation(call));
    Ok(())
}
