//! The private operations with which an App describes, lists, counts and follows its jobs.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use pinfold_recipes::internal::inspect::{JobQuery, JobReader, JobView, PageRange};
use pinfold_recipes::{JobProgress, TaskQueue};
use serde::Serialize;
use serde_json::json;

use crate::argument::{RecipeCall, task_id};
use crate::value::{Field, Record};
use crate::{Error, Value};

pub(super) async fn run(
    queue: &TaskQueue,
    verb: &str,
    mut call: RecipeCall,
) -> Result<Value, Error> {
    match verb {
        "next_progress" => return next_progress(queue, call).await,
        "workflow" => {
            let found = queue.workflow(&task_id(&call.text("task")?)?).await?;
            return Ok(found.as_ref().map_or(Value::Null, counts));
        }
        "cancel_workflow" => {
            let task = task_id(&call.text("task")?)?;
            let reason = call.text("reason")?;
            return Ok(Value::Bool(queue.cancel_workflow(&task, &reason).await?));
        }
        _ => {}
    }
    let reader = JobReader::open(queue).await?;
    match verb {
        "job" => {
            let found = reader.job(&task_id(&call.text("task")?)?).await?;
            Ok(found.map_or(Value::Null, |job| Value::Record(record(job))))
        }
        "jobs" => {
            let (query, range) = page(&mut call)?;
            let jobs = reader.jobs(&query, &range).await?;
            Ok(Value::Records(jobs.into_iter().map(record).collect()))
        }
        _ => Ok(counts(&reader.counts().await?)),
    }
}

pub(in crate::recipe) fn page(call: &mut RecipeCall) -> Result<(JobQuery, PageRange), Error> {
    let state = call.text("state")?;
    let after = call.text("after")?;
    let states = Vec::from_iter((!state.is_empty()).then(|| state.parse()).transpose()?);
    let query = JobQuery { states, tasks: call.strings("names")?, ..JobQuery::default() };
    let range = PageRange {
        after: (!after.is_empty()).then(|| task_id(&after)).transpose()?,
        is_descending: call.boolean("newest_first")?,
        limit: call.u32("limit")?,
    };
    Ok((query, range))
}

pub(in crate::recipe) fn counts(counts: &impl Serialize) -> Value {
    Value::Record(Record::new([("description", Field::Text(json!(counts).to_string()))]))
}

/// Waits for a report other than the one that the caller has seen. An App's stream of progress is a
/// series of these calls, so it holds no handle and buffers nothing between them.
async fn next_progress(queue: &TaskQueue, mut call: RecipeCall) -> Result<Value, Error> {
    let mut reports = queue.progress(&task_id(&call.text("task")?)?);
    let after = call.text("after")?;
    while let Some(report) = reports.next().await {
        let JobProgress { attempt, at_ms, data, .. } = report?;
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(&data);
        let position = format!("{attempt}-{at_ms}-{hash:x}");
        if position != after {
            let fields = [("position", Field::Text(position)), ("data", Field::Bytes(data))];
            return Ok(Value::Record(Record::new(fields)));
        }
    }
    Ok(Value::Null)
}

pub(in crate::recipe) fn record(job: JobView) -> Record {
    let description = Field::Text(json!(job).to_string());
    Record::new([
        ("description", description),
        ("data", job.payload.map_or(Field::Null, Field::Bytes)),
    ])
}
