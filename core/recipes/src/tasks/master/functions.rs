//! The master's view of the functions that an operator has paused or limited.
//!
//! A watch event does not contain a function's new control. The function is held until the controls
//! have been read again, so a task that is submitted during a pause cannot escape the pause.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::tasks::master::limiter::Limiter;
use crate::tasks::operations::controls::Controls;
use crate::tasks::record::key_limit::{CountedLimit, KeyLimit};

#[derive(Debug, Default)]
pub(crate) struct FunctionControls {
    paused: BTreeSet<String>,
    limits: BTreeMap<String, CountedLimit>,
    /// The functions whose controls have changed since the last read began.
    changed: BTreeSet<String>,
    /// The functions whose changes the read in flight will reveal.
    reading: BTreeSet<String>,
}

impl FunctionControls {
    pub(crate) fn new(controls: Controls) -> FunctionControls {
        let mut functions = FunctionControls::default();
        for (name, control) in controls {
            if let Some(limit) = control.counted_limit(&name) {
                functions.limits.insert(name.clone(), limit);
            }
            if control.is_paused() {
                functions.paused.insert(name);
            }
        }
        functions
    }

    /// Returns the limit of the function `name`, if it has one.
    pub(crate) fn limit(&self, name: &str) -> Option<&Arc<KeyLimit>> {
        self.limits.get(name).map(|counted| &counted.limit)
    }

    /// Returns `true` unless the function `name` has reached its limit.
    pub(crate) fn has_room(&self, name: &str, limiter: &Limiter) -> bool {
        self.limits.get(name).is_none_or(|counted| limiter.has_room(counted))
    }

    /// Returns the functions whose tasks must not be assigned.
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
        *self = FunctionControls {
            changed: std::mem::take(&mut self.changed),
            ..FunctionControls::new(controls)
        };
    }
}
