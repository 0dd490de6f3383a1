//! The description of a failed or cancelled job, from which each language creates its error.

use bytes::Bytes;
use pinfold_client::Stat;
use serde::Serialize;

use crate::jobs::layout::{Layout, RecordKind};
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::state::{Facts, Inputs, classify};
use crate::jobs::record::{Cause, JobId};

/// A job that has failed permanently or was cancelled.
#[derive(Debug, Serialize)]
pub struct FailedJob {
    /// The message of the error, which names the job, its task, the attempt and the reason.
    pub message: String,
    /// The path of the dead letter.
    pub path: String,
    /// The category of the failure.
    pub cause: Cause,
    /// The description of the last failure.
    pub reason: String,
    /// The type of the last failure, such as the class of an exception. Empty if it has none.
    pub error_type: String,
    /// The stack trace of the last exception. Empty if there is none.
    pub trace: String,
}

impl FailedJob {
    /// Describes a dead letter, or a result that cannot be decoded.
    pub(super) fn new(layout: &Layout, id: &JobId, kind: RecordKind, record: Bytes) -> FailedJob {
        let place = if kind == RecordKind::Dead { Place::Dead } else { Place::Done };
        let found = FoundJob::new(id.clone(), place, String::new(), record, Stat::default());
        let facts = Facts { now_ms: 0, inputs: Inputs::default(), holder: None };
        let attempts = classify(&found, &facts).attempts(&found);
        let job = match found.task() {
            "" => format!("job {id}"),
            task => format!("job {id} of task {task}"),
        };

        let history = found.head.history;
        let error_type = history.error_type().to_owned();
        let last = history.last_failure.map(|last| (last.cause, last.reason, last.trace));
        let (cause, reason, trace) =
            last.unwrap_or((Cause::Unreadable, String::new(), String::new()));

        let separator = if reason.is_empty() { "" } else { ": " };
        let message = match (cause, attempts) {
            (Cause::Cancelled, _) => format!("{job} was cancelled{separator}{reason}"),
            (_, 0) => format!("{job} failed{separator}{reason}"),
            _ => format!("{job} failed in attempt {attempts}{separator}{reason}"),
        };
        FailedJob { message, path: layout.dead_letter(id), cause, reason, error_type, trace }
    }
}
