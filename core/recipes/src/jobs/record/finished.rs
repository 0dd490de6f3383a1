//! The headers of finished jobs: results and dead letters.

use serde::{Deserialize, Serialize};

use super::arguments::KeptArguments;
use super::metadata::Metadata;
use super::{Cause, JobHead, UnknownFields, is_default};
use crate::jobs::record::compact::CompactId;

/// The header of a result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ResultHead {
    pub(crate) attempt: u32,
    pub(crate) worker: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) id: String,
    /// The czxid of the assignment that produced this result. After a lost reply, a worker uses
    /// this value to recognize its own result.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) token: i64,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) key: String,
    #[serde(rename = "submitted", default, skip_serializing_if = "is_default")]
    pub(crate) submitted_ms: i64,
    /// The time at which the job's last delay ended, or 0 if it had none.
    #[serde(rename = "due", default, skip_serializing_if = "is_default")]
    pub(crate) due_ms: i64,
    #[serde(rename = "started", default, skip_serializing_if = "is_default")]
    pub(crate) started_ms: i64,
    #[serde(rename = "ended", default, skip_serializing_if = "is_default")]
    pub(crate) ended_ms: i64,
    /// See [`StoredOptions::keep_result_ms`].
    #[serde(rename = "keep", default, skip_serializing_if = "is_default")]
    pub(crate) keep_result_ms: u64,
    /// The name of the job's task. Empty if the job is unnamed or the stored result lacks
    /// it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) name: String,
    /// The beginning of the payload. Only the result of a named job has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) args: Option<KeptArguments>,
    #[serde(default, skip_serializing_if = "Metadata::is_empty")]
    pub(crate) metadata: Metadata,
    /// The jobs that this one depended on, as ranges of consecutive IDs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) inputs: Vec<[CompactId; 2]>,
}

/// The header of a dead letter. The job's payload follows it, so that the job can be replayed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct DeadHead {
    pub(crate) attempt: u32,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) worker: String,
    pub(crate) reason: String,
    /// The stack trace of the handler's most recent exception.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) trace: String,
    /// The type of the exception, if the writer knew it. [`DeadHead::error_type()`] reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) error_type: Option<String>,
    #[serde(default)]
    pub(crate) cause: Cause,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) id: String,
    /// Identifies the writer of this dead letter. The value is either the czxid of an assignment or
    /// the ID of a cancellation. After a lost reply, a client uses the value to recognize its own
    /// dead letter.
    #[serde(rename = "by", default, skip_serializing_if = "String::is_empty")]
    pub(crate) writer_id: String,
    #[serde(rename = "ended", default, skip_serializing_if = "is_default")]
    pub(crate) ended_ms: i64,
    /// The original job header, which a replay needs. Absent if the job record was invalid.
    #[serde(rename = "task", default, skip_serializing_if = "Option::is_none")]
    pub(crate) job: Option<Box<JobHead>>,
    /// The input whose failure caused this one. Retrying that input revives this job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) failed_input: Option<CompactId>,
    /// The lowest and the highest of the jobs that have failed because of this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) dependents: Option<[CompactId; 2]>,
    /// For a cancelled job, whether its worker has written this record after the handler's end.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) stopped: bool,
    /// Whether a submit has found the job's key expired. Once the key no longer names the job,
    /// a later one has taken over its work, so it must not run again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) superseded: bool,
    #[serde(flatten)]
    pub(crate) unknown: UnknownFields,
}

impl DeadHead {
    /// Returns `true` if a client has cancelled this job itself, rather than one of its inputs.
    pub(crate) fn is_cancelled(&self) -> bool {
        self.cause == Cause::Cancelled && self.failed_input.is_none()
    }

    /// Returns `true` if the job has given up its key and its receipt.
    pub(crate) fn is_repeatable(&self) -> bool {
        self.is_cancelled() && self.job.as_ref().is_some_and(|job| job.history.repeatable)
    }
}
