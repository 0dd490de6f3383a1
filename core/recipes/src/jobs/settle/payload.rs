//! Completes the payload of a job that is about to start, with the results of its inputs.

use std::collections::VecDeque;

use bytes::Bytes;
use futures::stream::{self, StreamExt};
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Client, Error};
use rustc_hash::FxHashMap;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::base::bulk::{self, window};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::split;
use crate::base::retry::retry_on_disconnect;
use crate::base::session::{ErrorClass, classify};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Layout;
use crate::jobs::read::dead_letter::DeadJob;
use crate::jobs::read::locate::{Location, locate};
use crate::jobs::record::Cause;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::links::Placeholder;
use crate::jobs::record::pointers::PLACEHOLDER;
use crate::jobs::settle::failure_job::describe_failure;
use crate::jobs::settle::settlement::AttemptFailure;
use crate::jobs::settle::settlement::{Failure, HeldJob, Settlement};
use crate::jobs::submit::inputs::missing_input;
use crate::jobs::submit::submission::Key;

/// The maximum size of a payload together with the results of its inputs, in bytes. It keeps one
/// job from exhausting its worker's memory.
const MAX_RESOLVED_BYTES: usize = 256 << 20;

/// The number of results that are read concurrently.
const MAX_IN_FLIGHT: usize = 256;

/// The number of failed inputs that are read concurrently. Each dead letter has a whole payload.
const MAX_FAILURES_IN_FLIGHT: usize = 16;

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

/// Returns how a replaced job ends, given the job that has its key now, if any.
pub(crate) fn end_of_replaced(successor: Option<&JobId>) -> Settlement {
    match successor.and_then(CompactId::of) {
        Some(successor) => Settlement::Forwarded(successor),
        None => Settlement::Failed(AttemptFailure {
            cause: Cause::Cancelled,
            is_replaced: true,
            error_type: Some(String::new()),
            ..Failure::fatal("a later job with its key has replaced it").into()
        }),
    }
}

impl HeldJob {
    /// Fails if a later job has replaced this one. Retries after a disconnect.
    pub(crate) async fn check_not_replaced(&self, client: &Client) -> Result<(), Unresolved> {
        if !self.head.may_be_replaced() || is_planted(client, Failpoint::RestartReplaced) {
            return Ok(());
        }
        let read = || Key::read_with_job(client, &self.layout, &self.head.options.key);
        let settlement = match retry_on_disconnect(client, read).await {
            Ok(Some((_, Some(holder)))) if holder == self.job => return Ok(()),
            Ok(found) => end_of_replaced(found.and_then(|(_, holder)| holder).as_ref()),
            Err(error) if classify(&error) == ErrorClass::Rejected => {
                Failure::from(format!("cannot read the job's key: {error}")).without_exception()
            }
            Err(error) => return Err(Unresolved::Interrupted(error)),
        };
        Err(Unresolved::Ended(Box::new(settlement)))
    }
}
