//! `cargo x chaos faults --overload`: fills servers whose memory is capped with waiting jobs.
//!
//! Producers outrun slow workers until the servers refuse their submits, and keep trying. While the
//! servers are full, a lock and an election must work, and servers must restart and copy a snapshot
//! under their cap. Finally the workers speed up, and every accepted job must have run once.

mod application;

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fmt, fs};

use anyhow::{Context, Result, ensure};
use application::{Application, Counts};
use pinfold_client::Client;
use pinfold_recipes::{LeaderElection, Lock};

use super::Args;
use crate::cluster::{Cluster, Config};
use crate::harness::{SERVING_TIMEOUT, SESSION_TIMEOUT, connect, wait_for};

/// Snapshots are as frequent as the size of the data allows.
const SETTINGS: &str = "tickTime=2000\nsnapCount=1000\n4lw.commands.whitelist=*\n";
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
const RESTART_INTERVAL: Duration = Duration::from_secs(60);
/// The time limit for filling the servers, and for draining them.
const PHASE_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, Default, serde::Serialize)]
struct Report {
    nodes: u8,
    cap_mib: u64,
    seconds: u64,
    #[serde(flatten)]
    counts: Counts,
    /// How often a lock and an election were won while the servers were full.
    locks: u64,
    restarts: usize,
    peak_data_mib: u64,
    peak_resident_mib: u64,
}

/// Runs the scenario on servers that may each use `cap_mib` MiB.
pub(super) fn run(args: &Args, cap_mib: u64) -> Result<()> {
    let program = args.scenario.server.program()?;
    let config = Config { size: args.nodes.into(), settings: SETTINGS, is_faulty: false };
    xtask::scenario::run(args.scenario.folder.as_deref(), async |dir| {
        let program = capped(&program, dir, cap_mib)?;
        let mut cluster = Cluster::on_loopback(&program, dir, config).await?;
        let mut report = Report { nodes: args.nodes, cap_mib, ..Report::default() };
        let duration = Duration::from_secs_f64(args.minutes * 60.0);
        let result = overload(&mut cluster, duration, &mut report).await;
        // A server's exit explains a client's error.
        cluster.check().and(result)?;
        args.scenario.print(&report)
    })
}

/// Writes a script that runs `program` with a limit on its data segment, and returns its path.
///
/// This limit needs no privileges. It is stricter than that of a cgroup, because it also counts
/// memory that the process has mapped but not used.
fn capped(program: &Path, dir: &Path, cap_mib: u64) -> Result<PathBuf> {
    let (script, cap_kib) = (dir.join("capped"), cap_mib << 10);
    fs::create_dir_all(dir)?;
    std::os::unix::fs::symlink(program, dir.join("capped.program"))?;
    fs::write(&script, format!("#!/bin/sh\nulimit -d {cap_kib} && exec \"$0.program\" \"$@\"\n"))?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    Ok(script)
}

async fn overload(cluster: &mut Cluster, duration: Duration, report: &mut Report) -> Result<()> {
    let (hosts, started) = (cluster.hosts(cluster.ids()), Instant::now());
    let mut application = Application::start(&hosts).await?;
    let is_full = || Ok((cluster.check().and(application.counts())?.refused > 0).then_some(()));
    wait_for("the servers to refuse a submit", PHASE_TIMEOUT, is_full).await?;
    let (full, mut next_restart) = (Instant::now(), Instant::now());
    let interval = RESTART_INTERVAL.min(duration / 2);
    while full.elapsed() < duration || report.restarts < 2 {
        if Instant::now() >= next_restart {
            eprintln!("[{}s] {}", started.elapsed().as_secs(), application.counts()?);
            restart(cluster, report.restarts).await?;
            (report.restarts, next_restart) = (report.restarts + 1, Instant::now() + interval);
        }
        let client = connect(&hosts, SESSION_TIMEOUT).await?;
        let coordinated = tokio::time::timeout(SERVING_TIMEOUT, coordinate(&client)).await;
        coordinated.context("a lock or an election hangs")??;
        client.close().await?;
        report.locks += 1;
        report.measure(cluster);
        cluster.check().and(application.counts())?;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    let drained = tokio::time::timeout(PHASE_TIMEOUT, application.drain()).await;
    report.counts = drained.context("the queue does not drain")??;
    report.seconds = started.elapsed().as_secs();
    let (peak, limit) = (report.peak_data_mib, report.cap_mib / 4);
    ensure!(peak.abs_diff(limit) <= limit / 2, "the data peaked at {peak} MiB, not at {limit} MiB");
    Ok(())
}

/// Kills a server and starts it again. In even rounds it is the leader. In odd rounds it is a
/// follower that also loses its data, and has to copy the leader's.
async fn restart(cluster: &mut Cluster, round: usize) -> Result<()> {
    let (leader, loses_data) = (cluster.leader().await?, round % 2 == 1);
    let id = if loses_data { leader % cluster.ids().count() + 1 } else { leader };
    cluster.kill(id)?;
    if loses_data {
        cluster.wipe(id)?;
    }
    cluster.start(id)?;
    cluster.wait_serving(cluster.ids()).await
}

/// Acquires a lock and wins an election.
async fn coordinate(client: &Client) -> Result<()> {
    let lock = Lock::new(client.clone(), "/lock");
    lock.acquire("holder".into()).await.context("cannot acquire the lock")?.release().await?;
    let election = LeaderElection::new(client.clone(), "/election");
    let term = election.campaign("leader".into()).await.context("cannot win the election")?;
    Ok(term.resign().await?)
}

impl Report {
    /// Updates the peaks from what the servers report.
    fn measure(&mut self, cluster: &Cluster) {
        let highest = |word, key| {
            let value = |id| {
                let reply = cluster.ask(id, word)?;
                let value = reply.lines().find_map(|line| line.strip_prefix(key))?;
                value.trim_end_matches("MB").parse::<u64>().ok()
            };
            cluster.ids().filter_map(value).max().unwrap_or_default()
        };
        self.peak_data_mib = self.peak_data_mib.max(highest("mntr", "zk_data_bytes\t") >> 20);
        self.peak_resident_mib = self.peak_resident_mib.max(highest("envi", "os.memory.total="));
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { nodes, cap_mib, seconds, counts, locks, restarts, .. } = self;
        writeln!(out, "{seconds} s, {nodes} servers with {cap_mib} MiB each\n{counts}")?;
        writeln!(out, "while full: {locks} locks and elections, {restarts} restarts")?;
        let Report { peak_data_mib, peak_resident_mib, .. } = self;
        write!(out, "peak of a server: {peak_data_mib} MiB data, {peak_resident_mib} MiB resident")
    }
}
