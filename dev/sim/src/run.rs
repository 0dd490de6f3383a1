//! The configuration, entry points and results of a single simulation run.

use std::fmt;
use std::time::Duration;

use clap::ValueEnum;

use crate::faults::failover::Failover;
use crate::faults::schedule::{ScheduledFault, plan};
use crate::simulation::Simulation;
use crate::{Bug, Random};

/// The number of clients in a run.
pub(crate) const CLIENTS: u64 = 4;
/// The number of spare servers, which are stopped initially and may join later.
pub(crate) const SPARES: u64 = 2;
/// The minimum length of the period in which faults are injected.
const MIN_FAULT_PERIOD_MS: u64 = 5000;
/// The time reserved at the end of a run for the clients to close their recipes.
pub(crate) const CLOSING_MS: u64 = 8000;
/// The duration of a name lookup while one of several name servers is down.
const SLOW_LOOKUP: Duration = Duration::from_secs(5);

/// A combination of a workload and the kinds of faults to inject.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// Clients read, write and watch znodes at random
    #[default]
    Requests,
    /// Clients use the recipes
    Recipes,
    /// Clients send random requests to one server that keeps crashing during writes and recovery
    Storage,
    /// Clients send random requests while servers start one at a time, lose a disk or have their
    /// member lists edited
    Lifecycle,
    /// Clients send random requests while disks are restored from a backup, wiped or replaced by an
    /// old copy
    Recovery,
    /// Clients send random requests while the files of a minority of the servers are damaged
    Damage,
    /// Clients write steadily and hold locks while disks pause, hang, slow down or are replaced
    Failover,
    /// Workers crash on certain jobs, hang, fail everything or start late
    Workers,
    /// Jobs arrive faster than a quota or the servers have room for them
    Capacity,
    /// Distant clients submit jobs with and without keys, and their replies are late or lost
    Submits,
    /// Jobs combine all options while operators repair them and masters keep changing
    Jobs,
    /// Bursts of short jobs are assigned in batches, which are rejected or arrive in parts
    Drain,
}

impl Scenario {
    /// Returns the length of the recovery period at the end of a run. No faults are injected during
    /// this period, and the system must recover within it.
    fn recovery_ms(self) -> u64 {
        match self {
            Scenario::Requests | Scenario::Storage | Scenario::Failover => 15_000,
            Scenario::Recipes | Scenario::Lifecycle | Scenario::Recovery | Scenario::Damage => {
                25_000
            }
            // Each crash delays a job by a session timeout. Most runs end much sooner.
            _ => 90_000,
        }
    }

    fn min_duration_ms(self) -> u64 {
        match self {
            // A low-priority job needs extra time, since urgent jobs keep overtaking it.
            Scenario::Recipes => 40_000,
            // A dead client's session must have time to become overdue.
            Scenario::Failover => 60_000,
            Scenario::Workers | Scenario::Drain => 2 * MIN_FAULT_PERIOD_MS + self.recovery_ms(),
            Scenario::Capacity | Scenario::Submits | Scenario::Jobs => {
                4 * MIN_FAULT_PERIOD_MS + self.recovery_ms()
            }
            _ => MIN_FAULT_PERIOD_MS + self.recovery_ms(),
        }
    }
}

/// The parameters of a simulation run.
#[derive(Clone, Debug)]
pub struct RunConfig {
    /// The seed from which all random decisions are derived.
    pub seed: u64,
    /// The scenario to simulate.
    pub scenario: Scenario,
    /// The initial number of servers. With `None`, the seed chooses three or five in
    /// [`Scenario::Requests`], [`Scenario::Recipes`] and [`Scenario::Failover`], and the other
    /// scenarios have three. [`Scenario::Storage`] always starts with one.
    pub servers: Option<u64>,
    /// The virtual duration of the run, in seconds. It is raised to the scenario's minimum if
    /// needed, and extended if the seed has long sessions.
    pub seconds: u64,
    /// The bug to plant, if any.
    pub bug: Option<Bug>,
}

impl RunConfig {
    /// Returns the number of servers that the ensemble starts with.
    pub(crate) fn initial_servers(&self) -> u64 {
        match (self.scenario, self.servers) {
            (Scenario::Storage, _) => 1,
            (_, Some(servers)) => servers,
            (Scenario::Failover, None) if self.seed % 3 == 2 => 5,
            (_, None) => self.draw(1, &[3, 5]),
        }
    }

    /// Returns the timeout to which the servers raise shorter sessions, or 0 if they keep their
    /// default.
    pub(crate) fn min_session_ms(&self) -> u64 {
        self.draw(2, &[0, 0, 0, 0, 0, 0, 0, 10_000, 10_000, 30_000])
    }

    /// Returns `true` if each server has clients that stay with it and keep syncing and reading.
    pub(crate) fn has_probes(&self) -> bool {
        self.scenario == Scenario::Requests && self.draw(3, &[false, true])
    }

    /// Returns `true` if clients create children of a private znode, and advance the zxid.
    ///
    /// The runs with a planted bug have no such clients, because their tests name particular seeds.
    pub(crate) fn has_private_children(&self) -> bool {
        self.scenario == Scenario::Requests
            && self.bug.is_none()
            && self.draw(4, &[false, false, true])
    }

    /// Returns `true` if each server has its own sync time. Otherwise, syncs take no time unless a
    /// fault delays them.
    pub(crate) fn has_unequal_disks(&self) -> bool {
        match self.scenario {
            // A server that lacks a committed entry when a pause begins cannot renew its lease.
            Scenario::Failover => !matches!(Failover::of(self.seed), Failover::LongPause),
            Scenario::Requests
            | Scenario::Recipes
            | Scenario::Lifecycle
            | Scenario::Recovery
            | Scenario::Damage => self.seed % 5 >= 3,
            _ => false,
        }
    }

    /// Returns the time that each server needs to look up a host name, if it is not negligible.
    pub(crate) fn lookup_time(&self) -> Option<Duration> {
        (self.scenario == Scenario::Lifecycle && self.seed % 8 == 7).then_some(SLOW_LOOKUP)
    }

    /// Returns the seed's choice for the parameter with this number. Only the two general scenarios
    /// vary their parameters; the others use the first choice.
    fn draw<T: Copy>(&self, parameter: u64, choices: &[T]) -> T {
        match self.scenario {
            Scenario::Requests | Scenario::Recipes => {
                *Random::new(self.seed ^ (parameter << 56)).pick(choices)
            }
            _ => choices[0],
        }
    }

    pub(crate) fn end_ms(&self) -> u64 {
        self.recovery_from_ms() + self.scenario.recovery_ms() + 2 * self.min_session_ms()
    }

    /// Returns the time at which faults end and the recovery period begins.
    pub(crate) fn recovery_from_ms(&self) -> u64 {
        let duration_ms = (self.seconds * 1000).max(self.scenario.min_duration_ms());
        duration_ms - self.scenario.recovery_ms() + self.min_session_ms()
    }

    pub(crate) fn closing_ms(&self) -> u64 {
        self.end_ms() - CLOSING_MS
    }
}

/// Statistics about one or more runs that finished without a violation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The number of replies that clients received.
    pub replies: u64,
    /// The number of watch events that clients received.
    pub events: u64,
    /// The number of committed log entries.
    pub entries: u64,
    /// The number of injected faults.
    pub faults: u64,
    /// The number of times a server crashed or stopped.
    pub crashes: u64,
    /// The number of times a file was damaged or deleted.
    pub damaged_files: u64,
    /// The number of times a lock, lease, leadership, name or partition was acquired.
    pub acquired: u64,
    /// The number of finished jobs.
    pub jobs: u64,
    /// The number of submissions that were refused for lack of room.
    pub refusals: u64,
    /// The number of jobs submitted by schedules.
    pub scheduled: u64,
    /// The number of items consumed from plain, priority and locking queues.
    pub items: u64,
    /// The number of additions applied to the counter.
    pub additions: u64,
    /// The number of times a caller passed a barrier.
    pub passages: u64,
    /// A hash of all events in the run. Runs with the same seed produce the same hash.
    pub trace: u64,
}

impl Report {
    /// Adds the counts of `other` to this report. The trace hash is replaced with the hash of
    /// `other`.
    pub(crate) fn add(&mut self, other: &Report) {
        self.replies += other.replies;
        self.events += other.events;
        self.entries += other.entries;
        self.faults += other.faults;
        self.crashes += other.crashes;
        self.damaged_files += other.damaged_files;
        self.acquired += other.acquired;
        self.jobs += other.jobs;
        self.refusals += other.refusals;
        self.scheduled += other.scheduled;
        self.items += other.items;
        self.additions += other.additions;
        self.passages += other.passages;
        self.trace = other.trace;
    }
}

/// A violated invariant.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The seed that reproduces the violation.
    pub seed: u64,
    /// The virtual time of the violation, in milliseconds.
    pub at_ms: u64,
    /// A description of the violation.
    pub message: String,
    /// The trace hash at the time of the violation.
    pub trace: u64,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}, at {} ms: {}", self.seed, self.at_ms, self.message)
    }
}

/// Returns the fault schedule for `config`.
pub fn schedule(config: &RunConfig) -> Vec<ScheduledFault> {
    plan(config)
}

/// Runs the simulation with the fault schedule derived from the seed.
///
/// # Errors
///
/// Returns the first violation that occurs.
pub fn run(config: &RunConfig) -> Result<Report, Violation> {
    run_with(config, &schedule(config))
}

/// Runs the simulation with the given faults, which are typically a subset of the seed's schedule.
///
/// # Errors
///
/// Returns the first violation that occurs.
pub fn run_with(config: &RunConfig, schedule: &[ScheduledFault]) -> Result<Report, Violation> {
    let mut simulation = Simulation::new(config, schedule.to_vec());
    let result = simulation.run();
    let (at_ms, totals) = (simulation.now_ms(), simulation.recorder().totals());
    let trace = totals.trace;
    result.map_err(|message| Violation { seed: config.seed, at_ms, message, trace })?;
    Ok(simulation.recorder().with(|checks| Report {
        replies: totals.replies,
        events: totals.events,
        entries: checks.consensus.len() as u64,
        faults: schedule.len() as u64,
        crashes: simulation.crashes(),
        damaged_files: simulation.damaged_files,
        acquired: checks.recipes.exclusion.acquired,
        jobs: checks.recipes.task_queue.finished()
            + checks.recipes.submits.finished()
            + checks.recipes.jobs.finished(),
        refusals: checks.recipes.task_queue.refusals,
        scheduled: checks.recipes.schedules.submitted,
        items: checks.recipes.items.consumed(),
        additions: checks.recipes.additions.len(),
        passages: checks.recipes.barriers.passages,
        trace,
    }))
}
