//! The job that `on_failure` submits, in the multi that creates the dead letter.

use std::mem::take;

use bytes::Bytes;
use pinfold_client::ErrorCode::{BadVersion, NoAuth, NoNode, NodeExists, QuotaExceeded};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, ErrorKind, MultiOp, MultiResult};
use serde_json::{Value, json};

use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::retry::Backoff;
use crate::base::session::unique_id;
use crate::jobs::layout::Layout;
use crate::jobs::model::options::key_policy::KeyPolicy;
use crate::jobs::record::{DeadHead, JobHead, JobId};
use crate::jobs::submit::submission::Enclosed;

/// The number of times that the job's key may change before the settlement reports the conflict.
const MAX_CONFLICTS: u32 = 64;

/// The `on_failure` job of a job that has failed.
pub(crate) struct FailureJob {
    pub(crate) head: JobHead,
    pub(crate) payload: Bytes,
    pub(crate) policy: KeyPolicy,
}

impl FailureJob {
    /// Returns the `on_failure` job of `job`, if it has one.
    pub(crate) fn of(job: &JobId, letter: &DeadHead) -> Option<FailureJob> {
        let failed =
            letter.job.as_ref().filter(|head| !head.options.links.on_failure().is_empty())?;
        let (mut head, policy) = failed
            .options
            .failure_head(letter.ended_ms)
            .inspect_err(|error| warn_skipped(job, error))
            .ok()?;
        head.options.failure_type = Some(letter.error_type().to_owned());
        let failure = describe_failure(job, letter);
        Some(FailureJob { head, payload: json!({ "args": [failure] }).to_string().into(), policy })
    }
}

/// Runs the multi `ops`, which creates `letter`, together with the submission of the `on_failure`
/// job of `job`. `commit` sends a multi.
pub(crate) async fn commit_with_failure_job<Reply>(
    client: &Client,
    layout: &Layout,
    job: &JobId,
    letter: &DeadHead,
    ops: Vec<MultiOp>,
    commit: impl Fn(Vec<MultiOp>) -> Reply,
) -> Result<Vec<MultiResult>, Error>
where
    Reply: Future<Output = Result<Vec<MultiResult>, Error>>,
{
    let is_skipped = is_planted(client, Failpoint::SkipFailureJob);
    let found = FailureJob::of(job, letter).filter(|_| !is_skipped);
    let Some(FailureJob { mut head, payload, policy }) = found else { return commit(ops).await };
    head.id = unique_id(client);

    let mut backoff = Backoff::new();
    let mut guards_key = true;
    loop {
        let mut all = ops.clone();
        let planned = Enclosed::plan(client, layout, &head, &payload, policy, guards_key, &mut all);
        let enclosed = match planned.await {
            // The queue has run out of job numbers, which must not keep the job from ending.
            Err(error) if error.kind() == ErrorKind::InvalidArgument => {
                warn_skipped(job, &error);
                return commit(ops).await;
            }
            planned => planned?,
        };
        let error = match commit(all).await {
            Ok(results) => {
                enclosed.finish(client, &results);
                return Ok(results);
            }
            Err(error) => error,
        };

        // No submit has reserved room for an inherited job, so waiting for that could stop the
        // queue permanently. The job is only skipped once the failure's trace has been dropped.
        let is_inherited =
            letter.job.as_ref().is_some_and(|job| job.options.may_inherit_on_failure());
        if error.is(QuotaExceeded) && is_inherited && letter.trace.is_empty() {
            return commit(ops).await.inspect(|_| warn_skipped(job, &error));
        }

        // Only a conflict of the `on_failure` job is handled here. One at a path of `ops` is left
        // to the caller, which has to read its znodes again.
        let is_own = error.path().is_some_and(|path| ops.iter().all(|op| op.path() != path));
        match error.kind() {
            _ if !is_own || head.options.key.is_empty() => return Err(error),
            // Another job has failed at the same time, or the key's job has moved.
            Protocol(NoNode | NodeExists | BadVersion) if backoff.attempts() < MAX_CONFLICTS => {
                backoff.wait().await;
            }
            Protocol(NoAuth) if take(&mut guards_key) => {}
            _ => return Err(error),
        }
    }
}

fn warn_skipped(job: &JobId, error: &Error) {
    tracing::warn!(%error, task = %job, "cannot submit the on_failure job; skipping it");
}

/// Returns the description of a failure that other jobs receive.
pub(crate) fn describe_failure(job: &JobId, letter: &DeadHead) -> Value {
    let failed = letter.job.as_deref();
    // A job that was never assigned has used no attempt.
    let was_assigned = failed.is_none_or(|head| head.scheduling.assignments > 0);
    json!({
        "id": job.as_str(),
        "name": failed.map_or("", |head| head.options.needs.task()),
        "cause": letter.cause,
        "reason": letter.reason,
        "attempts": if was_assigned { letter.attempt } else { 0 },
        "error_type": letter.error_type(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::read;

    #[test]
    fn payload_keeps_its_stored_form() {
        let letter = r#"{
            "attempt":2,"reason":"OSError: no route","error_type":"OSError",
            "task":{"attempt":2,"turn":2,"needs":["resize()","workflow:{\"on_failure\":\"alert\"}"]}
        }"#;
        let payload = r#"{"args":[{
            "attempts":2,"cause":"failed","error_type":"OSError","id":"t-0000000007",
            "name":"resize","reason":"OSError: no route"
        }]}"#;
        let job = FailureJob::of(&JobId::from_sequence(7), &read(letter)).expect("a linked job");
        assert_eq!(serde_json::from_slice::<Value>(&job.payload).ok(), Some(read(payload)));
    }
}
