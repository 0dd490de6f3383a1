//! Counts jobs by task and state, and groups their failures by task and error.

use std::collections::BTreeMap;

use pinfold_client::Error;
use serde::Serialize;

use super::Inspector;
use super::excerpt::label;
use super::query::JobQuery;
use super::scan::RecordCursor;
use super::state::WaitView;
use crate::jobs::model::error_kind::pattern_of;
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::state::JobState;

/// The number of tasks and errors after which a call ends early, which limits its response.
const MAX_ENTRIES: usize = 500;
/// The maximum number of message patterns that are kept apart for one error of one task.
const MAX_PATTERNS: usize = 8;

/// The number of jobs in each state that has any.
pub(super) type JobsByState = BTreeMap<JobState, u64>;

/// The counts of a range of jobs. The caller adds up those of consecutive ranges.
#[derive(Debug, Serialize)]
pub struct Overview {
    tasks: Vec<TaskCounts>,
    failures: Vec<FailureGroup>,
    /// The ID after which the next range starts, or `None` if all jobs have been examined.
    next: Option<String>,
}

#[derive(Debug, Default, Serialize)]
struct TaskCounts {
    task: String,
    counts: JobsByState,
    /// Why the newest waiting job has not started.
    wait: Option<WaitView>,
}

/// The jobs of one task whose last attempt ended with the same error.
#[derive(Debug, Serialize)]
struct FailureGroup {
    task: String,
    /// The type of the exception, or the cause of a failure without an exception.
    error: String,
    #[serde(flatten)]
    tally: ErrorTally,
    /// The group's jobs, counted by message pattern, or `None` if there are too many patterns.
    messages: Option<Vec<MessageGroup>>,
}

#[derive(Debug, Serialize)]
struct MessageGroup {
    pattern: String,
    #[serde(flatten)]
    tally: ErrorTally,
}

#[derive(Debug, Default, Serialize)]
struct ErrorTally {
    /// The failed jobs, and the waiting and delayed jobs that have attempts left.
    counts: JobsByState,
    latest_ms: i64,
    latest_job: String,
    latest_message: String,
    /// Whether any job has another message than the latest one.
    is_mixed: bool,
}

impl ErrorTally {
    fn add(&mut self, job: &FoundJob, state: JobState) {
        *self.counts.entry(state).or_default() += 1;
        let message = label(job.error_message());
        self.is_mixed |= !self.latest_job.is_empty() && message != self.latest_message;
        // The failed attempt of an unfinished job has created the job's current znode.
        let failed_ms = job.ended_ms.unwrap_or(job.stat.ctime);
        if failed_ms > self.latest_ms || self.latest_job.is_empty() {
            self.latest_ms = failed_ms;
            self.latest_job = job.id.to_string();
            self.latest_message = message;
        }
    }
}

impl FailureGroup {
    fn add(&mut self, job: &FoundJob, state: JobState) {
        self.tally.add(job, state);
        let Some(messages) = &mut self.messages else { return };
        let pattern = pattern_of(job.error_message());
        let at = messages.iter().position(|known| known.pattern == pattern).unwrap_or_else(|| {
            messages.push(MessageGroup { pattern, tally: ErrorTally::default() });
            messages.len() - 1
        });
        messages[at].tally.add(job, state);
        if messages.len() > MAX_PATTERNS {
            self.messages = None;
        }
    }
}

/// Returns the error of a job that has failed, or that waits for another attempt after a failure.
fn current_error(job: &FoundJob, state: JobState) -> Option<&str> {
    let is_failing = matches!(state, JobState::Failed | JobState::Delayed | JobState::Waiting);
    if is_failing { job.error_name() } else { None }
}

impl Inspector<'_> {
    /// Counts further jobs that match `query`, starting with the newest one before the ID `after`.
    /// Jobs that the user may not read are omitted.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read a parent znode.
    pub fn overview(&self, query: &JobQuery, after: Option<&str>) -> Result<Overview, Error> {
        let selection = self.selection_of(query);
        let aliases = self.aliases();
        let places = selection.places();
        let context = self.wait_context(places.first().copied().unwrap_or(Place::Done))?;
        let mut scan = RecordCursor::new(self, places, after, true);

        let mut tasks = BTreeMap::<String, TaskCounts>::new();
        let mut failures = BTreeMap::new();
        while tasks.len() + failures.len() < MAX_ENTRIES
            && let Some((job, state)) = scan.next_match(&selection)?
        {
            let task = aliases.current_name(job.task());
            let entry = tasks.entry(task.to_owned()).or_default();
            *entry.counts.entry(state).or_default() += 1;
            if state == JobState::Waiting && entry.wait.is_none() {
                entry.wait = self.wait_reason(&job, &context);
            }

            let Some(error) = current_error(&job, state) else { continue };
            let group = failures.entry((task.to_owned(), error.to_owned()));
            let group = group.or_insert_with_key(|(task, error)| FailureGroup {
                task: task.clone(),
                error: error.clone(),
                tally: ErrorTally::default(),
                messages: Some(Vec::new()),
            });
            group.add(&job, state);
        }

        Ok(Overview {
            tasks: tasks.into_iter().map(|(task, counts)| TaskCounts { task, ..counts }).collect(),
            failures: failures.into_values().collect(),
            next: scan.finish()?,
        })
    }
}
