//! What a handler can learn about its task, in addition to the [`crate::Assignment`].

use std::collections::BTreeMap;

use serde::Serialize;

use super::Worker;
use crate::tasks::record::{DEFAULT_MAX_ATTEMPTS, TaskHead};
use crate::tasks::worker::assignment::{Assignment, TaskRef};

/// The details of a running task. [`Worker::details`] and [`crate::Claim::details`] return them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct AttemptDetails {
    /// The strings that were set with [`crate::TaskOptions::metadata`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata: BTreeMap<String, String>,
    /// The number of attempts after which the task becomes a dead letter.
    pub max_attempts: u32,
    /// The time of submission on the servers' clock, in milliseconds since the Unix epoch.
    pub submitted_at_ms: i64,
}

impl AttemptDetails {
    pub(crate) fn of(head: &TaskHead) -> AttemptDetails {
        AttemptDetails {
            metadata: head.options.metadata.clone(),
            max_attempts: head.options.max.unwrap_or(DEFAULT_MAX_ATTEMPTS),
            submitted_at_ms: head.history.submitted,
        }
    }
}

impl Worker {
    /// Returns an offer with the payload that its handler must receive. Call it after
    /// [`Worker::begin`], which inserts the results of the task's inputs.
    ///
    /// Returns `None` if the worker has lost the task. The handler must not run then.
    #[doc(hidden)]
    pub fn resolved(&self, offer: &Assignment) -> Option<Assignment> {
        self.held_tasks.read(|table| table.assignment(&offer.task, offer.token))
    }

    /// Returns the details of a task, or `None` if the worker does not hold it.
    pub fn details(&self, held: &impl TaskRef) -> Option<AttemptDetails> {
        self.inspect(held, |held_task, _| AttemptDetails::of(&held_task.head))
    }
}
