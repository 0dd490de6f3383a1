//! The details of an attempt that a handler receives in addition to the [`crate::Assignment`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::jobs::record::{DEFAULT_MAX_ATTEMPTS, JobHead, is_default};

/// The details of a running job. [`crate::Worker::details`] and [`crate::Claim::details`] return
/// them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct AttemptDetails {
    /// The strings that were set with [`crate::TaskOptions::metadata`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata: BTreeMap<String, String>,
    /// The number of attempts after which the job becomes a dead letter.
    pub max_attempts: u32,
    /// The time of submission on the servers' clock, in milliseconds since the Unix epoch.
    pub submitted_at_ms: i64,
    /// Whether the job was submitted with the App's option `submit_once`.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "is_default")]
    pub submit_once: bool,
    /// For a job that [`crate::TaskOptions::on_failure`] has submitted, the name of the class of
    /// the other job's exception. It is empty if there was no exception.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure_type: Option<String>,
}

impl AttemptDetails {
    pub(crate) fn of(head: &JobHead) -> AttemptDetails {
        AttemptDetails {
            metadata: head.options.metadata.clone(),
            max_attempts: head.options.max_attempts.unwrap_or(DEFAULT_MAX_ATTEMPTS),
            submitted_at_ms: head.history.submitted_ms,
            submit_once: head.options.links.submits_once(),
            failure_type: head.options.failure_type.clone(),
        }
    }
}
