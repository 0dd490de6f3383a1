//! The operations on all jobs of one task of an App.

use std::time::Duration;

use pinfold_recipes::internal::JobBatch;
use pinfold_recipes::internal::inspect::{JobSelection, JobState};
use pinfold_recipes::{SubmittedJob, TaskLimit};

use super::records::description;
use crate::api::{Arg, Default, Kind, Operation, arg, opt};
use crate::invocation::Invocation;
use crate::operations::{Entry, ROOT};
use crate::running::Ordering;
use crate::value::{Field, Record};
use crate::{Error, Value};

const NAMES: Arg = arg("names", Kind::TextList, "The name of the task, and its aliases.");
const ERROR_TYPES: Arg =
    arg("error_types", Kind::TextList, "The types of the jobs' last errors, or empty for all.");

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "task_submit",
        doc: "Submits calls of a task. Returns the ID of each job, and whether it existed.",
        args: &[
            ROOT,
            arg("template", Kind::Template, "The task and its options."),
            arg("calls", Kind::Calls, "The calls, each of which becomes a job."),
            opt("receipts", Kind::TextList, Default::Empty, "The receipts for `submit_once`."),
            opt("is_many", Kind::Bool, Default::Bool(false), "Whether this is `submit_many`."),
        ],
        result: "records",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        let jobs = store.submit(job_batch(&mut call)?).await?;
        Ok(Value::Records(jobs.into_iter().map(submitted_job).collect()))
    }),
    Operation {
        name: "task_pause",
        doc: "Keeps the jobs of a task from starting.",
        args: &[ROOT, NAMES],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs_on_store(Ordering::Switch, &async |mut store, mut call| {
        store.pause_task(&call.strings("names")?).await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "task_resume",
        doc: "Ends the pause of a task.",
        args: &[ROOT, NAMES],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs_on_store(Ordering::Switch, &async |mut store, mut call| {
        store.resume_task(&call.strings("names")?).await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "task_limit",
        doc: "Replaces the limit of a task. A limit whose terms are all 0 is removed.",
        args: &[
            ROOT,
            NAMES,
            arg("max_running", Kind::U32, "The maximum number of running jobs, or 0."),
            arg("max_starts", Kind::U32, "The maximum number of starts per period, or 0."),
            arg("period_ms", Kind::I64, "The period of `max_starts`, or 0."),
        ],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs_on_store(Ordering::Switch, &async |mut store, mut call| {
        store.limit_task(&call.strings("names")?, limit(&mut call)?).await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "task_counts",
        doc: "Counts the jobs of a task like `app_counts`.",
        args: &[ROOT, NAMES],
        result: "record",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        Ok(description(&store.counts_of(&call.strings("names")?).await?))
    }),
    Operation {
        name: "task_find",
        doc: "Returns the ID of the job of a task that has a key, or null.",
        args: &[ROOT, NAMES, arg("key", Kind::Text, "The key, as the submitter has given it.")],
        result: "task",
        errors: &[],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        let job = store.find_job(&call.strings("names")?, &call.text("key")?).await?;
        Ok(job.map_or(Value::Null, |job| Value::Job(job.to_string())))
    }),
    Operation {
        name: "task_purge",
        doc: "Deletes the jobs of a task that are in one state, and returns their number.",
        args: &[ROOT, NAMES, arg("state", Kind::Text, "The state of the jobs."), ERROR_TYPES],
        result: "number",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        let jobs = selection(call.text("state")?.parse()?, &mut call)?;
        Ok(Value::number(store.purge_jobs(jobs).await?))
    }),
    Operation {
        name: "task_retry",
        doc: "Retries the failed jobs of a task, and returns how many are waiting again.",
        args: &[ROOT, NAMES, ERROR_TYPES],
        result: "number",
        errors: &[],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        let jobs = selection(JobState::Failed, &mut call)?;
        Ok(Value::number(store.retry_jobs(&jobs).await?))
    }),
    Operation {
        name: "task_run_delayed",
        doc: "Ends the delays of the jobs of a task, and returns their number.",
        args: &[ROOT, NAMES, ERROR_TYPES],
        result: "number",
        errors: &[],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        let jobs = selection(JobState::Delayed, &mut call)?;
        Ok(Value::number(store.run_jobs_now(&jobs).await?))
    }),
];

fn job_batch(call: &mut Invocation) -> Result<JobBatch, Error> {
    let (template, calls) = (call.template()?, call.calls()?);
    Ok(template.batch(&calls, &call.strings("receipts")?, call.boolean("is_many")?)?)
}

fn submitted_job(SubmittedJob { id, existed, .. }: SubmittedJob) -> Record {
    Record::new([("job", Field::Text(id.to_string())), ("existed", Field::Bool(existed))])
}

fn selection(state: JobState, call: &mut Invocation) -> Result<JobSelection, Error> {
    let jobs = JobSelection::new([state]).names(&call.strings("names")?);
    Ok(call.strings("error_types")?.into_iter().fold(jobs, JobSelection::error_type))
}

fn limit(call: &mut Invocation) -> Result<TaskLimit, Error> {
    let period = Duration::from_millis(call.milliseconds("period_ms")?);
    let limit = TaskLimit::new().max_running(call.u32("max_running")?);
    Ok(limit.max_starts(call.u32("max_starts")?, period))
}
