//! Selects jobs by their state, their function and the type of their last error.

use crate::tasks::model::state::{JobState, STATES};
use crate::tasks::model::task::{FoundTask, TaskState};

/// The jobs to which a bulk operation applies.
#[derive(Clone, Debug)]
#[must_use]
pub struct JobSelection {
    states: Vec<JobState>,
    names: Option<Vec<String>>,
    error_types: Vec<String>,
}

impl JobSelection {
    /// Selects the jobs in one of these states.
    pub fn new(states: impl IntoIterator<Item = JobState>) -> JobSelection {
        JobSelection { states: states.into_iter().collect(), names: None, error_types: Vec::new() }
    }

    /// Selects the jobs in all states.
    pub fn all() -> JobSelection {
        JobSelection::new(STATES.map(|(state, _)| state))
    }

    /// Selects only the jobs whose function has one of these names. An empty name selects the jobs
    /// without one.
    pub fn names(self, names: impl IntoIterator<Item = impl Into<String>>) -> JobSelection {
        JobSelection { names: Some(names.into_iter().map(Into::into).collect()), ..self }
    }

    /// Selects only the jobs whose last failure has this type, or that of an earlier call. An empty
    /// type selects the jobs without an exception.
    pub fn error_type(mut self, name: impl Into<String>) -> JobSelection {
        self.error_types.push(name.into());
        self
    }

    /// Returns `true` if a selected job can be stored in `place`.
    pub(crate) fn can_be_in(&self, place: TaskState) -> bool {
        self.states.iter().any(|state| state.can_be_in(place))
    }

    pub(crate) fn has_state(&self, state: JobState) -> bool {
        self.states.contains(&state)
    }

    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.names.as_ref().is_none_or(|names| names.iter().any(|it| it == name))
    }

    pub(crate) fn has_error_of(&self, task: &FoundTask) -> bool {
        let name = task.head.history.error_type();
        self.error_types.is_empty() || self.error_types.iter().any(|it| it == name)
    }

    /// Returns `true` if `task` is selected, provided that its state is.
    pub(crate) fn has_record(&self, task: &FoundTask) -> bool {
        self.has_name(task.function()) && self.has_error_of(task)
    }
}
