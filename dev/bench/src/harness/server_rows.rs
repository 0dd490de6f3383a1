//! Measures the rows that compare servers.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use clap::ValueEnum;
use pinfold_bench::{Burst, Measurement, Workload, journal};
use xtask::step;

use super::Harness;
use super::cluster::{Cluster, Kind};
use super::comparison::Series;
use super::rows::{Method, Row};
use super::target::Baseline;

const WARMUP_SECONDS: f64 = 0.5;
/// How long ZooKeeper runs a row's workload before the first round, so that the JVM compiles it.
const JVM_WARMUP_SECONDS: f64 = 15.0;
/// The requests per second of the `steady` workload. This rate leaves the CPUs mostly idle.
const STEADY_RATE: &str = "20000";
/// The `snapCount` of the rows that measure latency during snapshots.
const SNAP_COUNT: u64 = 20_000;
const NO_SNAPSHOTS: &str = "snapCount=1000000000\n";
// The durations of the runs with a disturbance. Each run must cover several snapshots, several
// bursts, or one follower catching up.
const SNAPSHOT_SECONDS: f64 = 15.0;
const BURST_SECONDS: f64 = 10.0;
const CATCH_UP_SECONDS: f64 = 5.0;
/// The duration of the baseline run, which has no bursts.
const UNDISTURBED_SECONDS: f64 = 3.0;
/// The maximum number of znodes that a row creates with `--quick`.
const QUICK_NODES: u64 = 2000;
/// The requests per second of a steady load with `--quick`, which runs an unoptimised server.
const QUICK_RATE: &str = "2000";

impl Harness<'_> {
    /// Returns Pinfold, followed by the available servers that the row compares it with.
    pub(super) fn kinds(&self, row: &Row) -> Vec<Kind> {
        let mut kinds = vec![Kind::Pinfold];
        kinds.extend(row.servers_to_compare().filter(|kind| self.programs.has(*kind)));
        kinds.dedup();
        kinds
    }

    /// Starts one cluster for each server implementation in the row. Each cluster is returned with
    /// an empty series for its measurements.
    fn start_all(&self, row: &Row, settings: &str) -> Result<Vec<(Cluster, Series)>> {
        let start = |kind| Ok((self.start(kind, row, settings)?, self.programs.series(kind)));
        self.kinds(row).into_iter().map(start).collect()
    }

    /// Returns a command that runs the load generator against the cluster's running members.
    pub(super) fn load_command(
        &self,
        cluster: &Cluster,
        row: &Row,
        workload: Workload,
        warmup: f64,
        seconds: f64,
    ) -> Command {
        let mut command = match (cluster.kind, &self.programs.etcd) {
            (Kind::Etcd, Some(etcd)) => Command::new(&etcd.load),
            _ => Command::new(self.programs.own.join("pinfold-load")),
        };
        command.arg(value_name(&workload));
        for server in cluster.members.iter().filter_map(|member| member.process.as_ref()) {
            command.args(["--servers", server.address(), "--pids", &server.id().to_string()]);
        }
        command.args([
            "--sessions",
            &row.sessions.to_string(),
            "--window",
            &row.window.to_string(),
        ]);
        command.args(["--bytes", &row.bytes.to_string(), "--nodes", &row.nodes.to_string()]);
        command.args(["--warm", &warmup.to_string(), "--seconds", &seconds.to_string()]);
        // Only the full rate causes snapshots within a quick run.
        let is_light = self.quick && !matches!(row.method, Method::Snapshots);
        command.args(["--rate", if is_light { QUICK_RATE } else { STEADY_RATE }]);
        command
    }

    /// Runs a workload on Apache ZooKeeper without measuring it. Does nothing for other servers.
    pub(super) fn warm_up_jvm(
        &self,
        cluster: &Cluster,
        row: &Row,
        workload: Workload,
    ) -> Result<()> {
        let workload = match workload {
            _ if cluster.kind != Kind::ZooKeeper => return Ok(()),
            // These workloads measure memory, which a warm-up would change.
            Workload::Idle | Workload::Fill => return Ok(()),
            // The warm-up must delete its znodes, or they would fill the heap.
            Workload::Create => Workload::Turnover,
            other => other,
        };
        let mut load = self.load_command(cluster, row, workload, 0.0, JVM_WARMUP_SECONDS);
        run_load(&mut load).map(drop).context("cannot warm up Apache ZooKeeper")
    }

    /// Creates the given number of znodes with 100 bytes of data each.
    pub(super) fn fill(&self, cluster: &Cluster, nodes: u64) -> Result<Measurement> {
        let row = Row { nodes, bytes: 100, ..Row::DEFAULT };
        run_load(&mut self.load_command(cluster, &row, Workload::Fill, 0.0, 1.0))
    }

    fn nodes(&self, row: &Row) -> u64 {
        if self.quick { row.nodes.min(QUICK_NODES) } else { row.nodes }
    }

    pub(super) fn measure_load(&self, row: &Row, workload: Workload) -> Result<Vec<Series>> {
        let sessions = if self.quick { row.sessions.min(20) } else { row.sessions };
        let row = &Row { sessions, nodes: self.nodes(row), ..*row };
        let mut systems = self.start_all(row, "")?;
        let has_sync_loop = row.baselines().any(|baseline| baseline == Baseline::SyncLoop);
        let mut sync_loop = has_sync_loop.then(|| Series::new(Baseline::SyncLoop.name()));
        systems.iter().try_for_each(|(cluster, _)| self.warm_up_jvm(cluster, row, workload))?;
        let warmup = WARMUP_SECONDS.min(self.seconds);
        for _ in 0..if row.single_round { 1 } else { self.rounds } {
            for (cluster, series) in &mut systems {
                series.run(&mut self.load_command(cluster, row, workload, warmup, self.seconds))?;
            }
            if let Some(series) = &mut sync_loop {
                let duration = Duration::from_secs_f64(self.seconds.min(1.0));
                series.rounds.push(journal::sync_loop(self.dir, row.bytes, duration)?);
            }
        }
        Ok(systems.into_iter().map(|(_, series)| series).chain(sync_loop).collect())
    }

    /// Measures the latency of one Pinfold server with frequent snapshots and without snapshots.
    pub(super) fn measure_during_snapshots(&self, row: &Row) -> Result<Vec<Series>> {
        let (snap_count, seconds) =
            if self.quick { (2000, self.seconds) } else { (SNAP_COUNT, SNAPSHOT_SECONDS) };
        let mut cluster = self.start(Kind::Pinfold, row, NO_SNAPSHOTS)?;
        self.fill(&cluster, self.nodes(row))?;
        let snapshots = cluster.members[0].dir.path().join("data/snapshots");
        let mut restart_with = |settings: &str| -> Result<Command> {
            cluster.members[0].kill();
            cluster.members[0].configure(settings)?;
            cluster.members[0].launch()?;
            cluster.wait_until_serving()?;
            Ok(self.load_command(&cluster, row, Workload::Steady, WARMUP_SECONDS, seconds))
        };
        let mut disturbed = Series::new(Kind::Pinfold.name());
        let mut undisturbed = Series::new(Baseline::Undisturbed.name());
        for _ in 0..self.rounds {
            let mut load = restart_with(&format!("snapCount={snap_count}\n"))?;
            disturbed.run(load.arg("--snapshots").arg(&snapshots))?;
            undisturbed.run(&mut restart_with(NO_SNAPSHOTS)?)?;
        }
        Ok(vec![disturbed, undisturbed])
    }

    /// Measures the latency of each server during bursts, and of Pinfold without bursts.
    pub(super) fn measure_during_bursts(&self, row: &Row, burst: Burst) -> Result<Vec<Series>> {
        let (nodes, seconds) = if self.quick { (100, 1.0) } else { (row.nodes, BURST_SECONDS) };
        let row = &Row { nodes, ..*row };
        let steady = |cluster: &Cluster, warmup, seconds| {
            self.load_command(cluster, row, Workload::Steady, warmup, seconds)
        };
        let mut systems = self.start_all(row, NO_SNAPSHOTS)?;
        let mut undisturbed = Series::new(Baseline::Undisturbed.name());
        for (cluster, _) in &systems {
            self.warm_up_jvm(cluster, row, Workload::Steady)?;
        }
        for _ in 0..self.rounds {
            for (cluster, series) in &mut systems {
                let mut load = steady(cluster, WARMUP_SECONDS, seconds);
                series.run(load.args(["--burst", &value_name(&burst)]))?;
            }
            let (pinfold, _) = &systems[0];
            undisturbed.run(&mut steady(
                pinfold,
                WARMUP_SECONDS,
                seconds.min(UNDISTURBED_SECONDS),
            ))?;
        }
        Ok(systems.into_iter().map(|(_, series)| series).chain([undisturbed]).collect())
    }

    /// Measures the latency of an ensemble while a follower is down, and while it catches up.
    pub(super) fn measure_during_catch_up(&self, row: &Row) -> Result<Vec<Series>> {
        let seconds = if self.quick { 1.0 } else { CATCH_UP_SECONDS };
        let mut disturbed = Series::new(Kind::Pinfold.name());
        let mut undisturbed = Series::new(Baseline::Undisturbed.name());
        for _ in 0..self.rounds {
            let mut cluster = self.start(Kind::Pinfold, row, "")?;
            let follower = (cluster.leader()? + 1) % row.servers;
            cluster.members[follower].kill();
            self.fill(&cluster, self.nodes(row))?;
            // Build the load command while the follower is down, so that the command omits the
            // follower's address. We run this command before and after the follower restarts, and
            // the follower receives no client requests in either run.
            let mut load =
                self.load_command(&cluster, row, Workload::Steady, WARMUP_SECONDS, seconds);
            undisturbed.run(&mut load)?;
            let run = std::thread::spawn(move || run_load(&mut load));
            std::thread::sleep(Duration::from_secs_f64(WARMUP_SECONDS));
            cluster.members[follower].launch()?;
            disturbed.rounds.push(run.join().map_err(|_| anyhow!("the load thread panicked"))??);
            cluster.wait_until_serving()?;
        }
        Ok(vec![disturbed, undisturbed])
    }

    /// Measures the time from the start of a server process to its first reply.
    pub(super) fn measure_start(&self, row: &Row) -> Result<Vec<Series>> {
        let mut systems = self.start_all(row, "")?;
        for (cluster, _) in &mut systems {
            if row.nodes > 0 {
                self.fill(cluster, self.nodes(row))?;
            }
            cluster.members[0].kill();
        }
        for _ in 0..self.rounds {
            for (cluster, series) in &mut systems {
                let started = Instant::now();
                cluster.members[0].launch()?;
                cluster.wait_until_serving()?;
                series.push_duration(started.elapsed());
                cluster.members[0].kill();
            }
        }
        Ok(systems.into_iter().map(|(_, series)| series).collect())
    }
}

impl Series {
    /// Runs the load generator and adds its result as a new round.
    fn run(&mut self, load: &mut Command) -> Result<()> {
        self.rounds.push(run_load(load).with_context(|| self.system.clone())?);
        Ok(())
    }
}

/// Runs a program that prints [`Measurement`] as JSON, and returns the parsed output.
pub(super) fn run_load(command: &mut Command) -> Result<Measurement> {
    let output = step::output(command)?;
    let measured: Measurement =
        serde_json::from_str(&output).context("invalid load generator output")?;
    ensure!(measured.operations > 0, "the load generator completed no operations");
    Ok(measured)
}

/// Returns the name of an enum value on the load generator's command line.
fn value_name(value: &impl ValueEnum) -> String {
    value.to_possible_value().expect("no value is hidden").get_name().to_owned()
}
