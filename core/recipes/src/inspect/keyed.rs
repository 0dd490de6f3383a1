//! Describes the task that an idempotence key refers to, through a client.

use bytes::Bytes;
use pinfold_client::Error;
use serde::Serialize;

use crate::tasks::handles::queue::TaskQueue;
use crate::tasks::model::task::{FoundTask, TaskState};
use crate::tasks::record::metadata::Metadata;

/// A task in any state. Times are in milliseconds since the Unix epoch, or 0 if unknown.
#[derive(Debug, Serialize)]
pub struct KeyedTask {
    /// The result of a successful task, and the payload of any other.
    #[serde(skip)]
    pub data: Bytes,
    state: &'static str,
    name: String,
    /// The number of attempts that have been assigned to a worker.
    attempts: u32,
    worker: String,
    submitted_ms: i64,
    started_ms: i64,
    ended_ms: i64,
    /// The reason for the last failure. A result does not keep it.
    reason: String,
    trace: String,
    metadata: Metadata,
}

impl KeyedTask {
    /// Returns the task that has `key`, or `None` if there is none.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects a request.
    pub async fn find(queue: &TaskQueue, key: &str) -> Result<Option<KeyedTask>, Error> {
        let found = queue.locate_by_key(key).await?;
        Ok(found.map(|(id, location)| KeyedTask::new(location.decode(id))))
    }

    pub(crate) fn new(found: FoundTask) -> KeyedTask {
        let name = found.function().to_owned();
        let FoundTask { place, head, worker, payload, result, ended_ms, .. } = found;
        // The header of a task that no worker holds or has finished counts the next attempt.
        let is_counted = place != TaskState::Waiting && !worker.is_empty();
        let (reason, trace) =
            head.history.last.map(|last| (last.reason, last.trace)).unwrap_or_default();
        KeyedTask {
            data: result.or(payload.map(|(data, _)| data)).unwrap_or_default(),
            state: place.as_str(),
            name,
            attempts: if is_counted { head.attempt } else { head.attempt.saturating_sub(1) },
            worker,
            submitted_ms: head.history.submitted,
            started_ms: head.history.started,
            ended_ms: ended_ms.unwrap_or_default(),
            reason,
            trace,
            metadata: head.options.metadata,
        }
    }
}
