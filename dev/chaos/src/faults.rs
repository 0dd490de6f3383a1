//! `cargo x chaos faults`: injects one fault after another into an ensemble under load.
//!
//! The workload checks each reply as it arrives, and finally checks that every server has all
//! acknowledged writes. Further clients check that a lock never has two holders. The servers also
//! compare their state checksums with each other. A server that disagrees shuts down, which fails
//! the scenario.

pub(crate) mod injection;
mod locks;
mod overload;

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use fastrand::Rng;
use injection::Fault;
use locks::Contenders;

use crate::cluster::{Cluster, Config};
use crate::harness::ScenarioArgs;
use crate::workload::history::Counts;
use crate::workload::{SessionPolicy, Workload};

/// Snapshots and checksum comparisons are frequent, so that some faults interrupt them.
const SETTINGS: &str = "tickTime=2000\nsnapCount=3000\npinfold.digestEvery=200\n";

/// Inject faults into an ensemble under load and check what its clients observe
///
/// Injects one fault at a time: kills, pauses, full and one-way partitions, flapping, slow,
/// narrow and stuck links, and slow and full disks. After a violation, exits with status 1 and
/// keeps the data and logs of all servers.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Duration of the run in minutes; fractions are allowed
    #[arg(long, default_value_t = 1.0)]
    minutes: f64,
    /// Number of servers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=9))]
    nodes: u8,
    /// Number of clients, each with its own session
    #[arg(long, default_value_t = 50)]
    clients: u32,
    /// Inject only these faults [default: all]
    #[arg(long, value_delimiter = ',', value_name = "FAULT")]
    faults: Vec<Fault>,
    /// Instead of injecting faults, cap each server's memory and keep the servers full of jobs
    #[arg(long, value_name = "MIB", conflicts_with_all = ["clients", "faults"])]
    overload: Option<u64>,
    #[command(flatten)]
    scenario: ScenarioArgs,
}

#[derive(Debug, serde::Serialize)]
struct Report {
    seed: u64,
    nodes: u8,
    clients: u32,
    seconds: u64,
    #[serde(flatten)]
    counts: Counts,
    locks_acquired: u64,
    faults: BTreeMap<&'static str, u64>,
    longest_unavailability_ms: u128,
    longest_unavailability_after: String,
    violations: Vec<String>,
}

/// Runs the scenario. Fails if a client observes a violation or a server does not recover.
pub(crate) fn run(args: &Args) -> Result<()> {
    if let Some(cap_mib) = args.overload {
        return overload::run(args, cap_mib);
    }
    let program = args.scenario.server.program()?;
    let config = Config { size: args.nodes.into(), settings: SETTINGS, is_faulty: true };
    xtask::scenario::run(args.scenario.folder.as_deref(), async |dir| {
        let mut cluster = Cluster::on_loopback(&program, dir, config).await?;
        let report = run_faults(&mut cluster, args).await?;
        args.scenario.print(&report)?;
        if let Some(first) = report.violations.first() {
            bail!("{} violations, seed {}: {first}", report.violations.len(), report.seed);
        }
        Ok(())
    })
}

async fn run_faults(cluster: &mut Cluster, args: &Args) -> Result<Report> {
    let mut random = Rng::with_seed(args.scenario.seed);
    let hosts = cluster.hosts(cluster.ids());
    let mut load = Workload::start(&hosts, args.clients, SessionPolicy::Churn, &mut random).await?;
    let contenders = Contenders::start(cluster);
    let (started, duration) = (Instant::now(), Duration::from_secs_f64(args.minutes * 60.0));
    let mut faults = BTreeMap::new();
    while started.elapsed() < duration && load.history().violations.is_empty() {
        tokio::time::sleep(Duration::from_millis(random.u64(500..3000))).await;
        let fault = Fault::choose(&args.faults, &mut random);
        let (name, writes) = (fault.name_and_weight().0, load.history().counts.writes);
        eprintln!("[{}s] {name}; {writes} writes so far", started.elapsed().as_secs());
        load.history().last_fault = name.to_owned();
        fault.inject(cluster, &mut random).await?;
        cluster.wait_serving(cluster.ids()).await?;
        *faults.entry(name).or_default() += 1;
        let violations = std::mem::take(&mut contenders.record().violations);
        violations.into_iter().for_each(|violation| load.history().violation(violation));
    }
    let locks_acquired = contenders.record().acquisitions;
    drop(contenders);
    load.finish(cluster, cluster.ids()).await?;
    let mut history = load.history();
    if let Err(error) = cluster.check() {
        history.violation(error.to_string());
    }
    history.update_longest_outage();
    Ok(Report {
        seed: args.scenario.seed,
        nodes: args.nodes,
        clients: args.clients,
        seconds: started.elapsed().as_secs(),
        counts: history.counts.clone(),
        locks_acquired,
        faults,
        longest_unavailability_ms: history.longest_outage.duration.as_millis(),
        longest_unavailability_after: history.longest_outage.fault.clone(),
        violations: history.violations.clone(),
    })
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { seed, nodes, clients, seconds, counts, faults, .. } = self;
        writeln!(out, "{seconds} s, {nodes} servers, {clients} clients, seed {seed}\n{counts}")?;
        writeln!(out, "locks acquired: {}", self.locks_acquired)?;
        let kinds: Vec<_> =
            faults.iter().map(|(name, count)| format!("{count} x {name}")).collect();
        writeln!(out, "{} faults: {}", faults.values().sum::<u64>(), kinds.join(", "))?;
        let (millis, fault) = (self.longest_unavailability_ms, &self.longest_unavailability_after);
        writeln!(out, "longest time without an acknowledged write: {millis} ms (after {fault})")?;
        write!(out, "violations: {}", self.violations.len())
    }
}
