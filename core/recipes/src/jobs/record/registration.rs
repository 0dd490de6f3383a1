//! The record with which a worker registers.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::is_default;
use crate::base::payload::decode;
use crate::jobs::record::compact::CompactId;

/// The header of a worker's registration at `workers/<id>`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WorkerHead {
    /// The maximum number of jobs that the master may assign at once. A worker that claims its own
    /// jobs sets this to 0.
    pub(crate) capacity: u32,
    /// The number of offers that the master may make in addition to `capacity`. It has no effect if
    /// `capacity` is 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) prefetch: u32,
    #[serde(default)]
    pub(crate) abilities: Vec<String>,
    /// Read by 0.2.0, whose masters otherwise give each assignment a multi of its own.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) shares_tokens: bool,
    /// Whether the worker ends an assignment that has a [`Mark`]. If it also `isolates`, it alone
    /// enforces the time limits of its jobs.
    #[serde(rename = "marks", default, skip_serializing_if = "is_default")]
    pub(crate) handles_marks: bool,
    /// Whether the worker runs each suspect in a process of its own. The master then does not keep
    /// suspects apart from the worker's other jobs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) isolates: bool,
    /// The room for jobs that need a process of their own, if the worker's other jobs share one.
    #[serde(rename = "exclusive", default, skip_serializing_if = "Option::is_none")]
    pub(crate) exclusive_slots: Option<ExclusiveSlots>,
    /// Whether a worker that claims its own jobs fails most of its attempts. Other workers then do
    /// not leave their jobs to it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) failing: bool,
    /// The limit keys of each handler that is still running although its job has been revoked, or
    /// that has left work running.
    #[serde(rename = "lingering", default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) lingering_keys: Vec<String>,
    /// The job of each such handler, whether or not it has a limit.
    #[serde(rename = "lingering_tasks", default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) lingering_jobs: Vec<CompactId>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) definitions: PublishedDefinitions,
}

impl WorkerHead {
    /// Returns the registration of a worker that claims its own jobs.
    pub(crate) fn for_claims(abilities: Vec<String>) -> WorkerHead {
        WorkerHead { abilities, ..WorkerHead::default() }
    }

    /// Returns the registration of a worker that receives up to `capacity` jobs from the master.
    pub(crate) fn for_assignments(capacity: u32, abilities: Vec<String>) -> WorkerHead {
        WorkerHead { capacity, abilities, shares_tokens: true, ..WorkerHead::default() }
    }
}

/// The part of a worker's capacity that jobs with a process of their own may use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExclusiveSlots {
    /// The maximum number of such jobs that the master may assign at once.
    pub(crate) capacity: u32,
    /// The names of the tasks whose jobs never share a process.
    #[serde(rename = "functions", default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) tasks: BTreeSet<String>,
}

/// The definitions of a worker's tasks, which `model::definition` interprets. They are kept as
/// plain JSON, so that a malformed one does not invalidate the registration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PublishedDefinitions(Arc<[Value]>);

impl PublishedDefinitions {
    pub(crate) fn new(entries: Vec<Value>) -> PublishedDefinitions {
        PublishedDefinitions(entries.into())
    }

    pub(crate) fn entries(&self) -> &[Value] {
        &self.0
    }
}

impl Serialize for PublishedDefinitions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.entries().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for PublishedDefinitions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(PublishedDefinitions::new(match Value::deserialize(deserializer)? {
            Value::Array(entries) => entries,
            malformed => vec![malformed],
        }))
    }
}

/// Decodes a worker's registration. Returns `None` if the data is not a valid record.
pub(crate) fn worker_head(data: &Bytes) -> Option<WorkerHead> {
    decode::<WorkerHead>(data).ok().map(|(head, _)| head)
}
