//! A worker whose handlers run in the host, which can hang while the runtime keeps working.
//!
//! Each job that may run becomes an `Assigned` event in the inbox, and the host admits it just
//! before it calls the handler. The worker takes back the jobs that are not admitted in time.
//! Before the worker records a start, we wake the host and wait for it to drain the inbox.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::OptionFuture;
use pinfold_client as core;
use pinfold_recipes::internal::{AppWorker, FailedAttempt, Handover, HostHandle, Start};
use pinfold_recipes::{Assignment, AttemptDetails, Cause, Worker, WorkerEvent};

use super::Recipes;
use super::recipe::Recipe;
use crate::inbox::Inbox;
use crate::invocation::job_id;
use crate::{RecipeEvent, RecipeEventKind as Kind};

/// The handle that keeps a worker running.
pub(crate) enum WorkerKind {
    Plain(Worker),
    App(AppWorker),
}

impl WorkerKind {
    pub(crate) fn worker(&self) -> &Worker {
        match self {
            WorkerKind::Plain(worker) => worker,
            WorkerKind::App(app) => app.worker(),
        }
    }
}

pub(crate) struct HostedWorker {
    pub(crate) kind: WorkerKind,
    pub(crate) host: Arc<HostHandle>,
    /// The handle by which the binding knows the worker.
    handle: u64,
    inbox: Arc<Inbox>,
    unread_event_limit: usize,
    /// The value of [`Inbox::responses`] when the worker asked for a probe, until it is answered.
    /// Only the task that forwards the worker's events locks this field.
    probe: tokio::sync::Mutex<Option<u64>>,
}

impl Recipe for HostedWorker {
    const DESCRIPTION: &'static str = "a worker";
    const IS_HOLD: bool = true;

    /// The worker repeats a rejected outcome until it stops.
    fn is_write_bounded(&self) -> bool {
        false
    }

    /// Jobs come in batches, so this method queues their events itself, and returns the others.
    async fn next(&self) -> Option<RecipeEvent> {
        let mut probe = self.probe.lock().await;
        loop {
            let response =
                OptionFuture::from(probe.map(|seen| self.inbox.probe_until_response(seen)));
            tokio::select! {
                biased;
                failed = self.host.next_failure() => return Some(failure_event(failed)),
                next = self.host.next_handover() => match next? {
                    Handover::Probe => *probe = Some(self.inbox.responses()),
                    Handover::Jobs(jobs) => self.hand_over(jobs).await,
                    Handover::Event(event) => return Some(self.convert(event)),
                },
                Some(()) = response => {
                    *probe = None;
                    self.host.confirm_responsive();
                }
            }
        }
    }

    async fn end(self) -> Result<(), core::Error> {
        match self.kind {
            WorkerKind::Plain(worker) => worker.stop().await,
            WorkerKind::App(app) => app.stop().await,
        }
    }

    async fn abandon(self) -> Result<(), core::Error> {
        match self.kind {
            WorkerKind::Plain(worker) => worker.abandon().await,
            WorkerKind::App(app) => app.abandon().await,
        }
    }
}

impl HostedWorker {
    pub(crate) fn new(
        kind: WorkerKind,
        handle: u64,
        inbox: Arc<Inbox>,
        unread_event_limit: usize,
    ) -> HostedWorker {
        HostedWorker {
            host: Arc::clone(kind.worker().host()),
            kind,
            handle,
            inbox,
            unread_event_limit,
            probe: Default::default(),
        }
    }

    /// Queues the events of `jobs` with one wake-up, and waits until the inbox has room for more.
    async fn hand_over(&self, mut jobs: Vec<Assignment>) {
        if matches!(self.kind, WorkerKind::App(_)) && self.host.has_revoked_handlers() {
            jobs.retain(|job| !self.release_if_overlapping(job));
        }
        let events = jobs.into_iter().map(|job| self.convert(WorkerEvent::Assigned(job)));
        self.inbox.push_all(self.handle, events.collect());
        self.inbox.wait_for_room(self.unread_event_limit).await;
    }

    /// Releases a job whose earlier handler is still running, and returns `true`.
    fn release_if_overlapping(&self, job: &Assignment) -> bool {
        let must_wait = self.host.must_wait(&job.task);
        if must_wait {
            // The first poll starts the release, which then continues in the background.
            self.host.release(job).now_or_never();
        }
        must_wait
    }

    fn convert(&self, event: WorkerEvent) -> RecipeEvent {
        match event {
            WorkerEvent::Assigned(Assignment { task: job, payload, attempt, token, name }) => {
                let worker = self.host.worker_id().to_owned();
                let event = RecipeEvent::job(Kind::Assigned, job);
                RecipeEvent { worker, payload, attempt, token, item: name, ..event }
            }
            WorkerEvent::Revoked { task: job, token, cause, reason } => {
                let reason = revocation_reason(cause, &reason);
                RecipeEvent { token, reason, ..RecipeEvent::job(Kind::Revoked, job) }
            }
            WorkerEvent::SessionLost => RecipeEvent::of(Kind::SessionLost),
            WorkerEvent::SessionRenewed => RecipeEvent::of(Kind::SessionRenewed),
        }
    }
}

impl Recipes {
    /// Calls `inspect` on a worker without blocking. Returns `None` if it is stopping or has ended.
    pub(crate) fn inspect_worker<R>(
        &self,
        worker: u64,
        inspect: impl FnOnce(&HostedWorker) -> R,
    ) -> Option<R> {
        self.find::<HostedWorker>(worker).ok()?.try_inspect(inspect)
    }

    /// Returns `true` if the worker still holds the assignment of `job` with the given fencing
    /// token.
    pub(crate) fn holds_job(&self, worker: u64, job: &str, token: i64) -> bool {
        let Ok(job) = job_id(job) else { return false };
        self.inspect_worker(worker, |hosted| hosted.host.holds(&(job, token))).unwrap_or(false)
    }

    /// Returns the details of an assignment, or `None` if the worker no longer holds it.
    pub(crate) fn job_details(&self, worker: u64, job: &str, token: i64) -> Option<AttemptDetails> {
        let job = job_id(job).ok()?;
        self.inspect_worker(worker, |hosted| hosted.host.details(&(job, token)))?
    }

    /// Describes the attempt of an `Assigned` event, if the host may run it now.
    pub(crate) fn admit_job(&self, worker: u64, job: &str, token: i64) -> Option<Start> {
        let job = job_id(job).ok()?;
        self.inspect_worker(worker, |hosted| hosted.host.admit(&job, token))?
    }

    /// Starts to commit the result of a job, unless the worker has lost the job or has stopped.
    pub(crate) fn complete_job(&self, worker: u64, job: &str, token: i64, result: Bytes) {
        let Ok(job) = job_id(job) else { return };
        self.inspect_worker(worker, |hosted| hosted.host.report_detached(&(job, token), result));
    }

    /// Frees the slot of a revoked job for which the host reports no outcome.
    pub(crate) fn free_slot(&self, worker: u64, job: &str, token: i64) {
        let Ok(job) = job_id(job) else { return };
        self.inspect_worker(worker, |hosted| hosted.host.free_slot(&(job, token)));
    }
}

/// Formats the reason why a job was revoked.
pub(crate) fn revocation_reason(cause: Cause, reason: &str) -> String {
    let cause = cause.as_str();
    match reason {
        "" => cause.to_owned(),
        reason => format!("{cause}: {reason}"),
    }
}

fn failure_event(failed: FailedAttempt) -> RecipeEvent {
    let FailedAttempt { job, attempt, reason, trace } = failed;
    RecipeEvent {
        attempt,
        reason,
        payload: trace.into(),
        ..RecipeEvent::job(Kind::TaskFailed, job)
    }
}
