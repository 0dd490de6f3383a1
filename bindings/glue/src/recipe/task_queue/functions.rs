//! The private operations with which an App manages all jobs of one task.

use std::time::Duration;

use pinfold_recipes::internal::inspect::{JobReader, JobSelection, JobState};
use pinfold_recipes::internal::testing::{Agenda, MemoryQueue};
use pinfold_recipes::{JobId, TaskLimit, TaskQueue};

use super::jobs::counts;
use crate::argument::RecipeCall;
use crate::recipe::not_implemented;
use crate::{Error, Value};

pub(super) async fn run(queue: &TaskQueue, mut call: RecipeCall) -> Result<Value, Error> {
    let names = call.strings("names")?;
    match call.verb() {
        "function_pause" => {
            for name in &names {
                queue.pause_task(name).await?;
            }
        }
        "function_resume" => {
            for name in &names {
                queue.resume_task(name).await?;
            }
        }
        "function_limit" => queue.limit_tasks(&names, limit(&mut call)?).await?,
        "function_counts" => return Ok(counts(&JobReader::counts_of(queue, &names).await?)),
        "function_find" => return Ok(job(queue.find_job(&names, &call.text("key")?).await?)),
        "function_purge" => {
            let jobs = selection(call.text("state")?.parse()?, names, &mut call)?;
            return Ok(number(queue.purge_jobs(jobs).await?));
        }
        "function_retry" => {
            let jobs = selection(JobState::Failed, names, &mut call)?;
            return Ok(number(queue.retry_jobs(&jobs).await?));
        }
        "function_run_delayed" => {
            let jobs = queue.select_jobs(&selection(JobState::Delayed, names, &mut call)?).await?;
            return Ok(number(queue.run_now_many(&jobs).await?));
        }
        _ => return Err(not_implemented(&call)),
    }
    Ok(Value::Done)
}

pub(in crate::recipe) fn run_in_memory(
    queue: &mut MemoryQueue,
    agenda: &mut Agenda,
    mut call: RecipeCall,
) -> Result<Value, Error> {
    let names = call.strings("names")?;
    match call.verb() {
        "function_pause" => queue.pause_tasks(&names),
        "function_resume" => queue.resume_tasks(agenda, &names),
        "function_limit" => MemoryQueue::check_limit(&limit(&mut call)?)?,
        "function_counts" => return Ok(counts(&queue.counts_of(&names))),
        "function_find" => return Ok(job(queue.find_job(&names, &call.text("key")?))),
        "function_purge" => {
            let jobs = selection(call.text("state")?.parse()?, names, &mut call)?;
            return Ok(number(queue.purge_jobs(agenda, &jobs)));
        }
        "function_retry" => {
            let jobs = selection(JobState::Failed, names, &mut call)?;
            return Ok(number(queue.retry_jobs(agenda, &jobs)));
        }
        "function_run_delayed" => {
            let jobs = queue.select_jobs(&selection(JobState::Delayed, names, &mut call)?);
            return Ok(number(jobs.iter().map(|job| u64::from(queue.run_now(agenda, job))).sum()));
        }
        _ => return Err(not_implemented(&call)),
    }
    Ok(Value::Done)
}

fn selection(
    state: JobState,
    names: Vec<String>,
    call: &mut RecipeCall,
) -> Result<JobSelection, Error> {
    let jobs = JobSelection::new([state]).names(names);
    Ok(call.strings("error_types")?.into_iter().fold(jobs, JobSelection::error_type))
}

fn limit(call: &mut RecipeCall) -> Result<TaskLimit, Error> {
    let period = Duration::from_millis(call.milliseconds("period_ms")?);
    let limit = TaskLimit::new().max_running(call.u32("max_running")?);
    Ok(limit.max_starts(call.u32("max_starts")?, period))
}

fn job(id: Option<JobId>) -> Value {
    id.map_or(Value::Null, |id| Value::Task(id.to_string()))
}

fn number(count: u64) -> Value {
    Value::Number(i64::try_from(count).unwrap_or(i64::MAX))
}
