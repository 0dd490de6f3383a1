//! Shares a worker's job table between the worker loop and the application's calls.

use std::convert::Infallible;
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard, OnceLock};

use pinfold_system::internal::lock;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::base::events::EventQueue;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{Cause, ExclusiveSlots, JobHead, JobId};
use crate::jobs::settle::settlement::{HeldJob, Settlement};
use crate::jobs::worker::assignment::{FailedAttempt, WorkerEvent};
use crate::jobs::worker::prefetch::{Prefetch, TICK};
use crate::jobs::worker::recent_results::RecentResults;
use crate::jobs::worker::returning::Unconfirmed;
use crate::jobs::worker::settler::Settlements;
use crate::jobs::worker::table::JobTable;

/// The maximum number of limit keys in a registration, which must fit into one request.
const MAX_LINGERING_KEYS: usize = 512;
/// The maximum number of jobs in a registration.
const MAX_LINGERING_JOBS: usize = 8_192;
/// The number of ticks for which a stall is not logged. A handler may briefly block its host.
const TICKS_BEFORE_WARNING: u64 = 4;

/// The job table of a worker, and the signals that report its changes.
#[derive(Debug)]
pub(crate) struct HeldJobs {
    table: Mutex<JobTable>,
    changed: Notify,
    /// Signals that a start must be recorded, or that inputs must be read.
    pub(crate) starting: Notify,
    /// Signals that the table has begun to need [`JobTable::check_handlers`].
    watched: Notify,
    /// Signals that jobs have been interrupted.
    pub(crate) interrupted: Notify,
    /// The table's usable capacity. This also signals when the table has surplus jobs, and when
    /// its prefetch depth, its lingering handlers, its left work or its abilities change.
    pub(crate) usable: watch::Sender<u32>,
    /// Whether the application runs each suspect in a process of its own.
    pub(crate) isolates: AtomicBool,
    /// The room for jobs that need a process of their own, if the application limits it.
    pub(crate) exclusive: watch::Sender<Option<ExclusiveSlots>>,
    /// Whether the worker keeps its assignments while no server responds.
    pub(crate) outlasts_outages: AtomicBool,
    /// The failed attempts. The queue only exists once the application has asked for one.
    pub(crate) failures: OnceLock<EventQueue<FailedAttempt>>,
    pub(super) recent_results: Mutex<RecentResults>,
    pub(super) unconfirmed: Unconfirmed,
}

impl HeldJobs {
    pub(crate) fn new(capacity: u32, prefetch: Prefetch) -> HeldJobs {
        HeldJobs {
            table: Mutex::new(JobTable::new(capacity, prefetch)),
            changed: Notify::new(),
            starting: Notify::new(),
            watched: Notify::new(),
            interrupted: Notify::new(),
            usable: watch::Sender::new(capacity),
            isolates: AtomicBool::new(false),
            exclusive: watch::Sender::new(None),
            outlasts_outages: AtomicBool::new(false),
            failures: OnceLock::new(),
            recent_results: Mutex::default(),
            unconfirmed: Unconfirmed::default(),
        }
    }

    /// Makes the current jobs count as unconfirmed, even after they have left the table.
    pub(super) fn require_confirmation(&self) {
        if !self.read(JobTable::is_empty) {
            self.unconfirmed.set(true);
        }
    }

    /// Logs a warning if a stopping worker gives up any jobs.
    pub(super) fn warn_if_unconfirmed(&self, worker: &str) {
        self.require_confirmation();
        self.unconfirmed.warn(worker);
    }

    /// Tells the application about `settlement` if it is a failure.
    pub(crate) fn announce_failure(&self, held_job: &HeldJob, settlement: &Settlement) {
        if let Settlement::Failed(failure) = settlement
            && let Some(failures) = self.failures.get()
        {
            let job = held_job.job.clone();
            let attempt = held_job.head.attempt;
            let reason = failure.reason.clone();
            let trace = failure.trace.clone();
            failures.push(FailedAttempt { job, attempt, reason, trace });
        }
    }

    fn lock(&self) -> MutexGuard<'_, JobTable> {
        lock(&self.table)
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&JobTable) -> T) -> T {
        read(&self.lock())
    }

    /// Returns the limit keys that the worker's registration must list.
    pub(crate) fn lingering_keys(&self) -> Vec<String> {
        self.lock().lingering_keys().take(MAX_LINGERING_KEYS).cloned().collect()
    }

    /// Returns the jobs that the worker's registration must list.
    pub(crate) fn lingering_jobs(&self) -> Vec<CompactId> {
        self.lock().lingering_jobs().filter_map(CompactId::of).take(MAX_LINGERING_JOBS).collect()
    }

    /// Changes the table, and wakes the calls that wait for a change.
    pub(crate) fn update<T>(&self, update: impl FnOnce(&mut JobTable) -> T) -> T {
        let outcome = self.apply(update);
        self.notify_changed();
        outcome
    }

    pub(crate) fn notify_changed(&self) {
        self.changed.notify_waiters();
    }

    /// Changes the table, and signals the worker loop if the change gives it work.
    pub(crate) fn apply<T>(&self, update: impl FnOnce(&mut JobTable) -> T) -> T {
        let mut table = self.lock();
        let advertised = |table: &JobTable| {
            let lingering = (table.lingering_handlers(), table.left_work().revision());
            let abilities = table.provisions().revision();
            (table.usable_capacity(), table.prefetch_depth(), lingering, abilities)
        };
        let before = advertised(&table);
        let was_watched = table.is_watched();
        let outcome = update(&mut table);
        table.check_invariants();

        if advertised(&table) != before {
            self.usable.send_replace(table.usable_capacity());
        }
        if table.take_new_work() {
            self.starting.notify_one();
        }
        if table.is_watched() && !was_watched {
            self.watched.notify_one();
        }
        outcome
    }

    /// Interrupts jobs as [`JobTable::interrupt`] does, and reports them as revoked. Returns
    /// their number.
    pub(crate) fn interrupt(
        &self,
        events: &EventQueue<WorkerEvent>,
        reason: &str,
        settle: impl Fn(&JobHead) -> Option<Settlement>,
    ) -> usize {
        let interrupted = self.update(|table| table.interrupt(settle));
        let count = interrupted.len();
        self.report_interruption(events, reason, interrupted);
        count
    }

    /// Reports interrupted jobs as revoked, and has each settled once its handler has returned.
    pub(super) fn report_interruption(
        &self,
        events: &EventQueue<WorkerEvent>,
        reason: &str,
        interrupted: Vec<(JobId, i64)>,
    ) {
        self.interrupted.notify_one();
        for (job, token) in interrupted {
            let cause = Cause::Vanished;
            let reason = reason.to_owned();
            events.push(WorkerEvent::Revoked { task: job, token, cause, reason });
        }
    }

    /// Calls `take` after every change until it returns a value. This method is cancel safe.
    pub(crate) async fn wait_for<T>(&self, take: impl Fn(&mut JobTable) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(value) = self.apply(&take) {
                return value;
            }
            changed.await;
        }
    }

    pub(crate) async fn wait_until(&self, is_done: impl Fn(&JobTable) -> bool) {
        self.wait_for(|table| is_done(table).then_some(())).await;
    }

    /// Calls [`JobTable::check_handlers`] when it is due, for as long as the future is polled. It
    /// also passes on the results that a busy host has left in `settlements`.
    pub(super) async fn watch_handlers(&self, settlements: &Settlements) -> Infallible {
        loop {
            self.watched.notified().await;
            loop {
                let next = self.update(|table| table.check_handlers(Instant::now()));
                settlements.flush();
                let Some(next) = next else { break };
                sleep_until(next).await;
            }
        }
    }

    /// Applies the table's time limits for as long as the future is polled.
    pub(crate) async fn enforce_time_limits(&self, worker: &str) -> Infallible {
        let mut stalled_ticks = 0;
        loop {
            self.wait_until(|table| !table.is_idle()).await;
            sleep(TICK).await;
            for job in self.update(|table| table.tick(Instant::now())) {
                tracing::warn!(
                    task = %job,
                    worker,
                    "the handler of a revoked job is still running and occupies a slot"
                );
            }
            for (_, job) in self.update(|table| table.left_work_mut().expire(Instant::now())) {
                tracing::warn!(
                    task = %job,
                    worker,
                    "work that a stopped handler has left still runs; no longer waiting for it"
                );
            }
            stalled_ticks = if self.read(JobTable::is_stalled) { stalled_ticks + 1 } else { 0 };
            if stalled_ticks == TICKS_BEFORE_WARNING {
                tracing::warn!(
                    worker,
                    "the application does not start its jobs; they have returned to the queue"
                );
            }
            if !self.read(JobTable::surplus).is_empty() {
                self.usable.send_modify(|_| {});
            }
        }
    }
}
