//! Selects jobs by state, task, error and text.

use std::fmt::Write as _;
use std::str::FromStr;

use memchr::memmem::{self, Finder};
use pinfold_client::Error;
use serde::Serialize;

use super::Inspector;
use super::error_kind::pattern_of;
use super::excerpt::PREVIEW;
use super::scan::{PLACES, Scan};
use super::task::TaskRow;
use crate::base::session::invalid_argument;
use crate::tasks::handles::batch::job_key;
use crate::tasks::model::state::JobState;
use crate::tasks::model::task::{FoundTask, TaskState};
use crate::tasks::record::TaskId;

/// The text that precedes the positional and the keyword arguments in the payload of an App's job.
const ARGUMENT_LABELS: [&[u8]; 2] = [br#"{"args":"#, br#","kwargs":"#];

/// The conditions that a job must all meet. The default selects every job.
#[derive(Debug, Default)]
pub struct JobQuery {
    /// The states of the jobs. An empty list selects all.
    pub states: Vec<JobState>,
    /// The name of the jobs' task, which is empty for unnamed jobs.
    pub task: Option<String>,
    /// The `error` of a group of failures.
    pub error: Option<String>,
    /// The `pattern` of a message in a group of failures.
    pub message: Option<String>,
    /// The text to find.
    pub search: Option<TextSearch>,
}

/// The part of a job in which a text is searched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchScope {
    /// The key, the arguments or the error message must contain the text.
    Anywhere,
    /// The key must equal the text, with or without the task's name that an App puts before it.
    Key,
    /// The arguments must contain the text.
    Arguments,
    /// The error message must contain the text.
    Error,
}

impl FromStr for SearchScope {
    type Err = Error;

    fn from_str(name: &str) -> Result<SearchScope, Error> {
        match name {
            "key" => Ok(SearchScope::Key),
            "arguments" => Ok(SearchScope::Arguments),
            "error" => Ok(SearchScope::Error),
            _ => Err(invalid_argument(format!(
                "cannot search in {name:?}: use key, arguments or error"
            ))),
        }
    }
}

/// A search for a text. Except for an exact key, it ignores the case of ASCII letters.
#[derive(Debug)]
pub struct TextSearch {
    text: String,
    scope: SearchScope,
    /// The text in lower case, and the other forms that it can have in a JSON string.
    forms: Vec<Finder<'static>>,
    /// The text as it is stored if it was copied from the arguments that the console shows.
    stored_form: Option<Finder<'static>>,
}

impl TextSearch {
    /// Prepares to find `text`.
    pub fn new(text: &str, scope: SearchScope) -> TextSearch {
        let quoted = serde_json::Value::from(text).to_string();
        let escaped = &quoted[1..quoted.len() - 1];
        let mut ascii = String::new();
        for unit in escaped.encode_utf16() {
            match u8::try_from(unit) {
                Ok(byte) if byte.is_ascii() => ascii.push(byte.into()),
                _ => _ = write!(ascii, "\\u{unit:04x}"),
            }
        }
        let mut forms = Vec::from([text, escaped, &ascii].map(str::to_ascii_lowercase));
        forms.dedup();
        let forms = forms.iter().map(|form| Finder::new(form).into_owned()).collect();
        let stored = Some(stored_form(text)).filter(|stored| stored != text);
        let stored_form = stored.map(|it| Finder::new(&it.to_ascii_lowercase()).into_owned());
        TextSearch { text: text.to_owned(), scope, forms, stored_form }
    }

    fn is_in(&self, data: &[u8]) -> bool {
        contains_any(data, &self.forms)
    }

    fn is_in_arguments(&self, payload: &[u8]) -> bool {
        let forms = || self.forms.iter().chain(&self.stored_form);
        without_labels(payload).iter().any(|part| contains_any(part, forms()))
    }

    fn matches(&self, job: &FoundTask) -> bool {
        let key = &job.head.options.key;
        let is_in_arguments =
            || job.payload.as_ref().is_some_and(|(data, _)| self.is_in_arguments(data));
        let is_in_error = || self.is_in(job.error_message().as_bytes());
        match self.scope {
            SearchScope::Anywhere => {
                self.is_in(key.as_bytes()) || is_in_error() || is_in_arguments()
            }
            SearchScope::Key => *key == self.text || *key == job_key(job.function(), &self.text),
            SearchScope::Arguments => is_in_arguments(),
            SearchScope::Error => is_in_error(),
        }
    }
}

fn contains_any<'a>(data: &[u8], forms: impl IntoIterator<Item = &'a Finder<'static>>) -> bool {
    let data = data.to_ascii_lowercase();
    forms.into_iter().any(|form| form.find(&data).is_some())
}

/// Converts `width=640` and `"width": 640, "dpi"` to the compact JSON in which an App stores them.
fn stored_form(text: &str) -> String {
    let compact = text.replace("\": ", "\":").replace(", \"", ",\"");
    let is_name = |name: &str| name.chars().all(|c| c.is_alphanumeric() || c == '_');
    match compact.split_once('=') {
        Some((name, value)) if is_name(name) => format!("\"{name}\":{value}"),
        _ => compact,
    }
}

/// Returns the parts of a payload around [`ARGUMENT_LABELS`], which would match in every job.
fn without_labels(payload: &[u8]) -> [&[u8]; 2] {
    let [positional, keyword] = ARGUMENT_LABELS;
    let Some(call) = payload.strip_prefix(positional) else { return [payload, &[]] };
    memmem::find(call, keyword).map_or([call, &[]], |at| [&call[..at], &call[at + keyword.len()..]])
}

impl JobQuery {
    pub(super) fn places(&self) -> impl Iterator<Item = TaskState> {
        let has_place = |place: &TaskState| {
            self.states.is_empty() || self.states.iter().any(|state| state.can_be_in(*place))
        };
        PLACES.into_iter().filter(has_place)
    }

    /// Checks every condition except the state, which can take further reads.
    fn matches_record(&self, job: &FoundTask) -> bool {
        self.task.as_deref().is_none_or(|task| task == job.function())
            && self.error.as_deref().is_none_or(|error| Some(error) == job.error_name())
            && self.message.as_ref().is_none_or(|it| *it == pattern_of(job.error_message()))
            && self.search.as_ref().is_none_or(|search| search.matches(job))
    }

    fn has_state(&self, state: JobState) -> bool {
        self.states.is_empty() || self.states.contains(&state)
    }
}

impl Scan<'_> {
    /// Returns the next job that matches `query`, with its state.
    pub(super) fn next_match(
        &mut self,
        query: &JobQuery,
    ) -> Result<Option<(FoundTask, JobState)>, Error> {
        while let Some(record) = self.next()? {
            let job = record.decode();
            if query.matches_record(&job) {
                let state = self.state_of(&job);
                if query.has_state(state) {
                    return Ok(Some((job, state)));
                }
            }
        }
        Ok(None)
    }
}

/// A page of jobs. A short page need not be the last, because one call examines few jobs.
#[derive(Debug, Serialize)]
pub struct JobPage {
    jobs: Vec<TaskRow>,
    /// The ID after which the next page starts, or `None` if all jobs have been examined.
    next: Option<String>,
}

/// The IDs of a range of jobs.
#[derive(Debug, Serialize)]
pub struct JobIds {
    ids: Vec<String>,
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
        let context = self.wait_context(query.places().next().unwrap_or(TaskState::Done))?;
        let (mut scan, mut jobs) =
            (Scan::new(self, query.places(), after, is_descending), Vec::new());
        while jobs.len() < limit
            && let Some((job, _)) = scan.next_match(query)?
        {
            jobs.push(self.row(&job, &context, PREVIEW));
        }
        Ok(JobPage { jobs, next: scan.finish()? })
    }

    /// Returns the IDs of further jobs that match `query`. The newest job comes first, so that new
    /// jobs cannot keep a listing from ending.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read a parent znode.
    pub fn job_ids(&self, query: &JobQuery, after: Option<&str>) -> Result<JobIds, Error> {
        let (mut scan, mut ids) = (Scan::new(self, query.places(), after, true), Vec::new());
        let mut zxid = 0;
        while let Some((job, _)) = scan.next_match(query)? {
            ids.push(job.id.to_string());
            zxid = zxid.max(job.stat.czxid);
        }
        Ok(JobIds { ids, zxid: zxid.to_string(), next: scan.finish()? })
    }

    /// Returns `true` if the user may read a job, the job matches `query`, and it has not moved to
    /// another znode after `zxid`.
    pub fn still_matches(&self, job: &TaskId, query: &JobQuery, zxid: i64) -> bool {
        self.locate(job).is_ok_and(|job| {
            job.stat.czxid <= zxid
                && query.matches_record(&job)
                && query.has_state(self.standing(&job).state())
        })
    }
}
