//! The main loop, which advances the servers, the clients and the operator in lockstep.

mod damage;
mod delays;
mod failover;
mod injection;
mod recovery;
mod slow_disks;

use std::collections::BTreeMap;

use damage::PlannedDamage;
use injection::FollowUp;
use pinfold_state::Snapshot;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::watch;

use crate::checks::recorder::Recorder;
use crate::faults::schedule::ScheduledFault;
use crate::run::{CLIENTS, CLOSING_MS, RunConfig, SPARES, Scenario};
use crate::workload::operator::{self, Reconfiguration};
use crate::workload::recipes::unreliable::{self, Script};
use crate::workload::recipes::{capacity, drain, jobs, submits};
use crate::workload::{inheritance, probes, recipes, requests};
use crate::world::actor::{Actor, STEP_MS};
use crate::world::network::{Host, HostId, Network};
use crate::world::phase::{CurrentPhase, Phase};
use crate::world::server::Server;
use crate::{CrashKind, Random};

/// The host ID of the operator's machine, which also runs the probes.
const OPERATOR: HostId = 99;
/// Client host IDs start after this value. Every client process gets a new ID.
const CLIENT_HOSTS: HostId = 100;
/// The length of the final progress check. During this period at the end of a run, the log must
/// grow and the clients must receive replies.
const PROGRESS_MS: u64 = 2000;

/// The complete state of a run, including the faults that have not been injected yet.
pub(crate) struct Simulation {
    config: RunConfig,
    /// The remaining faults in reverse order, so that the next fault is at the end.
    schedule: Vec<ScheduledFault>,
    now_ms: u64,
    random: Random,
    network: Network,
    recorder: Recorder,
    servers: Vec<Server>,
    clients: Vec<(Actor, HostId)>,
    clients_started: u64,
    operator: Actor,
    reconfigurations: UnboundedSender<Reconfiguration>,
    phase: watch::Sender<Phase>,
    /// Pending actions that end or continue a fault, ordered by due time and then by creation
    /// order.
    follow_ups: BTreeMap<(u64, u64), FollowUp>,
    follow_ups_created: u64,
    /// The planned downtime and crash kind of each server that is about to stop, keyed by server
    /// ID. Disk faults and graceful restarts add entries to this map.
    downtimes: BTreeMap<u64, (u64, CrashKind)>,
    crashes: u64,
    /// The IDs of the members according to the servers' configuration files.
    configured: Vec<u64>,
    /// The state that a restore goes back to.
    backup: Option<Snapshot>,
    /// `true` while a server recovers from a replaced disk. Scheduled faults are skipped meanwhile.
    is_suspended: bool,
    /// The next damage to each server's files, keyed by server ID.
    planned_damage: BTreeMap<u64, PlannedDamage>,
    review: delays::Review,
    /// The number of times a file was damaged or deleted.
    pub(crate) damaged_files: u64,
}

impl Simulation {
    pub(crate) fn new(config: &RunConfig, mut schedule: Vec<ScheduledFault>) -> Simulation {
        let seed = config.seed;
        let recorder = Recorder::new();
        let (reconfigurations, changes) = unbounded_channel();
        schedule.reverse();
        let mut simulation = Simulation {
            config: config.clone(),
            schedule,
            now_ms: 0,
            random: Random::new(seed ^ 0x0123_4567),
            network: Network::new(seed ^ 0x0e7, recorder.clone()),
            recorder,
            servers: Vec::new(),
            clients: Vec::new(),
            clients_started: 0,
            operator: Actor::new(seed ^ 0x0bee),
            reconfigurations,
            phase: watch::Sender::new(Phase::Busy),
            follow_ups: BTreeMap::new(),
            follow_ups_created: 0,
            downtimes: BTreeMap::new(),
            crashes: 0,
            configured: (1..=config.initial_servers()).collect(),
            backup: None,
            is_suspended: false,
            planned_damage: BTreeMap::new(),
            review: delays::Review::default(),
            damaged_files: 0,
        };
        for id in 1..=config.initial_servers() + SPARES {
            let host = Host { network: simulation.network.clone(), id: id as HostId };
            let recorder = simulation.recorder.clone();
            simulation.servers.push(Server::new(id, config, host, recorder));
        }
        for number in 0..CLIENTS {
            let client = simulation.start_client(number);
            simulation.clients.push(client);
        }
        let host = Host { network: simulation.network.clone(), id: OPERATOR };
        for server in (1..=config.initial_servers()).filter(|_| config.has_probes()) {
            simulation.operator.spawn(probes::keep_syncing(host.clone(), server));
            simulation.operator.spawn(probes::keep_reading(host.clone(), server));
        }
        for server in (1..=config.initial_servers()).filter(|_| config.has_private_children()) {
            simulation.operator.spawn(inheritance::run(host.clone(), server));
        }
        simulation.operator.spawn(operator::run(host, config.initial_servers(), changes));
        simulation
    }

    /// Returns the virtual time since the start of the run, in milliseconds.
    pub(crate) fn now_ms(&self) -> u64 {
        self.now_ms
    }

    pub(crate) fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Returns the number of times a server has crashed or stopped.
    pub(crate) fn crashes(&self) -> u64 {
        self.crashes
    }

    /// Starts a process for client `number` on a new host. If a client is killed, its replacement
    /// gets the same number.
    fn start_client(&mut self, number: u64) -> (Actor, HostId) {
        self.clients_started += 1;
        let id = CLIENT_HOSTS + self.clients_started as HostId;
        let host = Host { network: self.network.clone(), id };
        let servers: Vec<String> = self.servers.iter().map(|s| format!("n{}:2181", s.id)).collect();
        let seed = self.config.seed ^ (u64::from(id) << 20);
        let actor = Actor::new(seed);
        let (servers, phase) = (servers.join(","), CurrentPhase(self.phase.subscribe()));
        match self.config.scenario {
            Scenario::Requests
            | Scenario::Storage
            | Scenario::Lifecycle
            | Scenario::Recovery
            | Scenario::Failover
            | Scenario::Damage => actor.spawn(requests::run(servers, host, seed)),
            Scenario::Recipes => {
                let (run_seed, bug) = (self.config.seed, self.config.bug);
                actor.spawn(recipes::run(servers, host, (seed, number), (phase, run_seed), bug))
            }
            Scenario::Workers => {
                let (script, bug) = (Script::new(self.config.seed), self.config.bug);
                actor.spawn(unreliable::run(servers, host, (seed, number), (phase, script), bug))
            }
            Scenario::Capacity => {
                let (run_seed, bug) = (self.config.seed, self.config.bug);
                actor.spawn(capacity::run(servers, host, (seed, number), (phase, run_seed), bug))
            }
            Scenario::Submits => {
                let (run_seed, bug) = (self.config.seed, self.config.bug);
                actor.spawn(submits::run(servers, host, (seed, number), (phase, run_seed), bug))
            }
            Scenario::Jobs => {
                let (run_seed, bug) = (self.config.seed, self.config.bug);
                actor.spawn(jobs::run(servers, host, (seed, number), (phase, run_seed), bug))
            }
            Scenario::Drain => {
                let (run_seed, bug) = (self.config.seed, self.config.bug);
                actor.spawn(drain::run(servers, host, (seed, number), (phase, run_seed), bug))
            }
        };
        (actor, id)
    }

    /// Runs the simulation until it ends or a violation occurs.
    pub(crate) fn run(&mut self) -> Result<(), String> {
        let (mut end_ms, recovery_ms) = (self.config.end_ms(), self.config.recovery_from_ms());
        let mut progress = (0, 0);
        while self.now_ms < end_ms {
            self.now_ms += STEP_MS;
            if self.now_ms == recovery_ms {
                self.end_faults();
                self.phase.send_replace(Phase::Finishing);
            }
            if self.now_ms > recovery_ms && self.are_workers_idle() {
                end_ms = end_ms.min(self.now_ms + CLOSING_MS);
            }
            if self.now_ms == end_ms - CLOSING_MS {
                self.phase.send_replace(Phase::Closing);
            }
            if self.now_ms == end_ms - PROGRESS_MS {
                progress = self.progress();
            }
            self.recorder.with(|checks| checks.now_ms = self.now_ms);
            if self.now_ms.is_multiple_of(delays::REVIEW_MS) {
                self.review_sessions()?;
            }
            self.inject_faults();
            self.inflict_damage();
            self.network.step(self.now_ms);
            self.step_actors()?;
            self.kill_crashed_workers();
            if let Some(message) = self.recorder.take_violation() {
                return Err(message);
            }
        }
        self.check_end(progress)
    }

    /// Returns `true` if the scenario only runs jobs and all of them have finished, so that the run
    /// can end early. This is checked once per second.
    fn are_workers_idle(&self) -> bool {
        matches!(
            self.config.scenario,
            Scenario::Workers
                | Scenario::Capacity
                | Scenario::Submits
                | Scenario::Jobs
                | Scenario::Drain
        ) && self.now_ms.is_multiple_of(1000)
            && self.recorder.with(|checks| {
                checks.recipes.waiting.values().all(|count| *count == 0)
                    && checks.recipes.task_queue.check_end().is_ok()
                    && checks.recipes.submits.check_end().is_ok()
                    && checks.recipes.jobs.check_end().is_ok()
            })
    }

    /// Returns the highest applied log index and the total number of replies.
    fn progress(&self) -> (u64, u64) {
        (self.recorder.with(|checks| checks.consensus.last_index()), self.recorder.totals().replies)
    }

    /// Checks that the system has recovered by the end of the run. The argument is the result of
    /// calling `progress` shortly before the end.
    fn check_end(&self, (last, replies): (u64, u64)) -> Result<(), String> {
        let progress = self.progress();
        if progress.0 <= last || progress.1 <= replies {
            return Err("no progress was made after all faults had ended".to_owned());
        }
        self.recorder.with(|checks| {
            for server in &self.servers {
                let (id, applied) = (server.id, checks.consensus.applied_index(server.id));
                let is_member =
                    checks.model.is_member(id).unwrap_or(id <= self.config.initial_servers());
                if is_member && applied < last {
                    let state = if server.is_up() { "up" } else { "down" };
                    return Err(format!(
                        "server {id} is {state} but stuck at entry {applied} of {last}"
                    ));
                }
            }
            match self.config.scenario {
                Scenario::Requests | Scenario::Storage | Scenario::Failover => Ok(()),
                Scenario::Damage => self.check_repaired(),
                Scenario::Lifecycle | Scenario::Recovery => {
                    let members = checks.model.state().configuration().members;
                    verify!(
                        members.keys().eq(&self.configured),
                        "the configurations list servers {:?}, but the members are {:?}",
                        self.configured,
                        members.keys()
                    )
                }
                Scenario::Submits => checks.recipes.submits.check_end(),
                Scenario::Jobs => checks.recipes.jobs.check_end(),
                Scenario::Recipes => checks.recipes.check_end(self.config.closing_ms()),
                Scenario::Workers | Scenario::Capacity | Scenario::Drain => {
                    checks.recipes.task_queue.check_end()
                }
            }
        })?;
        match self.recorder.remaining_watch().filter(|_| self.config.scenario == Scenario::Recipes)
        {
            Some((path, session)) => {
                Err(format!("session {session:#x} still watches {path} after closing all recipes"))
            }
            None => Ok(()),
        }
    }

    fn step_actors(&mut self) -> Result<(), String> {
        for at in 0..self.servers.len() {
            let server = &mut self.servers[at];
            if let Some((start_ms, kind)) = server.next_start
                && start_ms <= self.now_ms
                && !server.is_up()
            {
                server.next_start = None;
                server.start(kind)?;
            }
            let was_up = server.is_up();
            server.step(self.now_ms)?;
            if was_up && !server.is_up() {
                self.restart_later(at);
            }
        }
        for (actor, _) in &mut self.clients {
            actor.step(self.now_ms)?;
        }
        self.operator.step(self.now_ms)
    }

    /// Schedules the restart of a server that stopped during its last step.
    fn restart_later(&mut self, at: usize) {
        self.crashes += 1;
        let (down_ms, kind) = match self.downtimes.remove(&self.servers[at].id) {
            Some(planned) => planned,
            None => (500 + self.random.below(2000), CrashKind::Process),
        };
        self.servers[at].next_start = Some((self.now_ms + down_ms, kind));
    }
}
