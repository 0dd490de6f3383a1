//! The master's view of the tasks that an operator has paused or limited.
//!
//! A watch event does not contain a task's new control. The task is held until the controls
//! have been read again, so a job that is submitted during a pause cannot escape the pause.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::jobs::master::limiter::Limiter;
use crate::jobs::read::controls::Controls;
use crate::jobs::record::key_limit::{CountedLimit, KeyLimit};

#[derive(Debug, Default)]
pub(crate) struct TaskControls {
    paused: BTreeSet<String>,
    limits: BTreeMap<String, CountedLimit>,
    /// The tasks whose controls have changed since the last read began.
    changed: BTreeSet<String>,
    /// The tasks whose changes the read in flight will reveal.
    reading: BTreeSet<String>,
}

impl TaskControls {
    pub(crate) fn new(controls: Controls) -> TaskControls {
        let mut tasks = TaskControls::default();
        for (name, control) in controls {
            if let Some(limit) = control.counted_limit(&name) {
                tasks.limits.insert(name.clone(), limit);
            }
            if control.is_paused() {
                tasks.paused.insert(name);
            }
        }
        tasks
    }

    /// Returns the limit of the task `name`, if it has one.
    pub(crate) fn limit(&self, name: &str) -> Option<&Arc<KeyLimit>> {
        self.limits.get(name).map(|counted| &counted.limit)
    }

    /// Returns `true` unless the task `name` has reached its limit.
    pub(crate) fn has_room(&self, name: &str, limiter: &Limiter) -> bool {
        self.limits.get(name).is_none_or(|counted| limiter.has_room(counted))
    }

    /// Returns the tasks whose jobs must not be assigned.
    pub(crate) fn held(&self) -> BTreeSet<String> {
        self.paused.iter().chain(&self.changed).chain(&self.reading).cloned().collect()
    }

    pub(crate) fn on_changed(&mut self, name: String) {
        self.changed.insert(name);
    }

    /// Returns `true` if the caller must read the controls now. At most one read is in flight.
    pub(crate) fn begin_read(&mut self) -> bool {
        let is_due = self.reading.is_empty() && !self.changed.is_empty();
        if is_due {
            self.reading = std::mem::take(&mut self.changed);
        }
        is_due
    }

    pub(crate) fn finish_read(&mut self, controls: Controls) {
        *self = TaskControls {
            changed: std::mem::take(&mut self.changed),
            ..TaskControls::new(controls)
        };
    }
}
