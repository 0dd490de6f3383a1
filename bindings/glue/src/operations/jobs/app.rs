//! The operations on a whole App: its jobs, its pause and its schedules.

use pinfold_recipes::internal::inspect::{JobQuery, PageRange};
use pinfold_recipes::internal::{ScheduleInfo, parse_job_id};
use pinfold_recipes::{JobId, ScheduleDefinition, from_json};

use super::records::{described, description, view};
use crate::api::{Kind, Operation, arg};
use crate::invocation::{Invocation, retention_period};
use crate::operations::{Entry, ROOT};
use crate::running::Ordering;
use crate::{Error, Value};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "app_jobs",
        doc: "Returns a page of jobs, each like `job_info`.",
        args: &[
            ROOT,
            arg("state", Kind::Text, "The state of the jobs, or empty for all states."),
            arg("names", Kind::TextList, "The names of the jobs' tasks, or empty for all tasks."),
            arg("after", Kind::Text, "The last job of the previous page, or empty."),
            arg("limit", Kind::U32, "The maximum number of jobs."),
            arg("newest_first", Kind::Bool, "Whether to list the highest ID first."),
            arg("workflow", Kind::Text, "The job whose workflow to list, or empty for all jobs."),
        ],
        result: "records",
        errors: &["INVALID_ARGUMENT", "NO_NODE"],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        let (query, range) = (query(&mut call)?, range(&mut call)?);
        let workflow = optional_job(&mut call, "workflow")?;
        let jobs = store.jobs(&query, workflow.as_ref(), &range).await?;
        Ok(Value::Records(jobs.into_iter().map(view).collect()))
    }),
    Operation {
        name: "app_counts",
        doc: "Returns the number of jobs in each state, as a description in JSON.",
        args: &[ROOT],
        result: "record",
        errors: &[],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, _| Ok(description(&store.counts().await?))),
    Operation {
        name: "app_find",
        doc: "Returns a description in JSON and the data of the job with a key, or null.",
        args: &[ROOT, arg("key", Kind::Text, "The stored key of the job.")],
        result: "record",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        let job = store.find(&call.text("key")?).await?;
        Ok(job.map_or(Value::Null, |job| Value::Record(described(&job, Some(job.data.clone())))))
    }),
    Operation {
        name: "app_pause",
        doc: "Keeps all jobs from starting.",
        args: &[ROOT],
        result: "done",
        errors: &[],
    }
    .runs_on_store(Ordering::Switch, &async |mut store, _| {
        store.pause().await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "app_resume",
        doc: "Ends the pause of an App.",
        args: &[ROOT],
        result: "done",
        errors: &[],
    }
    .runs_on_store(Ordering::Switch, &async |mut store, _| {
        store.resume().await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "app_add_schedule",
        doc: "Adds or replaces a schedule, unless a declared schedule has its name.",
        args: &[ROOT, arg("definition", Kind::Text, "One schedule, as for `schedule_declare`.")],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs_on_store(Ordering::Switch, &async |mut store, mut call| {
        let schedule: ScheduleDefinition = from_json(call.text("definition")?.as_bytes())?;
        store.add_schedule(&schedule).await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "app_remove_schedule",
        doc: "Removes a schedule unless it is declared, and returns whether it existed.",
        args: &[ROOT, arg("schedule", Kind::Text, "The name of the schedule.")],
        result: "truth",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs_on_store(Ordering::Switch, &async |mut store, mut call| {
        Ok(Value::Bool(store.remove_schedule(&call.text("schedule")?).await?))
    }),
    Operation {
        name: "app_schedules",
        doc: "Returns a description in JSON and the payload of each schedule, sorted by name.",
        args: &[ROOT],
        result: "records",
        errors: &[],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, _| {
        let record = |info: &ScheduleInfo| described(info, Some(info.payload()));
        Ok(Value::Records(store.schedules().await?.iter().map(record).collect()))
    }),
    Operation {
        name: "task_queue_expect_retention",
        doc: "Logs a warning, now or later, if the masters keep finished jobs for less time.",
        args: &[
            ROOT,
            arg("keep_results_ms", Kind::I64, "The period for results, or 0 for no limit."),
            arg("keep_failed_ms", Kind::I64, "The period for failed jobs, or 0 for no limit."),
        ],
        result: "done",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let results = retention_period(call.milliseconds("keep_results_ms")?);
        let failed = retention_period(call.milliseconds("keep_failed_ms")?);
        recipes.task_queue(&mut call)?.expect_retention(results, failed);
        Ok(Value::Done)
    }),
];

fn query(call: &mut Invocation) -> Result<JobQuery, Error> {
    let state = call.text("state")?;
    let states = Vec::from_iter((!state.is_empty()).then(|| state.parse()).transpose()?);
    Ok(JobQuery { states, tasks: call.strings("names")?, ..JobQuery::default() })
}

fn range(call: &mut Invocation) -> Result<PageRange, Error> {
    Ok(PageRange {
        after: optional_job(call, "after")?,
        is_descending: call.boolean("newest_first")?,
        limit: call.u32("limit")?,
    })
}

fn optional_job(call: &mut Invocation, name: &str) -> Result<Option<JobId>, Error> {
    let id = call.text(name)?;
    Ok((!id.is_empty()).then(|| parse_job_id(&id)).transpose()?)
}
