//! Converts what a task queue reports to records.

use bytes::Bytes;
use pinfold_recipes::internal::inspect::JobView;
use pinfold_recipes::{Cause, JobId, JobResult, JobStatus, Latency, QueueCounts, QueueMetrics};
use serde::Serialize;
use serde_json::json;

use crate::error::code;
use crate::value::{Field, Record};
use crate::{Error, Value};

pub(super) fn result(root: &str, done: JobResult, cause: Option<Cause>) -> Result<Value, Error> {
    let job = done.job.to_string();
    match done.result {
        Ok(result) => Ok(Value::Record(Record::new([
            ("task", Field::Text(job)),
            ("attempt", Field::Int(done.attempt)),
            ("worker", Field::Text(done.worker)),
            ("result", Field::Bytes(result)),
        ]))),
        Err(reason) => {
            let path = Some(format!("{}/dead/{job}", root.trim_end_matches('/')));
            let error = Error::new(code::TASK_FAILED, format!("task {job}: {reason}"));
            Err(Error { path, job_cause: cause.map(Cause::as_str), ..error })
        }
    }
}

pub(super) fn status(status: JobStatus) -> Record {
    let JobStatus { job, state, attempt, worker, setback, waits_for } = status;
    let (cause, reason) =
        setback.map(|(cause, reason)| (cause.as_str(), reason)).unwrap_or_default();
    Record::new([
        ("task", Field::Text(job.to_string())),
        ("state", Field::Text(state.as_str().to_owned())),
        ("attempt", Field::Int(attempt)),
        ("worker", Field::Text(worker)),
        ("cause", Field::Text(cause.to_owned())),
        ("reason", Field::Text(reason)),
        ("waits_for", Field::Text(waits_for)),
    ])
}

fn long(number: u64) -> Field {
    Field::Long(i64::try_from(number).unwrap_or(i64::MAX))
}

pub(super) fn metrics(metrics: &QueueMetrics) -> Record {
    let counts = &metrics.counts;
    let oldest = metrics.oldest_waiting_ms;
    let mut fields = vec![
        ("waiting", long(counts.waiting)),
        ("assigned", long(counts.assigned)),
        ("done", long(counts.done)),
        ("dead", long(counts.dead)),
        ("workers", long(counts.workers)),
        ("is_paused", Field::Bool(metrics.is_paused)),
        ("oldest_waiting_ms", oldest.map_or(Field::Long(-1), long)),
    ];
    let Latency { count, mean_ms, median_ms, p95_ms, max_ms } = metrics.waited;
    fields.extend([
        ("waited_count", long(count)),
        ("waited_mean_ms", long(mean_ms)),
        ("waited_median_ms", long(median_ms)),
        ("waited_p95_ms", long(p95_ms)),
        ("waited_max_ms", long(max_ms)),
    ]);
    let Latency { count, mean_ms, median_ms, p95_ms, max_ms } = metrics.worked;
    fields.extend([
        ("worked_count", long(count)),
        ("worked_mean_ms", long(mean_ms)),
        ("worked_median_ms", long(median_ms)),
        ("worked_p95_ms", long(p95_ms)),
        ("worked_max_ms", long(max_ms)),
        ("done_bytes", long(metrics.done_bytes)),
        ("dead_bytes", long(metrics.dead_bytes)),
        ("delayed", long(metrics.delayed)),
    ]);
    Record::new(fields)
}

pub(super) fn counts(counts: QueueCounts) -> Record {
    let number = |count: u64| Field::Int(u32::try_from(count).unwrap_or(u32::MAX));
    Record::new([
        ("waiting", number(counts.waiting)),
        ("assigned", number(counts.assigned)),
        ("done", number(counts.done)),
        ("dead", number(counts.dead)),
        ("workers", number(counts.workers)),
        ("master", counts.master.map_or(Field::Null, Field::Bytes)),
    ])
}

pub(super) fn job_ids(jobs: &[JobId]) -> Value {
    Value::Paths(jobs.iter().map(ToString::to_string).collect())
}

/// Returns a record with a description in JSON.
pub(super) fn description(value: &impl Serialize) -> Value {
    Value::Record(Record::new([("description", Field::Text(json!(value).to_string()))]))
}

/// Returns a record with a description in JSON, and the data that the description leaves out.
pub(crate) fn described(value: &impl Serialize, data: Option<Bytes>) -> Record {
    let description = Field::Text(json!(value).to_string());
    Record::new([("description", description), ("data", data.map_or(Field::Null, Field::Bytes))])
}

pub(super) fn view(job: JobView) -> Record {
    described(&job, job.payload.clone())
}
