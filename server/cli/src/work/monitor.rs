//! The supervisor's metrics and readiness, which `--http` serves. They outlast a restart of the
//! pool.

mod http;
mod outboxes;
mod tasks;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use pinfold_recipes::internal::outbox::OutboxStats;
use pinfold_server::exposition::{Exposition, Family};
use pinfold_system::internal::lock;
use pinfold_system::private_memory;
use rustix::process::Pid;
use tokio::time::Instant;

use self::outboxes::OutboxMetrics;
use self::tasks::TaskMetrics;
use super::memory::process_tree;
use super::pool::PoolUsage;
use crate::commands::Failure;

/// How long a worker stays ready without a child that has loaded the application. A replacement
/// usually loads sooner.
const REPLACEMENT_TIME: Duration = Duration::from_secs(10);

const READY: Family = Family("pinfold_worker_ready", "Whether the worker can take jobs.");
const SLOTS: Family = Family("pinfold_worker_slots", "Jobs that the worker can run at once.");
const BUSY: Family = Family("pinfold_worker_busy_slots", "Jobs that are running.");
const CHILDREN: Family = Family("pinfold_worker_children", "Child processes.");
const RESTARTS: Family =
    Family("pinfold_worker_child_restarts_total", "Children that ended during work, by reason.");
const MEMORY: Family =
    Family("pinfold_worker_children_memory_bytes", "Memory of all children and their descendants.");
const LARGEST: Family = Family(
    "pinfold_worker_largest_child_memory_bytes",
    "Most memory of a child and its descendants.",
);
const RESIDENT: Family = Family("process_resident_memory_bytes", "Memory of the supervisor.");
const CPU: Family = Family("process_cpu_seconds_total", "CPU time of the supervisor.");

/// A handle to the metrics. Without `--http`, it records nothing.
#[derive(Clone, Default)]
pub(super) struct Monitor(Option<Arc<Mutex<Observations>>>);

/// The state of a pool and its connection.
#[derive(Default)]
pub(super) struct WorkerStatus {
    pub(super) usage: PoolUsage,
    pub(super) is_connected: bool,
    /// The guard of each child.
    pub(super) guards: Vec<Pid>,
}

#[derive(Default)]
struct Observations {
    status: WorkerStatus,
    /// The last time at which a child had loaded the application.
    loaded_at: Option<Instant>,
    tasks: TaskMetrics,
    outboxes: OutboxMetrics,
    restarts: BTreeMap<&'static str, u64>,
}

impl Monitor {
    /// Serves the metrics and the probes on `address` until the runtime ends.
    pub(super) async fn start(address: Option<&str>) -> Result<Monitor, Failure> {
        let Some(address) = address else { return Ok(Monitor::default()) };
        let restarts = ["crashed", "killed", "retired"].map(|reason| (reason, 0)).into();
        let observations = Observations { restarts, ..Observations::default() };
        let monitor = Monitor(Some(Arc::new(Mutex::new(observations))));
        match http::listen(address, monitor.clone()).await {
            Ok(()) => Ok(monitor),
            Err(error) => {
                Err(Failure::System(format!("cannot listen on --http {address}: {error}")))
            }
        }
    }

    fn lock(&self) -> Option<MutexGuard<'_, Observations>> {
        Some(lock(self.0.as_ref()?))
    }

    /// Replaces the status. `status` is only called if it is needed.
    pub(super) fn publish(&self, status: impl FnOnce() -> WorkerStatus) {
        let Some(mut observations) = self.lock() else { return };
        observations.status = status();
        if observations.status.usage.has_loaded_child {
            observations.loaded_at = Some(Instant::now());
        }
    }

    /// Exports zeros for the application's tasks, so that their first failure is an increase.
    pub(super) fn declare_tasks(&self, names: &[&String]) {
        if let Some(mut observations) = self.lock() {
            observations.tasks.declare(names);
        }
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    pub(super) fn declare_outboxes(&self, root: &str, tables: &[String]) {
        if let Some(mut observations) = self.lock() {
            observations.outboxes = OutboxMetrics::new(root, tables);
        }
    }

    /// Replaces the counts of the outbox at this position. `None` means that counting has failed.
    pub(super) fn record_outbox(&self, outbox: usize, stats: Option<OutboxStats>) {
        if let Some(mut observations) = self.lock() {
            observations.outboxes.record(outbox, stats);
        }
    }

    pub(super) fn record_receipts(&self, reach: Option<Duration>) {
        if let Some(mut observations) = self.lock() {
            observations.outboxes.receipt_reach = reach;
        }
    }

    pub(super) fn record_start(&self, task: &str, waited: Duration) {
        if let Some(mut observations) = self.lock() {
            observations.tasks.record_start(task, waited);
        }
    }

    pub(super) fn record_outcome(&self, task: &str, outcome: &'static str, ran: Duration) {
        if let Some(mut observations) = self.lock() {
            observations.tasks.record_outcome(task, outcome, ran);
        }
    }

    pub(super) fn record_restart(&self, reason: &'static str) {
        if let Some(mut observations) = self.lock() {
            *observations.restarts.entry(reason).or_default() += 1;
        }
    }
}

impl Observations {
    /// Returns the reason why the worker cannot take jobs, if there is one.
    fn check_ready(&self) -> Result<(), &'static str> {
        if self.status.usage.is_ending {
            Err("the worker is stopping or restarting")
        } else if self.loaded_at.is_none_or(|at| at.elapsed() > REPLACEMENT_TIME) {
            Err("no process has loaded the application")
        } else if !self.status.is_connected {
            Err("the worker is not connected to a server")
        } else {
            Ok(())
        }
    }

    fn export(&self) -> String {
        let mut exposition = Exposition::default();
        let status = &self.status;
        exposition.gauge(READY, &[], u8::from(self.check_ready().is_ok()));
        exposition.gauge(SLOTS, &[], status.usage.slots);
        exposition.gauge(BUSY, &[], status.usage.busy);
        exposition.gauge(CHILDREN, &[], status.guards.len());
        for (reason, count) in &self.restarts {
            exposition.counter(RESTARTS, &[("reason", reason)], count);
        }
        let memory =
            |guard: &Pid| process_tree(*guard).into_iter().filter_map(private_memory).sum();
        let sizes: Vec<u64> = status.guards.iter().map(memory).collect();
        exposition.gauge(MEMORY, &[], sizes.iter().sum::<u64>());
        exposition.gauge(LARGEST, &[], sizes.iter().max().unwrap_or(&0));
        if let Some(usage) = pinfold_system::usage() {
            exposition.gauge(RESIDENT, &[], usage.resident_bytes);
            exposition.counter(CPU, &[], usage.cpu_time.as_secs_f64());
        }
        self.tasks.export(&mut exposition);
        self.outboxes.export(&mut exposition);
        exposition.into_text()
    }
}
