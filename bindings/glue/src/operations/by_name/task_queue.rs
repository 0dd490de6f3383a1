//! Operations for submitting, inspecting and administering the tasks of a task queue.

mod relay;
mod subscription;

use bytes::Bytes;
use pinfold_recipes::internal::inherit_defaults;
use pinfold_recipes::{
    Cause, JobId, JobResult, JobStatus, Latency, QueueCounts, QueueMetrics, TaskOptions,
};
use serde::Deserialize;
use serde::de::value::MapDeserializer;
use serde_json::Value as Json;
use subscription::{Source, Subscription, progress_event};

use super::{Recipes, not_implemented};
use crate::api::Kind;
use crate::error::code;
use crate::invocation::{Invocation, retention_period, task_id};
use crate::table::API;
use crate::value::{Field, Record};
use crate::{Error, Value};

impl Recipes {
    pub(super) async fn run_task_queue(
        &self,
        ticket: u64,
        verb: &str,
        mut call: Invocation,
    ) -> Result<Value, Error> {
        match verb {
            "submit" => {
                let queue = self.task_queue(&mut call)?;
                let payload = call.bytes("payload")?;
                let task = queue.submit_with(payload, task_options(&mut call)?).await?;
                Ok(Value::Task(task.to_string()))
            }
            "submit_many" | "submit_many_keyed" => {
                let queue = self.task_queue(&mut call)?;
                let payloads = call.payloads("payloads")?;
                let keys =
                    (verb == "submit_many_keyed").then(|| call.strings("keys")).transpose()?;
                let batch = batch(payloads, keys, &mut call)?;
                Ok(task_ids(&queue.submit_batch_with(batch).await?))
            }
            "results" => {
                let results = self.task_queue(&mut call)?.results();
                Ok(self.subscribe(ticket, Source::Results(results)))
            }
            "progress" => {
                let task = task_id(&call.text("task")?)?;
                let progress = self.task_queue(&mut call)?.progress(&task);
                Ok(self.subscribe(ticket, Source::Progress(progress)))
            }
            "last_progress" => {
                let task = task_id(&call.text("task")?)?;
                let found = self.task_queue(&mut call)?.last_progress(&task).await?;
                Ok(found.map_or(Value::Null, |found| Value::Record(progress_event(found).into())))
            }
            "limit_events" => {
                let limit = call.non_negative("max_events")?;
                if let Ok(subscription) = self.find::<Subscription>(call.handle()?) {
                    subscription.try_inspect(|subscription| subscription.raise_limit(limit));
                }
                Ok(Value::Done)
            }
            "ignore" => self.stop::<Subscription>(call.handle()?).await,
            "result" => {
                let task = task_id(&call.text("task")?)?;
                let root = call.text("root")?;
                let queue = self.task_queue_at(root.clone());
                let (done, cause) = queue.result_with_cause(&task).await?;
                result(&root, done, cause)
            }
            "relay" | "relay_next" | "relay_stop" => {
                Box::pin(self.run_relay(ticket, verb, call)).await
            }
            _ => self.run_admin(verb, call).await,
        }
    }

    fn subscribe(&self, ticket: u64, source: Source) -> Value {
        self.register(ticket, Subscription::new(source, self.inbox.clone(), ticket));
        Value::Recipe(ticket)
    }

    /// Runs an administrative operation, such as pausing the queue or reading its metrics.
    async fn run_admin(&self, verb: &str, mut call: Invocation) -> Result<Value, Error> {
        let queue = self.task_queue(&mut call)?;
        match verb {
            "pause" => queue.pause().await?,
            "resume" => queue.resume().await?,
            "pause_worker" => queue.pause_worker(&call.text("worker")?).await?,
            "resume_worker" => queue.resume_worker(&call.text("worker")?).await?,
            "drain_worker" => queue.drain_worker(&call.text("worker")?).await?,
            "is_paused" => return Ok(Value::Bool(queue.is_paused().await?)),
            "status" => {
                let found = queue.status(&task_id(&call.text("task")?)?).await?;
                return Ok(found.map_or(Value::Null, |found| Value::Record(status(found))));
            }
            "counts" => return Ok(Value::Record(counts(queue.counts().await?))),
            "drain" => return Ok(Value::Record(counts(queue.drain().await?))),
            "metrics" => return Ok(Value::Record(metrics(&queue.metrics().await?))),
            "expect_retention" => queue.expect_retention(
                retention_period(call.milliseconds("keep_results_ms")?),
                retention_period(call.milliseconds("keep_failed_ms")?),
            ),
            "cancel" => {
                let task = task_id(&call.text("task")?)?;
                return Ok(Value::Bool(queue.cancel(&task, &call.text("reason")?).await?));
            }
            _ => return Err(not_implemented(&call)),
        }
        Ok(Value::Done)
    }
}

/// Pairs each payload with the options of `call` and, if there are `keys`, with its own key.
fn batch(
    payloads: Vec<Bytes>,
    keys: Option<Vec<String>>,
    call: &mut Invocation,
) -> Result<Vec<(Bytes, TaskOptions)>, Error> {
    let count = payloads.len();
    let has_key = !call.is_empty_text("key");
    let options = task_options(call)?;
    if has_key && (count > 1 || keys.is_some()) {
        let message = "key identifies a single job; pass one key per payload in keys instead";
        return Err(Error::invalid_argument(message));
    }
    let Some(keys) = keys else {
        return Ok(payloads.into_iter().map(|payload| (payload, options.clone())).collect());
    };
    if keys.len() != count {
        let message = format!("keys has {} entries, but payloads has {count}", keys.len());
        return Err(Error::invalid_argument(message));
    }
    let keyed = |key| options.clone().key(key);
    Ok(payloads.into_iter().zip(keys.into_iter().map(keyed)).collect())
}

fn result(root: &str, done: JobResult, cause: Option<Cause>) -> Result<Value, Error> {
    let task = done.job.to_string();
    match done.result {
        Ok(result) => Ok(Value::Record(Record::new([
            ("task", Field::Text(task)),
            ("attempt", Field::Int(done.attempt)),
            ("worker", Field::Text(done.worker)),
            ("result", Field::Bytes(result)),
        ]))),
        Err(reason) => {
            let path = Some(format!("{}/dead/{task}", root.trim_end_matches('/')));
            let error = Error::new(code::TASK_FAILED, format!("task {task}: {reason}"));
            Err(Error { path, task_cause: cause.map(Cause::as_str), ..error })
        }
    }
}

pub(crate) fn status(status: JobStatus) -> Record {
    let JobStatus { job: task, state, attempt, worker, setback, waits_for } = status;
    let (cause, reason) =
        setback.map(|(cause, reason)| (cause.as_str(), reason)).unwrap_or_default();
    Record::new([
        ("task", Field::Text(task.to_string())),
        ("state", Field::Text(state.as_str().to_owned())),
        ("attempt", Field::Int(attempt)),
        ("worker", Field::Text(worker)),
        ("cause", Field::Text(cause.to_owned())),
        ("reason", Field::Text(reason)),
        ("waits_for", Field::Text(waits_for)),
    ])
}

fn long(number: u64) -> Field {
    Field::Long(i64::try_from(number).unwrap_or(i64::MAX))
}

fn metrics(metrics: &QueueMetrics) -> Record {
    let counts = &metrics.counts;
    let oldest = metrics.oldest_waiting_ms;
    let mut fields = vec![
        ("waiting", long(counts.waiting)),
        ("assigned", long(counts.assigned)),
        ("done", long(counts.done)),
        ("dead", long(counts.dead)),
        ("workers", long(counts.workers)),
        ("is_paused", Field::Bool(metrics.is_paused)),
        ("oldest_waiting_ms", oldest.map_or(Field::Long(-1), long)),
    ];
    let Latency { count, mean_ms, median_ms, p95_ms, max_ms } = metrics.waited;
    fields.extend([
        ("waited_count", long(count)),
        ("waited_mean_ms", long(mean_ms)),
        ("waited_median_ms", long(median_ms)),
        ("waited_p95_ms", long(p95_ms)),
        ("waited_max_ms", long(max_ms)),
    ]);
    let Latency { count, mean_ms, median_ms, p95_ms, max_ms } = metrics.worked;
    fields.extend([
        ("worked_count", long(count)),
        ("worked_mean_ms", long(mean_ms)),
        ("worked_median_ms", long(median_ms)),
        ("worked_p95_ms", long(p95_ms)),
        ("worked_max_ms", long(max_ms)),
        ("done_bytes", long(metrics.done_bytes)),
        ("dead_bytes", long(metrics.dead_bytes)),
        ("delayed", long(metrics.delayed)),
    ]);
    Record::new(fields)
}

fn counts(counts: QueueCounts) -> Record {
    let number = |count: u64| Field::Int(u32::try_from(count).unwrap_or(u32::MAX));
    Record::new([
        ("waiting", number(counts.waiting)),
        ("assigned", number(counts.assigned)),
        ("done", number(counts.done)),
        ("dead", number(counts.dead)),
        ("workers", number(counts.workers)),
        ("master", counts.master.map_or(Field::Null, Field::Bytes)),
    ])
}

/// Takes the submit options of a call. They are passed by name, so this function lists none.
pub(crate) fn task_options(call: &mut Invocation) -> Result<TaskOptions, Error> {
    let set = API.option_sets.iter().find(|set| set.name == "submit_options");
    let options = set.map_or(&[][..], |set| set.options);
    let mut values = Vec::with_capacity(options.len());
    for arg in options {
        let value = match arg.kind {
            Kind::Text => Json::from(call.text(arg.name)?),
            Kind::TextList => call.strings(arg.name)?.into(),
            Kind::Properties => call.properties(arg.name)?.into_iter().collect(),
            Kind::Bool => call.boolean(arg.name)?.into(),
            Kind::F64 => match call.float(arg.name)? {
                number if number.is_finite() => number.into(),
                number => {
                    let message = format!("{} is {number}, but must be finite", arg.name);
                    return Err(Error::invalid_argument(message));
                }
            },
            Kind::I64 if arg.name == "keep_result_ms" && call.is_number(arg.name, -1) => {
                i64::MAX.into()
            }
            // Every option of this type is a duration or a time.
            Kind::I64 => call.milliseconds(arg.name)?.into(),
            _ => call.number(arg.name)?.into(),
        };
        values.push((arg.name, value));
    }
    let deserializer = MapDeserializer::<_, serde_json::Error>::new(values.into_iter());
    TaskOptions::deserialize(deserializer)
        .map(inherit_defaults)
        .map_err(|error| Error::invalid_argument(format!("invalid job option: {error}")))
}

pub(super) fn task_ids(tasks: &[JobId]) -> Value {
    Value::Paths(tasks.iter().map(ToString::to_string).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Argument;

    fn options_from(values: Vec<Argument>) -> TaskOptions {
        let arguments = [vec!["/queue".into(), Bytes::new().into()], values].concat();
        task_options(&mut RecipeCall::new("task_queue_submit", arguments).unwrap().invocation)
            .unwrap()
    }

    #[test]
    fn the_key_option_applies_only_to_a_batch_of_one() {
        let batch_with_key = |count: usize, key: &str| {
            let submit = API.entry("task_queue_submit_many").unwrap();
            let payloads = vec![Bytes::new(); count];
            let arguments = submit.args.iter().map(|arg| match arg.name {
                "root" => "/queue".into(),
                "payloads" => payloads.clone().into(),
                "key" => key.into(),
                _ => Argument::Absent,
            });
            let mut call = RecipeCall::new(submit.name, arguments.collect()).unwrap().invocation;
            batch(payloads, None, &mut call)
        };
        assert_eq!(batch_with_key(1, "k").unwrap()[0].1, TaskOptions::new().key("k"));
        assert_eq!(batch_with_key(2, "").unwrap()[1].1, TaskOptions::new());
        assert_eq!(batch_with_key(2, "k").unwrap_err().code, code::INVALID_ARGUMENT);
    }

    #[test]
    fn every_option_of_the_table_reaches_the_core() {
        assert_eq!(options_from(Vec::new()), TaskOptions::new(), "the defaults differ");
        let submit = API.entry("task_queue_submit").unwrap();
        for (index, arg) in submit.args[2..].iter().enumerate() {
            let mut values = vec![Argument::Absent; index];
            values.push(match arg.kind {
                Kind::Text => "a".into(),
                Kind::TextList => vec!["a".to_owned()].into(),
                Kind::Properties => vec![("a".to_owned(), "b".to_owned())].into(),
                Kind::Bool => true.into(),
                Kind::F64 => 7.0.into(),
                _ => Argument::Number(7),
            });
            assert_ne!(options_from(values), TaskOptions::new(), "{} is ignored", arg.name);
        }
    }
}
