//! Runs a worker in the ways that users do: under a supervisor, in an App's process, or without an
//! App. Each scenario supplies the handlers.

mod attempt;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use pinfold_client::{Client, Error, Options};
use pinfold_recipes::internal::{AppHost, HandlerOutcome, Handover, HostHandle};
use pinfold_recipes::{Assignment, Failure, Worker, WorkerEvent, WorkerOptions};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use self::attempt::Attempt;
pub(super) use self::attempt::{AttemptEnd, RunningHandler};
use super::User;
use crate::Random;
use crate::checks::recipes::handlers::HostKind;
use crate::world::phase::Phase;

/// How long running handlers may continue when a deployment replaces their worker.
const GRACE: Duration = Duration::from_millis(200);

/// Returns the outcome of a handler that has failed without an exception.
pub(super) fn failed(failure: Failure) -> HandlerOutcome {
    HandlerOutcome::Failed { failure, trace: String::new(), error_type: None, delay: None }
}

/// The handlers of a scenario.
pub(super) trait Application: Clone + Send + Sync + 'static {
    /// Receives a job before it is started. Returns `false` to leave it to the other workers.
    fn accept(&self, offer: &Assignment, random: &mut Random) -> impl Future<Output = bool> + Send;

    /// Runs the handler of a job.
    fn handle(
        &self,
        job: &Assignment,
        random: &mut Random,
    ) -> impl Future<Output = HandlerOutcome> + Send;

    /// Returns `true` if the handler runs to its end although it is asked to stop.
    fn ignores_stop(&self, job: &Assignment) -> bool;

    /// Notes how the attempt of an accepted job has ended, unless its process has ended first.
    fn on_end(&self, _job: &Assignment, _end: AttemptEnd) {}
}

/// The configuration of one worker.
#[derive(Clone, Debug)]
pub(super) struct WorkerHost {
    pub(super) kind: HostKind,
    /// Whether the worker starts the jobs and hands them over, as it does in Python and Node.
    pub(super) uses_handover: bool,
    pub(super) root: &'static str,
    pub(super) functions: &'static [&'static str],
    pub(super) id: String,
    pub(super) capacity: u32,
    /// The session timeout of an App's worker, which has a client of its own.
    pub(super) session_timeout: Duration,
    /// How long an App's master keeps results and dead letters.
    pub(super) retention: (Option<Duration>, Option<Duration>),
}

impl WorkerHost {
    /// Runs the worker until it fails or `Phase::Closing` begins. An App's worker also drains and
    /// stops once `replaced` has completed.
    pub(super) async fn run(
        &self,
        user: &User,
        app: &impl Application,
        replaced: impl Future<Output = ()>,
        random: &mut Random,
    ) -> Result<(), Error> {
        let functions = self.functions.iter().copied();
        if self.kind == HostKind::Plain {
            let options = WorkerOptions::new(&self.id, self.capacity).with_functions(functions);
            let worker = Worker::start(&user.client, self.root, options).await?;
            self.serve(user, app, worker.host(), std::future::pending(), random).await;
            return worker.stop().await;
        }
        let options = Options { session_timeout: self.session_timeout, ..user.client.renewal() };
        let client = Client::connect(options).await?;
        let definition = AppHost::new(self.root).tasks(functions);
        let definition = definition.keep_results(self.retention.0).keep_failed(self.retention.1);
        let builder = definition.worker().id(&self.id).capacity(self.capacity);
        let builder =
            if self.kind == HostKind::Supervised { builder.supervised() } else { builder };
        let mut worker = builder.start(&client).await?;
        let host = Arc::clone(worker.worker().host());
        let drained = async {
            replaced.await;
            worker.resign();
            worker.drain_within(GRACE).await;
        };
        self.serve(user, app, &host, drained, random).await;
        worker.stop().await
    }

    /// Runs the worker's jobs until it has ended or `drained` has completed. The remaining handlers
    /// then end, as they do when their process exits.
    async fn serve(
        &self,
        user: &User,
        app: &impl Application,
        host: &Arc<HostHandle>,
        drained: impl Future<Output = ()>,
        random: &mut Random,
    ) {
        let (mut attempts, mut revocations) = (JoinSet::new(), BTreeMap::new());
        let mut handed = VecDeque::new();
        let dispatch = async {
            while let Some(event) = self.next_event(host, &mut handed).await {
                match event {
                    WorkerEvent::Assigned(offer) => {
                        let (revoke, revoked) = oneshot::channel();
                        revocations.insert((offer.token, offer.task.clone()), revoke);
                        let (user, config, host) = (user.clone(), self.clone(), Arc::clone(host));
                        let attempt = Attempt { user, config, host, app: app.clone(), offer };
                        attempts.spawn(attempt.run(revoked, Random::new(random.next_u64())));
                    }
                    WorkerEvent::Revoked { task: job, token, cause, .. } => {
                        // The attempt may have ended already.
                        _ = revocations.remove(&(token, job)).map(|revoke| revoke.send(cause));
                    }
                    WorkerEvent::SessionLost | WorkerEvent::SessionRenewed => {}
                }
            }
        };
        tokio::select! {
            () = dispatch => {}
            () = drained => {}
            () = user.phase.reached(Phase::Closing) => {}
        }
        attempts.shutdown().await;
    }

    /// Returns the next event. `handed` holds the rest of the latest batch of jobs.
    async fn next_event(
        &self,
        host: &HostHandle,
        handed: &mut VecDeque<Assignment>,
    ) -> Option<WorkerEvent> {
        if !self.uses_handover {
            return host.next_offer().await;
        }
        loop {
            if let Some(job) = handed.pop_front() {
                return Some(WorkerEvent::Assigned(job));
            }
            match host.next_handover().await? {
                Handover::Jobs(jobs) => handed.extend(jobs),
                Handover::Event(event) => return Some(event),
                Handover::Probe => host.confirm_responsive(),
            }
        }
    }
}
