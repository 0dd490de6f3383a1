//! The operations on a whole App: its jobs, its pause and its schedules.

use pinfold_client as core;
use pinfold_recipes::internal::inspect::{JobQuery, PageRange};
use pinfold_recipes::internal::{JobStore, ScheduleInfo, parse_job_id};
use pinfold_recipes::{JobId, ScheduleDefinition, from_json};

use super::job::view;
use super::{described, description};
use crate::invocation::Invocation;
use crate::operations::by_name::not_implemented;
use crate::{Error, Value};

pub(crate) enum AppVerb {
    Jobs { query: Box<JobQuery>, range: PageRange, workflow: Option<JobId> },
    Counts,
    Find { key: String },
    Pause,
    Resume,
    AddSchedule(Box<ScheduleDefinition>),
    RemoveSchedule { name: String },
    Schedules,
}

impl AppVerb {
    pub(super) fn parse(verb: &str, call: &mut Invocation) -> Result<AppVerb, Error> {
        Ok(match verb {
            "jobs" => AppVerb::Jobs {
                query: Box::new(query(call)?),
                range: range(call)?,
                workflow: optional_job(call, "workflow")?,
            },
            "counts" => AppVerb::Counts,
            "find" => AppVerb::Find { key: call.text("key")? },
            "pause" => AppVerb::Pause,
            "resume" => AppVerb::Resume,
            "add_schedule" => AppVerb::AddSchedule(from_json(call.text("definition")?.as_bytes())?),
            "remove_schedule" => AppVerb::RemoveSchedule { name: call.text("schedule")? },
            "schedules" => AppVerb::Schedules,
            _ => return Err(not_implemented(call)),
        })
    }

    pub(super) async fn run(self, store: &mut JobStore<'_>) -> Result<Value, core::Error> {
        match self {
            AppVerb::Jobs { query, range, workflow } => Ok(Value::Records(
                store
                    .jobs(&query, workflow.as_ref(), &range)
                    .await?
                    .into_iter()
                    .map(view)
                    .collect(),
            )),
            AppVerb::Counts => Ok(Value::Record(description(&store.counts().await?))),
            AppVerb::Find { key } => Ok(match store.find(&key).await? {
                Some(job) => Value::Record(described(&job, Some(job.data.clone()))),
                None => Value::Null,
            }),
            AppVerb::Pause => store.pause().await.map(|()| Value::Done),
            AppVerb::Resume => store.resume().await.map(|()| Value::Done),
            AppVerb::AddSchedule(schedule) => {
                store.add_schedule(&schedule).await.map(|()| Value::Done)
            }
            AppVerb::RemoveSchedule { name } => store.remove_schedule(&name).await.map(Value::Bool),
            AppVerb::Schedules => {
                let record = |info: &ScheduleInfo| described(info, Some(info.payload()));
                Ok(Value::Records(store.schedules().await?.iter().map(record).collect()))
            }
        }
    }
}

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
