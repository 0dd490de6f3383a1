//! The driver for the conformance cases of jobs in Rust. `DRIVERS.md` describes the protocol.

use std::collections::HashMap;
use std::io::{BufRead, Write};
use std::time::Duration;

use pinfold_client::ErrorKind;
use pinfold_recipes::app::{App, AttemptError, Error, Handlers, Job, Output, Task, TaskOptions};
use pinfold_recipes::internal::inherit_defaults;
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

const ECHO: Task<(Value,), Value> = Task::new("echo");

fn handlers() -> Handlers {
    Handlers::new()
        .task(ECHO, async |_, (value,)| Ok(value))
        .task(Task::<(i64, i64), i64>::new("add"), async |_, (x, y)| Ok(x + y))
        .task(Task::<(u32,), u32>::new("flaky"), async |attempt, (n,)| match attempt.number() {
            number if number < n => Err(AttemptError::from("flaky").with_type("Flaky")),
            number => Ok(number),
        })
        .task(Task::<(), ()>::new("fatal"), async |_, ()| {
            Err::<(), _>(AttemptError::fatal("fatal"))
        })
        .task(Task::<(), ()>::new("hang"), async |attempt, ()| {
            attempt.cancelled().await;
            Ok(())
        })
        .task(Task::<(), Value>::new("context"), async |attempt, ()| {
            let details = attempt.details();
            Ok(json!({ "max_attempts": details.max_attempts, "metadata": details.metadata }))
        })
        .task(Task::<(Value,), Value>::new("forward"), async |attempt, (value,)| {
            Ok(attempt.app().submit(ECHO, (&value,)).await?.output())
        })
}

type Worker = (oneshot::Sender<()>, JoinHandle<Result<(), Error>>);

/// One App and its worker.
struct Session {
    /// The command that has opened the session.
    opened: Value,
    app: App,
    worker: Option<Worker>,
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn build(opened: &Value, options: &Value) -> Result<App, Error> {
    let builder = App::builder(text(&opened["root"])).hosts(text(&opened["hosts"]));
    let builder = builder.abilities(items(&options["abilities"]).iter().map(text));
    builder.max_results(options["max_results"].as_u64().unwrap_or(0)).build()
}

impl Session {
    fn job(&self, id: &Value) -> Result<Job<Value>, Error> {
        self.app.any_job(text(id))
    }

    /// Returns the arguments and the options of one call.
    fn prepare(
        &self,
        args: &Value,
        options: &Value,
    ) -> Result<(Output<Value>, TaskOptions), Error> {
        let (mut args, mut inputs) = (items(args).to_vec(), Vec::new());
        for (index, value) in args.iter_mut().enumerate() {
            if value.get("$output").is_some() {
                inputs.push((format!("/{index}"), self.job(&value.take()["$output"])?));
            }
        }
        let mut options = options.as_object().cloned().unwrap_or_default();
        for value in options.values_mut() {
            if let Some(index) = value.get("argument").and_then(Value::as_u64) {
                *value = args[index as usize].clone();
            }
        }
        let options = serde_json::from_value(options.into())
            .map_err(|error| Error::new(ErrorKind::InvalidArgument, error.to_string()))?;
        Ok((Output::with_inputs(&args.into(), inputs), inherit_defaults(options)))
    }

    async fn stop(&mut self) -> Result<(), Error> {
        let Some((stop, worker)) = self.worker.take() else { return Ok(()) };
        drop(stop);
        worker.await.unwrap_or(Ok(()))
    }

    async fn call(&mut self, op: &str, args: &Value) -> Result<Value, Error> {
        let (task, options) = (text(&args["task"]), &args["options"]);
        match op {
            "app" => self.app = build(&self.opened, args)?,
            "work" => {
                let ((stop, stopped), app) = (oneshot::channel(), self.app.clone());
                let concurrency = args["concurrency"].as_u64().unwrap_or(4) as u32;
                let stopped = async { drop(stopped.await) };
                let work = async move { app.work_until(handlers(), concurrency, stopped).await };
                self.worker = Some((stop, tokio::spawn(work)));
            }
            "submit" => {
                let (args, options) = self.prepare(&args["args"], options)?;
                let job = self.app.submit_by_name(task, args, options).await?;
                return Ok(json!({ "id": job.id().as_str(), "existed": job.existed() }));
            }
            "submit_many" => {
                let calls = items(&args["calls"]).iter().map(|args| self.prepare(args, options));
                let calls = calls.collect::<Result<_, _>>()?;
                let jobs = self.app.submit_many_by_name(task, calls).await?;
                let ids: Vec<_> = jobs.iter().map(|job| job.id().as_str()).collect();
                return Ok(json!({ "ids": ids }));
            }
            "result" => {
                let limit = args["with"]["timeout_ms"].as_u64();
                let limit = limit.map_or(Duration::MAX, Duration::from_millis);
                return Ok(json!({ "value": self.job(&args["job"])?.result_within(limit).await? }));
            }
            "cancel" => return Ok(json!({ "changed": self.job(&args["job"])?.cancel().await? })),
            "info" => loop {
                let info = json!(self.job(&args["job"])?.info().await?);
                if args.get("state").is_none_or(|state| *state == info["state"]) {
                    return Ok(info);
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            },
            "stop" => self.stop().await?,
            _ => return Err(Error::new(ErrorKind::Closed, format!("unknown operation {op}"))),
        }
        Ok(json!({}))
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let mut sessions = HashMap::new();
    for line in std::io::stdin().lock().lines() {
        let command: Value = serde_json::from_str(&line?)?;
        let name = text(&command["client"]).to_owned();
        let mut line = match (text(&command["do"]), sessions.get_mut(&name)) {
            ("open", _) => {
                let (app, opened) = (build(&command, &Value::Null)?, command.clone());
                sessions.insert(name.clone(), Session { opened, app, worker: None });
                json!({ "state": "connected" })
            }
            ("call", Some(it)) => match it.call(text(&command["op"]), &command["args"]).await {
                Ok(reply) => json!({ "id": command["id"], "ok": reply }),
                Err(error) => {
                    let error = json!({ "name": error.name(), "message": error.message() });
                    json!({ "id": command["id"], "error": error })
                }
            },
            ("close", Some(session)) => {
                session.stop().await?;
                session.app.close().await;
                json!({ "closed": true })
            }
            _ => break,
        };
        line["client"] = name.into();
        writeln!(std::io::stdout(), "{line}")?;
    }
    Ok(())
}
