//! The operations of an App in Python or Node.
//!
//! A call is first converted into an [`AppOperation`], which then runs on a [`JobStore`]. A client
//! and the queue of a test mode therefore share every operation and its reply.

mod app;
mod job;
mod task;

use bytes::Bytes;
use pinfold_recipes::SubmittedJob;
use pinfold_recipes::internal::{JobBatch, JobStore};
pub use pinfold_recipes::internal::{
    JobHandle, check_task_name, describe_foreign_job, parse_job_id, queue_identity,
};
use serde::Serialize;
use serde_json::json;

use self::app::AppVerb;
use self::job::JobVerb;
use self::task::TaskVerb;
use crate::invocation::Invocation;
use crate::template::{SUBMIT, job_batch};
use crate::value::{Field, Record};
use crate::{Error, Value};

/// An operation of an App, with its converted arguments.
pub(crate) enum AppOperation {
    /// Submits the calls of one task.
    Submit(JobBatch),
    /// Applies to one job.
    Job(JobHandle, JobVerb),
    /// Applies to the jobs of the task that has this name and these aliases.
    Task(Vec<String>, Box<TaskVerb>),
    /// Applies to the whole App.
    App(AppVerb),
}

impl AppOperation {
    /// Takes the arguments of `call`, apart from the root.
    pub(crate) fn parse(call: &mut Invocation) -> Result<AppOperation, Error> {
        let name = call.operation.name;
        Ok(match name.split_once('_') {
            _ if name == SUBMIT => AppOperation::Submit(job_batch(call)?),
            Some(("job", verb)) => AppOperation::Job(call.job()?, JobVerb::parse(verb, call)?),
            Some(("task", verb)) => {
                let names = call.strings("names")?;
                let verb = TaskVerb::parse(verb, &names, call)?;
                AppOperation::Task(names, Box::new(verb))
            }
            _ => AppOperation::App(AppVerb::parse(call.verb(), call)?),
        })
    }

    /// Runs the operation. The rarer futures are boxed, so that they do not enlarge a submit's.
    pub(crate) async fn run(self, store: &mut JobStore<'_>) -> Result<Value, Error> {
        match self {
            AppOperation::Submit(batch) => {
                let jobs = store.submit(batch).await?;
                Ok(Value::Records(jobs.into_iter().map(submitted_job).collect()))
            }
            AppOperation::Job(job, verb) => {
                verb.run(&job, store).await.map_err(|error| Error::without_code(&error))
            }
            AppOperation::Task(names, verb) => Ok(Box::pin(verb.run(&names, store)).await?),
            AppOperation::App(verb) => Ok(Box::pin(verb.run(store)).await?),
        }
    }
}

fn submitted_job(SubmittedJob { id, existed, .. }: SubmittedJob) -> Record {
    Record::new([("job", Field::Text(id.to_string())), ("existed", Field::Bool(existed))])
}

/// Returns a record with a description in JSON.
fn description(value: &impl Serialize) -> Record {
    Record::new([("description", Field::Text(json!(value).to_string()))])
}

/// Returns a record with a description in JSON, and the data that the description leaves out.
pub(crate) fn described(value: &impl Serialize, data: Option<Bytes>) -> Record {
    let description = Field::Text(json!(value).to_string());
    Record::new([("description", description), ("data", data.map_or(Field::Null, Field::Bytes))])
}
