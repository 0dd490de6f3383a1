//! Idempotence keys.
//!
//! A task with a key is created in the same multi as the key's znode, which initially holds only
//! the submission ID. A second write adds the task ID. If a client finds a key without a task ID,
//! it searches for the submission ID and repairs the key.

use std::collections::HashMap;

use bytes::Bytes;
use pinfold_client::ErrorCode::BadVersion;
use pinfold_client::{Client, Error, MultiOp};

use crate::base::payload::{decode, encode};
use crate::base::retry::Backoff;
use crate::base::session::invalid_argument;
use crate::base::znode::none_if_missing;
use crate::tasks::layout::Layout;
use crate::tasks::model::options::TaskOptions;
use crate::tasks::operations::submission::find;
use crate::tasks::record::{KeyHead, TaskId};

/// How many times we read an idempotence key's znode while waiting for the submitter to write the
/// task ID. If the ID is still missing after that, we search for the task instead.
const KEY_READS: u32 = 3;

/// Returns `INVALID_ARGUMENT` if two different payloads have the same key, because only one of them
/// would become a task.
pub(crate) fn check_distinct_keys(batch: &[(Bytes, TaskOptions)]) -> Result<(), Error> {
    let mut first_use = HashMap::new();
    for (index, (payload, options)) in batch.iter().enumerate() {
        let Some(key) = &options.key else { continue };
        let first = *first_use.entry(key).or_insert(index);
        if first != index && batch[first].0 != *payload {
            return Err(invalid_argument(format!(
                "payloads {} and {} differ, but both have the key {key:?}; give each task its own \
                 key",
                first + 1,
                index + 1
            )));
        }
    }
    Ok(())
}

/// The path of an idempotence key, and the ID of the submission that owns it.
pub(crate) struct Key {
    pub(crate) path: String,
    pub(crate) id: String,
}

impl Key {
    pub(crate) fn record(&self, task: &str) -> Bytes {
        encode(&KeyHead { id: self.id.clone(), task: task.to_owned() }, b"")
    }

    /// Returns the operation that gives the key's znode at `version` to this submission.
    pub(super) fn update_op(&self, task: &str, version: i32) -> MultiOp {
        MultiOp::SetData { path: self.path.clone(), data: Some(self.record(task)), version }
    }

    /// Writes the task ID to the key's znode. If this fails, the next submission with the same key
    /// repairs it.
    pub(crate) async fn complete(&self, client: &Client, task: &TaskId, version: i32) {
        if let Err(error) = client.set(&self.path, self.record(task.as_str()), version).await {
            tracing::debug!(%error, path = self.path, "cannot write the task ID to its key");
        }
    }
}

/// Returns the task that the key at `path` refers to, or `None` if the key is unused.
pub(crate) async fn task_of(
    client: &Client,
    layout: &Layout,
    path: &str,
) -> Result<Option<TaskId>, Error> {
    Ok(holder_of(client, layout, path).await?.map(|(task, _)| task))
}

/// Returns the task like [`task_of`], and the version at which the key's znode refers to it.
pub(super) async fn holder_of(
    client: &Client,
    layout: &Layout,
    path: &str,
) -> Result<Option<(TaskId, i32)>, Error> {
    let (mut reads, mut backoff) = (0, Backoff::new());
    loop {
        client.sync(path).await?;
        let Some((data, stat)) = none_if_missing(client.get(path).await)? else { return Ok(None) };
        let record = decode::<KeyHead>(&data).ok().map(|(head, _)| head);
        if let Some(task) = record.as_ref().and_then(|head| TaskId::parse(&head.task)) {
            return Ok(Some((task, stat.version)));
        }
        reads += 1;
        if reads < KEY_READS {
            // The submitter is probably about to write the task ID.
            backoff.wait().await;
            continue;
        }
        let id = record.map(|head| head.id).unwrap_or_default();
        // No task is older than its key.
        if !id.is_empty()
            && let Some(task) = find(client, layout, &id, stat.czxid).await?
        {
            Key { path: path.to_owned(), id }.complete(client, &task, stat.version).await;
            // If the repair has succeeded, this version is outdated and its user reads again.
            return Ok(Some((task, stat.version)));
        }
        // Delete the key's znode, so that the key can be reused. Either the znode is invalid, or
        // its task was deleted before the submitter wrote the task ID to the key.
        match none_if_missing(client.delete(path, stat.version).await) {
            Err(error) if !error.is(BadVersion) => return Err(error),
            _ => {}
        }
    }
}
