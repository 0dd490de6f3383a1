//! Reads the inputs of a job: when it is submitted, when it starts, and to report its status.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use futures::stream::{self, StreamExt};
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Client, Error};
use rustc_hash::{FxHashMap, FxHashSet};
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::time::Instant;

use crate::base::SyncBoxFuture;
use crate::base::bulk::{self, window};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::split;
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{ErrorClass, classify, invalid_argument};
use crate::base::znode::none_if_missing;
use crate::tasks::layout::Layout;
use crate::tasks::operations::dead_letter::DeadJob;
use crate::tasks::operations::discards::has_succeeded;
use crate::tasks::operations::failure_task::describe_failure;
use crate::tasks::operations::locate::{Location, locate};
use crate::tasks::operations::settlement::{Failure, HeldJob, Settlement};
use crate::tasks::record::compact::CompactId;
use crate::tasks::record::links::Placeholder;
use crate::tasks::record::pointers::PLACEHOLDER;
use crate::tasks::record::{JobHead, JobId};

/// The maximum size of a payload together with the results of its inputs, in bytes. It keeps one
/// job from exhausting its worker's memory.
const MAX_RESOLVED_BYTES: usize = 256 << 20;

/// The number of results that are read concurrently.
const MAX_IN_FLIGHT: usize = 256;

/// The number of failed inputs that are read concurrently. Each dead letter has a whole payload.
const MAX_FAILURES_IN_FLIGHT: usize = 16;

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

/// The reason why a job gets no payload for its handler.
pub(crate) enum Unresolved {
    /// The attempt must end in this way, without calling the handler.
    Ended(Box<Settlement>),
    /// The session has ended, so the worker has lost the job.
    Interrupted(Error),
}

impl From<Failure> for Unresolved {
    fn from(failure: Failure) -> Unresolved {
        Unresolved::Ended(Box::new(failure.without_exception()))
    }
}

fn too_large() -> Failure {
    Failure::fatal(format!(
        "the results of the inputs exceed the limit of {MAX_RESOLVED_BYTES} bytes"
    ))
}

/// Returns `payload` with each placeholder replaced by the result of its input.
pub(crate) fn insert_results(
    payload: &[u8],
    placeholders: &[Placeholder],
    results: &FxHashMap<CompactId, Bytes>,
) -> Result<Bytes, Failure> {
    let inserted: usize = placeholders.iter().map(|(_, input)| results[input].len()).sum();
    if payload.len() + inserted > MAX_RESOLVED_BYTES {
        return Err(too_large());
    }
    let mut resolved = Vec::with_capacity(payload.len() + inserted);
    let mut copied = 0;
    for &(at, input) in placeholders {
        let rest = payload.get(at..).filter(|_| at >= copied);
        if !rest.is_some_and(|rest| rest.starts_with(PLACEHOLDER)) {
            let reason = format!("the payload has no place for input {}", input.expand());
            return Err(Failure::fatal(reason));
        }
        resolved.extend_from_slice(&payload[copied..at]);
        resolved.extend_from_slice(&results[&input]);
        copied = at + PLACEHOLDER.len();
    }
    resolved.extend_from_slice(&payload[copied..]);
    Ok(resolved.into())
}

impl HeldJob {
    pub(crate) fn has_placeholders(&self) -> bool {
        !self.head.options.links.placeholders().is_empty()
    }

    /// Returns `true` if [`HeldJob::resolve_payload`] must precede the handler.
    pub(crate) fn needs_resolution(&self) -> bool {
        self.has_placeholders() || self.head.may_be_replaced()
    }

    /// Returns the payload with each placeholder replaced by the result of its input, unless a
    /// later job has replaced this one. The call reads the results that are not `known`, and
    /// retries after a disconnect.
    pub(crate) async fn resolve_payload(
        &self,
        client: &Client,
        known: FxHashMap<CompactId, Bytes>,
    ) -> Result<Bytes, Unresolved> {
        Box::pin(self.check_not_replaced(client)).await?;
        let results = self.read_results(client, known).await?;
        let mut placeholders = self.head.options.links.placeholders().to_vec();
        if is_planted(client, Failpoint::SortInputs) {
            let mut inputs: Vec<_> = placeholders.iter().map(|(_, input)| *input).collect();
            inputs.sort_unstable();
            for ((_, input), sorted) in placeholders.iter_mut().zip(inputs) {
                *input = sorted;
            }
        }
        Ok(insert_results(&self.payload, &placeholders, &results)?)
    }

    async fn read_results(
        &self,
        client: &Client,
        mut results: FxHashMap<CompactId, Bytes>,
    ) -> Result<FxHashMap<CompactId, Bytes>, Unresolved> {
        // An invalid result is read like an unknown one, which reports the error.
        results.retain(|_, result| check_json(result).is_ok());
        let mut inputs = self.head.options.links.outputs();
        inputs.retain(|input| !results.contains_key(input));

        let get = |input: CompactId| bulk::get(client, &self.layout.result(&input.expand()));
        let mut unsent = inputs.iter().copied();
        let mut in_flight = VecDeque::new();
        let mut bytes = 0_usize;
        let mut failed = Vec::new();
        loop {
            while in_flight.len() < MAX_IN_FLIGHT
                && let Some(input) = unsent.next()
            {
                in_flight.push_back((input, get(input)));
            }

            let Some((input, read)) = in_flight.pop_front() else { break };
            let mut read = read.await;
            if read.as_ref().is_err_and(|error| classify(error) == ErrorClass::Connection) {
                read = retry_on_disconnect(client, || get(input)).await;
            }
            if read.as_ref().is_err_and(|error| error.is(NoNode))
                && self.head.options.links.accepts_failure_of(input)
            {
                failed.push(input);
                continue;
            }

            let (record, _) = read.map_err(|error| unreadable(input, error))?;
            let result = json_result(input, &record)?;
            bytes += result.len();
            if bytes > MAX_RESOLVED_BYTES {
                return Err(too_large().into());
            }
            results.insert(input, result);
        }

        let read = |input| async move {
            let find = || locate_failed(client, &self.layout, input);
            let found = retry_on_disconnect(client, find).await;
            outcome_at(input, found.map_err(|error| unreadable(input, error))?.as_ref())
                .map(|outcome| (input, outcome))
        };
        let mut reads =
            stream::iter(failed).map(read).buffered(window(client, MAX_FAILURES_IN_FLIGHT)).boxed();
        while let Some(read) = reads.next().await {
            results.extend([read?]);
        }
        Ok(results)
    }
}

/// Finds an input that probably has a dead letter.
async fn locate_failed(
    client: &Client,
    layout: &Layout,
    input: CompactId,
) -> Result<Option<Location>, Error> {
    match none_if_missing(bulk::get(client, &layout.dead_letter(&input.expand())).await)? {
        Some((data, stat)) => Ok(Some(Location::Dead(data, stat))),
        None => locate(client, layout, &input.expand()).await,
    }
}

/// Returns the result or the failure of an input in the form in which a handler receives it.
pub(crate) fn outcome_at(input: CompactId, found: Option<&Location>) -> Result<Bytes, Unresolved> {
    match found {
        Some(Location::Done(record, _)) => Ok(json_result(input, record)?),
        Some(Location::Dead(data, stat)) => {
            let letter = DeadJob::decode(input.expand(), data.clone(), *stat);
            let failure = describe_failure(&letter.job, &letter.head);
            Ok(json!({ "$pinfold.type": "pinfold.JobFailure", "value": failure })
                .to_string()
                .into())
        }
        // The input has been retried since the job was assigned, so the job waits for it again.
        Some(_) => Err(Unresolved::Ended(Box::new(Settlement::Returned))),
        None => Err(Failure::fatal(missing_input(input)).into()),
    }
}

fn unreadable(input: CompactId, error: Error) -> Unresolved {
    match classify(&error) {
        _ if error.is(NoNode) => Failure::fatal(missing_input(input)).into(),
        ErrorClass::Rejected => {
            Failure::from(format!("cannot read input {}: {error}", input.expand())).into()
        }
        _ => Unresolved::Interrupted(error),
    }
}

fn check_json(result: &[u8]) -> Result<(), String> {
    let text = str::from_utf8(result).map_err(|error| error.to_string())?;
    serde_json::from_str::<IgnoredAny>(text).map(drop).map_err(|error| error.to_string())
}

/// Returns the result in a record. It must be one JSON value, because any other text could change
/// the meaning of the payload around it.
pub(crate) fn json_result(input: CompactId, record: &Bytes) -> Result<Bytes, Failure> {
    let checked = split(record).and_then(|(_, result)| check_json(&result).map(|()| result));
    checked.map_err(|problem| {
        Failure::fatal(format!("the result of input {} is not JSON: {problem}", input.expand()))
    })
}
