//! The operations on all jobs of one task.

use std::time::Duration;

use pinfold_client as core;
use pinfold_recipes::TaskLimit;
use pinfold_recipes::internal::JobStore;
use pinfold_recipes::internal::inspect::{JobSelection, JobState};

use super::description;
use crate::invocation::Invocation;
use crate::operations::by_name::not_implemented;
use crate::{Error, Value};

pub(crate) enum TaskVerb {
    Pause,
    Resume,
    Limit(TaskLimit),
    Counts,
    Find { key: String },
    Purge(JobSelection),
    Retry(JobSelection),
    RunDelayed(JobSelection),
}

impl TaskVerb {
    pub(super) fn parse(
        verb: &str,
        names: &[String],
        call: &mut Invocation,
    ) -> Result<TaskVerb, Error> {
        Ok(match verb {
            "pause" => TaskVerb::Pause,
            "resume" => TaskVerb::Resume,
            "limit" => TaskVerb::Limit(limit(call)?),
            "counts" => TaskVerb::Counts,
            "find" => TaskVerb::Find { key: call.text("key")? },
            "purge" => TaskVerb::Purge(selection(call.text("state")?.parse()?, names, call)?),
            "retry" => TaskVerb::Retry(selection(JobState::Failed, names, call)?),
            "run_delayed" => TaskVerb::RunDelayed(selection(JobState::Delayed, names, call)?),
            _ => return Err(not_implemented(call)),
        })
    }

    pub(super) async fn run(
        self,
        names: &[String],
        store: &mut JobStore<'_>,
    ) -> Result<Value, core::Error> {
        match self {
            TaskVerb::Pause => store.pause_task(names).await.map(|()| Value::Done),
            TaskVerb::Resume => store.resume_task(names).await.map(|()| Value::Done),
            TaskVerb::Limit(limit) => store.limit_task(names, limit).await.map(|()| Value::Done),
            TaskVerb::Counts => Ok(Value::Record(description(&store.counts_of(names).await?))),
            TaskVerb::Find { key } => {
                let job = store.find_job(names, &key).await?;
                Ok(job.map_or(Value::Null, |job| Value::Task(job.to_string())))
            }
            TaskVerb::Purge(jobs) => store.purge_jobs(jobs).await.map(number),
            TaskVerb::Retry(jobs) => store.retry_jobs(&jobs).await.map(number),
            TaskVerb::RunDelayed(jobs) => store.run_jobs_now(&jobs).await.map(number),
        }
    }
}

fn selection(
    state: JobState,
    names: &[String],
    call: &mut Invocation,
) -> Result<JobSelection, Error> {
    let jobs = JobSelection::new([state]).names(names);
    Ok(call.strings("error_types")?.into_iter().fold(jobs, JobSelection::error_type))
}

fn limit(call: &mut Invocation) -> Result<TaskLimit, Error> {
    let period = Duration::from_millis(call.milliseconds("period_ms")?);
    let limit = TaskLimit::new().max_running(call.u32("max_running")?);
    Ok(limit.max_starts(call.u32("max_starts")?, period))
}

fn number(count: u64) -> Value {
    Value::Number(i64::try_from(count).unwrap_or(i64::MAX))
}
