//! The description of an attempt from which an App calls a handler.

use serde::{Deserialize, Serialize};

use crate::jobs::record::{JobHead, JobId};
use crate::jobs::worker::details::AttemptDetails;

/// An attempt whose handler is about to be called.
///
/// The SDKs read its JSON form in a child of `pinfold work`, in a worker of their own and in the
/// eager mode. The payload travels beside it, so that only a child's has to be escaped.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Start {
    /// The ID of the job.
    #[serde(with = "id_as_text")]
    pub id: JobId,
    /// The name of the task.
    pub name: String,
    /// The attempt number, starting at 1.
    pub attempt: u32,
    /// The fencing token. Different jobs can have the same token.
    pub token: i64,
    /// The part that the jobs of one submission mostly share.
    #[serde(flatten)]
    pub details: AttemptDetails,
}

impl Start {
    /// Describes the assignment of `job` that has this token and header.
    pub(crate) fn of(job: &JobId, token: i64, head: &JobHead) -> Start {
        Start {
            id: job.clone(),
            name: head.options.needs.task().to_owned(),
            attempt: head.attempt,
            token,
            details: AttemptDetails::of(head),
        }
    }

    /// Returns the JSON form.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("strings and integers always serialize")
    }
}

pub(super) mod id_as_text {
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serializer};

    use crate::jobs::record::JobId;

    pub(crate) fn serialize<S: Serializer>(id: &JobId, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(id.as_str())
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(source: D) -> Result<JobId, D::Error> {
        let name = String::deserialize(source)?;
        JobId::parse(&name).ok_or_else(|| D::Error::custom(format!("invalid job ID {name:?}")))
    }
}
