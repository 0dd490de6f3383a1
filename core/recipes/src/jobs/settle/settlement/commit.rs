//! Commits the multi that moves a job, and logs the dead letter if the multi creates one.

use pinfold_client::ErrorCode::{BadVersion, NoNode};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp, MultiResult};

use crate::base::bulk;
use crate::base::payload::decode;
use crate::base::session::{ErrorClass, classify};
use crate::jobs::layout::Layout;
use crate::jobs::record::{Cause, DeadHead, JobId};
use crate::jobs::settle::failure_job::commit_with_failure_job;

/// Runs a multi that settles a job. Every dead letter is created here, so this function also adds
/// the submission of the job's `on_failure` job.
pub(crate) async fn commit_settlement(
    client: &Client,
    layout: &Layout,
    job: &JobId,
    ops: Vec<MultiOp>,
) -> Result<Vec<MultiResult>, Error> {
    let commit = |ops| commit_despite_progress(client, layout.progress_of(job), ops);
    let Some(letter) = find_dead_letter(layout, job, &ops) else { return commit(ops).await };
    let results =
        Box::pin(commit_with_failure_job(client, layout, job, &letter, ops, commit)).await?;
    log_dead_letter(layout, job, &letter);
    Ok(results)
}

/// Runs a multi. If the job's `progress` znode has been deleted manually, the multi is repeated
/// without it, so that the job can still finish.
async fn commit_despite_progress(
    client: &Client,
    progress: String,
    ops: Vec<MultiOp>,
) -> Result<Vec<MultiResult>, Error> {
    let rest = if ops.iter().any(|op| op.path() == progress) {
        Some(ops.iter().filter(|op| op.path() != progress).cloned().collect::<Vec<_>>())
    } else {
        None
    };
    match (bulk::multi(client, ops).await, rest) {
        (Err(error), Some(rest)) if error.is(NoNode) && error.path() == Some(&progress) => {
            bulk::multi(client, rest).await
        }
        (outcome, _) => outcome,
    }
}

/// Returns the header of the dead letter that `ops` create, if any.
pub(super) fn find_dead_letter(layout: &Layout, job: &JobId, ops: &[MultiOp]) -> Option<DeadHead> {
    let letter = layout.dead_letter(job);
    ops.iter().rev().find_map(|op| match op {
        MultiOp::Create { path, data: Some(data), .. }
        | MultiOp::SetData { path, data: Some(data), .. }
            if *path == letter =>
        {
            decode(data).ok().map(|(head, _)| head)
        }
        _ => None,
    })
}

/// Warns about a new dead letter, because the submitter may never read it. A cancelled job is
/// skipped here, because the call that cancels it logs the warning.
pub(super) fn log_dead_letter(layout: &Layout, job: &JobId, letter: &DeadHead) {
    let DeadHead { attempt, worker, cause, reason, .. } = letter;
    if *cause != Cause::Cancelled {
        let root = layout.root();
        let cause = cause.as_str();
        tracing::warn!(
            task = %job,
            root,
            cause,
            attempt,
            worker,
            reason,
            "a job became a dead letter"
        );
    }
}

/// Returns `true` if a multi failed at operation `index` because that operation's znode was deleted
/// or modified.
pub(crate) fn is_conflict_at(error: &Error, index: usize) -> bool {
    classify(error) == ErrorClass::Rejected
        && error.op_index() == Some(index)
        && matches!(error.kind(), Protocol(NoNode | BadVersion))
}
