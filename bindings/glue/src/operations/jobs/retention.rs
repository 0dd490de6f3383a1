//! Operations that list, replay and delete the results and dead letters of finished jobs.

use std::time::Duration;

use pinfold_recipes::{Cause, DeadLetter};

use super::records::job_ids;
use crate::api::{Arg, Default, Kind, Operation, arg, opt};
use crate::invocation::{Invocation, job_id};
use crate::operations::{Entry, JOB_ID, ROOT};
use crate::running::Ordering;
use crate::value::{Field, Record};
use crate::{Error, Value};

const AGE: Arg =
    arg("age_ms", Kind::I64, "The minimum age of the entries to delete, in milliseconds.");

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "task_queue_dead_letters",
        doc: "Returns the dead letters of a task queue, oldest job first.",
        args: &[
            ROOT,
            opt(
                "after",
                Kind::Text,
                Default::Empty,
                "The ID of the last job of the previous page. Only dead letters of later jobs are \
                 returned. If empty, the list starts at the oldest job.",
            ),
            opt(
                "limit",
                Kind::U32,
                Default::Number(100),
                "The maximum number of dead letters to return.",
            ),
        ],
        result: "dead_letters",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let queue = recipes.task_queue(&mut call)?;
        let after = match call.text("after")?.as_str() {
            "" => None,
            job => Some(job_id(job)?),
        };
        let limit = usize::try_from(call.u32("limit")?).unwrap_or(usize::MAX);
        let letters = queue.dead_letters(after.as_ref(), limit).await?;
        Ok(Value::Records(letters.into_iter().map(dead_letter).collect()))
    }),
    Operation {
        name: "task_queue_dead_letters_of",
        doc: "Returns the dead letters of the given jobs, in the same order. Jobs without a dead \
              letter are skipped.",
        args: &[ROOT, arg("tasks", Kind::TextList, "The IDs of the jobs.")],
        result: "dead_letters",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let jobs: Result<Vec<_>, _> =
            call.strings("tasks")?.iter().map(|job| job_id(job)).collect();
        let letters = recipes.task_queue(&mut call)?.dead_letters_of(&jobs?).await?;
        Ok(Value::Records(letters.into_iter().map(dead_letter).collect()))
    })
    .without_method(),
    Operation {
        name: "task_queue_replay",
        doc: "Resubmits a dead letter as a new job and returns the new job's ID. The dead letter \
              is deleted in the same multi. Fails with `NO_NODE` if the job has no dead letter.",
        args: &[ROOT, JOB_ID],
        result: "task",
        errors: &["NO_NODE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let job = call.job_id()?;
        Ok(Value::Job(recipes.task_queue(&mut call)?.replay(&job).await?.to_string()))
    }),
    Operation {
        name: "task_queue_replay_dead",
        doc: "Resubmits the dead letters that have one of the given causes, and returns the IDs of \
              the new jobs.",
        args: &[
            ROOT,
            opt(
                "causes",
                Kind::TextList,
                Default::Empty,
                "The causes to select: `failed`, `vanished`, `deadline`, `cancelled` or \
                 `unreadable`. If empty, all dead letters are replayed, including those of \
                 cancelled jobs.",
            ),
        ],
        result: "paths",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let names = call.strings("causes")?;
        let causes: Result<Vec<Cause>, _> = names.iter().map(|name| name.parse()).collect();
        Ok(job_ids(&recipes.task_queue(&mut call)?.replay_dead(&causes?).await?))
    }),
    Operation {
        name: "task_queue_forget",
        doc: "Deletes the result or dead letter of a job, along with its idempotency key. Returns \
              whether a result or dead letter existed.",
        args: &[ROOT, JOB_ID],
        result: "truth",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let job = call.job_id()?;
        Ok(Value::Bool(recipes.task_queue(&mut call)?.forget(&job).await?))
    }),
    Operation {
        name: "task_queue_forget_results",
        doc: "Deletes all results that have reached the given age. Returns the number of results \
              deleted.",
        args: &[ROOT, AGE],
        result: "number",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let queue = recipes.task_queue(&mut call)?;
        Ok(Value::number(queue.forget_results(age(&mut call)?).await?))
    }),
    Operation {
        name: "task_queue_forget_dead",
        doc: "Deletes all dead letters that have reached the given age. Returns the number of dead \
              letters deleted.",
        args: &[ROOT, AGE],
        result: "number",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let queue = recipes.task_queue(&mut call)?;
        Ok(Value::number(queue.forget_dead(age(&mut call)?).await?))
    }),
];

fn age(call: &mut Invocation) -> Result<Duration, Error> {
    call.milliseconds("age_ms").map(Duration::from_millis)
}

fn dead_letter(letter: DeadLetter) -> Record {
    Record::new([
        ("task", Field::Text(letter.job.to_string())),
        ("attempt", Field::Int(letter.attempt)),
        ("worker", Field::Text(letter.worker)),
        ("cause", Field::Text(letter.cause.as_str().to_owned())),
        ("reason", Field::Text(letter.reason)),
        ("ended_ms", Field::Long(letter.ended_ms)),
        ("payload", Field::Bytes(letter.payload)),
        ("name", Field::Text(letter.options.get_name().unwrap_or_default().to_owned())),
        ("trace", Field::Text(letter.trace)),
    ])
}
