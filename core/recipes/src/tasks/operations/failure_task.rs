//! The task that `on_failure` submits, in the multi that creates the dead letter.

use pinfold_client::{Client, Error, ErrorKind, MultiOp};
use serde_json::json;

use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::session::unique_id;
use crate::tasks::layout::Layout;
use crate::tasks::model::options::NO_DEADLINES;
use crate::tasks::operations::submission::{new_task_op, new_task_path};
use crate::tasks::record::needs::{function_ability, function_name};
use crate::tasks::record::{DeadHead, TaskHead, TaskId};

/// Returns the operation that submits the `on_failure` task of `task`, if it has one.
pub(crate) async fn failure_task_op(
    client: &Client,
    layout: &Layout,
    task: &TaskId,
    letter: &DeadHead,
) -> Result<Option<MultiOp>, Error> {
    let Some(failed) = letter.task.as_ref().filter(|it| !it.links.on_failure().is_empty()) else {
        return Ok(None);
    };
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
    let head = TaskHead {
        attempt: 1,
        id: unique_id(client),
        priority: failed.priority,
        needs: vec![function_ability(failed.links.on_failure())],
        limits: NO_DEADLINES,
        submitted: letter.ended,
        metadata: failed.metadata.clone(),
        ..TaskHead::default()
    };
    let failure = json!({
        "id": task.as_str(),
        "name": function_name(&failed.needs),
        "cause": letter.cause,
        "reason": letter.reason,
        // A task that was never assigned has used no attempt.
        "attempts": if failed.turn == 0 { 0 } else { letter.attempt },
    });
    Ok(Some(new_task_op(path, &head, json!({ "args": [failure] }).to_string().as_bytes())))
}
