//! Measures the rows that compare servers.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use pinfold_bench::{Measurement, Workload};
use xtask::step;

use super::Harness;
use super::cluster::{Cluster, Kind};
use super::comparison::Series;
use super::rows::Row;
use super::target::Baseline;

const WARMUP_SECONDS: f64 = 0.5;
/// How long ZooKeeper runs a row's workload before the first round, so that the JVM compiles it.
const JVM_WARMUP_SECONDS: f64 = 15.0;
/// The requests per second of the `steady` workload. This rate leaves the CPUs mostly idle.
const STEADY_RATE: &str = "20000";
const NO_SNAPSHOTS: &str = "snapCount=1000000000\n";
/// The duration of a run with bursts, which must cover several of them.
const BURST_SECONDS: f64 = 10.0;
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
    fn load_command(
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
        command.arg(workload.to_possible_value().expect("no value is hidden").get_name());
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
        command.args(["--rate", if self.quick { QUICK_RATE } else { STEADY_RATE }]);
        command
    }

    /// Runs a workload on Apache ZooKeeper without measuring it. Does nothing for other servers.
    fn warm_up_jvm(&self, cluster: &Cluster, row: &Row, workload: Workload) -> Result<()> {
        // `fill` measures memory, which a warm-up would change.
        if cluster.kind != Kind::ZooKeeper || workload == Workload::Fill {
            return Ok(());
        }
        let mut load = self.load_command(cluster, row, workload, 0.0, JVM_WARMUP_SECONDS);
        run_load(&mut load).map(drop).context("cannot warm up Apache ZooKeeper")
    }

    pub(super) fn measure_load(&self, row: &Row, workload: Workload) -> Result<Vec<Series>> {
        let sessions = if self.quick { row.sessions.min(20) } else { row.sessions };
        let nodes = if self.quick { row.nodes.min(QUICK_NODES) } else { row.nodes };
        let row = &Row { sessions, nodes, ..*row };
        let mut systems = self.start_all(row, "")?;
        systems.iter().try_for_each(|(cluster, _)| self.warm_up_jvm(cluster, row, workload))?;
        let warmup = WARMUP_SECONDS.min(self.seconds);
        for _ in 0..self.rounds(row) {
            for (cluster, series) in &mut systems {
                series.run(&mut self.load_command(cluster, row, workload, warmup, self.seconds))?;
            }
        }
        Ok(systems.into_iter().map(|(_, series)| series).collect())
    }

    /// Measures the latency of each server during bursts, and of Pinfold without bursts.
    pub(super) fn measure_during_bursts(&self, row: &Row) -> Result<Vec<Series>> {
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
        for _ in 0..self.rounds(row) {
            for (cluster, series) in &mut systems {
                let mut load = steady(cluster, WARMUP_SECONDS, seconds);
                series.run(load.arg("--bursts"))?;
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
}

impl Series {
    /// Runs the load generator and adds its result as a new round.
    fn run(&mut self, load: &mut Command) -> Result<()> {
        self.rounds.push(run_load(load).with_context(|| self.system.clone())?);
        Ok(())
    }
}

/// Runs a program that prints [`Measurement`] as JSON, and returns the parsed output.
fn run_load(command: &mut Command) -> Result<Measurement> {
    let output = step::output(command)?;
    let measured: Measurement =
        serde_json::from_str(&output).context("invalid load generator output")?;
    ensure!(measured.operations > 0, "the load generator completed no operations");
    Ok(measured)
}
