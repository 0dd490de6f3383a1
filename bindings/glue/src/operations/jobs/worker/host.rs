//! The private operations of a worker.

use std::time::Duration;

use pinfold_recipes::internal::{AppHost, HandlerEnding, HandlerOutcome, stopped_worker_error};
use pinfold_recipes::{ScheduleDefinition, from_json};

use super::{failed, finish_in_memory};
use crate::api::{Arg, Kind, Operation, arg};
use crate::invocation::{Invocation, retention_period};
use crate::operations::jobs::claim::TOKEN;
use crate::operations::{Entry, HANDLE, JOB_ID, ROOT};
use crate::running::{HostedWorker, Ordering, WorkerKind};
use crate::{Error, Value};

const WORKER_ID: Arg =
    arg("id", Kind::Text, "The ID of this worker. If empty, a unique ID is generated.");
const CAPACITY: Arg =
    arg("capacity", Kind::U32, "The maximum number of jobs that run at the same time.");
const ABILITIES: Arg =
    arg("abilities", Kind::TextList, "The abilities that the application declares.");

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "worker_serve",
        doc: "Registers a worker like `worker_start`, and derives abilities from its handlers.",
        args: &[
            ROOT,
            WORKER_ID,
            CAPACITY,
            ABILITIES,
            arg(
                "handlers",
                Kind::TextList,
                "The name of each handler. An empty name is the handler of unnamed jobs.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let handlers = call.strings("handlers")?;
        recipes.start_worker(call, &handlers).await
    }),
    Operation {
        name: "worker_serve_app",
        doc: "Stores an App's schedules, and starts its worker with a master candidate. The worker \
              needs a client of its own.",
        args: &[
            ROOT,
            WORKER_ID,
            CAPACITY,
            ABILITIES,
            arg("tasks", Kind::TextList, "The names of the App's tasks."),
            arg("schedules", Kind::Text, "The App's schedules, as for `schedule_declare`."),
            arg("keep_results_ms", Kind::I64, "How long results are kept, or 0 for no limit."),
            arg("keep_failed_ms", Kind::I64, "How long failed jobs are kept, or 0 for no limit."),
            arg("max_results", Kind::U32, "The maximum number of results, or 0 for no limit."),
            arg("aliases", Kind::Properties, "The current name for each former name of a task."),
            arg("definitions", Kind::Text, "The definitions of the tasks, as JSON."),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let app = app(&mut call)?;
        let builder = app.worker().id(call.text("id")?).capacity(call.u32("capacity")?);
        let worker = builder.start(&recipes.session).await?;
        Ok(recipes.register_worker(call.ticket, WorkerKind::App(worker)))
    }),
    Operation {
        name: "worker_provide",
        doc: "Gives an App's worker an ability during a hold. Completes once the hold has ended \
              and every handler that needs the ability has returned.",
        args: &[
            HANDLE,
            arg("ability", Kind::Text, "The ability, which is matched against each job's `needs`."),
            arg("hold", Kind::Hold, "The hold."),
            arg("grace_ms", Kind::I64, "How long handlers may continue after a move or a stop."),
        ],
        result: "done",
        errors: &["INVALID_ARGUMENT", "INVALID_STATE"],
    }
    .runs(Ordering::OutlastsClose, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let ability = call.text("ability")?;
        let hold = call.hold()?;
        let grace = Duration::from_millis(call.milliseconds("grace_ms")?);

        // A borrow of the worker would keep it from being stopped.
        let provider = |hosted: &HostedWorker| match &hosted.kind {
            WorkerKind::App(app) => Some(app.provider()),
            WorkerKind::Plain(_) => None,
        };
        let found = recipes.find::<HostedWorker>(recipe).ok();
        let provider = found.and_then(|worker| worker.try_inspect(provider).flatten());
        let provider = provider.ok_or_else(|| stopped_worker_error(&ability))?;
        provider.provide(&ability, &hold, grace).await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "worker_left_work",
        doc: "Reports that a stopped handler leaves work running, or that this work has ended. \
              Returns false if the attempt must instead last until the work has ended.",
        args: &[
            HANDLE,
            JOB_ID,
            TOKEN,
            arg("is_running", Kind::Bool, "Whether the work is running."),
        ],
        result: "truth",
        errors: &["INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let job = call.job_id()?;
        let token = call.number("token")?;
        let is_running = call.boolean("is_running")?;
        let report = async |HostedWorker { host, .. }: &HostedWorker| {
            if !is_running {
                host.remove_left_work(&job, token);
            } else if host.add_left_work(&job, token) {
                host.wait_until_left_work_is_listed().await;
            } else {
                return false;
            }
            true
        };
        recipes.find::<HostedWorker>(recipe)?.wait(recipe, report).await.map(Value::Bool)
    }),
    Operation {
        name: "worker_settle",
        doc: "Settles a job whose handler ended without a result.",
        args: &[
            HANDLE,
            JOB_ID,
            TOKEN,
            arg(
                "ending",
                Kind::Text,
                "How the handler ended, as the core's `HandlerEnding` in JSON.",
            ),
        ],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let outcome = ending(&mut call)?;
        recipes.finish_job(call, outcome).await
    })
    .in_memory(|queue, agenda, mut call| {
        let outcome = ending(&mut call)?;
        finish_in_memory(queue, agenda, call, outcome)
    }),
];

/// Reads the description of an App from the arguments of `worker_serve_app`.
fn app(call: &mut Invocation) -> Result<AppHost, Error> {
    let schedules: Vec<ScheduleDefinition> = from_json(call.text("schedules")?.as_bytes())?;
    Ok(AppHost::new(call.text("root")?)
        .tasks(call.strings("tasks")?)
        .schedules(schedules)
        .aliases(call.properties("aliases")?)
        .definitions(from_json(call.text("definitions")?.as_bytes())?)
        .abilities(call.strings("abilities")?)
        .keep_results(retention_period(call.milliseconds("keep_results_ms")?))
        .keep_failed(retention_period(call.milliseconds("keep_failed_ms")?))
        .max_results(call.u32("max_results")?.into()))
}

/// Reads how a handler ended from the arguments of `worker_settle`.
fn ending(call: &mut Invocation) -> Result<HandlerOutcome, Error> {
    Ok(match from_json::<HandlerEnding>(call.text("ending")?.as_bytes()) {
        Ok(ending) => ending.into(),
        // The attempt must still end, or the job would keep its slot.
        Err(error) => {
            let reason = format!("cannot report how the handler ended: {error}");
            failed(reason.into(), String::new(), None)
        }
    })
}
