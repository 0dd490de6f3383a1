//! `cargo x chaos fleet`: runs jobs on `pinfold work` while workers and servers fail.
//!
//! A seed begins with a calm phase, in which jobs must start beside handlers that compute. Next,
//! the Python worker loses a job whose handler waits for a pool. Then the `operator` submits,
//! cancels, retries and purges a random mix of jobs. Meanwhile the three servers and one `worker`
//! in each language suffer faults independently. The handlers and the harness append what they do
//! to one `ledger`, and the `judge` reads nothing else.
//!
//! A seed determines the jobs and the faults, but not how the processes interleave. A seed that
//! has failed can therefore pass, so keep its ledger.

mod history;
mod job;
mod judge;
mod ledger;
mod operator;
mod rotation;
mod supervisor;
mod worker;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use job::NewJob;
use ledger::Ledger;
use operator::Operator;
use tokio::time::sleep;
use tokio::try_join;
use worker::Worker;
use xtask::build::languages::{self, Program};
use xtask::build::server::ServerArgs;
use xtask::scenario::Interrupted;
use xtask::step;

use crate::cluster::{Cluster, Config};
use crate::faults::injection::Fault;
use crate::harness::parse_seeds;

const LANGUAGES: [&str; 3] = ["python", "node", "c"];
/// The short tick lets the workers negotiate a session timeout of a few seconds.
const CONFIG: Config = Config { size: 3, settings: "tickTime=1000\n", is_faulty: true };
const SERVER_FAULTS: [Fault; 5] =
    [Fault::Kill, Fault::KillLeader, Fault::KillAll, Fault::PauseLeader, Fault::IsolateLeader];

/// Run jobs on `pinfold work` in Python, Node and C while workers and servers fail
///
/// Workers and servers are killed, frozen, cut off and redeployed while an operator cancels,
/// retries, pauses and purges jobs. No handlers may overlap against a job's options, no finished
/// work may be repeated without a cause, and no job may be lost, fail because of a deployment or
/// keep waiting beside a free slot. If a seed fails, prints the lines of the handlers' ledger that
/// prove it, keeps all logs, and exits with status 1.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Run the seeds from A up to, but not including, B
    #[arg(long, value_name = "A..B", default_value = "0..20", value_parser = parse_seeds)]
    seeds: Range<u64>,
    /// Submit jobs and inject faults for this many seconds in each seed
    #[arg(long, default_value_t = 25)]
    seconds: u64,
    /// Instead of the seeds, replace all certificates and authorities and restart the servers
    #[arg(long, conflicts_with_all = ["seeds", "seconds"])]
    rotate_certificates: bool,
    /// Keep the ledgers, data and logs in this new directory [default: a temporary directory]
    #[arg(long)]
    folder: Option<PathBuf>,
    #[command(flatten)]
    server: ServerArgs,
}

/// Runs the selected seeds, one after another. Fails if any of them breaks a promise.
pub(crate) fn run(args: &Args) -> Result<()> {
    let programs: Vec<Program> =
        LANGUAGES.into_iter().map(languages::fleet).collect::<Result<_>>()?;
    let (pinfold, seconds) = (args.server.program()?, args.seconds);
    if args.rotate_certificates {
        let rotate = async |dir: &Path| rotation::run(&pinfold, &programs, dir).await;
        return xtask::scenario::run(args.folder.as_deref(), rotate);
    }
    let mut failures = Vec::new();
    for seed in args.seeds.clone() {
        let (name, started) = (format!("seed-{seed}"), Instant::now());
        let folder = args.folder.as_ref().map(|folder| folder.join(&name));
        let result = xtask::scenario::run(folder.as_deref(), async |dir| {
            run_seed(&pinfold, &programs, dir, seed, Duration::from_secs(seconds)).await
        });
        ensure!(!result.as_ref().is_err_and(|error| error.is::<Interrupted>()), Interrupted);
        let next = seed + 1;
        let repeat = format!("cargo x chaos fleet --seeds {seed}..{next} --seconds {seconds}");
        let name = format!("{name} ({} s)", started.elapsed().as_secs());
        step::record_result(
            &name,
            result.context(format!("repeat with `{repeat}`")),
            &mut failures,
        );
    }
    step::fail_if_any(&failures)
}

async fn run_seed(
    pinfold: &Path,
    programs: &[Program],
    dir: &Path,
    seed: u64,
    duration: Duration,
) -> Result<()> {
    let mut random = Rng::with_seed(seed);
    let mut cluster = Cluster::on_loopback(pinfold, dir, CONFIG).await?;
    let ledger = Ledger::create(&dir.join("ledger"))?;
    let mut start = |index| Worker::start(&programs[index], &cluster, dir, &ledger, random.fork());
    let (mut python, mut node, mut c) = (start(0)?, start(1)?, start(2)?);
    let mut operator = Operator::connect(&cluster, &ledger, random.fork()).await?;
    operator.wait_for_workers(&LANGUAGES).await?;
    tokio::select! {
        finished = operator.run_calm_phase() => finished?,
        Err(error) = async { try_join!(python.watch(), node.watch(), c.watch()) } => Err(error)?,
    }
    tokio::select! {
        finished = lose_pool_user(&operator, &mut python) => finished?,
        Err(error) = async { try_join!(node.watch(), c.watch()) } => Err(error)?,
    }

    let canaries = operator.submit_canaries(&LANGUAGES).await?;
    let end = Instant::now() + duration;
    try_join!(
        operator.work_until(end),
        break_servers_until(end, &mut cluster, &ledger, &mut random),
        python.suffer_until(end, canaries[0].as_str()),
        node.suffer_until(end, canaries[1].as_str()),
        c.suffer_until(end, canaries[2].as_str()),
    )?;

    // The handlers skip their remaining ticks once this file exists.
    std::fs::write(dir.join("finish"), "")?;
    tokio::select! {
        finished = operator.finish() => finished?,
        Err(error) = async { try_join!(python.watch(), node.watch(), c.watch()) } => Err(error)?,
    }
    try_join!(python.finish(), node.finish(), c.finish())?;
    cluster.check()?;

    let history = ledger.read()?;
    println!("{history}");
    let violations: Vec<String> =
        judge::judge(&history).iter().map(|it| it.show(&history)).collect();
    ensure!(violations.is_empty(), "{} violations\n{}", violations.len(), violations.join("\n"));
    Ok(())
}

/// Cuts the Python worker off while a handler waits for a pool, until the next job of its limit has
/// started elsewhere. Random faults rarely hit such a handler while a successor has a free slot.
async fn lose_pool_user(operator: &Operator<'_>, python: &mut Worker<'_>) -> Result<()> {
    let [pool_user, successor] = NewJob::pool_user_and_successor();
    tokio::select! {
        started = operator.start(&pool_user) => started?,
        Err(error) = python.watch() => Err(error)?,
    }

    python.cut_off()?;
    tokio::select! {
        started = operator.start(&successor) => started?,
        Err(error) = python.watch() => Err(error)?,
    }
    python.reconnect()
}

/// Injects one fault after another into the servers. All of them serve when this returns.
async fn break_servers_until(
    end: Instant,
    cluster: &mut Cluster,
    ledger: &Ledger,
    random: &mut Rng,
) -> Result<()> {
    loop {
        let next = Instant::now() + Duration::from_millis(random.u64(5_000..25_000));
        if next > end {
            return Ok(());
        }
        tokio::time::sleep_until(next.into()).await;
        match random.u8(..6) {
            0 => {
                ledger.write("note servers: outage")?;
                cluster.ids().try_for_each(|id| cluster.kill(id))?;
                sleep(Duration::from_secs(4)).await;
                cluster.ids().try_for_each(|id| cluster.start(id))?;
            }
            1 => {
                ledger.write("note servers: rolling restart")?;
                for id in cluster.ids() {
                    cluster.stop([id]);
                    cluster.start(id)?;
                    cluster.wait_serving([id]).await?;
                }
            }
            _ => {
                let fault = Fault::choose(&SERVER_FAULTS, random);
                ledger.write(&format!("note servers: {}", fault.name_and_weight().0))?;
                fault.inject(cluster, random).await?;
            }
        }
        cluster.wait_serving(cluster.ids()).await?;
        ledger.write("note servers: serving")?;
    }
}
