//! `cargo x chaos crash`: checks that pipelined writes survive kill -9 as a prefix.
//!
//! Several sessions pipeline writes, each below its own znode. In every round the server is killed
//! at a random time and restarted on the same data. The sessions then reconnect and read everything
//! back. The recovered state must equal a prefix of each session's writes, and that prefix must
//! include every acknowledged write. A write without a reply is either fully applied or absent.
//! Writes issued after the disconnect wait for the new connection and apply on top of the prefix.

mod model;
mod writer;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use fastrand::Rng;
use model::Totals;
use tokio::task::JoinSet;
use writer::Writer;

use crate::cluster::{Cluster, Config};
use crate::harness::ScenarioArgs;

const SESSIONS: usize = 4;
/// Snapshots are frequent, so that some kills interrupt one.
const CONFIG: Config = Config { size: 1, settings: "snapCount=2000\n", is_faulty: false };

/// Kill a server repeatedly during pipelined writes and check the data that it recovers
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of times to kill the server
    #[arg(long, default_value_t = 50)]
    rounds: u32,
    #[command(flatten)]
    scenario: ScenarioArgs,
}

#[derive(Debug, Default, serde::Serialize)]
struct Report {
    rounds: u32,
    seed: u64,
    #[serde(flatten)]
    totals: Totals,
    longest_restart_ms: u128,
    seconds: u64,
}

/// Runs the scenario. Fails if the server loses or invents data, or does not recover.
pub(crate) fn run(args: &Args) -> Result<()> {
    let program = args.scenario.server.program()?;
    xtask::scenario::run(args.scenario.folder.as_deref(), async |dir| {
        let mut cluster = Cluster::on_loopback(&program, dir, CONFIG).await?;
        args.scenario.print(&run_rounds(&mut cluster, args.rounds, args.scenario.seed).await?)
    })
}

async fn run_rounds(cluster: &mut Cluster, rounds: u32, seed: u64) -> Result<Report> {
    let mut random = Rng::with_seed(seed);
    let mut report = Report { rounds, seed, ..Report::default() };
    let started = Instant::now();
    let mut writers = Vec::new();
    for number in 0..SESSIONS {
        let parent = format!("/crash/s{number}");
        writers.push(Writer::connect(cluster.address(1), parent, random.fork()).await?);
    }
    for round in 1..=rounds {
        let killed = Arc::new(AtomicBool::new(false));
        let running: JoinSet<Writer> =
            writers.into_iter().map(|writer| writer.write_until(killed.clone())).collect();
        let delay = Duration::from_millis(random.u64(20..420));
        tokio::time::sleep(delay).await;
        cluster.kill(1)?;
        killed.store(true, Ordering::Relaxed);

        // Restart before joining the writers, because their queued requests need the server.
        let restarted = Instant::now();
        cluster.start(1)?;
        cluster.wait_serving([1]).await?;
        report.longest_restart_ms = report.longest_restart_ms.max(restarted.elapsed().as_millis());
        writers = running.join_all().await;

        let floor = report.totals.highest_zxid;
        for writer in &mut writers {
            let verified = writer.verify(floor, &mut report.totals).await;
            verified.with_context(|| format!("round {round}, seed {seed}"))?;
        }
        report.seconds = started.elapsed().as_secs();
        eprintln!(
            "[{round}/{rounds} {}s] killed after {delay:?}, {} writes acknowledged so far",
            report.seconds, report.totals.acknowledged
        );
    }
    Ok(report)
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { rounds, seed, totals, longest_restart_ms, seconds } = self;
        writeln!(out, "{rounds} kills in {seconds} s, seed {seed}: no acknowledged write lost")?;
        writeln!(out, "{totals}")?;
        write!(out, "longest restart: {longest_restart_ms} ms")
    }
}
