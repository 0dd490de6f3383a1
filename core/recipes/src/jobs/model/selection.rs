//! The predicate that selects jobs. Every filter of an API converts to it.

mod arguments;
pub(crate) mod json;
pub(crate) mod text;

use self::text::TextSearch;
use crate::jobs::model::error_kind::pattern_of;
use crate::jobs::model::job::{FoundJob, PLACES, Place};
use crate::jobs::model::state::{JobState, STATES};

/// The jobs to which a listing or a bulk operation applies.
#[derive(Clone, Debug)]
#[must_use]
pub struct JobSelection {
    states: Vec<JobState>,
    /// The kinds of record that are selected in addition to `states`.
    kinds: Vec<Place>,
    names: Option<Vec<String>>,
    error_types: Vec<String>,
    /// The name and the message pattern of a group of failures.
    failure: (Option<String>, Option<String>),
    exact_message: Option<String>,
    text: Option<TextSearch>,
}

impl JobSelection {
    /// Selects the jobs in one of these states.
    pub fn new(states: impl IntoIterator<Item = JobState>) -> JobSelection {
        JobSelection {
            states: states.into_iter().collect(),
            kinds: Vec::new(),
            names: None,
            error_types: Vec::new(),
            failure: (None, None),
            exact_message: None,
            text: None,
        }
    }

    /// Selects the jobs in all states.
    pub fn all() -> JobSelection {
        JobSelection::new(STATES.map(|(state, _)| state))
    }

    /// Selects only the jobs whose task has one of these names. An empty name selects the jobs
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

    /// Also selects the jobs whose record is of one of these kinds, whatever their state.
    pub(crate) fn kinds(self, kinds: impl IntoIterator<Item = Place>) -> JobSelection {
        JobSelection { kinds: kinds.into_iter().collect(), ..self }
    }

    /// Selects only the jobs whose current failure has this name and this pattern of message.
    pub(crate) fn failure(self, name: Option<String>, pattern: Option<String>) -> JobSelection {
        JobSelection { failure: (name, pattern), ..self }
    }

    /// Selects only the jobs with this [`FoundJob::short_error_message`].
    pub(crate) fn exact_message(self, exact_message: Option<String>) -> JobSelection {
        JobSelection { exact_message, ..self }
    }

    /// Selects only the jobs that contain a text.
    pub(crate) fn text(self, text: Option<TextSearch>) -> JobSelection {
        JobSelection { text, ..self }
    }

    /// Returns the places in which a selected job can be stored, in the order of [`PLACES`].
    pub(crate) fn places(&self) -> Vec<Place> {
        let can_be_in = |place: &Place| {
            // A cancelled job counts as dead while its handler is still running.
            let has_marked = *place == Place::Assigned && self.kinds.contains(&Place::Dead);
            self.kinds.contains(place)
                || has_marked
                || self.states.iter().any(|state| state.can_be_in(*place))
        };
        PLACES.into_iter().filter(can_be_in).collect()
    }

    /// Returns `true` if the caller needs the servers' time to tell delayed jobs from due ones.
    pub(crate) fn depends_on_time(&self) -> bool {
        self.states.iter().any(|state| state.can_be_in(Place::Waiting))
    }

    /// Returns `true` if jobs are selected by their task or by their failure.
    pub(crate) fn depends_on_record(&self) -> bool {
        self.names.is_some() || !self.error_types.is_empty()
    }

    /// Checks every condition except the state, which can take further reads.
    pub(crate) fn has_record(&self, job: &FoundJob) -> bool {
        self.has_task_and_failure(job) && self.text.as_ref().is_none_or(|text| text.matches(job))
    }

    /// Returns `true` if the text could be in arguments that the result of `job` has not kept.
    pub(crate) fn may_miss(&self, job: &FoundJob) -> bool {
        self.text.as_ref().is_some_and(|text| text.may_miss(job)) && self.has_task_and_failure(job)
    }

    fn has_task_and_failure(&self, job: &FoundJob) -> bool {
        let error_type = job.head.history.error_type();
        let (name, pattern) = &self.failure;
        self.names.as_ref().is_none_or(|names| names.iter().any(|name| name == job.task()))
            && (self.error_types.is_empty()
                || self.error_types.iter().any(|wanted| wanted == error_type))
            && name.as_deref().is_none_or(|name| Some(name) == job.error_name())
            && pattern.as_ref().is_none_or(|pattern| *pattern == pattern_of(job.error_message()))
            && self.exact_message.as_ref().is_none_or(|text| text == job.short_error_message())
    }

    /// Returns `true` if `job` is selected in any state.
    pub(crate) fn has_kind_of(&self, job: &FoundJob) -> bool {
        self.kinds.contains(&job.state())
    }

    pub(crate) fn has_state(&self, job: &FoundJob, state: JobState) -> bool {
        self.states.contains(&state) || self.has_kind_of(job)
    }
}
