//! Operations on a worker in a master-worker application.

use std::time::Duration;

use bytes::Bytes;
use pinfold_recipes::internal::{
    AppHost, HandlerEnding, HandlerOutcome, Start, drain_for, wait_for_return,
};
use pinfold_recipes::{
    AttemptDetails, JobId, ScheduleDefinition, Worker, WorkerOptions, from_json,
};

use super::{Recipes, not_implemented};
use crate::invocation::{Invocation, retention_period, task_id};
use crate::operations::jobs::claim::failure;
use crate::running::{HostedWorker, WorkerKind};
use crate::{Error, Value};

impl Recipes {
    pub(super) async fn run_worker(
        &self,
        ticket: u64,
        verb: &str,
        mut call: Invocation,
    ) -> Result<Value, Error> {
        match verb {
            "start" | "serve" => {
                let options = WorkerOptions::new(call.text("id")?, call.u32("capacity")?);
                let mut options =
                    WorkerOptions { abilities: call.strings("abilities")?, ..options };
                let handlers = if verb == "serve" { call.strings("handlers")? } else { Vec::new() };
                // A worker that declares no handler already receives the unnamed jobs.
                if handlers != [""] {
                    options = options.with_functions(handlers.iter().map(String::as_str));
                }
                let worker = Worker::start(&self.session, &call.text("root")?, options).await?;
                Ok(self.register_worker(ticket, WorkerKind::Plain(worker)))
            }
            "serve_app" => {
                let app = app(&mut call)?;
                let builder = app.worker().id(call.text("id")?).capacity(call.u32("capacity")?);
                let worker = builder.start(&self.session).await?;
                Ok(self.register_worker(ticket, WorkerKind::App(worker)))
            }
            "stop" => {
                let recipe = call.handle()?;
                let grace = call.milliseconds("grace_ms")?;
                let stop = self.stop_worker(recipe, Duration::from_millis(grace));
                self.services.stop::<HostedWorker>(recipe, stop).await
            }
            "drain" => {
                let recipe = call.handle()?;
                self.services.stop::<HostedWorker>(recipe, self.drain_worker(recipe)).await
            }
            "pause" | "resume" => {
                let recipe = call.handle()?;
                let worker = self.find::<HostedWorker>(recipe)?;
                // This call fails if another caller stops the worker at the same time. We can
                // ignore the error, because a stopped worker does not accept jobs.
                let _ = worker
                    .wait(recipe, async |hosted| match verb {
                        "pause" => hosted.kind.worker().pause().await,
                        _ => hosted.kind.worker().resume().await,
                    })
                    .await;
                Ok(Value::Done)
            }
            "left_work" => self.report_left_work(call).await,
            _ => Err(not_implemented(&call)),
        }
    }

    async fn report_left_work(&self, mut call: Invocation) -> Result<Value, Error> {
        let recipe = call.handle()?;
        let job = task_id(&call.text("task")?)?;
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
        self.find::<HostedWorker>(recipe)?.wait(recipe, report).await.map(Value::Bool)
    }

    fn register_worker(&self, ticket: u64, kind: WorkerKind) -> Value {
        self.services.add::<HostedWorker>(ticket);
        let limit = self.session.options().unread_event_limit;
        self.register(ticket, HostedWorker::new(kind, ticket, self.inbox.clone(), limit));
        Value::Recipe(ticket)
    }

    /// Waits until a worker has finished its jobs and has unregistered.
    async fn drain_worker(&self, recipe: u64) -> Result<Value, Error> {
        let worker = self.find::<HostedWorker>(recipe)?;
        worker.wait(recipe, async |hosted| hosted.kind.worker().drain().await).await?;
        Ok(Value::Done)
    }

    /// Stops a worker, after giving it up to `grace` to finish its jobs.
    async fn stop_worker(&self, recipe: u64, grace: Duration) -> Result<Value, Error> {
        let drain = async |hosted: &HostedWorker| match &hosted.kind {
            WorkerKind::Plain(worker) => !grace.is_zero() && drain_for(worker, grace).await,
            WorkerKind::App(app) => app.drain_within(grace).await,
        };
        if self.find::<HostedWorker>(recipe)?.wait(recipe, drain).await? {
            return Ok(Value::Done);
        }

        let returning = self.inspect_worker(recipe, |hosted| wait_for_return(hosted.kind.worker()));
        if let Some(returning) = returning {
            self.services.record_return(recipe, Box::pin(returning));
        }
        let stop = async |hosted: HostedWorker| match hosted.kind {
            WorkerKind::Plain(worker) if grace.is_zero() => worker.stop().await,
            WorkerKind::Plain(worker) => worker.stop_within(Duration::ZERO).await,
            WorkerKind::App(app) => app.stop().await,
        };
        self.stop_with(recipe, stop).await
    }

    /// Calls `inspect` on a worker without blocking. Returns `None` if it is stopping or has ended.
    fn inspect_worker<R>(
        &self,
        worker: u64,
        inspect: impl FnOnce(&HostedWorker) -> R,
    ) -> Option<R> {
        self.find::<HostedWorker>(worker).ok()?.try_inspect(inspect)
    }

    /// Returns `true` if the worker still holds the assignment of `job` with the given fencing
    /// token.
    pub(crate) fn holds_task(&self, worker: u64, job: &str, token: i64) -> bool {
        let Ok(job) = task_id(job) else { return false };
        self.inspect_worker(worker, |hosted| hosted.host.holds(&(job, token))).unwrap_or(false)
    }

    /// Returns the details of an assignment, or `None` if the worker no longer holds it.
    pub(crate) fn job_details(&self, worker: u64, job: &str, token: i64) -> Option<AttemptDetails> {
        let job = task_id(job).ok()?;
        self.inspect_worker(worker, |hosted| hosted.host.details(&(job, token)))?
    }

    /// Describes the attempt of an `Assigned` event, if the host may run it now.
    pub(crate) fn admit_job(&self, worker: u64, job: &str, token: i64) -> Option<Start> {
        let job = task_id(job).ok()?;
        self.inspect_worker(worker, |hosted| hosted.host.admit(&job, token))?
    }

    /// Starts to commit the result of a job, unless the worker has lost the job or has stopped.
    pub(crate) fn complete_job(&self, worker: u64, job: &str, token: i64, result: Bytes) {
        let Ok(job) = task_id(job) else { return };
        self.inspect_worker(worker, |hosted| hosted.host.report_detached(&(job, token), result));
    }

    /// Frees the slot of a revoked job for which the host reports no outcome.
    pub(crate) fn free_slot(&self, worker: u64, job: &str, token: i64) {
        let Ok(job) = task_id(job) else { return };
        self.inspect_worker(worker, |hosted| hosted.host.free_slot(&(job, token)));
    }

    /// Completes, fails or releases an assigned job, or reports its progress.
    pub(super) async fn run_job_report(
        &self,
        verb: &str,
        mut call: Invocation,
    ) -> Result<Value, Error> {
        let recipe = call.handle()?;
        let running = self.find::<HostedWorker>(recipe)?;
        let token = call.number("token")?;
        let job = AssignmentRef {
            job: task_id(&call.text("task")?)?,
            token: (token != 0).then_some(token),
        };
        if verb == "progress" {
            // A report waits while the client is disconnected, which must not delay a stop.
            let data = call.bytes("data")?;
            running.wait(recipe, async |hosted| hosted.host.progress(&job, &data).await).await??;
            return Ok(Value::Done);
        }
        // The worker repeats a rejected outcome until it stops.
        let outcome = outcome(verb, &mut call)?;
        running.write(recipe, async |hosted| hosted.host.finish(&job, outcome).await).await??;
        Ok(Value::Done)
    }
}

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

/// Reads how a handler ended from the arguments of the operation that reports it.
pub(super) fn outcome(verb: &str, call: &mut Invocation) -> Result<HandlerOutcome, Error> {
    let ((failure, trace), delay_ms) = match verb {
        "complete" => return Ok(HandlerOutcome::Done(call.bytes("result")?)),
        "release" => return Ok(HandlerOutcome::GivenBack),
        "settle" => match from_json::<HandlerEnding>(call.text("ending")?.as_bytes()) {
            Ok(ending) => return Ok(ending.into()),
            // The attempt must still end, or the job would keep its slot.
            Err(error) => {
                let reason = format!("cannot report how the handler ended: {error}");
                ((reason.into(), String::new()), None)
            }
        },
        "fail" => (failure(call)?, None),
        "retry" => {
            let failure = (call.text("reason")?.into(), call.text("trace")?);
            (failure, Some(call.milliseconds("delay_ms")?))
        }
        _ => return Err(not_implemented(call)),
    };
    let delay = delay_ms.map(Duration::from_millis);
    Ok(HandlerOutcome::Failed { failure, trace, error_type: None, delay })
}

/// Returns `true` for the operations of [`Recipes::run_job_report`].
pub(super) fn is_job_report(verb: &str) -> bool {
    matches!(verb, "complete" | "fail" | "retry" | "release" | "settle" | "progress")
}

/// Identifies an assignment by its job ID and, optionally, its fencing token.
struct AssignmentRef {
    job: JobId,
    token: Option<i64>,
}

impl pinfold_recipes::JobRef for AssignmentRef {
    fn job(&self) -> &JobId {
        &self.job
    }

    fn token(&self) -> Option<i64> {
        self.token
    }
}
