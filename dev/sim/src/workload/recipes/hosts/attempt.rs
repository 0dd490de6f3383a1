//! Takes one job from its offer to its outcome, and stops its handler as its kind of host does.
//!
//! A handler needs time to stop. A supervisor gives it the same time as `pinfold work`, and each
//! supervised handler has a process of its own.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use pinfold_recipes::internal::{AttemptTerms, HandlerOutcome, HostHandle};
use pinfold_recipes::{Assignment, Cause, JobId};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::{Application, WorkerHost};
use crate::Random;
use crate::checks::recipes::assignments::AssignmentId;
use crate::checks::recipes::handlers::{Handler, HostKind};
use crate::workload::recipes::User;

/// How long a supervised handler has to stop after a cancellation.
const CANCEL_GRACE: Duration = Duration::from_secs(3);
/// How long a supervised handler has to stop after its time limit.
const CLEANUP_TIME: Duration = Duration::from_secs(1);
/// How long a supervised handler has to stop if another worker may already have its job.
const LOST_JOB_TIME: Duration = Duration::from_millis(100);
/// The interval at which a supervisor postpones the kill of its handlers.
const TICK: Duration = Duration::from_millis(50);

/// The way in which an attempt has ended, as far as its host knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::workload::recipes) enum AttemptEnd {
    /// The start was refused after this time.
    Refused(Duration),
    /// The handler's outcome is stored.
    Settled,
    /// The handler was stopped because no server responded, or because its worker is stopping.
    Interrupted,
    /// The job has timed out, was cancelled or was lost in any other way.
    Lost,
}

/// The reason why a handler has ended.
enum Ending {
    Returned(HandlerOutcome),
    Revoked(Cause),
    /// The handler has returned this output after its job was cancelled.
    CancelledWithOutput(JobId),
    TimedOut,
    /// The handler was killed because its supervisor had not postponed that in time.
    Fenced,
}

/// Counts as a running handler until it is dropped.
pub(in crate::workload::recipes) struct RunningHandler<'a> {
    user: &'a User,
    id: AssignmentId,
}

impl<'a> RunningHandler<'a> {
    pub(in crate::workload::recipes) fn start(
        user: &'a User,
        (token, job): (i64, &JobId),
        handler: Handler,
    ) -> RunningHandler<'a> {
        let id = (token, job.to_string());
        user.check(|checks| checks.recipes.on_handler_start(&id, handler, checks.now_ms));
        RunningHandler { user, id }
    }
}

impl Drop for RunningHandler<'_> {
    fn drop(&mut self) {
        self.user.recorder.with(|checks| checks.recipes.handlers.on_return(&self.id));
    }
}

/// A job that a host has received.
pub(super) struct Attempt<A> {
    pub(super) user: User,
    pub(super) config: WorkerHost,
    pub(super) host: Arc<HostHandle>,
    pub(super) app: A,
    pub(super) offer: Assignment,
}

impl<A: Application> Attempt<A> {
    /// Runs the job. `revoked` receives the cause of its revocation.
    pub(super) async fn run(self, revoked: oneshot::Receiver<Cause>, mut random: Random) {
        let Attempt { host, app, offer, .. } = &self;
        if !app.accept(offer, &mut random).await {
            return host.free_slot(offer);
        }
        let asked = Instant::now();
        if !self.begin().await {
            return app.on_end(offer, AttemptEnd::Refused(asked.elapsed()));
        }
        // The process may have been paused since the start was recorded.
        let must_wait = || self.config.kind == HostKind::InProcess && host.must_wait(&offer.task);
        let held = host.resolved(offer).zip(host.terms(offer));
        let Some((job, terms)) = held.filter(|_| host.holds(offer) && !must_wait()) else {
            let is_released = host.release(offer).await.is_ok();
            let refused = AttemptEnd::Refused(Duration::ZERO);
            return app.on_end(offer, if is_released { refused } else { AttemptEnd::Lost });
        };
        let ending = self.run_handler(&job, terms, revoked, &mut random).await;
        self.settle(ending).await;
    }

    /// Starts the attempt, and returns `false` if the worker has lost the job.
    async fn begin(&self) -> bool {
        let Attempt { host, config, offer, .. } = self;
        if config.uses_handover {
            return host.admit(&offer.task, offer.token).is_some();
        }
        if config.kind == HostKind::Supervised && host.dispatch(offer) {
            host.confirm_call(offer);
            return true;
        }
        host.begin(offer).await.is_ok()
    }

    async fn settle(&self, ending: Ending) {
        let Attempt { user, host, app, offer, .. } = self;
        match ending {
            Ending::Returned(outcome) => {
                if matches!(outcome, HandlerOutcome::GivenBack | HandlerOutcome::Forwarded(_)) {
                    let job = offer.task.as_str();
                    user.recorder.with(|checks| checks.recipes.handlers.on_given_back(job));
                }
                let is_stored = host.finish_patiently(offer, outcome).await.is_ok();
                app.on_end(offer, if is_stored { AttemptEnd::Settled } else { AttemptEnd::Lost });
            }
            Ending::Revoked(cause) => {
                let is_interrupted = cause == Cause::Vanished && self.is_app();
                let end = if is_interrupted { AttemptEnd::Interrupted } else { AttemptEnd::Lost };
                app.on_end(offer, end);
                host.free_slot(offer);
            }
            Ending::CancelledWithOutput(output) => {
                app.on_end(offer, AttemptEnd::Lost);
                drop(host.finish(offer, HandlerOutcome::StoppedWithOutput(output)).await);
            }
            // These calls only fail if the job was revoked meanwhile.
            Ending::TimedOut => {
                app.on_end(offer, AttemptEnd::Lost);
                drop(host.time_out(offer, "not done within the time limit".to_owned()).await);
            }
            Ending::Fenced => {
                app.on_end(offer, AttemptEnd::Interrupted);
                drop(host.settle_stopped(offer, "no server responded in time").await);
            }
        }
    }

    fn is_app(&self) -> bool {
        self.config.kind != HostKind::Plain
    }

    fn is_supervised(&self) -> bool {
        self.config.kind == HostKind::Supervised
    }

    /// Runs the handler until it has returned or has been killed.
    async fn run_handler(
        &self,
        job: &Assignment,
        terms: AttemptTerms,
        revoked: oneshot::Receiver<Cause>,
        random: &mut Random,
    ) -> Ending {
        let Attempt { user, config: WorkerHost { kind, capacity, .. }, host, app, .. } = self;
        let outlasts_outages = self.is_app() && terms.may_run_through_outage;
        let is_fenced = self.is_supervised() && !outlasts_outages;
        let kill_at_ms = is_fenced.then(|| self.run_time_ms(host.handler_deadline()));
        let (kind, capacity) = (*kind, *capacity);
        let handler = Handler { host: user.host.id, kind, capacity, outlasts_outages, kill_at_ms };
        let running = RunningHandler::start(user, (job.token, &job.task), handler);
        let longest_cleanup_ms = *random.pick(&[50, 1_000, 1_000, 4_000]);
        let cleanup = Duration::from_millis(random.below(longest_cleanup_ms));
        let work = async {
            let mut handler = pin!(app.handle(job, random));
            let (ending, kill_at) = tokio::select! {
                biased;
                stop = self.wait_for_stop(terms, revoked) => stop,
                outcome = &mut handler => return Ending::Returned(outcome),
            };
            let mut output = None;
            let stopped = async {
                if app.ignores_stop(job) {
                    output = handler.await.output().cloned();
                } else {
                    sleep(cleanup).await;
                }
            };
            if !self.is_supervised() {
                stopped.await;
            } else if timeout_at(kill_at, stopped).await.is_err()
                && matches!(ending, Ending::TimedOut)
            {
                host.suspect(job);
            }
            match (ending, output) {
                (Ending::Revoked(Cause::Cancelled), Some(output)) if self.is_app() => {
                    Ending::CancelledWithOutput(output)
                }
                (ending, _) => ending,
            }
        };
        tokio::select! {
            biased;
            () = self.wait_for_fence(&running.id), if is_fenced => Ending::Fenced,
            ending = work => ending,
        }
    }

    /// Waits until the handler must stop. Returns why, and when a supervisor kills it.
    async fn wait_for_stop(
        &self,
        terms: AttemptTerms,
        revoked: oneshot::Receiver<Cause>,
    ) -> (Ending, Instant) {
        let time_limit = terms.time_limit.filter(|_| self.is_supervised());
        let overdue_at = time_limit.map(|limit| Instant::now() + limit);
        let overdue = async {
            match overdue_at {
                Some(at) => sleep_until(at).await,
                None => pending().await,
            }
        };
        let cause = tokio::select! {
            biased;
            Ok(cause) = revoked => cause,
            () = overdue => return (Ending::TimedOut, Instant::now() + CLEANUP_TIME),
        };
        let now = Instant::now();
        let kill_at = match cause {
            Cause::Cancelled => now + CANCEL_GRACE,
            Cause::Deadline => now + CLEANUP_TIME,
            _ if terms.may_run_through_outage => now + CANCEL_GRACE,
            _ if self.host.is_in_outage() => self.host.handler_deadline(),
            _ => now + LOST_JOB_TIME,
        };
        // A cancellation does not extend the time limit.
        let latest = overdue_at.map_or(kill_at, |at| at.max(now) + CLEANUP_TIME);
        (Ending::Revoked(cause), kill_at.min(latest))
    }

    /// Keeps postponing the kill of a handler, and returns once its time has passed.
    ///
    /// `pinfold work` leaves that kill to a guard process, so it also happens while the supervisor
    /// is frozen. The checks therefore learn the time in advance.
    async fn wait_for_fence(&self, id: &AssignmentId) {
        loop {
            let deadline = self.host.handler_deadline();
            let kill_at_ms = self.run_time_ms(deadline);
            self.user.recorder.with(|checks| checks.recipes.handlers.postpone_kill(id, kill_at_ms));
            sleep_until(deadline.min(Instant::now() + TICK)).await;
            if Instant::now() >= deadline {
                return;
            }
        }
    }

    /// Converts an instant of this process to milliseconds since the start of the run.
    fn run_time_ms(&self, at: Instant) -> u64 {
        self.user.now_ms() + at.saturating_duration_since(Instant::now()).as_millis() as u64
    }
}
