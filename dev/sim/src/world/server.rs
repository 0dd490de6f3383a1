//! A simulated server, which consists of a disk, a process and the environment that the process
//! sees.

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use pinfold_server::environment::{self, Environment, Outgoing, Stream};
use pinfold_server::{Config, ServerError};
use pinfold_state::StateMachine;
use pinfold_storage::{DataDir, FileSystem, LogOptions};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::checks::Checks;
use crate::checks::recorder::Recorder;
use crate::faults::schedule::{Fault, plan};
use crate::faults::timing::Delay;
use crate::faults::timing::SlowDisks;
use crate::run::{RunConfig, Scenario};
use crate::workload::operator::SUPER_DIGEST;
use crate::workload::recipes::capacity::Shortage;
use crate::world::EPOCH_MS;
use crate::world::actor::Actor;
use crate::world::disk::{Defect, Drift};
use crate::world::mount::Mount;
use crate::world::network::Host;
use crate::{Bug, CrashKind, Random, SimDisk};

/// Log options with small segments, so that a run crosses many segment boundaries.
const LOG: LogOptions = LogOptions { segment_bytes: 64 << 10, room_bytes: 8 << 10, must_reach: 0 };

/// The network, clock and random number generator of one server. It also forwards the events that
/// the server reports to the checks.
struct ServerWorld {
    host: Host,
    recorder: Recorder,
    random: Mutex<Random>,
    wall_ms: Arc<AtomicI64>,
    disk: SimDisk,
    crashes_at_membership: Arc<AtomicBool>,
    lookup_time: Option<Duration>,
    bug: Option<Bug>,
}

impl fmt::Debug for ServerWorld {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.host.fmt(f)
    }
}

impl ServerWorld {
    /// Adds an event reported by the server to the trace hash, and then runs `check`.
    fn check(&self, event: &[u64], check: impl FnOnce(&mut Checks) -> Result<(), String>) {
        self.recorder.trace(event);
        self.recorder.check(check);
    }

    fn leads_latest_term(&self) -> bool {
        self.recorder.with(|checks| checks.consensus.leader()) == u64::from(self.host.id)
    }

    fn below(&self, end: u64) -> u64 {
        self.random.lock().unwrap_or_else(PoisonError::into_inner).below(end)
    }
}

impl environment::World for ServerWorld {
    fn connect<'a>(&'a self, address: &'a str) -> Outgoing<'a> {
        Box::pin(async move {
            let mut socket = self.host.connect(address).await?;
            socket.disk = Some(self.disk.clone());
            Ok(Box::new(socket) as Box<dyn Stream>)
        })
    }

    fn lookup_time(&self) -> Option<Duration> {
        self.lookup_time
    }

    fn bind(&self, address: &str) -> io::Result<Box<dyn environment::VirtualListener>> {
        let mut listener = self.host.bind(address)?;
        listener.disk = Some(self.disk.clone());
        Ok(Box::new(listener))
    }

    fn wall_ms(&self) -> i64 {
        self.wall_ms.load(Ordering::Relaxed)
    }

    fn fill(&self, buffer: &mut [u8]) {
        let mut random = self.random.lock().unwrap_or_else(PoisonError::into_inner);
        buffer.fill_with(|| random.next_u64() as u8);
    }

    fn run(&self, work: Box<dyn FnOnce() + Send>) {
        let pause = Duration::from_millis(self.below(400));
        tokio::spawn(async move {
            tokio::time::sleep(pause).await;
            work();
        });
    }

    fn pipeline_runs(&self, is_running: bool) {
        self.disk.set_pipeline_running(is_running);
    }

    fn leads(&self, id: u64, term: u64) {
        self.recorder.with(|checks| checks.sessions.on_election());
        self.check(&[3, id, term], |checks| checks.consensus.on_leader(id, term));
    }

    fn recovered(&self, id: u64, uncommitted_changes: usize) {
        self.check(&[6, id], |_| {
            verify!(
                uncommitted_changes <= 1,
                "server {id} started with a membership that is {uncommitted_changes} changes old"
            )
        });
    }

    fn appended_membership(&self) {
        if self.crashes_at_membership.swap(false, Ordering::Relaxed) {
            self.disk.crash_after(1 + self.below(2));
        }
    }

    fn applied(&self, id: u64, position: (u64, u64), entry: &[u8], zxid: i64) {
        let event = [4, id, position.0, position.1, zxid as u64];
        self.check(&event, |checks| checks.on_applied(id, position, entry, zxid));
    }

    fn state(&self, id: u64, index: u64, digest: u64) {
        self.check(&[5, id, index, digest], |checks| checks.on_digest(id, index, digest));
    }

    fn is_planted(&self, fault: environment::Fault) -> bool {
        match self.bug.and_then(Bug::server_fault) {
            Some(environment::Fault::AckBeforePersist) => {
                fault == environment::Fault::AckBeforePersist && !self.leads_latest_term()
            }
            planted => planted == Some(fault),
        }
    }
}

/// Creates the disk of a new server, which contains only the `myid` file.
pub(crate) fn disk(id: u64, seed: u64, bug: Option<Bug>) -> io::Result<SimDisk> {
    let disk = SimDisk::new(seed ^ (id << 32) ^ 0xd15c);
    let dir = Path::new("/data");
    disk.create_dir_all(dir)?;
    let myid = disk.create(&dir.join("myid"))?;
    myid.write_at(format!("{id}\n").as_bytes(), 0)?;
    myid.sync()?;
    disk.sync_dir(dir)?;
    disk.set_defect(bug.and_then(Bug::disk_defect));
    Ok(disk)
}

/// Returns the contents of `zoo.cfg` for server `id`, with `servers` as the members.
fn configuration(id: u64, reconfig_enabled: bool, servers: &[u64]) -> String {
    let mut text = "tickTime=500\ndataDir=/data\nsnapCount=150\n".to_owned();
    text += &format!("clientPortAddress=n{id}\nclientPort=2181\nstandaloneEnabled=false\n");
    text +=
        &format!("pinfold.digestEvery=100\nreconfigEnabled={reconfig_enabled}\n{SUPER_DIGEST}\n");
    // A bootstrap by a majority has more ways to go wrong. The recovery scenario tests the default.
    text += "pinfold.bootstrapNeedsAllVoters=false\n";
    for other in servers {
        text += &format!("server.{other}=n{other}:2888:3888;n{other}:2181\n");
    }
    text
}

/// Returns [`LOG`], or segments of the real size if disks are very slow or slow during a failover.
/// A server would otherwise spend up to half of its time starting segments.
fn log_options(config: &RunConfig) -> LogOptions {
    let is_slow = |disks: SlowDisks| disks.sync_ms > 400 || !disks.keeps_leader();
    if config.scenario == Scenario::Failover
        || SlowDisks::of(config).is_some_and(is_slow)
        || (config.has_unequal_disks() && has_burst_under_stable_leader(config))
    {
        LogOptions { room_bytes: LOG.room_bytes, ..LogOptions::default() }
    } else {
        LOG
    }
}

/// Returns `true` if large writes arrive while the checks allow no election. Each needs a small
/// segment of its own, and the syncs of all those segments can outlast the election timeout.
fn has_burst_under_stable_leader(config: &RunConfig) -> bool {
    let mut schedule = plan(config);
    schedule.sort_by_key(|scheduled| scheduled.at_ms);
    let faults = schedule.into_iter().map(|scheduled| scheduled.fault);
    let mut harmless = faults.take_while(Fault::keeps_leader);
    harmless.any(|fault| matches!(fault, Fault::Delay(Delay::SlowLinks { .. })))
}

/// A simulated server, which may be running or stopped.
pub(crate) struct Server {
    pub(crate) id: u64,
    pub(crate) disk: SimDisk,
    drift: Option<Drift>,
    /// The time until which the disk starts no sync.
    pub(crate) disk_paused_until_ms: u64,
    pub(crate) mount: Mount,
    pub(crate) actor: Option<Actor>,
    task: Option<JoinHandle<Result<(), ServerError>>>,
    stop: Option<oneshot::Sender<()>>,
    /// The time of the next start, and the kind of crash that preceded it.
    pub(crate) next_start: Option<(u64, CrashKind)>,
    /// A crash to inject after the next start. The tuple holds the number of disk operations until
    /// the crash, and the kind of crash.
    pub(crate) crash_in_recovery: Option<(u64, CrashKind)>,
    /// A crash to inject after the next start, once the server appends a membership change.
    pub(crate) crash_at_membership: Option<CrashKind>,
    /// Whether the running process crashes once it appends a membership change.
    crashes_at_membership: Arc<AtomicBool>,
    /// Whether the pipeline may run, and the time at which its current stall ends.
    pipeline: (watch::Sender<bool>, u64),
    /// The kind of crash to simulate when the disk reaches its planned crash point.
    pub(crate) planned_crash: Option<CrashKind>,
    /// `true` once a file of this server has been damaged.
    pub(crate) has_bad_disk: bool,
    wall_ms: Arc<AtomicI64>,
    pub(crate) clock_skew_ms: i64,
    starts: u64,
    seed: u64,
    zoo_cfg: String,
    log: LogOptions,
    lookup_time: Option<Duration>,
    host: Host,
    recorder: Recorder,
    bug: Option<Bug>,
}

impl Server {
    pub(crate) fn new(id: u64, config: &RunConfig, host: Host, recorder: Recorder) -> Server {
        let RunConfig { seed, bug, .. } = *config;
        let initial_servers = config.initial_servers();
        let is_lifecycle = config.scenario == Scenario::Lifecycle;
        // The lifecycle scenario changes the membership through configuration files, not
        // `reconfig`.
        let is_recovery = config.scenario == Scenario::Recovery;
        let reconfig_enabled = if is_recovery { seed % 2 == 1 } else { !is_lifecycle };
        let listed: Vec<u64> =
            (1..=initial_servers).chain((id > initial_servers).then_some(id)).collect();
        // In the lifecycle scenario, the servers start at different times.
        let start_ms = if is_lifecycle { Random::new(seed ^ id).below(5000) } else { 0 };
        let mut zoo_cfg = configuration(id, reconfig_enabled, &listed);
        if is_recovery {
            // After a restore, the empty servers are a majority and may not reach the restored one.
            zoo_cfg += "pinfold.bootstrapNeedsAllVoters=true\n";
        }
        if config.min_session_ms() > 0 {
            let timeout_ms = config.min_session_ms();
            zoo_cfg += &format!("minSessionTimeout={timeout_ms}\nmaxSessionTimeout={timeout_ms}\n");
        }
        if config.scenario == Scenario::Failover {
            // This is the usual default. It determines when a lease counts as lost.
            zoo_cfg += "minSessionTimeout=4000\n";
            // An empty server then catches up from the log, which takes it several syncs.
            zoo_cfg += "snapCount=100000\n";
        }
        if config.scenario == Scenario::Recipes {
            zoo_cfg += "readonlymode.enabled=true\n";
        }
        if config.scenario == Scenario::Capacity {
            zoo_cfg += Shortage::of(seed).setting();
        }
        let disk = disk(id, seed, bug).expect("a new disk has no faults");
        if config.scenario == Scenario::Damage {
            // Otherwise a server that starts without its volume would take the place of a lost one.
            zoo_cfg += "pinfold.requireInitialize=true\n";
            let marker = disk.create(Path::new("/data/initialize"));
            marker.and_then(|_| disk.sync_dir(Path::new("/data"))).expect("the disk has no faults");
        }
        Server {
            id,
            disk,
            drift: config.has_unequal_disks().then(|| Drift::new(seed ^ (id << 24) ^ 0xd21f)),
            disk_paused_until_ms: 0,
            mount: Mount::default(),
            actor: None,
            task: None,
            stop: None,
            next_start: (id <= initial_servers).then_some((start_ms, CrashKind::Process)),
            crash_in_recovery: None,
            crash_at_membership: None,
            crashes_at_membership: Arc::default(),
            pipeline: (watch::Sender::new(true), 0),
            planned_crash: None,
            has_bad_disk: false,
            wall_ms: Arc::new(AtomicI64::new(EPOCH_MS)),
            clock_skew_ms: 0,
            starts: 0,
            seed,
            zoo_cfg,
            log: log_options(config),
            lookup_time: config.lookup_time(),
            host,
            recorder,
            bug,
        }
    }

    /// Sets the members listed in this server's configuration. The change applies at the next
    /// start.
    pub(crate) fn set_members(&mut self, servers: &[u64]) {
        self.zoo_cfg = configuration(self.id, false, servers);
    }

    /// Replaces the disk with one that contains only the `myid` file.
    pub(crate) fn empty_disk(&mut self) {
        self.disk = disk(self.id, self.seed ^ 1, self.bug).expect("a new disk has no faults");
    }

    /// Writes `state` to the empty disk, as `pinfold restore` would at the time `wall_ms`.
    pub(crate) fn restore(&mut self, state: &StateMachine, wall_ms: i64) {
        self.wall_ms.store(wall_ms, Ordering::Relaxed);
        let environment = self.next_environment();
        let claim = DataDir::claim(environment.fs.clone(), Path::new("/data"));
        let claim = claim.expect("a new disk has no faults");
        let restored = pinfold_server::simulation::adopt(&environment, claim, self.id, state);
        restored.expect("a new disk has no faults");
    }

    /// Returns the environment for a new process on this machine.
    fn next_environment(&mut self) -> Environment {
        self.starts += 1;
        let random = Random::new(self.seed ^ (self.id << 40) ^ (self.starts << 8));
        let world = ServerWorld {
            host: self.host.clone(),
            recorder: self.recorder.clone(),
            random: Mutex::new(random),
            wall_ms: self.wall_ms.clone(),
            disk: self.disk.clone(),
            crashes_at_membership: self.crashes_at_membership.clone(),
            lookup_time: self.lookup_time,
            bug: self.bug,
        };
        let hides_mounts = self.bug.and_then(Bug::disk_defect) == Some(Defect::HidesMounts);
        Environment::of(Arc::new(world), self.mount.view(self.disk.clone(), hides_mounts), self.log)
    }

    /// Starts the server process. `kind` describes how the previous process ended.
    pub(crate) fn start(&mut self, kind: CrashKind) -> Result<(), String> {
        self.disk.restart(kind);
        self.mount.restart().map_err(|fault| format!("server {} {fault}", self.id))?;
        self.host.network.power_restored(self.host.id);
        self.planned_crash = self.crash_at_membership.take();
        self.crashes_at_membership.store(self.planned_crash.is_some(), Ordering::Relaxed);
        self.pipeline = (watch::Sender::new(true), 0);
        if let Some((operations, kind)) = self.crash_in_recovery.take() {
            self.planned_crash = Some(kind);
            self.disk.crash_after(operations);
        }
        let environment = self.next_environment();
        let config = Config::parse(&self.zoo_cfg, "zoo.cfg");
        let config = config.map_err(|error| error.to_string())?;
        let actor = Actor::new(self.seed ^ (self.id << 48) ^ self.starts);
        let (stop, stopped) = oneshot::channel();
        let stopped = async move {
            if stopped.await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        let (stopped, may_run) = (Box::pin(stopped), self.pipeline.0.subscribe());
        let serve = pinfold_server::simulation::serve(config, environment, stopped, may_run);
        self.task = Some(actor.spawn(serve));
        (self.actor, self.stop) = (Some(actor), Some(stop));
        Ok(())
    }

    /// Runs the server for one step. Fails if the server panics. Also fails if the server exits
    /// with an error, unless a disk failure, an obstacle or damage explains the error.
    pub(crate) fn step(&mut self, now_ms: u64) -> Result<(), String> {
        self.wall_ms.store(EPOCH_MS + now_ms as i64 + self.clock_skew_ms, Ordering::Relaxed);
        self.mount.step(now_ms).map_err(|fault| format!("server {} {fault}", self.id))?;
        let Some(actor) = &mut self.actor else { return Ok(()) };
        if let Some(sync_ms) = self.drift.as_mut().and_then(|drift| drift.step(now_ms)) {
            self.disk.set_healthy_sync_ms(sync_ms);
        }
        self.disk.set_pause_ms(self.disk_paused_until_ms.saturating_sub(now_ms));
        let (may_run, stalled_until_ms) = &mut self.pipeline;
        let is_running = now_ms >= *stalled_until_ms;
        may_run.send_if_modified(|may_run| std::mem::replace(may_run, is_running) != is_running);
        let span = tracing::error_span!("server", id = self.id, now_ms);
        span.in_scope(|| actor.step(now_ms))?;
        *stalled_until_ms = (now_ms + self.disk.take_sync_delay_ms()).max(*stalled_until_ms);
        let (has_failed, is_down) = (self.disk.has_failed(), self.disk.is_down());
        let kind = self.planned_crash.filter(|_| is_down).unwrap_or(CrashKind::Process);
        if !self.task.as_ref().is_some_and(JoinHandle::is_finished) {
            // The disk has crashed, which stands for a crash of the whole machine. Stop the server
            // process even if it has not seen a disk error yet.
            if is_down {
                self.crash(kind);
            }
            return Ok(());
        }
        let Some(task) = self.task.take() else { return Ok(()) };
        let (result, was_stopped) = (actor.finish(task), self.stop.is_none());
        self.crash(kind);
        match result {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) if has_failed || self.mount.has_obstructed() => Ok(()),
            Ok(Err(error)) if was_stopped && error.to_string().contains("unfinished") => Ok(()),
            // `pinfold serve` starts the server again after such an error.
            Ok(Err(error)) if error.is_damage() && self.has_bad_disk => Ok(()),
            Ok(Err(error)) => Err(format!("server {} stopped unexpectedly: {error}", self.id)),
            Err(panic) => Err(format!("server {} panicked: {panic}", self.id)),
        }
    }

    /// Stops the pipeline until `until_ms`. The other tasks of the server keep running.
    pub(crate) fn stall(&mut self, until_ms: u64) {
        self.pipeline.1 = self.pipeline.1.max(until_ms);
    }

    /// Returns for how much longer the process is paused or its pipeline stalled, in milliseconds.
    pub(crate) fn standstill_ms(&self, now_ms: u64) -> u64 {
        let stall_ms = self.pipeline.1.saturating_sub(now_ms);
        self.actor.as_ref().map_or(0, |actor| actor.remaining_pause_ms(now_ms).max(stall_ms))
    }

    /// Cancels the crashes that wait for the next start or for a membership change.
    pub(crate) fn cancel_planned_crashes(&mut self) {
        (self.crash_in_recovery, self.crash_at_membership) = (None, None);
        self.crashes_at_membership.store(false, Ordering::Relaxed);
    }

    /// Returns `true` if the server has been started at least once.
    pub(crate) fn was_started(&self) -> bool {
        self.starts > 0
    }

    /// Returns `true` if the server process is running.
    pub(crate) fn is_up(&self) -> bool {
        self.actor.is_some()
    }

    /// Asks the server to shut down gracefully.
    pub(crate) fn stop(&mut self) {
        if let Some(stop) = self.stop.take() {
            let _ = stop.send(());
        }
    }

    /// Kills the server process immediately. Its connections are reset after a process crash, but
    /// stay half-open after a power loss.
    pub(crate) fn crash(&mut self, kind: CrashKind) {
        (self.task, self.stop) = (None, None);
        let Some(actor) = self.actor.take() else { return };
        let (network, host) = (&self.host.network, self.host.id);
        self.recorder.with(|checks| checks.sessions.on_server_lost(host));
        match kind {
            CrashKind::Process => {
                drop(actor);
                network.process_ended(host);
            }
            CrashKind::PowerLossAll | CrashKind::PowerLossSome => {
                network.power_lost(host);
                drop(actor);
            }
        }
    }
}
