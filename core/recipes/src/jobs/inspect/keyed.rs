//! Describes the job that an idempotence key refers to, through a client.

use bytes::Bytes;
use pinfold_client::Error;
use serde::Serialize;

use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::state::{JobState, Standing};
use crate::jobs::queue::TaskQueue;
use crate::jobs::read::status::StateReader;
use crate::jobs::record::metadata::Metadata;

/// A job in any state. Times are in milliseconds since the Unix epoch, or 0 if unknown.
#[derive(Debug, Serialize)]
pub struct KeyedJob {
    /// The result of a successful job, and the payload of any other.
    #[serde(skip)]
    pub data: Bytes,
    /// The kind of record. A job that is assigned but not running counts as waiting.
    state: &'static str,
    name: String,
    /// The number of attempts that have started.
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

impl KeyedJob {
    /// Returns the job that has `key`, or `None` if there is none.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects a request.
    pub async fn find(queue: &TaskQueue, key: &str) -> Result<Option<KeyedJob>, Error> {
        let Some((id, location)) = queue.locate_by_key(key).await? else { return Ok(None) };
        let (client, layout) = queue.session();
        let found = location.decode(id);
        let standing = StateReader::new(&client, &layout).standing(&found).await?;
        Ok(Some(KeyedJob::new(found, standing)))
    }

    pub(crate) fn new(found: FoundJob, standing: Standing) -> KeyedJob {
        let name = found.task().to_owned();
        let attempts = standing.attempts(&found);
        let FoundJob { place, head, worker, payload, result, ended_ms, .. } = found;
        let place = if standing.state() == JobState::Waiting { Place::Waiting } else { place };
        let (reason, trace) =
            head.history.last_failure.map(|last| (last.reason, last.trace)).unwrap_or_default();
        KeyedJob {
            data: result.or(payload.map(|(data, _)| data)).unwrap_or_default(),
            state: place.as_str(),
            name,
            attempts,
            worker,
            submitted_ms: head.history.submitted_ms,
            started_ms: head.history.started_ms,
            ended_ms: ended_ms.unwrap_or_default(),
            reason,
            trace,
            metadata: head.options.metadata,
        }
    }
}
