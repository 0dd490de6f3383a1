//! The background task of a worker.
//!
//! On each session, the loop registers the worker and follows its assignments through a watch. When
//! the session is lost, it revokes all jobs and registers again.

mod assignments;
mod capacity;
mod outage;
mod starts;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::future::{join, join_all};
use pinfold_client::ErrorCode::{BadVersion, NoNode, NotEmpty};
use pinfold_client::ErrorKind::{Closed, Protocol};
use pinfold_client::{Client, Error, MultiOp, SessionState};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::base::bulk::{self, window};
use crate::base::events::EventQueue;
use crate::base::guard::{wait_for_removal, wait_for_session_lapse};
use crate::base::payload::decode;
use crate::base::registration::Registration;
use crate::base::retry::{Backoff, retry_on_disconnect, retry_until_room};
use crate::base::session::{
    ErrorClass, classify, has_ended, next_session, session_ended_error, wait_for_connection,
    wait_for_stop,
};
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::jobs::layout::Layout;
use crate::jobs::model::return_reason::ReturnReason;
use crate::jobs::record::{Cause, JobHead, JobId, WorkerHead};
use crate::jobs::settle::settlement::{HeldJob, Settlement};
use crate::jobs::worker::assignment::{WorkerEvent, WorkerOptions};
use crate::jobs::worker::definitions::WorkerDefinitions;
use crate::jobs::worker::held_jobs::HeldJobs;
use crate::jobs::worker::pause_marker;
use crate::jobs::worker::settler::Settlements;
use crate::jobs::worker::slots::AssignmentKey;
use crate::jobs::worker::table::JobTable;

/// The interval between two checks for a master. Workers and masters can start in any order, so the
/// master may need a moment.
const MASTER_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// The maximum number of jobs that a stopping worker returns concurrently.
const MAX_RETURNS_IN_FLIGHT: usize = 128;

/// Registers a worker, as soon as there is room for it. Any assignment that predates the
/// registration belongs to a previous worker.
pub(crate) async fn register(
    client: &Client,
    layout: &Layout,
    id: &str,
    head: &WorkerHead,
) -> Result<Registration, Error> {
    retry_until_room("register the worker", || try_register(client, layout, id, head)).await
}

async fn try_register(
    client: &Client,
    layout: &Layout,
    id: &str,
    head: &WorkerHead,
) -> Result<Registration, Error> {
    let pause_marker = layout.paused_worker(id);
    let marker = retry_on_disconnect(client, || async {
        layout.prepare(client).await?;
        let creator = layout.creator(client).await?;
        // The read follows the write, so it sees a pause that was set through another server.
        let marker = async { client.exists(&pause_marker).await };
        let (prepared, marker) =
            join(creator.ensure_znodes(client, &[layout.assignments(id)]), marker).await;
        prepared.and(marker)
    });
    let capacity = if marker.await?.is_some() { 0 } else { head.capacity };
    let head = WorkerHead { capacity, ..head.clone() };
    let creator = retry_on_disconnect(client, || layout.creator(client)).await?;
    creator.register(client, &layout.worker(id), &head).await
}

pub(crate) struct WorkerLoop {
    pub(crate) layout: Layout,
    pub(crate) options: WorkerOptions,
    pub(crate) definitions: Arc<WorkerDefinitions>,
    pub(crate) events: Arc<EventQueue<WorkerEvent>>,
    pub(crate) held_jobs: Arc<HeldJobs>,
    pub(super) settlements: Settlements,
    pub(crate) client: Client,
    /// Publishes the client of the current session. If a session ends during a settlement, the
    /// worker uses the next client to check whether the settlement was applied.
    pub(crate) current_tx: watch::Sender<Client>,
    pub(crate) demand: watch::Sender<Demand>,
    /// The latest `Demand` that has been published. It tells the master whether the worker accepts
    /// new jobs.
    pub(crate) published: watch::Sender<Demand>,
    /// Reports each registration after the first.
    pub(crate) registered_again: Arc<Notify>,
    /// Whether the worker has a generated ID and is paused. See `pause_marker`.
    pub(crate) owns_pause_marker: AtomicBool,
    /// Whether the worker's process is a master candidate too, as that of an App is.
    pub(crate) has_own_master: bool,
}

/// The settings that determine whether the worker asks the master for new jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Demand {
    /// A counter that increases with every change.
    pub(crate) number: u64,
    pub(crate) intake: Intake,
}

impl Default for Demand {
    fn default() -> Demand {
        Demand { number: 0, intake: Intake::Open }
    }
}

impl Demand {
    fn accepts_jobs(self) -> bool {
        self.intake == Intake::Open
    }

    /// Makes the worker accept no more jobs, and end once it holds none.
    pub(crate) fn leave(&mut self) {
        self.number += 1;
        self.intake = Intake::Leaving;
    }
}

/// Whether a worker accepts new jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Intake {
    /// The worker accepts jobs up to its capacity.
    Open,
    /// The worker accepts no jobs until it is resumed.
    Paused,
    /// The worker is shutting down and never accepts jobs again.
    Leaving,
}

impl WorkerLoop {
    /// Starts the loop's task. If an `async fn` spawned it, each crate that awaits that function
    /// would compile the loop again.
    pub(crate) fn spawn(
        self,
        registration: Registration,
        stopped: watch::Receiver<bool>,
    ) -> JoinHandle<Result<(), Error>> {
        tokio::spawn(self.run(registration, stopped))
    }

    async fn run(
        mut self,
        registration: Registration,
        stopped: watch::Receiver<bool>,
    ) -> Result<(), Error> {
        let held_jobs = Arc::clone(&self.held_jobs);
        let id = self.options.id.clone();
        let settlements = self.settlements.clone();
        let (layout, demand) = (self.layout.clone(), self.demand.clone());
        let mut refusal = None;
        // A worker that can no longer keep its outcomes private drains, and then fails.
        let drain_if_refused = async {
            let error = layout.wait_for_refusal().await;
            tracing::error!(%error, worker = id, "the ACL has changed; stopping the worker");
            refusal = Some(error);
            demand.send_modify(Demand::leave);
            std::future::pending::<Infallible>().await
        };
        let outcome = tokio::select! {
            biased;
            outcome = self.run_sessions(registration, stopped.clone()) => outcome,
            never = drain_if_refused => match never {},
            never = held_jobs.enforce_time_limits(&id) => match never {},
            never = held_jobs.watch_handlers(&settlements) => match never {},
        };

        if *stopped.borrow() || self.is_leaving() {
            held_jobs.warn_if_unconfirmed(&id);
        }
        if *self.owns_pause_marker.get_mut() {
            let path = self.layout.paused_worker(&id);
            let remove = || pause_marker::remove(&self.client, &path);
            // If this fails, the marker is deleted when the session ends.
            drop(self.finish_shutdown(retry_on_disconnect(&self.client, remove)).await);
        }

        self.events.close();
        match refusal.map_or(outcome, Err) {
            Err(error) if error.kind() == Closed => Ok(()),
            outcome => outcome,
        }
    }

    fn is_leaving(&self) -> bool {
        self.demand.borrow().intake == Intake::Leaving
    }

    async fn run_sessions(
        &mut self,
        mut registration: Registration,
        mut stopped: watch::Receiver<bool>,
    ) -> Result<(), Error> {
        loop {
            let own = registration.path().to_owned();
            let czxid = registration.czxid();
            let (reason, failed) = tokio::select! {
                biased;
                () = wait_for_stop(&mut stopped) => break self.shut_down(&mut registration).await,
                reason = self.wait_for_session_loss() => (reason, None),
                () = wait_for_removal(&self.client, &own, czxid) => {
                    (format!("{own} was removed"), None)
                }
                error = self.follow_assignments(czxid) => (error.to_string(), Some(error)),
                () = self.publish_demand(&registration) => {
                    break self.shut_down(&mut registration).await;
                }
                never = self.warn_if_no_master(), if !self.has_own_master => match never {},
                never = self.settle_interrupted() => match never {},
                never = self.layout.renew_acl(&self.client) => match never {},
            };

            if self.is_leaving() {
                self.held_jobs.warn_if_unconfirmed(&self.options.id);
            }
            self.revoke_all(&reason);
            if let Some(error) = failed.filter(|error| classify(error) == ErrorClass::Rejected) {
                break Err(error);
            }
            // A draining worker that holds no jobs has no reason to register again.
            if self.is_leaving() && self.held_jobs.read(JobTable::is_empty) {
                break self.finish_shutdown(registration.remove()).await;
            }

            let renewed = tokio::select! {
                biased;
                () = wait_for_stop(&mut stopped) => {
                    break self.finish_shutdown(registration.remove()).await;
                }
                renewed = self.reregister(&mut registration) => renewed,
            };
            match renewed {
                Ok(next) => registration = next,
                Err(error) => break Err(error),
            }
            self.events.push(WorkerEvent::SessionRenewed);
            self.registered_again.notify_one();
        }
    }

    /// Logs a warning each time the queue has been without a master in two checks in a row. A watch
    /// would wake every worker whenever a candidate joins or leaves.
    async fn warn_if_no_master(&self) -> Infallible {
        let client = &self.client;
        let parent = self.layout.master();
        let mut failed_checks = 0_u64;
        while let Ok(stat) = retry_on_disconnect(client, || client.exists(&parent)).await {
            if stat.is_some_and(|stat| stat.num_children > 0) {
                failed_checks = 0;
            } else if *self.held_jobs.usable.borrow() > 0 {
                // A worker that accepts no jobs, for example while it stops, needs no master.
                failed_checks += 1;
                if failed_checks == 2 {
                    let worker = &self.options.id;
                    let root = self.layout.root();
                    let effect = "this worker receives no jobs";
                    tracing::warn!(worker, root, "no master is running; {effect}");
                }
            }
            sleep(MASTER_CHECK_INTERVAL).await;
        }
        std::future::pending().await
    }

    /// Revokes all jobs, except those that are being settled. The worker must revoke its jobs
    /// before the master is able to reassign them.
    fn revoke_all(&self, reason: &str) {
        for job in self.held_jobs.read(JobTable::open_jobs) {
            if let Some(token) = self.held_jobs.update(|table| table.remove(&job)) {
                let cause = Cause::Vanished;
                let reason = reason.to_owned();
                self.events.push(WorkerEvent::Revoked { task: job, token, cause, reason });
            }
        }
        self.events.push(WorkerEvent::SessionLost);
    }

    /// Registers the worker again, on a new session if the old one has expired.
    ///
    /// If the old session is still alive, the old registration is deleted first, so that the master
    /// reclaims its jobs.
    async fn reregister(&mut self, old: &mut Registration) -> Result<Registration, Error> {
        let is_paused = *self.owns_pause_marker.get_mut();
        let old_client = self.client.clone();
        let accepts = self.published.borrow().accepts_jobs() && !is_paused;
        let capacity = if accepts { *self.held_jobs.usable.borrow() } else { 0 };
        let id = &self.options.id;

        let mut backoff = Backoff::with_max_delay(Duration::from_millis(100));
        loop {
            let attempt = async {
                wait_for_connection(&self.client).await?;
                old.remove().await?;
                // A hold may have ended during the wait.
                let head = self.head(capacity);
                let registration = register(&self.client, &self.layout, id, &head).await?;
                // The name was free, so the old session has ended and has taken its marker along.
                if is_paused && self.client != old_client {
                    pause_marker::restore(&self.client, &self.layout, id).await?;
                }
                Ok(registration)
            };
            match attempt.await {
                Err(error) if classify(&error) == ErrorClass::Rejected => return Err(error),
                Ok(registration) => return Ok(registration),
                Err(_) => {}
            }

            match self.client.state() {
                SessionState::Expired => {
                    let next = next_session(&self.client).await?;
                    self.client = next.clone();
                    self.current_tx.send_replace(next);
                }
                // The client was closed or authentication failed, so a new session would not help.
                state if has_ended(state) => return Err(session_ended_error(state)),
                _ => backoff.wait().await,
            }
        }
    }

    /// Shuts the worker down gracefully. This method waits for the settlements in progress, returns
    /// all other jobs to the queue, and then unregisters the worker. A job whose only attempt has
    /// begun fails instead.
    async fn shut_down(&self, registration: &mut Registration) -> Result<(), Error> {
        self.held_jobs.require_confirmation();
        let shutdown = async {
            let settlements = self.held_jobs.update(JobTable::remove_for_stop);
            self.held_jobs.wait_until(|table| !table.is_settling()).await;

            let mut backoff = Backoff::new();
            loop {
                match self.return_jobs(registration, &settlements).await {
                    Ok(true) => return Ok(()),
                    Ok(false) => backoff.wait().await,
                    Err(error) => backoff.retry_on_disconnect(&self.client, error).await?,
                }
            }
        };
        self.finish_shutdown(shutdown).await
    }

    /// Runs the final step of a shutdown. Losing the session counts as success, because that also
    /// unregisters the worker.
    async fn finish_shutdown(
        &self,
        last: impl Future<Output = Result<(), Error>>,
    ) -> Result<(), Error> {
        tokio::select! {
            outcome = last => match outcome {
                Err(error) if classify(&error) == ErrorClass::Rejected => Err(error),
                _ => Ok(()),
            },
            _ = wait_for_session_lapse(&self.client) => Ok(()),
        }
    }

    /// Returns one job to the queue, unless `settlements` decides otherwise. Returns `false` if its
    /// assignment is invalid or older than the zxid `registered`, in which case the master must
    /// reclaim it.
    async fn return_job(
        &self,
        job: &JobId,
        registered: i64,
        settlements: &BTreeMap<AssignmentKey, Settlement>,
    ) -> Result<bool, Error> {
        let id = &self.options.id;
        let read = bulk::get(&self.client, &self.layout.assignment(id, job));
        let Some((data, stat)) = none_if_unreadable(read.await)? else { return Ok(true) };
        match decode::<JobHead>(&data) {
            Ok(record) if stat.czxid > registered => {
                let mut held_job = HeldJob::new(&self.layout, id, job, record, &stat);
                held_job.return_reason = Some(ReturnReason::Stopping);
                let settlement = settlements.get(&(stat.czxid, job.clone()));
                held_job.settle(&self.client, settlement.unwrap_or(&Settlement::Returned)).await?;
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    /// Returns all assigned jobs to the queue and unregisters the worker. Returns `false` if
    /// another job was assigned in the meantime.
    ///
    /// The capacity is set to 0 first, so that the master does not assign the returned jobs to
    /// this worker again.
    async fn return_jobs(
        &self,
        registration: &mut Registration,
        settlements: &BTreeMap<AssignmentKey, Settlement>,
    ) -> Result<bool, Error> {
        let worker = self.layout.worker(&self.options.id);
        let parent = self.layout.assignments(&self.options.id);
        let Some(version) = self.write_capacity(registration, 0).await? else {
            registration.mark_removed();
            return Ok(true);
        };

        let names = none_if_missing(self.client.get_children(&parent).await)?.unwrap_or_default().0;
        let mut has_foreign = names.iter().any(|name| JobId::parse(name).is_none());
        let jobs: Vec<JobId> = names.iter().filter_map(|name| JobId::parse(name)).collect();
        let since = registration.czxid();
        for jobs in jobs.chunks(window(&self.client, MAX_RETURNS_IN_FLIGHT)) {
            let returns = jobs.iter().map(|job| self.return_job(job, since, settlements));
            for is_own in join_all(returns).await {
                has_foreign |= !is_own?;
            }
        }
        self.held_jobs.unconfirmed.set(false);
        if has_foreign {
            registration.remove().await?;
            return Ok(true);
        }

        // If the master has assigned another job, this multi fails. The worker then stays
        // registered and can return that job to the queue.
        let both = vec![
            MultiOp::Delete { path: worker, version },
            MultiOp::Delete { path: parent, version: -1 },
        ];
        match self.client.multi(both).await {
            Err(error) if matches!(error.kind(), Protocol(NotEmpty | BadVersion)) => Ok(false),
            Err(error) if error.is(NoNode) => {
                registration.remove().await?;
                Ok(true)
            }
            outcome => {
                outcome?;
                registration.mark_removed();
                Ok(true)
            }
        }
    }
}
