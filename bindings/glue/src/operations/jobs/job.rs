//! The operations on one job of an App.

use std::time::Duration;

use pinfold_client as core;
use pinfold_recipes::internal::{JobChange, JobHandle, JobOutcome, JobStore, NextReport};
use serde_json::json;

use super::records::{description, status, view};
use crate::api::{Arg, Default, Kind, Operation, arg, opt};
use crate::operations::{Entry, ROOT};
use crate::running::Ordering;
use crate::value::{Field, Record};
use crate::{Error, Value};

const JOB: Arg = arg("job", Kind::Job, "The job, and the task to which it must belong.");
const REASON: Arg =
    opt("reason", Kind::Text, Default::Empty, "The reason to store with each cancelled job.");

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "job_result",
        doc: "Waits for a job to finish. Returns its result, or else its failure in JSON.",
        args: &[ROOT, JOB, arg("timeout_ms", Kind::I64, "How long to wait, or -1 for no limit.")],
        result: "record",
        errors: &["NO_NODE", "TIMEOUT"],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        let limit = u64::try_from(call.number("timeout_ms")?).ok().map(Duration::from_millis);
        Ok(outcome(call.job()?.outcome(&mut store, limit).await.map_err(about_job)?))
    }),
    Operation {
        name: "job_confirm",
        doc: "Confirms that a job exists and belongs to its task.",
        args: &[ROOT, JOB],
        result: "done",
        errors: &["NO_NODE"],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        call.job()?.confirm(&mut store).await.map_err(about_job)?;
        Ok(Value::Done)
    }),
    Operation {
        name: "job_status",
        doc: "Returns the status of a job like `task_queue_status`.",
        args: &[ROOT, JOB],
        result: "record",
        errors: &["NO_NODE"],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        Ok(Value::Record(status(call.job()?.status(&mut store).await.map_err(about_job)?)))
    }),
    Operation {
        name: "job_info",
        doc: "Returns a description in JSON and the payload of a job.",
        args: &[ROOT, JOB],
        result: "record",
        errors: &["NO_NODE"],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        Ok(Value::Record(view(call.job()?.view(&mut store).await.map_err(about_job)?)))
    }),
    Operation {
        name: "job_workflow",
        doc: "Counts the jobs of a job's workflow by state, as a description in JSON.",
        args: &[ROOT, JOB],
        result: "record",
        errors: &["NO_NODE"],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        Ok(description(&call.job()?.workflow(&mut store).await.map_err(about_job)?))
    }),
    Operation {
        name: "job_next_counts",
        doc: "Waits for new counts like those of `job_workflow`, through a handle that follows its \
              job. Returns null after the first counts in which the job has finished.",
        args: &[ROOT, JOB],
        result: "record",
        errors: &["NO_NODE"],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        let next = call.job()?.next_counts(&mut store).await.map_err(about_job)?;
        Ok(next.map_or(Value::Null, |counts| description(&counts)))
    }),
    Operation {
        name: "job_progress",
        doc: "Returns the data of a job's latest progress report, or null.",
        args: &[ROOT, JOB],
        result: "record",
        errors: &["NO_NODE"],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        let data = call.job()?.progress(&mut store).await.map_err(about_job)?;
        let record = |data| Value::Record(Record::new([("data", Field::Bytes(data))]));
        Ok(data.map_or(Value::Null, record))
    }),
    Operation {
        name: "job_next_progress",
        doc: "Waits for a new progress report, and returns its position and data. Returns null \
              once the job has finished.",
        args: &[ROOT, JOB, arg("after", Kind::Text, "The position of the previous report.")],
        result: "record",
        errors: &["NO_NODE"],
    }
    .runs_on_store(Ordering::Plain, &async |mut store, mut call| {
        let after = call.text("after")?;
        let next = call.job()?.next_report(&mut store, &after).await.map_err(about_job)?;
        Ok(next.map_or(Value::Null, report))
    }),
    Operation {
        name: "job_cancel",
        doc: "Cancels a job. Returns false if it had finished.",
        args: &[ROOT, JOB, REASON],
        result: "truth",
        errors: &["NO_NODE"],
    }
    .runs_on_store(Ordering::Plain, &async |store, mut call| {
        change(store, call.job()?, JobChange::Cancel(call.text("reason")?)).await
    }),
    Operation {
        name: "job_cancel_workflow",
        doc: "Cancels a job and every unfinished job that only this one needs. Returns false if \
              there was nothing to cancel.",
        args: &[ROOT, JOB, REASON],
        result: "truth",
        errors: &["NO_NODE"],
    }
    .runs_on_store(Ordering::Plain, &async |store, mut call| {
        change(store, call.job()?, JobChange::CancelWorkflow(call.text("reason")?)).await
    }),
    Operation {
        name: "job_retry",
        doc: "Runs a failed job again under its ID. Returns false if it is not revived.",
        args: &[ROOT, JOB],
        result: "truth",
        errors: &["NO_NODE"],
    }
    .runs_on_store(Ordering::Plain, &async |store, mut call| {
        change(store, call.job()?, JobChange::Retry).await
    }),
    Operation {
        name: "job_run_now",
        doc: "Ends the delay or the backoff of a job. Returns false if it has none.",
        args: &[ROOT, JOB],
        result: "truth",
        errors: &["NO_NODE"],
    }
    .runs_on_store(Ordering::Plain, &async |store, mut call| {
        change(store, call.job()?, JobChange::RunNow).await
    }),
    Operation {
        name: "job_forget",
        doc: "Deletes a finished job. Returns false if it is unfinished.",
        args: &[ROOT, JOB],
        result: "truth",
        errors: &["NO_NODE"],
    }
    .runs_on_store(Ordering::Plain, &async |store, mut call| {
        change(store, call.job()?, JobChange::Forget).await
    }),
];

async fn change(
    mut store: JobStore<'_>,
    job: JobHandle,
    change: JobChange,
) -> Result<Value, Error> {
    job.change(&mut store, &change).await.map(Value::Bool).map_err(about_job)
}

/// Converts an error about one job. The SDKs use its message without the code.
fn about_job(error: core::Error) -> Error {
    Error::without_code(&error)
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
