//! The task that `on_failure` submits, in the multi that creates the dead letter.

use bytes::Bytes;
use pinfold_client::{Client, Error, ErrorKind, MultiOp};
use serde_json::json;

use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::session::unique_id;
use crate::tasks::layout::Layout;
use crate::tasks::operations::submission::{new_task_op, new_task_path};
use crate::tasks::record::error_type::error_type_of;
use crate::tasks::record::needs::Needs;
use crate::tasks::record::{DeadHead, TaskHead, TaskId};

/// Returns the operation that submits the `on_failure` task of `task`, if it has one.
pub(crate) async fn failure_task_op(
    client: &Client,
    layout: &Layout,
    task: &TaskId,
    letter: &DeadHead,
) -> Result<Option<MultiOp>, Error> {
    let Some((mut head, payload)) = failure_task(task, letter) else { return Ok(None) };
    if is_planted(client, Failpoint::SkipFailureTask) {
        return Ok(None);
    }
    let path = match Box::pin(new_task_path(client, layout)).await {
        // The queue has run out of task numbers, which must not keep the task from ending.
        Err(error) if error.kind() == ErrorKind::InvalidArgument => {
            tracing::warn!(%error, %task, "cannot submit the on_failure task; skipping it");
            return Ok(None);
        }
        path => path?,
    };
    head.id = unique_id(client);
    Ok(Some(new_task_op(path, &head, &payload)))
}

/// Returns the header and the payload of the `on_failure` task of `task`, if it has one.
pub(crate) fn failure_task(task: &TaskId, letter: &DeadHead) -> Option<(TaskHead, Bytes)> {
    let failed = letter.task.as_ref().filter(|it| !it.options.links.on_failure().is_empty())?;
    let mut head = TaskHead { attempt: 1, ..TaskHead::without_deadlines() };
    head.options.priority = failed.options.priority;
    head.options.needs = Needs::new(failed.options.links.on_failure(), &[]);
    head.options.metadata.clone_from(&failed.options.metadata);
    head.history.submitted = letter.ended;
    let mut failure = json!({
        "id": task.as_str(),
        "name": failed.options.needs.function(),
        "cause": letter.cause,
        "reason": letter.reason,
        // A task that was never assigned has used no attempt.
        "attempts": if failed.scheduling.turn == 0 { 0 } else { letter.attempt },
    });
    // A released handler may reject unknown fields, so omit a type that the reason implies.
    if letter.error_type() != error_type_of(letter.cause, &letter.reason, None) {
        failure["error_type"] = letter.error_type().into();
    }
    Some((head, json!({ "args": [failure] }).to_string().into()))
}
