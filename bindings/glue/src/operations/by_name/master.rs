//! Operations on the master of a master-worker application.

use std::sync::Arc;

use pinfold_client as core;
use pinfold_recipes::{
    FreeWorker, LeastLoaded, Master, MasterEvent, MasterOptions, Question, RoundRobin, Strategy,
};
use serde_json::json;

use super::{Recipes, not_implemented};
use crate::invocation::{Invocation, retention_period, task_id};
use crate::running::Recipe;
use crate::{Error, RecipeEvent, RecipeEventKind as Kind, Value};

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
    pub(super) async fn run_master(
        &self,
        ticket: u64,
        verb: &str,
        mut call: Invocation,
    ) -> Result<Value, Error> {
        match verb {
            "start" => {
                let strategy: Option<Arc<dyn Strategy>> = match call.number("strategy")? {
                    1 => Some(Arc::new(RoundRobin::default())),
                    // A custom strategy is application code, which must not run on a runtime
                    // thread. We therefore send the application an event whenever the strategy has
                    // to choose a worker.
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
                let master = Master::start(&self.session, &call.text("root")?, options).await?;
                self.services.add::<Master>(ticket);
                self.register(ticket, master);
                Ok(Value::Recipe(ticket))
            }
            "assign" => {
                let recipe = call.handle()?;
                let task = task_id(&call.text("task")?)?;
                let worker = Some(call.text("worker")?).filter(|worker| !worker.is_empty());
                self.find::<Master>(recipe)?.borrow(recipe).await?.assign(task, worker);
                Ok(Value::Done)
            }
            "stop" => {
                let recipe = call.handle()?;
                self.services.stop::<Master>(recipe, self.stop::<Master>(recipe)).await
            }
            _ => Err(not_implemented(&call)),
        }
    }

    /// Sets whether a master omits the events that it reports for every task.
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
            RecipeEvent { token, ..RecipeEvent::of(Kind::MasterElected) }
        }
        MasterEvent::Deposed { reason } => {
            RecipeEvent { reason, ..RecipeEvent::of(Kind::MasterDeposed) }
        }
        MasterEvent::WorkerJoined { worker: id } => worker(Kind::WorkerJoined, id),
        MasterEvent::WorkerLeft { worker: id } => worker(Kind::WorkerLeft, id),
        MasterEvent::Asked(request) => worker_wanted(request),
        MasterEvent::Assigned { task, worker } => {
            RecipeEvent { worker, ..RecipeEvent::task(Kind::TaskAssigned, task) }
        }
        MasterEvent::Reassigned { task, from } => {
            RecipeEvent { worker: from, ..RecipeEvent::task(Kind::TaskReassigned, task) }
        }
        MasterEvent::Completed { task, worker } => {
            RecipeEvent { worker, ..RecipeEvent::task(Kind::TaskCompleted, task) }
        }
        MasterEvent::Dead { task, reason } => {
            RecipeEvent { reason, ..RecipeEvent::task(Kind::TaskDead, task) }
        }
    }
}

/// Builds the event that asks a custom strategy to choose a worker.
///
/// The strategy needs the task and the list of available workers, but an event cannot contain a
/// list. We therefore encode both as JSON in the event's payload. The JSON field names come from
/// the API table.
fn worker_wanted(request: Question) -> RecipeEvent {
    let Question { job: task, priority, attempt, needs, size, workers } = request;
    let worker = |free_worker: &FreeWorker| {
        let FreeWorker { worker, load, capacity, abilities } = free_worker;
        json!({"worker": worker, "load": load, "capacity": capacity, "abilities": abilities})
    };
    let workers: Vec<_> = workers.iter().map(worker).collect();
    let payload = json!({
        "task": task.as_str(), "priority": priority, "attempt": attempt, "needs": needs,
        "size": size, "workers": workers,
    });
    let payload = payload.to_string().into();
    RecipeEvent { attempt, payload, ..RecipeEvent::task(Kind::WorkerWanted, task) }
}
