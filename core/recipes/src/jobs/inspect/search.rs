//! Selects jobs by state, task, error and text.

use pinfold_client::Error;
use serde::Serialize;

use super::Inspector;
use super::details::JobRow;
use super::excerpt::PREVIEW;
use super::messages::{MessageCount, MessageTally};
use super::query::JobQuery;
use super::retries::RetryPreview;
use super::scan::RecordCursor;
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::selection::JobSelection;
use crate::jobs::model::state::JobState;
use crate::jobs::record::JobId;

impl Inspector<'_> {
    /// Converts a query. A task's current name includes its former ones, but not the reverse,
    /// because the console can cancel or delete the selected jobs.
    pub(super) fn selection_of(&self, query: &JobQuery) -> JobSelection {
        if query.tasks.is_empty() {
            return query.selection();
        }
        query.selection().names(self.aliases().with_former_names(&query.tasks))
    }
}

impl RecordCursor<'_> {
    /// Returns the next selected job, with its state.
    pub(super) fn next_match(
        &mut self,
        selection: &JobSelection,
    ) -> Result<Option<(FoundJob, JobState)>, Error> {
        self.next_match_with(selection, |_| {})
    }

    /// Acts like [`RecordCursor::next_match`], and passes each job that it skips to `on_skipped`.
    fn next_match_with(
        &mut self,
        selection: &JobSelection,
        mut on_skipped: impl FnMut(&FoundJob),
    ) -> Result<Option<(FoundJob, JobState)>, Error> {
        while let Some(record) = self.next()? {
            let job = record.decode();
            if selection.has_record(&job) {
                let state = self.state_of(&job);
                if selection.has_state(&job, state) {
                    return Ok(Some((job, state)));
                }
            }
            on_skipped(&job);
        }
        Ok(None)
    }
}

/// A page of jobs. A short page need not be the last, because one call examines few jobs.
#[derive(Debug, Serialize)]
pub struct JobPage {
    jobs: Vec<JobRow>,
    /// Whether the search has skipped a job that is done and has not kept all of its arguments.
    has_cut_arguments: bool,
    /// The ID after which the next page starts, or `None` if all jobs have been examined.
    next: Option<String>,
}

/// The IDs of a range of jobs.
#[derive(Debug, Serialize)]
pub struct JobIds {
    ids: Vec<String>,
    /// The IDs of those jobs that are delayed by the backoff after a failed attempt.
    in_backoff: Vec<String>,
    /// The commonest messages of the jobs, if the query selects an error.
    messages: Vec<MessageCount>,
    /// The other jobs that a retry would revive, if the caller has requested a preview.
    retry: Option<RetryPreview>,
    /// The highest czxid of the jobs' znodes. It is text, because JavaScript could round a number.
    zxid: String,
    /// The ID after which the next range starts, or `None` if all jobs have been examined.
    next: Option<String>,
}

impl Inspector<'_> {
    /// Returns up to `limit` jobs that follow the ID `after` and match `query`. Jobs that the user
    /// may not read are omitted.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read a parent znode.
    pub fn jobs(
        &self,
        query: &JobQuery,
        after: Option<&str>,
        is_descending: bool,
        limit: usize,
    ) -> Result<JobPage, Error> {
        let selection = self.selection_of(query);
        let places = selection.places();
        let context = self.wait_context(places.first().copied().unwrap_or(Place::Done))?;
        let mut scan = RecordCursor::new(self, places, after, is_descending);
        let mut jobs = Vec::new();
        let mut has_cut_arguments = false;
        let mut on_skipped = |job: &FoundJob| has_cut_arguments |= selection.may_miss(job);
        while jobs.len() < limit
            && let Some((job, _)) = scan.next_match_with(&selection, &mut on_skipped)?
        {
            jobs.push(self.row(&job, &context, PREVIEW));
        }
        Ok(JobPage { jobs, has_cut_arguments, next: scan.finish()? })
    }

    /// Returns the IDs of further jobs that match `query`. The newest job comes first, so that new
    /// jobs cannot keep a listing from ending.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read a parent znode.
    pub fn job_ids(
        &self,
        query: &JobQuery,
        after: Option<&str>,
        previews_retry: bool,
    ) -> Result<JobIds, Error> {
        let selection = self.selection_of(query);
        let mut ids = Vec::new();
        let mut in_backoff = Vec::new();
        let mut messages = MessageTally::new(query);
        let mut zxid = 0;
        let mut scan = RecordCursor::new(self, selection.places(), after, true);
        while let Some((job, state)) = scan.next_match(&selection)? {
            if state == JobState::Delayed && job.error_name().is_some() {
                in_backoff.push(job.id.to_string());
            }
            zxid = zxid.max(job.stat.czxid);
            messages.add(&job);
            ids.push(job.id);
        }
        Ok(JobIds {
            ids: ids.iter().map(JobId::to_string).collect(),
            in_backoff,
            messages: messages.commonest(),
            retry: previews_retry.then(|| self.preview_retry(&ids)).transpose()?,
            zxid: zxid.to_string(),
            next: scan.finish()?,
        })
    }

    /// Returns `true` if the user may read a job, the job matches `query`, and it has not moved to
    /// another znode after `zxid`.
    pub fn still_matches(&self, job: &JobId, query: &JobQuery, zxid: i64) -> bool {
        let selection = self.selection_of(query);
        self.locate(job).is_ok_and(|job| {
            job.stat.czxid <= zxid
                && selection.has_record(&job)
                && selection.has_state(&job, self.standing(&job).state())
        })
    }
}
