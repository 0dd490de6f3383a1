//! Runs a worker's jobs with a handler, and isolates the worker from handler failures and panics.

use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};

use crate::jobs::settle::job_log;
use crate::jobs::settle::settlement::Failure;
use crate::jobs::worker::assignment::{Assignment, WorkerEvent};
use crate::jobs::worker::host::HostHandle;
use crate::jobs::worker::worker::Worker;

/// An asynchronous function that runs jobs. It may be called for several jobs concurrently.
///
/// This trait is implemented for closures that take an [`Assignment`] and return a future.
pub trait Handler: Send + Sync + 'static {
    /// Runs a job and returns its result, or the reason why the attempt failed.
    ///
    /// If the worker loses the job, the future is dropped at its next `.await`.
    fn handle(&self, job: Assignment) -> impl Future<Output = Result<Bytes, Failure>> + Send;
}

impl<H, F> Handler for H
where
    H: Fn(Assignment) -> F + Send + Sync + 'static,
    F: Future<Output = Result<Bytes, Failure>> + Send,
{
    fn handle(&self, job: Assignment) -> impl Future<Output = Result<Bytes, Failure>> + Send {
        self(job)
    }
}

/// The slot of an assignment, which is freed on drop.
struct TakenSlot<'a> {
    host: &'a HostHandle,
    assignment: Assignment,
}

impl Drop for TakenSlot<'_> {
    fn drop(&mut self) {
        self.host.free_slot(&self.assignment);
    }
}

/// The slot of a running handler, and the handle that aborts it.
struct RunningJob<'a> {
    slot: TakenSlot<'a>,
    abort: AbortHandle,
}

impl Worker {
    /// Runs `handler` for every assigned job and commits the outcome. Returns when the worker has
    /// stopped.
    ///
    /// Each call to the handler runs in its own Tokio task. If the handler panics or
    /// [`Worker::complete`] rejects its result, the attempt fails with that reason and the worker
    /// continues.
    ///
    /// At most `capacity` handlers run at once. The handler of a revoked job is aborted, and
    /// counts until it has reached its next `.await`.
    ///
    /// This method consumes the events of [`Worker::next`]. Dropping the future aborts the running
    /// handlers, but their jobs stay assigned until the worker is stopped.
    ///
    /// ```no_run
    /// # async fn doc(client: pinfold_client::Client) -> Result<(), pinfold_client::Error> {
    /// use pinfold_recipes::{Assignment, Worker, WorkerOptions};
    ///
    /// let worker = Worker::start(&client, "/app", WorkerOptions::new("w1", 4)).await?;
    /// worker.serve(async |job: Assignment| Ok(job.payload.to_ascii_uppercase().into())).await;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn serve(&self, handler: impl Handler) {
        let host = &**self.host();
        let handler = Arc::new(handler);
        let mut handlers = JoinSet::new();
        let mut running = HashMap::<Id, RunningJob<'_>>::new();
        let mut starts = FuturesUnordered::new();
        let mut reports = FuturesUnordered::new();

        loop {
            tokio::select! {
                event = host.next_offer() => match event {
                    None => return,
                    Some(WorkerEvent::Assigned(assignment)) => {
                        let started = host.begin(&assignment);
                        let slot = TakenSlot { host, assignment };
                        starts.push(async move { started.await.ok().map(|()| slot) });
                    }
                    Some(WorkerEvent::Revoked { task: job, token, .. }) => {
                        for RunningJob { slot, abort } in running.values() {
                            if slot.assignment.token == token && slot.assignment.task == job {
                                abort.abort();
                            }
                        }
                    }
                    Some(_) => {}
                },
                Some(started) = starts.next() => {
                    // The job may have been revoked since its start was recorded.
                    let Some(slot) = started else { continue };
                    let Some(job) = host.resolved(&slot.assignment) else { continue };
                    job_log::started(&job.task, host.worker_id(), "its handler is being called");
                    let handler = Arc::clone(&handler);
                    // Call the handler inside the spawned task, so that a panic before its first
                    // `.await` is also caught.
                    let abort = handlers.spawn(async move { handler.handle(job).await });
                    running.insert(abort.id(), RunningJob { slot, abort });
                }
                Some(ended) = handlers.join_next_with_id() => {
                    let (id, outcome) = match ended {
                        Ok((id, outcome)) => (id, outcome),
                        Err(error) => (error.id(), Err(join_failure(error))),
                    };
                    if let Some(RunningJob { slot, .. }) = running.remove(&id) {
                        reports.push(self.report(slot.assignment.clone(), outcome));
                    }
                }
                Some(_) = reports.next() => {}
            }
        }
    }
}

/// Returns the failure for a handler that panicked or was aborted.
pub(crate) fn join_failure(error: JoinError) -> Failure {
    error.try_into_panic().map_or_else(|_| "the handler was aborted".into(), panic_failure)
}

pub(crate) fn panic_failure(panic: Box<dyn Any + Send>) -> Failure {
    let text = |panic: &(dyn Any + Send)| {
        let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
        text.or_else(|| panic.downcast_ref::<String>().cloned())
    };
    Failure::from(format!("the handler panicked: {}", text(&*panic).unwrap_or_default()))
}
