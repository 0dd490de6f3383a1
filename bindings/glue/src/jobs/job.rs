//! The operations on one job.

use std::time::Duration;

use futures::future::{BoxFuture, FutureExt, TryFutureExt};
use pinfold_client as core;
use pinfold_recipes::internal::inspect::JobView;
use pinfold_recipes::internal::{JobChange, JobHandle, JobOutcome, JobStore, NextReport};
use serde_json::json;

use super::{described, description};
use crate::invocation::Invocation;
use crate::operations::by_name::not_implemented;
use crate::operations::jobs::records;
use crate::value::{Field, Record};
use crate::{Error, Value};

pub(crate) enum JobVerb {
    Confirm,
    Result { limit: Option<Duration> },
    Status,
    Info,
    Workflow,
    NextCounts,
    Progress,
    NextProgress { after: String },
    Change(JobChange),
}

impl JobVerb {
    pub(super) fn parse(verb: &str, call: &mut Invocation) -> Result<JobVerb, Error> {
        Ok(match verb {
            "confirm" => JobVerb::Confirm,
            "result" => {
                let limit = u64::try_from(call.number("timeout_ms")?).ok();
                JobVerb::Result { limit: limit.map(Duration::from_millis) }
            }
            "status" => JobVerb::Status,
            "info" => JobVerb::Info,
            "workflow" => JobVerb::Workflow,
            "next_counts" => JobVerb::NextCounts,
            "progress" => JobVerb::Progress,
            "next_progress" => JobVerb::NextProgress { after: call.text("after")? },
            "cancel" => JobVerb::Change(JobChange::Cancel(call.text("reason")?)),
            "cancel_workflow" => JobVerb::Change(JobChange::CancelWorkflow(call.text("reason")?)),
            "retry" => JobVerb::Change(JobChange::Retry),
            "run_now" => JobVerb::Change(JobChange::RunNow),
            "forget" => JobVerb::Change(JobChange::Forget),
            _ => return Err(not_implemented(call)),
        })
    }

    /// Each future is boxed separately, because thousands of calls can wait for results at once.
    pub(super) fn run<'a>(
        &'a self,
        job: &'a JobHandle,
        store: &'a mut JobStore<'_>,
    ) -> BoxFuture<'a, Result<Value, core::Error>> {
        match self {
            JobVerb::Confirm => job.confirm(store).map_ok(|()| Value::Done).boxed(),
            JobVerb::Result { limit } => job.outcome(store, *limit).map_ok(outcome).boxed(),
            JobVerb::Status => {
                job.status(store).map_ok(records::status).map_ok(Value::Record).boxed()
            }
            JobVerb::Info => job.view(store).map_ok(view).map_ok(Value::Record).boxed(),
            JobVerb::Workflow => {
                job.workflow(store).map_ok(|counts| Value::Record(description(&counts))).boxed()
            }
            JobVerb::NextCounts => {
                let record = |counts| Value::Record(description(&counts));
                job.next_counts(store).map_ok(move |next| next.map_or(Value::Null, record)).boxed()
            }
            JobVerb::Progress => {
                let record = |data| Value::Record(Record::new([("data", Field::Bytes(data))]));
                job.progress(store).map_ok(move |data| data.map_or(Value::Null, record)).boxed()
            }
            JobVerb::NextProgress { after } => job
                .next_report(store, after)
                .map_ok(|next| next.map_or(Value::Null, report))
                .boxed(),
            JobVerb::Change(change) => job.change(store, change).map_ok(Value::Bool).boxed(),
        }
    }
}

pub(super) fn view(job: JobView) -> Record {
    described(&job, job.payload.clone())
}

fn outcome(outcome: JobOutcome) -> Value {
    let (result, failure) = match outcome {
        Ok(result) => (Field::Bytes(result), Field::Null),
        Err(failure) => (Field::Null, Field::Text(json!(failure).to_string())),
    };
    Value::Record(Record::new([("result", result), ("failure", failure)]))
}

fn report(NextReport { position, data }: NextReport) -> Value {
    Value::Record(Record::new([("position", Field::Text(position)), ("data", Field::Bytes(data))]))
}
