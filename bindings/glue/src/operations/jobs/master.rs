//! Operations on the master, which assigns jobs to workers.

use std::sync::Arc;

use pinfold_client as core;
use pinfold_recipes::{
    FreeWorker, LeastLoaded, Master, MasterEvent, MasterOptions, Question, RoundRobin, Strategy,
};
use serde_json::json;

use crate::api::{Default, Kind, Operation, arg, opt};
use crate::invocation::retention_period;
use crate::operations::{Entry, HANDLE, JOB_ID, ROOT};
use crate::running::{Ordering, Recipe, Recipes};
use crate::{RecipeEvent, RecipeEventKind, Value};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "master_start",
        doc: "Starts a master, which campaigns for leadership of a task queue. While it is the \
              leader, the master assigns waiting jobs to workers.{events: The master runs until it \
              is stopped, and the returned {handle} {emits} events about its activity.}",
        args: &[
            ROOT,
            arg("id", Kind::Text, "The ID of this master. If empty, a unique ID is generated."),
            opt(
                "max_attempts",
                Kind::U32,
                Default::Number(3),
                "The maximum number of attempts for jobs that do not set their own limit.",
            ),
            opt(
                "strategy",
                Kind::AssignmentStrategy,
                Default::Variant("least_loaded"),
                "The strategy for choosing a worker for each job.",
            ),
            opt(
                "keep_results_ms",
                Kind::I64,
                Default::Number(0),
                "The age at which the master deletes a result, in milliseconds. 0 keeps results \
                 forever.",
            ),
            opt(
                "keep_dead_ms",
                Kind::I64,
                Default::Number(0),
                "The age at which the master deletes a dead letter, in milliseconds. 0 keeps dead \
                 letters forever.",
            ),
            opt(
                "max_results",
                Kind::U32,
                Default::Number(0),
                "The number of results above which the master deletes the oldest, whatever their \
                 age. 0 means no limit.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let strategy: Option<Arc<dyn Strategy>> = match call.number("strategy")? {
            1 => Some(Arc::new(RoundRobin::default())),
            // A custom strategy is application code, which must not run on a runtime thread. We
            // therefore send the application an event whenever the strategy has to choose a worker.
            2 => None,
            _ => Some(Arc::new(LeastLoaded)),
        };
        let options = MasterOptions {
            max_attempts: call.u32("max_attempts")?,
            strategy,
            retention: retention_period(call.milliseconds("keep_results_ms")?),
            dead_retention: retention_period(call.milliseconds("keep_dead_ms")?),
            max_results: call.u32("max_results")?.into(),
            ..MasterOptions::new(call.text("id")?)
        };
        let master = Master::start(&recipes.session, &call.text("root")?, options).await?;
        recipes.services.add::<Master>(call.ticket);
        Ok(recipes.register(call.ticket, master))
    }),
    Operation {
        name: "master_assign",
        doc: "Chooses the worker for a job, in response to a `worker_wanted` event from a master \
              that uses the `own` strategy. It is safe to respond late. If the worker has left or \
              is full by then, the master emits the event again. If the job is gone, the call has \
              no effect.",
        args: &[
            HANDLE,
            JOB_ID,
            opt(
                "worker",
                Kind::Text,
                Default::Empty,
                "The ID of one of the workers listed in the event. If empty, the job waits until \
                 one of those workers changes or a new worker becomes available.",
            ),
        ],
        result: "done",
        errors: &["INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let job = call.job_id()?;
        let worker = Some(call.text("worker")?).filter(|worker| !worker.is_empty());
        recipes.find::<Master>(recipe)?.borrow(recipe).await?.assign(job, worker);
        Ok(Value::Done)
    }),
    Operation {
        name: "master_stop",
        doc: "Stops the master, which resigns if it is the leader. Succeeds if the master has \
              already stopped.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        recipes.services.stop::<Master>(recipe, recipes.stop::<Master>(recipe)).await
    })
    .ends_handle(),
];

impl Recipe for Master {
    const DESCRIPTION: &'static str = "a master";

    async fn next(&self) -> Option<RecipeEvent> {
        Master::next(self).await.map(event)
    }

    async fn end(self) -> Result<(), core::Error> {
        self.stop().await
    }
}

impl Recipes {
    /// Sets whether a master omits the events that it reports for every job.
    pub(crate) fn mute_job_events(&self, master: u64, is_muted: bool) {
        if let Ok(master) = self.find::<Master>(master) {
            master.try_inspect(|master| master.mute_job_events(is_muted));
        }
    }
}

fn event(event: MasterEvent) -> RecipeEvent {
    let worker = |kind, worker| RecipeEvent { worker, ..RecipeEvent::of(kind) };
    match event {
        MasterEvent::Elected { token } => {
            RecipeEvent { token, ..RecipeEvent::of(RecipeEventKind::MasterElected) }
        }
        MasterEvent::Deposed { reason } => {
            RecipeEvent { reason, ..RecipeEvent::of(RecipeEventKind::MasterDeposed) }
        }
        MasterEvent::WorkerJoined { worker: id } => worker(RecipeEventKind::WorkerJoined, id),
        MasterEvent::WorkerLeft { worker: id } => worker(RecipeEventKind::WorkerLeft, id),
        MasterEvent::Asked(request) => worker_wanted(request),
        MasterEvent::Assigned { task: job, worker } => {
            RecipeEvent { worker, ..RecipeEvent::job(RecipeEventKind::TaskAssigned, job) }
        }
        MasterEvent::Reassigned { task: job, from } => {
            RecipeEvent { worker: from, ..RecipeEvent::job(RecipeEventKind::TaskReassigned, job) }
        }
        MasterEvent::Completed { task: job, worker } => {
            RecipeEvent { worker, ..RecipeEvent::job(RecipeEventKind::TaskCompleted, job) }
        }
        MasterEvent::Dead { task: job, reason } => {
            RecipeEvent { reason, ..RecipeEvent::job(RecipeEventKind::TaskDead, job) }
        }
    }
}

/// Builds the event that asks a custom strategy to choose a worker.
///
/// The strategy needs the job and the list of available workers, but an event cannot contain a
/// list. We therefore encode both as JSON in the event's payload. The JSON field names come from
/// the API table.
fn worker_wanted(request: Question) -> RecipeEvent {
    let Question { job, priority, attempt, needs, size, workers } = request;
    let worker = |free_worker: &FreeWorker| {
        let FreeWorker { worker, load, capacity, abilities } = free_worker;
        json!({"worker": worker, "load": load, "capacity": capacity, "abilities": abilities})
    };
    let workers: Vec<_> = workers.iter().map(worker).collect();
    let payload = json!({
        "task": job.as_str(), "priority": priority, "attempt": attempt, "needs": needs,
        "size": size, "workers": workers,
    });
    let payload = payload.to_string().into();
    RecipeEvent { attempt, payload, ..RecipeEvent::job(RecipeEventKind::WorkerWanted, job) }
}
