//! Operations on the results and dead letters that a task queue retains.

use std::time::Duration;

use pinfold_recipes::{Cause, DeadLetter};

use super::{Recipes, not_implemented};
use crate::invocation::{Invocation, task_id};
use crate::operations::jobs::records::task_ids;
use crate::value::{Field, Record};
use crate::{Error, Value};

impl Recipes {
    pub(super) async fn run_retention(&self, mut call: Invocation) -> Result<Value, Error> {
        let queue = self.task_queue(&mut call)?;
        match call.operation.name {
            "task_queue_dead_letters" => {
                let after = match call.text("after")?.as_str() {
                    "" => None,
                    task => Some(task_id(task)?),
                };
                let limit = usize::try_from(call.u32("limit")?).unwrap_or(usize::MAX);
                let letters = queue.dead_letters(after.as_ref(), limit).await?;
                Ok(Value::Records(letters.into_iter().map(dead_letter).collect()))
            }
            "task_queue_dead_letters_of" => {
                let tasks: Result<Vec<_>, _> =
                    call.strings("tasks")?.iter().map(|task| task_id(task)).collect();
                let letters = queue.dead_letters_of(&tasks?).await?;
                Ok(Value::Records(letters.into_iter().map(dead_letter).collect()))
            }
            "task_queue_replay" => {
                let task = task_id(&call.text("task")?)?;
                Ok(Value::Task(queue.replay(&task).await?.to_string()))
            }
            "task_queue_replay_dead" => {
                let names = call.strings("causes")?;
                let causes: Result<Vec<Cause>, _> = names.iter().map(|name| name.parse()).collect();
                Ok(task_ids(&queue.replay_dead(&causes?).await?))
            }
            "task_queue_forget" => {
                let task = task_id(&call.text("task")?)?;
                Ok(Value::Bool(queue.forget(&task).await?))
            }
            "task_queue_forget_results" => Ok(count(queue.forget_results(age(&mut call)?).await?)),
            "task_queue_forget_dead" => Ok(count(queue.forget_dead(age(&mut call)?).await?)),
            _ => Err(not_implemented(&call)),
        }
    }
}

fn age(call: &mut Invocation) -> Result<Duration, Error> {
    call.milliseconds("age_ms").map(Duration::from_millis)
}

fn count(deleted: u64) -> Value {
    Value::Number(deleted.try_into().unwrap_or(i64::MAX))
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
