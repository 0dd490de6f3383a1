//! Retries a cancelled job whose handler has not ended yet.
//!
//! The retry only changes the job's mark, and the worker later returns the job to the queue. No
//! job has failed because of this one, so there are no dependents to revive.

use pinfold_client::{Client, Error, Outcome};

use super::RetryOutcome;
use super::exclusion::{Exclusion, Reservation};
use crate::base::bulk;
use crate::base::retry::Backoff;
use crate::base::session::after_partial_write;
use crate::base::znode::none_if_unreadable;
use crate::jobs::layout::Layout;
use crate::jobs::read::locate::locate;
use crate::jobs::read::overlap::LatestJobs;
use crate::jobs::record::JobId;
use crate::jobs::record::mark::Sequel;

/// Retries `job` if it has a mark. Otherwise, returns [`RetryOutcome::NotFailed`].
pub(super) async fn retry_stopping(
    client: &Client,
    layout: &Layout,
    latest: &LatestJobs<'_>,
    job: &JobId,
) -> Result<RetryOutcome, Error> {
    let mut backoff = Backoff::new();
    // The cancellation that a write may have changed although its reply was lost.
    let mut doubted = None;
    loop {
        match attempt(client, layout, latest, job, &mut doubted).await {
            Ok(outcome) => return Ok(outcome),
            Err(error) if super::is_conflict(layout, &error) => backoff.wait().await,
            Err(error) => {
                let retried = backoff.retry_on_disconnect(client, error).await;
                retried.map_err(|error| after_partial_write(error, doubted.is_some()))?;
            }
        }
    }
}

async fn attempt(
    client: &Client,
    layout: &Layout,
    latest: &LatestJobs<'_>,
    job: &JobId,
    doubted: &mut Option<String>,
) -> Result<RetryOutcome, Error> {
    let found = none_if_unreadable(locate(client, layout, job).await)?.flatten();
    // If that cancellation no longer stands, the write counts as applied. Repeating it could undo
    // a later cancellation.
    if let Some(by) = doubted
        && found
            .as_ref()
            .and_then(|found| found.letter(job))
            .is_none_or(|letter| letter.head.writer_id != *by)
    {
        return Ok(RetryOutcome::Revived);
    }

    let Some(mut marked) = found.and_then(|found| found.marked(job)) else {
        return Ok(RetryOutcome::NotFailed);
    };
    let Some(letter) = marked.pending_letter() else { return Ok(RetryOutcome::NotFailed) };

    let Reservation { mut ops, key } =
        match Exclusion::new(client, layout, latest).admit(&[&letter]).await?.pop() {
            Some(Err(reason)) => return Ok(RetryOutcome::Refused(reason)),
            admission => admission.and_then(Result::ok).unwrap_or_default(),
        };

    marked.mark.sequel = Sequel::Retry;
    marked.head.history.with_workflow = false;
    marked.head.history.repeatable = false;
    ops.extend(marked.write_ops(layout));
    bulk::multi(client, ops).await.inspect_err(|error| {
        if error.outcome() == Outcome::MaybeApplied {
            *doubted = Some(marked.mark.writer_id);
        }
    })?;
    if let Some(key) = key {
        key.applied();
    }
    Ok(RetryOutcome::Revived)
}
