//! Runs an application's jobs on a worker in this process.

use std::collections::HashSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{BoxStream, StreamExt};
use pinfold_client::internal::last_failure;
use pinfold_client::{Client, Error, SessionState};
use tokio::sync::watch;

use super::attempt::{Attempts, Cancellation, Notice, Run};
use super::handlers::HandlerTable;
use super::{App, close};
use crate::jobs::app::host::worker::AppWorker;
use crate::jobs::settle::job_log;
use crate::jobs::worker::assignment::{Assignment, WorkerEvent};
use crate::jobs::worker::host::HostHandle;
use crate::jobs::worker::outcome::HandlerOutcome;
use crate::jobs::worker::slots::AssignmentKey;

/// The pause before another try if the session was lost during the start.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long to wait for the servers before a warning, and between checks for a new reason.
const WARNING_DELAY: Duration = Duration::from_secs(2);

/// The parts of a worker that each of its attempts needs.
struct LocalRunner {
    app: App,
    host: Arc<HostHandle>,
    functions: HandlerTable,
    attempts: Attempts<AssignmentKey>,
}

/// Cancels the remaining handlers when the worker ends or its future is dropped.
struct CancelOnDrop<'a>(&'a Attempts<AssignmentKey>);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.0.cancel_all();
    }
}

pub(super) async fn work(
    app: &App,
    functions: HandlerTable,
    concurrency: u32,
    mut stop: BoxStream<'_, ()>,
) -> Result<(), Error> {
    let client = app.0.client_builder.clone().start(None)?;
    let joined = tokio::select! {
        biased;
        _ = stop.next() => Ok(None),
        joined = join(&client, app, &functions, concurrency) => joined.map(Some),
    };
    let outcome = match joined {
        Ok(Some(worker)) => serve(worker, app, functions, stop).await,
        other => other.map(drop),
    };
    close(&client).await;
    outcome
}

/// Starts the worker, and waits for as long as the servers are unreachable.
async fn join(
    client: &Client,
    app: &App,
    functions: &HandlerTable,
    concurrency: u32,
) -> Result<AppWorker, Error> {
    let host = app.0.definition.host().tasks(functions.names());
    let start = async {
        loop {
            let builder = host.worker().capacity(concurrency).wait_for_handlers();
            match builder.start(&client.living()).await {
                Err(error) if AppWorker::is_transient(&error) => {
                    tokio::time::sleep(RETRY_DELAY).await
                }
                started => return started,
            }
        }
    };
    tokio::select! {
        biased;
        started = start => started,
        never = warn_while_connecting(client) => match never {},
    }
}

/// Warns once of each reason why the client has not reached a server yet.
///
/// The client logs those too, but a C program without a log callback only prints the recipes' log.
async fn warn_while_connecting(client: &Client) -> Infallible {
    let mut states = client.states();
    let mut logged = HashSet::new();
    let is_decided = |state: &SessionState| *state != SessionState::Connecting;
    while tokio::time::timeout(WARNING_DELAY, states.wait_for(is_decided)).await.is_err() {
        let reason = last_failure(client);
        // A reason can contain the current time, so its digits do not make it new.
        if logged.insert(reason.replace(char::is_numeric, "")) {
            let hosts = &client.options().hosts;
            tracing::warn!(hosts, reason, "the worker is waiting for a server");
        }
    }
    std::future::pending().await
}

async fn serve(
    worker: AppWorker,
    app: &App,
    functions: HandlerTable,
    mut stop: BoxStream<'_, ()>,
) -> Result<(), Error> {
    app.0.workers.add(worker.provider());
    let host = worker.worker().host().clone();
    let attempts = Attempts::default();
    let runner = Arc::new(LocalRunner { app: app.clone(), host, functions, attempts });
    let remaining = CancelOnDrop(&runner.attempts);
    let drain = async {
        stop.next().await;
        tokio::select! {
            is_drained = worker.drain_within(app.0.grace) => is_drained,
            _ = stop.next() => worker.drain_within(Duration::ZERO).await,
        }
    };
    tokio::select! {
        () = runner.dispatch() => {}
        _ = drain => {}
    }
    drop(remaining);
    let stopped = worker.stop().await;
    // The handler of a job that the worker has lost may still be running.
    runner.functions.join().await;
    stopped
}

impl LocalRunner {
    /// Starts and cancels attempts until the worker has ended.
    async fn dispatch(self: &Arc<Self>) {
        while let Some(event) = self.host.next_offer().await {
            match event {
                WorkerEvent::Assigned(offer) => {
                    let runner = self.clone();
                    let key = (offer.token, offer.task.clone());
                    let started = self.host.begin(&offer);
                    let cancellation = self.attempts.insert(key.clone());
                    tokio::spawn(async move {
                        if started.await.is_ok() {
                            runner.run(&offer, cancellation).await;
                        }
                        runner.attempts.remove(&key);
                    });
                }
                WorkerEvent::Revoked { task: job, token, .. } => {
                    if !self.attempts.cancel(&(token, job.clone())) {
                        self.host.free_slot(&(job, token));
                    }
                }
                WorkerEvent::SessionLost | WorkerEvent::SessionRenewed => {}
            }
        }
    }

    /// Runs an attempt that has been started, and settles it. A settlement only fails if the worker
    /// has lost the job or has itself failed the attempt, so its error is ignored.
    ///
    /// The rare paths are boxed, because this future is allocated and moved once per job.
    async fn run(&self, offer: &Assignment, cancellation: Arc<Cancellation>) {
        let host = &self.host;
        let may_run = |_: &_| host.holds(offer) && !host.must_wait(&offer.task);
        let held = host.resolved(offer).zip(host.start_of(offer)).filter(may_run);
        let Some((Assignment { payload, .. }, start)) = held else {
            return drop(Box::pin(host.release(offer)).await);
        };
        if !host.confirm_holds(offer) {
            return;
        }

        job_log::started(&offer.task, host.worker_id(), "the App is calling its handler");
        let (latest, mut reports) = watch::channel(String::new());
        let notify = Box::new(move |notice| match notice {
            Notice::Progress(json) => drop(latest.send_replace(json)),
            Notice::Started => {}
        });
        let store_reports = async {
            while reports.changed().await.is_ok() {
                let json = reports.borrow_and_update().clone();
                if let Err(error) = Box::pin(host.progress(offer, json.as_bytes())).await
                    && host.holds(offer)
                {
                    tracing::warn!(task = %offer.task, %error, "cannot store a handler's progress");
                }
            }
            std::future::pending().await
        };
        let app = self.app.clone();
        let run = Run { app, start, payload, cancellation, notify };
        let outcome = tokio::select! {
            biased;
            outcome = self.functions.start(run) => outcome,
            never = store_reports => never,
        };
        match outcome {
            HandlerOutcome::Done(result) => host.report_detached(offer, result),
            outcome => drop(Box::pin(host.finish(offer, outcome)).await),
        }
    }
}
