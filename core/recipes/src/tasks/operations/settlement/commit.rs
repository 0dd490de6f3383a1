//! Commits the multi that moves a task, and logs the dead letter if the multi creates one.

use pinfold_client::ErrorCode::{BadVersion, NoNode};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp, MultiResult};

use crate::base::bulk;
use crate::base::payload::decode;
use crate::base::session::{ErrorClass, classify};
use crate::base::znode::none_if_missing;
use crate::tasks::layout::Layout;
use crate::tasks::operations::clock::now;
use crate::tasks::operations::dead_letter::{NewDeadLetter, last_trace};
use crate::tasks::operations::failure_task::commit_with_failure_task;
use crate::tasks::record::{Cause, DeadHead, TaskHead, TaskId};

/// Runs a multi that settles a task. Every dead letter is created here, so this function also adds
/// the submission of the task's `on_failure` task.
pub(crate) async fn commit_settlement(
    client: &Client,
    layout: &Layout,
    task: &TaskId,
    ops: Vec<MultiOp>,
) -> Result<Vec<MultiResult>, Error> {
    let commit = |ops| commit_despite_progress(client, layout.progress_of(task), ops);
    let Some(letter) = find_dead_letter(layout, task, &ops) else { return commit(ops).await };
    let results =
        Box::pin(commit_with_failure_task(client, layout, task, &letter, ops, commit)).await?;
    log_dead_letter(layout, task, &letter);
    Ok(results)
}

/// Runs a multi. If the task's `progress` znode has been deleted manually, the multi is repeated
/// without it, so that the task can still finish.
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
pub(super) fn find_dead_letter(
    layout: &Layout,
    task: &TaskId,
    ops: &[MultiOp],
) -> Option<DeadHead> {
    let letter = layout.dead_letter(task);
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

/// Warns about a new dead letter, because the submitter may never read it. A cancelled task is
/// skipped here, because the call that cancels it logs the warning.
pub(super) fn log_dead_letter(layout: &Layout, task: &TaskId, letter: &DeadHead) {
    let DeadHead { attempt, worker, cause, reason, .. } = letter;
    if *cause != Cause::Cancelled {
        let root = layout.root();
        let cause = cause.as_str();
        tracing::warn!(%task, root, cause, attempt, worker, reason, "a task became a dead letter");
    }
}

/// Returns `true` if a multi failed at operation `index` because that operation's znode was deleted
/// or modified.
pub(crate) fn is_conflict_at(error: &Error, index: usize) -> bool {
    classify(error) == ErrorClass::Rejected
        && error.op_index() == Some(index)
        && matches!(error.kind(), Protocol(NoNode | BadVersion))
}

/// Creates the dead letter for a task that has missed its start deadline. Does nothing if the task
/// has been assigned or modified since it was read at `version`.
pub(crate) async fn expire_waiting_task(
    client: &Client,
    layout: &Layout,
    check: Option<MultiOp>,
    task: &TaskId,
    version: i32,
) -> Result<(), Error> {
    let path = layout.task(task);
    let found = none_if_missing(bulk::get(client, &path).await)?;
    let Some((data, stat)) = found.filter(|(_, stat)| stat.version == version) else {
        return Ok(());
    };
    let Ok((head, payload)) = decode::<TaskHead>(&data) else { return Ok(()) };

    let creator = layout.creator(client).await?;
    let letter = NewDeadLetter {
        task,
        head: &head,
        payload: &payload,
        worker: "",
        cause: Cause::Deadline,
        reason: &format!(
            "no worker took it within {} ms",
            head.options.timeouts.schedule_to_start_ms
        ),
        trace: last_trace(&head),
        error_type: None,
        by: String::new(),
        now_ms: now(client),
    };

    let mut ops: Vec<MultiOp> = check.into_iter().collect();
    let at = ops.len();
    ops.push(MultiOp::Delete { path, version: stat.version });
    ops.extend(letter.ops(&creator, layout));
    match commit_settlement(client, layout, task, ops).await {
        Err(error) if !is_conflict_at(&error, at) => Err(error),
        _ => Ok(()),
    }
}
