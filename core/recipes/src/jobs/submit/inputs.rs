//! Checks that the inputs of a new job exist.

use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use pinfold_client::{Client, Error};
use rustc_hash::FxHashSet;
use tokio::time::Instant;

use crate::base::SyncBoxFuture;
use crate::base::bulk::window;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{ErrorClass, classify, invalid_argument};
use crate::jobs::layout::Layout;
use crate::jobs::read::locate::locate;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{JobHead, JobId};
use crate::jobs::submit::discards::has_succeeded;

/// The maximum number of requests that a check has in flight.
const MAX_IN_FLIGHT: usize = 256;

/// A submission checks this many of its oldest inputs, which expire first, and as many of its
/// newest. The master checks all of them, so reading more would only slow a large fan-in down.
const CHECKED_AT_EACH_END: usize = 32;
/// The longest time for which a [`LatestStep`] replaces a read.
const MAX_STEP_AGE: Duration = Duration::from_millis(20);

/// Returns the message for an input of which the queue has no record.
pub(crate) fn missing_input(input: CompactId) -> String {
    format!("input {} does not exist or has expired", input.expand())
}

/// Records that the queue has a workflow, so that replays keep the IDs by which jobs know each
/// other. A rejection is ignored, because a workflow must continue in a full queue.
pub(crate) async fn keep_ids(client: &Client, layout: &Layout) -> Result<(), Error> {
    let path = layout.keep_ids();
    let is_skipped = is_planted(client, Failpoint::ReplayRenames);
    let create = || async {
        if is_skipped || client.exists(&path).await?.is_some() {
            return Ok(());
        }
        layout.creator(client).await?.create_missing_path(client, &path).await
    };
    match retry_on_disconnect(client, create).await {
        Err(error) if classify(&error) == ErrorClass::Rejected => {
            tracing::debug!(%error, "cannot make replays keep IDs");
            Ok(())
        }
        outcome => outcome,
    }
}

/// Returns `true` if the queue has a record of `job`.
pub(crate) async fn exists(client: &Client, layout: &Layout, job: &JobId) -> Result<bool, Error> {
    let reads = [layout.job(job), layout.result(job)].map(|path| client.exists(&path));
    let is_found = try_join_all(reads).await?.iter().any(Option::is_some);
    Ok(is_found || locate(client, layout, job).await?.is_some_and(|found| !found.is_deleted(job)))
}

/// A job with inputs that a handle has just created. The next step of a chain needs no
/// [`check_inputs`], because its input exists and the queue already keeps IDs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LatestStep {
    job: CompactId,
    expires: Instant,
}

impl LatestStep {
    /// Notes a job whose submission `took` this long. The note lasts for about half a round trip,
    /// which is also the age of a read's reply.
    pub(crate) fn new(job: &JobId, took: Duration) -> Option<LatestStep> {
        let expires = Instant::now() + (took / 2).min(MAX_STEP_AGE);
        Some(LatestStep { job: CompactId::of(job)?, expires })
    }

    /// Returns `true` if this step is recent, and is the only input of all `jobs`.
    pub(crate) fn precedes(self, jobs: &[(JobHead, Bytes)]) -> bool {
        Instant::now() < self.expires
            && jobs.iter().all(|(head, _)| head.options.links.inputs() == [self.job])
    }
}

/// Returns `INVALID_ARGUMENT` if an input of the new jobs is found to be missing.
///
/// An `after` input that has succeeded and been deleted is removed from the jobs, because the
/// queue may not remember its success for as long as they wait.
pub(crate) fn check_inputs<'a>(
    client: &'a Client,
    layout: &'a Layout,
    jobs: &'a mut [(JobHead, Bytes)],
) -> SyncBoxFuture<'a, Result<(), Error>> {
    Box::pin(async move {
        if !jobs.iter().any(|(head, _)| head.options.links.has_dependencies()) {
            return Ok(());
        }

        let mut client = client.clone();
        let mut backoff = Backoff::new();
        loop {
            let mut expired = Vec::new();
            let check = async {
                let marker = client.exists(&layout.keep_ids());
                let missing = find_missing(&client, layout, jobs, &mut expired).await?;
                if missing.is_none() && marker.await?.is_none() {
                    keep_ids(&client, layout).await?;
                }
                Ok(missing)
            };

            match Box::pin(check).await {
                Ok(Some(input)) => {
                    return Err(invalid_argument(missing_input(input)).with_path(layout.root()));
                }
                Ok(None) => {
                    if !expired.is_empty() {
                        for (head, _) in jobs.iter_mut() {
                            head.options.links = head.options.links.without_after(&expired);
                        }
                    }
                    return Ok(());
                }
                // A client may have permission to submit jobs without permission to read the
                // queue.
                Err(error) if classify(&error) == ErrorClass::Rejected => return Ok(()),
                Err(error) => backoff.retry_in_any_session(&mut client, error).await?,
            }
        }
    })
}

/// Returns a missing input. Adds the `after` inputs that have succeeded and been deleted to
/// `expired`, in ascending order.
async fn find_missing(
    client: &Client,
    layout: &Layout,
    jobs: &[(JobHead, Bytes)],
    expired: &mut Vec<CompactId>,
) -> Result<Option<CompactId>, Error> {
    let mut inputs: Vec<_> =
        jobs.iter().flat_map(|(head, _)| head.options.links.inputs()).collect();
    inputs.sort_unstable();
    inputs.dedup();
    if inputs.len() > 2 * CHECKED_AT_EACH_END {
        inputs.drain(CHECKED_AT_EACH_END..inputs.len() - CHECKED_AT_EACH_END);
    }

    let outputs: FxHashSet<_> =
        jobs.iter().flat_map(|(head, _)| head.options.links.outputs()).collect();
    let check = |input: &CompactId| {
        let job = input.expand();
        let needs_result = outputs.contains(input);
        async move {
            let exists = exists(client, layout, &job).await?;
            let is_expired =
                !exists && !needs_result && has_succeeded(client, layout, &job).await?;
            Ok::<_, Error>((exists, is_expired))
        }
    };

    for inputs in inputs.chunks(window(client, MAX_IN_FLIGHT).div_ceil(4)) {
        let checks: Vec<_> = inputs.iter().map(check).collect();
        for (input, (exists, is_expired)) in inputs.iter().zip(try_join_all(checks).await?) {
            if is_expired {
                expired.push(*input);
            } else if !exists && !is_only_needed_by_duplicates(client, layout, jobs, *input).await?
            {
                return Ok(Some(*input));
            }
        }
    }
    Ok(None)
}

/// Returns `true` if all `jobs` that name `input` have an idempotence key that exists. Repeating a
/// submission must return its job, even after the inputs have expired.
async fn is_only_needed_by_duplicates(
    client: &Client,
    layout: &Layout,
    jobs: &[(JobHead, Bytes)],
    input: CompactId,
) -> Result<bool, Error> {
    for (head, _) in jobs {
        if head.options.links.inputs().contains(&input)
            && (head.options.key.is_empty()
                || client.exists(&layout.key(&head.options.key)).await?.is_none())
        {
            return Ok(false);
        }
    }
    Ok(true)
}
