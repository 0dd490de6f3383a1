//! Which jobs the console or an App asks for, and which page of them.

use std::ops::Range;

use pinfold_client::Error;

use crate::base::session::invalid_argument;
use crate::jobs::model::selection::JobSelection;
use crate::jobs::model::selection::text::TextSearch;
use crate::jobs::model::state::JobState;
use crate::jobs::record::JobId;

/// The maximum number of jobs on a page.
pub(super) const MAX_PAGE: u16 = 1_000;

/// The conditions that a job must all meet. The default selects every job.
#[derive(Debug, Default)]
pub struct JobQuery {
    /// The states of the jobs. An empty list selects all.
    pub states: Vec<JobState>,
    /// The names of the jobs' tasks. An empty name stands for unnamed jobs, and an empty list
    /// selects all.
    pub tasks: Vec<String>,
    /// The `error` of a group of failures.
    pub error: Option<String>,
    /// The `pattern` of a message in a group of failures.
    pub message: Option<String>,
    /// One of the messages that have this pattern.
    pub exact_message: Option<String>,
    /// The text to find.
    pub search: Option<TextSearch>,
}

impl JobQuery {
    pub(crate) fn selection(&self) -> JobSelection {
        let JobQuery { states, tasks, error, message, exact_message, search } = self;
        let jobs = if states.is_empty() {
            JobSelection::all()
        } else {
            JobSelection::new(states.iter().copied())
        };
        let jobs = jobs.failure(error.clone(), message.clone()).text(search.clone());
        let jobs = jobs.exact_message(exact_message.clone());
        if tasks.is_empty() { jobs } else { jobs.names(tasks) }
    }
}

/// The position and the length of a page of jobs.
#[derive(Clone, Debug)]
pub struct PageRange {
    /// The last job of the previous page.
    pub after: Option<JobId>,
    /// Whether to list the highest ID first.
    pub is_descending: bool,
    /// The maximum number of jobs on the page.
    pub limit: u32,
}

impl PageRange {
    /// Returns the limit, or `INVALID_ARGUMENT` if it is out of range.
    pub(crate) fn len(&self) -> Result<usize, Error> {
        let limit = self.limit as usize;
        if !(1..=MAX_PAGE.into()).contains(&limit) {
            let message = format!("limit is {limit}, but must be between 1 and {MAX_PAGE}");
            return Err(invalid_argument(message));
        }
        Ok(limit)
    }

    /// Returns the numbers of the jobs that follow the previous page.
    pub(crate) fn numbers(&self) -> Range<u64> {
        match self.after.as_ref().map(JobId::sequence) {
            None => 0..u64::MAX,
            Some(last) if self.is_descending => 0..last,
            Some(last) => last.saturating_add(1)..u64::MAX,
        }
    }
}
