//! `cargo x chaos recovery`: takes ensembles through random backups, disk losses and restores.
//!
//! A seed determines the steps of a sequence (`plan`). The `operator` carries them out with the
//! `pinfold` program while clients write, and the whole site is checked after every step.

mod backups;
mod live_clients;
mod operator;
mod plan;

use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use operator::Operator;
use plan::Plan;
use xtask::build::server::ServerArgs;

use crate::cluster::Cluster;
use crate::harness::parse_seeds;
use crate::site::{self, Site};

/// Run random sequences of backups, kills, lost disks, restores, imports and membership changes
///
/// After every step, each command must have refused or kept its promise, and no acknowledged write
/// may be missing unless it follows a stated restore point. The servers must be one ensemble that
/// reports its real voters, and fencing tokens must grow. No lock holder or waiting submitter may
/// be misled by a restore. If a sequence fails, prints its steps, keeps the data and logs of its
/// servers, and exits with status 1.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Run the seeds from A up to, but not including, B; odd seeds set reconfigEnabled
    #[arg(long, value_name = "A..B", default_value = "0..16", value_parser = parse_seeds)]
    seeds: Range<u64>,
    /// Minimum number of steps in a sequence
    #[arg(long, default_value_t = 8)]
    steps: usize,
    /// Number of sequences that run at the same time
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// Keep the servers' data and logs in this new directory [default: a temporary directory]
    #[arg(long)]
    folder: Option<PathBuf>,
    #[command(flatten)]
    server: ServerArgs,
}

/// Runs the selected sequences, or reports them as skipped if network namespaces are unavailable.
pub(crate) fn run(args: &Args) -> Result<()> {
    let program = args.server.program()?;
    site::run_in_parallel("recovery", args.seeds.clone(), args.jobs.into(), |seed, network| {
        let (name, plan) = (format!("seed-{seed}"), Plan::draw(seed, args.steps));
        let folder = args.folder.as_ref().map(|folder| folder.join(&name));
        let result = xtask::scenario::run(folder.as_deref(), async |dir| {
            run_sequence(&plan, Cluster::on_network(&program, dir, network)?, dir).await
        });
        let (next, steps) = (seed + 1, args.steps);
        let repeat = format!("cargo x chaos recovery --seeds {seed}..{next} --steps {steps}");
        (name, result.with_context(|| format!("repeat with `{repeat}`\n{plan}\n  failed")))
    })
}

async fn run_sequence(plan: &Plan, cluster: Cluster, dir: &Path) -> Result<()> {
    let site = Site::bootstrap(cluster, dir, plan.members.clone(), &plan.settings()).await;
    let mut operator = Operator::new(site.context("first start")?, plan.reconfig_enabled);
    for (number, step) in (1..).zip(&plan.steps) {
        operator.perform(step).await.with_context(|| format!("step {number}"))?;
    }
    Ok(())
}
