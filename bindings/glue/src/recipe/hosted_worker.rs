//! A worker whose handlers run in the host, which can hang while the runtime keeps working.
//!
//! A task passes through three steps, so that a hung host is left with no started tasks:
//!
//! 1. When the worker receives an offer, we wake the host and wait for it to drain the inbox. If it
//!    does not, the worker returns the offer by itself. An ordinary assignment skips this step.
//! 2. Once the host has responded, we record the start and put an `Assigned` event into the inbox.
//! 3. Just before the host calls the handler, [`HostedWorker::admit`] checks that the task is still
//!    held. If the host takes too long to get there, we release the task and never admit it.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesOrdered, StreamExt};
use pinfold_client as core;
use pinfold_recipes::{
    AppWorker, Assignment, AttemptDetails, FailedAttempt, HostHandle, OFFER_TIMEOUT, TaskId,
    Worker, WorkerEvent,
};
use rustc_hash::FxHashMap;
use tokio::time::{Instant, sleep_until};

use super::claim::revocation_reason;
use super::lock;
use super::running::Recipe;
use crate::inbox::Inbox;
use crate::{RecipeEvent, RecipeEventKind as Kind};

/// The minimum time to wait for the delivery of the first task. A task with a tiny time limit
/// would otherwise return to the queue for ever.
const MIN_FIRST_PATIENCE: Duration = Duration::from_millis(100);

/// The handle that keeps a worker running.
pub(super) enum WorkerKind {
    Plain(Worker),
    App(AppWorker),
}

impl WorkerKind {
    pub(super) fn worker(&self) -> &Worker {
        match self {
            WorkerKind::Plain(worker) => worker,
            WorkerKind::App(app) => app.worker(),
        }
    }
}

pub(super) struct HostedWorker {
    pub(super) kind: WorkerKind,
    pub(super) host: Arc<HostHandle>,
    inbox: Arc<Inbox>,
    /// Only the task that forwards the worker's events locks this field.
    pipeline: tokio::sync::Mutex<Pipeline>,
    /// The tasks whose start has been requested but which the host has not received, by fencing
    /// token. The host is not notified when one of them is revoked.
    undelivered: Mutex<FxHashMap<i64, Undelivered>>,
}

struct Undelivered {
    task: TaskId,
    /// Whether the task's `Assigned` event is in the inbox and may still be delivered.
    is_queued: bool,
    /// How long that event may stay in the inbox.
    patience: Duration,
}

/// The tasks that are on their way to the host, in the order of their assignment.
#[derive(Default)]
struct Pipeline {
    /// The offers that wait for the host to respond.
    offers: Vec<Assignment>,
    /// The value of [`Inbox::responses`] when the first of `offers` arrived.
    responses: u64,
    /// The starts that are being recorded. Each yields its task and whether the start succeeded.
    starts: FuturesOrdered<BoxFuture<'static, (Assignment, bool)>>,
    /// The time by which each queued event must be drained, and the fencing token of its task.
    deadlines: BTreeSet<(Instant, i64)>,
}

impl Recipe for HostedWorker {
    const DESCRIPTION: &'static str = "a worker";
    const IS_HOLD: bool = true;

    async fn next(&self) -> Option<RecipeEvent> {
        let pipeline = &mut *self.pipeline.lock().await;
        loop {
            let overdue =
                async { sleep_until(self.next_deadline(&mut pipeline.deadlines)?).map(Some).await };
            let event = tokio::select! {
                biased;
                Some((task, is_started)) = pipeline.starts.next() => {
                    self.on_start(task, is_started, pipeline)
                }
                failed = self.host.next_failure() => Some(failure_event(failed)),
                event = self.host.next_offer() => self.on_event(event?, pipeline),
                () = self.inbox.probe_until_response(pipeline.responses),
                    if !pipeline.offers.is_empty() =>
                {
                    for offer in std::mem::take(&mut pipeline.offers) {
                        self.begin(offer, pipeline);
                    }
                    None
                }
                Some(()) = overdue => {
                    pipeline.deadlines.pop_first().inspect(|(_, token)| self.retract(*token));
                    None
                }
            };
            if event.is_some() {
                return event;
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
        // No handler has run for these tasks, so they must not use an attempt.
        let tokens: Vec<i64> = lock(&self.undelivered).keys().copied().collect();
        tokens.into_iter().for_each(|token| self.retract(token));
        match self.kind {
            WorkerKind::Plain(worker) => worker.abandon().await,
            WorkerKind::App(app) => app.abandon().await,
        }
    }
}

impl HostedWorker {
    pub(super) fn new(kind: WorkerKind, inbox: Arc<Inbox>) -> HostedWorker {
        let (pipeline, undelivered) = Default::default();
        HostedWorker { host: Arc::clone(kind.worker().host()), kind, inbox, pipeline, undelivered }
    }

    /// Returns the details of the task of an `Assigned` event, if the host may run it now. The
    /// task's slot then stays taken until the host reports an outcome or frees the slot.
    pub(super) fn admit(&self, token: i64) -> Option<AttemptDetails> {
        let mut undelivered = lock(&self.undelivered);
        let held = (undelivered.get(&token).filter(|entry| entry.is_queued)?.task.clone(), token);
        // A task that is refused stays in the table, until its revocation or deadline removes it.
        let details = self.host.holds(&held).then(|| self.host.details(&held))??;
        undelivered.remove(&token);
        Some(details)
    }

    fn on_event(&self, event: WorkerEvent, pipeline: &mut Pipeline) -> Option<RecipeEvent> {
        match event {
            WorkerEvent::Assigned(offer) => {
                if pipeline.offers.is_empty() {
                    if self.host.may_run_first(&offer) {
                        self.begin(offer, pipeline);
                        return None;
                    }
                    pipeline.responses = self.inbox.responses();
                }
                pipeline.offers.push(offer);
                None
            }
            WorkerEvent::Revoked { task, token, cause, reason } => {
                if lock(&self.undelivered).remove(&token).is_some() {
                    self.host.free_slot(&(task, token));
                    return None;
                }
                let reason = revocation_reason(cause, &reason);
                Some(RecipeEvent { token, reason, ..RecipeEvent::task(Kind::Revoked, task) })
            }
            WorkerEvent::SessionLost => Some(RecipeEvent::of(Kind::SessionLost)),
            WorkerEvent::SessionRenewed => Some(RecipeEvent::of(Kind::SessionRenewed)),
        }
    }

    /// Requests the start of an offer. The worker records consecutive starts in one write.
    fn begin(&self, offer: Assignment, pipeline: &mut Pipeline) {
        let shortened = self.host.delivery_timeout(&offer);
        let mut undelivered = lock(&self.undelivered);
        // If the host blocks, the task must be released before its time limit expires. The first
        // task waits longer, so that a host that is merely slow still receives some tasks.
        let patience = match undelivered.is_empty() {
            true => (2 * shortened).clamp(MIN_FIRST_PATIENCE, OFFER_TIMEOUT),
            false => shortened,
        };
        let entry = Undelivered { task: offer.task.clone(), is_queued: false, patience };
        undelivered.insert(offer.token, entry);
        drop(undelivered);
        let start = self.host.begin(&offer);
        pipeline.starts.push_back(start.map(|started| (offer, started.is_ok())).boxed());
    }

    /// Returns the `Assigned` event for a task, unless its start failed or it has been revoked.
    fn on_start(
        &self,
        assignment: Assignment,
        is_started: bool,
        pipeline: &mut Pipeline,
    ) -> Option<RecipeEvent> {
        if is_started
            && matches!(self.kind, WorkerKind::App(_))
            && self.host.must_wait(&assignment.task)
        {
            self.retract(assignment.token);
            return None;
        }
        // If the worker has lost the task, `admit` refuses its event.
        let assignment = self.host.resolved(&assignment).unwrap_or(assignment);
        let Assignment { task, payload, attempt, token, name } = assignment;
        let mut undelivered = lock(&self.undelivered);
        if !is_started {
            undelivered.remove(&token);
            return None;
        }
        let entry = undelivered.get_mut(&token)?;
        entry.is_queued = true;
        pipeline.deadlines.insert((Instant::now() + entry.patience, token));
        let (worker, event) =
            (self.host.worker_id().to_owned(), RecipeEvent::task(Kind::Assigned, task));
        Some(RecipeEvent { worker, payload, attempt, token, item: name, ..event })
    }

    /// Discards the deadlines of delivered tasks, and returns the earliest remaining one.
    fn next_deadline(&self, deadlines: &mut BTreeSet<(Instant, i64)>) -> Option<Instant> {
        let undelivered = lock(&self.undelivered);
        while deadlines.first().is_some_and(|(_, token)| !undelivered.contains_key(token)) {
            deadlines.pop_first();
        }
        deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Returns a task to the queue without using an attempt, unless the host has received it.
    fn retract(&self, token: i64) {
        let mut undelivered = lock(&self.undelivered);
        let Some(entry) = undelivered.get_mut(&token) else { return };
        entry.is_queued = false;
        // The first poll starts the release, which then continues in the background. If the release
        // fails at once, the task is already revoked, and the entry must hide that event.
        let released = self.host.release(&(entry.task.clone(), token)).now_or_never();
        if !matches!(released, Some(Err(_))) {
            undelivered.remove(&token);
        }
    }
}

fn failure_event(failed: FailedAttempt) -> RecipeEvent {
    let FailedAttempt { task, attempt, reason, trace } = failed;
    RecipeEvent {
        attempt,
        reason,
        payload: trace.into(),
        ..RecipeEvent::task(Kind::TaskFailed, task)
    }
}
