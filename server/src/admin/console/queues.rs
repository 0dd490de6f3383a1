//! The endpoints that describe task queues.
//!
//! The recipes interpret the records. These functions only parse parameters and provide the tree.
//! They can examine thousands of znodes, so they must run on a blocking thread.

pub(super) mod actions;
mod due;
pub(super) mod jobs;
mod local_client;
mod reader;
pub(super) mod throughput;

use hyper::StatusCode;
pub(in crate::admin) use local_client::ServeLocal;
use pinfold_client::{Error, ErrorKind, Outcome};
use pinfold_proto::{ErrorCode, Id};
use pinfold_recipes::JobId;
use pinfold_recipes::internal::inspect::{Inspector, TreeReader};
pub(in crate::admin) use reader::CallerTree;
use serde_json::{Value, json};
use throughput::{Chart, ChartRange};

use super::{Console, HttpError};
use crate::admin::commands::Query;

/// The maximum number of jobs in one response.
const JOBS_PER_PAGE: usize = 50;
/// The maximum number of queues, workers or schedules in one response.
const ROWS_PER_PAGE: usize = 100;
/// The maximum number of znodes that one response reads to count the waiting jobs by state.
const READS_PER_COUNT: usize = 10_000;

/// A function that serves one endpoint for a caller with the given identities.
pub(super) type QueueQuery = fn(&Console, &Query, &[Id]) -> Result<Value, HttpError>;

/// Returns a page of the queues that the caller may see, and their combined chart.
pub(super) fn queues(console: &Console, query: &Query, ids: &[Id]) -> Result<Value, HttpError> {
    let tree = CallerTree { shared: &console.shared, ids };
    let mut combined = Chart::empty(&console.shared, chart_range(query)?);
    let mut queues = Vec::new();
    let next = tree.discover(optional(query, "after"), ROWS_PER_PAGE, |root, queue| {
        let summary = queue.summary()?;
        let totals = queue.totals()?;
        let chart = console.throughput.chart(root, &totals, combined.cleared());
        let done = chart.total_done();
        let dead = chart.total_dead();
        queues.push(json!({ "summary": summary, "recently_done": done, "recently_dead": dead }));
        combined.add(&chart);
        Ok(())
    });
    Ok(json!({ "queues": queues, "next": next, "chart": combined }))
}

/// Returns the counts and the chart of one queue, and the pauses and limits of its tasks.
pub(super) fn queue(console: &Console, query: &Query, ids: &[Id]) -> Result<Value, HttpError> {
    let empty = Chart::empty(&console.shared, chart_range(query)?);
    let root = required(query, "path")?;
    inspect(console, query, ids, |queue| {
        let totals = queue.totals()?;
        let states = count_states(queue, totals.waiting)?;
        let chart = console.throughput.chart(root, &totals, empty);
        let summary = queue.summary()?;
        let controls = queue.task_controls().unwrap_or_default();
        Ok(json!({ "summary": summary, "states": states, "chart": chart, "controls": controls }))
    })
}

/// Counts the unfinished jobs in each state, unless that would take too many reads.
fn count_states(queue: &Inspector<'_>, waiting: u32) -> Result<Option<Value>, Error> {
    let mut count = queue.start_count()?;
    let mut budget = READS_PER_COUNT;
    if waiting as usize > budget || !queue.continue_count(&mut count, &mut budget)? {
        return Ok(None);
    }
    let backlog = queue.backlog(&count)?;
    let load = queue.load()?;
    Ok(Some(json!({
        "due": backlog.due + backlog.paused + load.offered + load.orphaned,
        "delayed": backlog.delayed,
        "blocked": backlog.blocked,
        "running": load.running,
    })))
}

/// Returns the details of one job.
pub(super) fn task(console: &Console, query: &Query, ids: &[Id]) -> Result<Value, HttpError> {
    let job = parse_job_id(required(query, "id")?)?;
    inspect(console, query, ids, |queue| Ok(json!({ "task": queue.job(&job)? })))
}

/// Returns a page of a queue's workers.
pub(super) fn workers(console: &Console, query: &Query, ids: &[Id]) -> Result<Value, HttpError> {
    inspect(console, query, ids, |queue| {
        let (workers, next) = queue.workers(optional(query, "after"), ROWS_PER_PAGE)?;
        Ok(json!({ "workers": workers, "next": next }))
    })
}

/// Returns a page of a queue's schedules.
pub(super) fn schedules(console: &Console, query: &Query, ids: &[Id]) -> Result<Value, HttpError> {
    inspect(console, query, ids, |queue| {
        let (schedules, next) = queue.schedules(optional(query, "after"), ROWS_PER_PAGE)?;
        Ok(json!({ "schedules": schedules, "next": next }))
    })
}

/// Describes the queue that the `path` parameter names. Adds the server's time to the response,
/// because the browser's clock may differ from it.
fn inspect(
    console: &Console,
    query: &Query,
    ids: &[Id],
    describe: impl FnOnce(&Inspector<'_>) -> Result<Value, Error>,
) -> Result<Value, HttpError> {
    let tree = CallerTree { shared: &console.shared, ids };
    let described =
        Inspector::open(&tree, required(query, "path")?).and_then(|queue| describe(&queue));
    let mut response = described.map_err(|error| http_error(&error))?;
    response["now_ms"] = tree.now_ms().into();
    Ok(response)
}

pub(super) fn optional<'a>(query: &'a Query, name: &str) -> Option<&'a str> {
    query.get(name).map(String::as_str).filter(|value| !value.is_empty())
}

pub(super) fn required<'a>(query: &'a Query, name: &str) -> Result<&'a str, HttpError> {
    optional(query, name).ok_or_else(|| bad_request(format!("the parameter {name} is missing")))
}

fn is_descending(query: &Query) -> Result<bool, HttpError> {
    match optional(query, "order") {
        None | Some("oldest") => Ok(false),
        Some("newest") => Ok(true),
        Some(order) => Err(bad_request(format!("unknown order {order:?}: use oldest or newest"))),
    }
}

fn chart_range(query: &Query) -> Result<ChartRange, HttpError> {
    match optional(query, "minutes") {
        None | Some("60") => Ok(ChartRange::Hour),
        Some("10") => Ok(ChartRange::TenMinutes),
        Some(other) => Err(bad_request(format!("minutes is {other:?}: use 10 or 60"))),
    }
}

fn parse_job_id(text: &str) -> Result<JobId, HttpError> {
    JobId::parse(text)
        .ok_or_else(|| bad_request(format!("{text:?} is not a job ID such as t-0000000012")))
}

pub(super) fn bad_request(message: String) -> HttpError {
    (StatusCode::BAD_REQUEST, message)
}

pub(super) fn http_error(error: &Error) -> HttpError {
    let status = match error.kind() {
        ErrorKind::InvalidArgument => StatusCode::BAD_REQUEST,
        ErrorKind::Protocol(ErrorCode::NoAuth) => StatusCode::FORBIDDEN,
        ErrorKind::Protocol(ErrorCode::NoNode) => StatusCode::NOT_FOUND,
        ErrorKind::Protocol(_) if error.outcome() == Outcome::NotApplied => StatusCode::CONFLICT,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    let path = error.path().map(|path| format!(" [{path}]")).unwrap_or_default();
    (status, format!("{}{path}", error.message()))
}
