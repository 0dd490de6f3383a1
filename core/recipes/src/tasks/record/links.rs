//! The links from a task to other tasks. `needs` describes how a header stores them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::TaskHead;
use crate::tasks::record::compact::CompactId;

/// The maximum number of distinct tasks that one task can name as inputs or wait for.
pub const MAX_INPUTS: usize = 10_000;

/// The links of one task. They take no allocation if there are none, and are cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub(crate) struct Links(Option<Arc<Stored>>);

/// The position of a `null` in a payload, in bytes, and the task whose result replaces it.
pub(crate) type Placeholder = (usize, CompactId);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
// A task with an unknown kind of link must wait for a program that understands it.
#[serde(default, deny_unknown_fields)]
struct Stored {
    /// The placeholders, in ascending order of position.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    outputs: Vec<Placeholder>,
    /// The tasks that must be done first, and whose results are not passed on.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    after: Vec<CompactId>,
    /// The task whose output the handler has returned, and the worker that ran the handler.
    #[serde(skip_serializing_if = "Option::is_none")]
    forward: Option<(CompactId, String)>,
    #[serde(skip_serializing_if = "String::is_empty")]
    on_failure: String,
}

impl Links {
    pub(crate) fn new(outputs: Vec<Placeholder>, after: Vec<CompactId>, on_failure: &str) -> Links {
        Stored { outputs, after, forward: None, on_failure: on_failure.to_owned() }.into()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn placeholders(&self) -> &[Placeholder] {
        self.0.as_ref().map_or(&[], |stored| &stored.outputs)
    }

    fn after(&self) -> &[CompactId] {
        self.0.as_ref().map_or(&[], |stored| &stored.after)
    }

    /// Returns the distinct tasks whose results the handler receives, in ascending order.
    pub(crate) fn outputs(&self) -> Vec<CompactId> {
        distinct(self.placeholders().iter().map(|(_, task)| *task))
    }

    /// Returns the distinct tasks that must be done before the handler runs, in ascending order.
    pub(crate) fn inputs(&self) -> Vec<CompactId> {
        distinct(self.placeholders().iter().map(|(_, task)| task).chain(self.after()).copied())
    }

    /// Returns `true` if the task waits for `input` without needing its result.
    pub(crate) fn only_follows(&self, input: CompactId) -> bool {
        (self.placeholders().is_empty() || self.after().contains(&input))
            && self.forward().is_none()
            && self.placeholders().iter().all(|(_, task)| *task != input)
    }

    /// Returns the task whose outcome becomes the outcome of this one.
    pub(crate) fn forward(&self) -> Option<CompactId> {
        Some(self.0.as_ref()?.forward.as_ref()?.0)
    }

    /// Returns the worker whose handler has returned an output, or an empty string.
    pub(crate) fn forwarding_worker(&self) -> &str {
        self.0.as_ref().and_then(|it| it.forward.as_ref()).map_or("", |(_, worker)| worker)
    }

    /// Returns the name of the task that is submitted with the dead letter, or an empty string.
    pub(crate) fn on_failure(&self) -> &str {
        self.0.as_ref().map_or("", |stored| &stored.on_failure)
    }

    /// Returns `true` if the task depends on any other task.
    pub(crate) fn has_dependencies(&self) -> bool {
        !self.placeholders().is_empty() || !self.after().is_empty() || self.forward().is_some()
    }

    fn to_stored(&self) -> Stored {
        self.0.as_deref().cloned().unwrap_or_default()
    }

    pub(crate) fn with_forward(&self, forward: Option<(CompactId, String)>) -> Links {
        Stored { forward, ..self.to_stored() }.into()
    }

    /// Returns the links for a payload in which the placeholders have been replaced.
    pub(crate) fn without_placeholders(&self) -> Links {
        Stored { outputs: Vec::new(), after: self.inputs(), ..self.to_stored() }.into()
    }

    /// Returns the memory that the links take, in bytes.
    pub(crate) fn memory(&self) -> usize {
        size_of_val(self.placeholders()) + size_of_val(self.after())
    }
}

impl From<Links> for Stored {
    fn from(links: Links) -> Stored {
        links.to_stored()
    }
}

impl From<Stored> for Links {
    fn from(stored: Stored) -> Links {
        Links((stored != Stored::default()).then(|| Arc::new(stored)))
    }
}

fn distinct(tasks: impl Iterator<Item = CompactId>) -> Vec<CompactId> {
    let mut tasks: Vec<_> = tasks.collect();
    tasks.sort_unstable();
    tasks.dedup();
    tasks
}

impl TaskHead {
    /// Returns the tasks that must have a result before this waiting task can continue.
    ///
    /// A task that has been assigned no longer waits for its inputs, because they were all done.
    pub(crate) fn awaited(&self) -> Vec<CompactId> {
        match self.options.links.forward() {
            Some(task) => vec![task],
            None if self.scheduling.turn == 0 => self.options.links.inputs(),
            None => Vec::new(),
        }
    }
}
