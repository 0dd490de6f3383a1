//! The endpoints that count, search and describe jobs in the App's seven states.
//!
//! Each request examines a bounded number of jobs and returns the position for the next one. The
//! server keeps nothing in between, so every result follows the caller's current permissions.

use pinfold_proto::Id;
use pinfold_recipes::internal::inspect::{InputLoss, JobQuery, SearchScope, TextSearch};
use serde_json::{Value, json};

use super::{
    JOBS_PER_PAGE, bad_request, http_error, inspect, is_descending, optional, parse_job_id,
    required,
};
use crate::admin::commands::Query;
use crate::admin::console::{Console, HttpError};

/// The maximum length of a search text, in bytes.
const MAX_SEARCH: usize = 1_024;

/// Parses the parameters that select jobs. An empty task or message is a value like any other.
pub(super) fn parse_filter(query: &Query) -> Result<JobQuery, HttpError> {
    let states = optional(query, "state").into_iter().flat_map(|names| names.split(','));
    let states = states.map(str::parse).collect::<Result<_, _>>();
    let scope = optional(query, "in").map_or(Ok(SearchScope::Anywhere), str::parse);
    let scope = scope.map_err(|error| http_error(&error))?;
    let text = optional(query, "search");
    if let Some(length) = text.map(str::len).filter(|length| *length > MAX_SEARCH) {
        return Err(bad_request(format!("search has {length} bytes: use at most {MAX_SEARCH}")));
    }
    Ok(JobQuery {
        states: states.map_err(|error| http_error(&error))?,
        tasks: Vec::from_iter(query.get("task").cloned()),
        error: optional(query, "error").map(str::to_owned),
        message: query.get("message").cloned(),
        exact_message: query.get("exact_message").cloned(),
        search: text.map(|text| TextSearch::new(text, scope)),
    })
}

/// Returns the counts and the failures of a range of the matching jobs.
pub(in crate::admin::console) fn overview(
    console: &Console,
    query: &Query,
    ids: &[Id],
) -> Result<Value, HttpError> {
    let filter = parse_filter(query)?;
    let after = optional(query, "after");
    inspect(console, query, ids, |queue| Ok(json!(queue.overview(&filter, after)?)))
}

/// Returns a page of the matching jobs.
pub(in crate::admin::console) fn jobs(
    console: &Console,
    query: &Query,
    ids: &[Id],
) -> Result<Value, HttpError> {
    let filter = parse_filter(query)?;
    let after = optional(query, "after");
    let is_descending = is_descending(query)?;
    inspect(console, query, ids, |queue| {
        Ok(json!(queue.jobs(&filter, after, is_descending, JOBS_PER_PAGE)?))
    })
}

/// Returns the IDs of a range of the matching jobs. With `action=retry`, it adds a preview.
pub(in crate::admin::console) fn job_ids(
    console: &Console,
    query: &Query,
    ids: &[Id],
) -> Result<Value, HttpError> {
    let filter = parse_filter(query)?;
    let after = optional(query, "after");
    let previews_retry = optional(query, "action") == Some("retry");
    inspect(console, query, ids, |queue| {
        Ok(json!(queue.job_ids(&filter, after, previews_retry)?))
    })
}

/// Returns a range of the jobs that lose an input if it is deleted, or with `action=cancel` if it
/// is cancelled. The IDs `first` and `last` limit the inputs.
pub(in crate::admin::console) fn dependents(
    console: &Console,
    query: &Query,
    ids: &[Id],
) -> Result<Value, HttpError> {
    let loss = match optional(query, "action") {
        Some("cancel") => InputLoss::Failure,
        _ => InputLoss::Deletion,
    };
    let range = match optional(query, "first") {
        Some(first) => Some([parse_job_id(first)?, parse_job_id(required(query, "last")?)?]),
        None => None,
    };
    let after = optional(query, "after");
    inspect(console, query, ids, |queue| Ok(json!(queue.dependents_of_range(loss, range, after)?)))
}

/// Returns what a retry would also revive. The retry applies to the jobs `ids`, or to those jobs of
/// a `workflow` that are in one of the given states.
pub(in crate::admin::console) fn retry_preview(
    console: &Console,
    query: &Query,
    ids: &[Id],
) -> Result<Value, HttpError> {
    if let Some(root) = optional(query, "workflow") {
        let root = parse_job_id(root)?;
        let states = parse_filter(query)?.states;
        return inspect(console, query, ids, |queue| {
            Ok(json!(queue.preview_retry(&queue.workflow_jobs(&root, &states))?))
        });
    }
    let jobs = required(query, "ids")?.split(',').map(parse_job_id);
    let jobs = jobs.collect::<Result<Vec<_>, _>>()?;
    inspect(console, query, ids, |queue| Ok(json!(queue.preview_retry(&jobs)?)))
}

/// Returns the workflow of which a job is the root.
pub(in crate::admin::console) fn workflow(
    console: &Console,
    query: &Query,
    ids: &[Id],
) -> Result<Value, HttpError> {
    let root = parse_job_id(required(query, "id")?)?;
    inspect(console, query, ids, |queue| Ok(json!({ "workflow": queue.workflow(&root)? })))
}

/// Returns the roots of the workflows that contain a job.
pub(in crate::admin::console) fn workflows(
    console: &Console,
    query: &Query,
    ids: &[Id],
) -> Result<Value, HttpError> {
    let job = parse_job_id(required(query, "id")?)?;
    inspect(console, query, ids, |queue| Ok(json!({ "roots": queue.workflows_of(&job)? })))
}
