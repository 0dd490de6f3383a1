//! Finds the failed tasks that a retry cannot help.

use std::collections::BTreeMap;

use pinfold_client::{Client, Error};

use super::Retry;
use crate::tasks::layout::Layout;
use crate::tasks::record::TaskId;

/// Maps each of `tasks` that can never succeed to a deleted task that it needs, directly or through
/// other tasks. The map can also have inputs of `tasks`.
///
/// # Errors
/// Fails if the client may not read one of the tasks or their inputs, or if the session ends.
pub async fn lost_inputs(
    client: &Client,
    root: &str,
    tasks: &[TaskId],
) -> Result<BTreeMap<TaskId, TaskId>, Error> {
    let layout = Layout::new(root);
    let lost = Retry::new(client, &layout).find_causes(tasks).await?.lost_inputs();
    Ok(lost.into_iter().map(|(task, input)| (task.expand(), input.expand())).collect())
}
