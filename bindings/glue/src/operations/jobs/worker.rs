//! Operations on a worker, which processes the jobs that a master assigns.

pub(crate) mod host;

use std::time::Duration;

use pinfold_recipes::internal::testing::{Agenda, MemoryQueue};
use pinfold_recipes::internal::{HandlerOutcome, drain_for, wait_for_return};
use pinfold_recipes::{Failure, JobId, Worker, WorkerOptions};

use super::claim::{PROGRESS, REASON, RESULT, RETRYABLE, TOKEN, TRACE, failure};
use crate::api::{Default, Kind, Operation, arg, opt};
use crate::invocation::Invocation;
use crate::operations::{Entry, HANDLE, JOB_ID, ROOT};
use crate::running::{HostedWorker, Ordering, Recipes, WorkerKind};
use crate::{Error, Value};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "worker_start",
        doc: "Registers a worker.{events: The returned {handle} {emits} an `assigned` event for \
              each job that the worker receives.} If a live worker has the same ID, the call waits \
              until that worker is gone.",
        args: &[
            ROOT,
            arg(
                "id",
                Kind::Text,
                "The ID of this worker, which must be unique among live workers. If empty, a \
                 unique ID is generated.",
            ),
            opt(
                "capacity",
                Kind::U32,
                Default::Number(1),
                "The maximum number of jobs that the worker processes at the same time.",
            ),
            opt(
                "abilities",
                Kind::TextList,
                Default::Empty,
                "The abilities of this worker, which are matched against each job's `needs`. An \
                 entry such as `resize()` declares a handler for jobs named `resize`. A worker \
                 with named handlers receives unnamed jobs only if it also lists `()`.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, call| recipes.start_worker(call, &[]).await)
    .needs_listener(),
    Operation {
        name: "worker_complete",
        doc: "Commits the result of an assigned job. A job's result is committed at most once. If \
              the result is rejected while the worker still owns the job, the attempt fails with \
              the rejection as its reason.",
        args: &[HANDLE, JOB_ID, RESULT, TOKEN],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let outcome = HandlerOutcome::Done(call.bytes("result")?);
        recipes.finish_job(call, outcome).await
    })
    .in_memory(|queue, agenda, mut call| {
        let outcome = HandlerOutcome::Done(call.bytes("result")?);
        finish_in_memory(queue, agenda, call, outcome)
    })
    .without_method(),
    Operation {
        name: "worker_fail",
        doc: "Reports that an assigned job failed. The job is retried until it runs out of \
              attempts.{events: The worker's {handle} also {emits} a `task_failed` event.}",
        args: &[HANDLE, JOB_ID, REASON, TOKEN, RETRYABLE, TRACE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let (failure, trace) = failure(&mut call)?;
        recipes.finish_job(call, failed(failure, trace, None)).await
    })
    .without_method(),
    Operation {
        name: "worker_retry",
        doc: "Reports that an assigned job failed, and sets the delay before its next attempt. The \
              attempt counts, so the job becomes a dead letter if it was the last one.{events: The \
              worker's {handle} also {emits} a `task_failed` event.}",
        args: &[
            HANDLE,
            JOB_ID,
            arg(
                "delay_ms",
                Kind::I64,
                "The delay before the next attempt, in milliseconds. It replaces the job's \
                 backoff.",
            ),
            REASON,
            TRACE,
            TOKEN,
        ],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let delay = Duration::from_millis(call.milliseconds("delay_ms")?);
        let outcome = failed(call.text("reason")?.into(), call.text("trace")?, Some(delay));
        recipes.finish_job(call, outcome).await
    })
    .without_method(),
    Operation {
        name: "worker_release",
        doc: "Returns an assigned job to the queue for other workers, without counting the \
              attempt.",
        args: &[HANDLE, JOB_ID, TOKEN],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, call| {
        recipes.finish_job(call, HandlerOutcome::GivenBack).await
    })
    .without_method(),
    Operation {
        name: "worker_progress",
        doc: "Reports progress on an assigned job. The report also counts as a heartbeat. Frequent \
              reports are coalesced, and only the newest one is written.",
        args: &[HANDLE, JOB_ID, PROGRESS, TOKEN],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .runs(Ordering::Inline, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let running = recipes.find::<HostedWorker>(recipe)?;
        let job = AssignmentRef::of(&mut call)?;
        let data = call.bytes("data")?;
        // A report waits while the client is disconnected, which must not delay a stop.
        running.wait(recipe, async |hosted| hosted.host.progress(&job, &data).await).await??;
        Ok(Value::Done)
    })
    .in_memory(|queue, _, mut call| {
        queue.report(&call.job_id()?, call.number("token")?, call.bytes("data")?);
        Ok(Value::Done)
    })
    .without_method(),
    Operation {
        name: "worker_pause",
        doc: "Stops accepting new jobs until the worker is resumed. The worker continues its \
              current jobs. The pause is visible to the master once the call completes, but a job \
              that was being assigned at that moment may still arrive.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let worker = recipes.find::<HostedWorker>(recipe)?;
        // This fails if another caller stops the worker, which then accepts no jobs anyway.
        let _ = worker.wait(recipe, async |hosted| hosted.kind.worker().pause().await).await;
        Ok(Value::Done)
    }),
    Operation {
        name: "worker_resume",
        doc: "Resumes accepting new jobs.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let worker = recipes.find::<HostedWorker>(recipe)?;
        // This fails if another caller stops the worker, which then accepts no jobs anyway.
        let _ = worker.wait(recipe, async |hosted| hosted.kind.worker().resume().await).await;
        Ok(Value::Done)
    }),
    Operation {
        name: "worker_drain",
        doc: "Stops accepting new jobs, and waits until the current jobs have finished and the \
              worker has unregistered. Do not wait for this call in a handler, because the handler \
              would wait for itself.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        recipes.services.stop::<HostedWorker>(recipe, recipes.drain_worker(recipe)).await
    })
    .drains()
    .ends_handle(),
    Operation {
        name: "worker_stop",
        doc: "Stops the worker and returns its unfinished jobs to the queue without counting their \
              attempts. A job whose only attempt has begun fails instead. Succeeds if the worker \
              has already stopped.",
        args: &[
            HANDLE,
            opt(
                "grace_ms",
                Kind::I64,
                Default::Number(0),
                "How long to wait for the current jobs to finish before stopping, in milliseconds. \
                 The worker accepts no new jobs during this time.",
            ),
        ],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let grace = Duration::from_millis(call.milliseconds("grace_ms")?);
        recipes.services.stop::<HostedWorker>(recipe, recipes.stop_worker(recipe, grace)).await
    })
    .ends_handle(),
];

impl Recipes {
    /// Starts a worker that has the handlers with these names. An empty name is the unnamed one.
    async fn start_worker(
        &self,
        mut call: Invocation,
        handlers: &[String],
    ) -> Result<Value, Error> {
        let options = WorkerOptions::new(call.text("id")?, call.u32("capacity")?);
        let mut options = WorkerOptions { abilities: call.strings("abilities")?, ..options };
        // A worker that declares no handler already receives the unnamed jobs.
        if handlers != [""] {
            options = options.with_functions(handlers.iter().map(String::as_str));
        }
        let worker = Worker::start(&self.session, &call.text("root")?, options).await?;
        Ok(self.register_worker(call.ticket, WorkerKind::Plain(worker)))
    }

    fn register_worker(&self, ticket: u64, kind: WorkerKind) -> Value {
        self.services.add::<HostedWorker>(ticket);
        let limit = self.session.options().unread_event_limit;
        self.register(ticket, HostedWorker::new(kind, ticket, self.inbox.clone(), limit))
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

    /// Completes, fails or releases an assigned job.
    async fn finish_job(
        &self,
        mut call: Invocation,
        outcome: HandlerOutcome,
    ) -> Result<Value, Error> {
        let recipe = call.handle()?;
        let running = self.find::<HostedWorker>(recipe)?;
        let job = AssignmentRef::of(&mut call)?;
        // The worker repeats a rejected outcome until it stops.
        running.write(recipe, async |hosted| hosted.host.finish(&job, outcome).await).await??;
        Ok(Value::Done)
    }
}

fn finish_in_memory(
    queue: &mut MemoryQueue,
    agenda: &mut Agenda,
    mut call: Invocation,
    outcome: HandlerOutcome,
) -> Result<Value, Error> {
    queue.finish(agenda, &call.job_id()?, call.number("token")?, outcome);
    Ok(Value::Done)
}

fn failed(failure: Failure, trace: String, delay: Option<Duration>) -> HandlerOutcome {
    HandlerOutcome::Failed { failure, trace, error_type: None, delay }
}

/// Identifies an assignment by its job ID and, optionally, its fencing token.
struct AssignmentRef {
    job: JobId,
    token: Option<i64>,
}

impl AssignmentRef {
    fn of(call: &mut Invocation) -> Result<AssignmentRef, Error> {
        let token = Some(call.number("token")?).filter(|token| *token != 0);
        Ok(AssignmentRef { job: call.job_id()?, token })
    }
}

impl pinfold_recipes::JobRef for AssignmentRef {
    fn job(&self) -> &JobId {
        &self.job
    }

    fn token(&self) -> Option<i64> {
        self.token
    }
}
