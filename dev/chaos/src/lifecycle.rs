//! `cargo x chaos lifecycle`: bootstraps, reconfigures and repairs ensembles as an operator would.
//!
//! Each server runs on its own host in a private network, so that `0.0.0.0`, `localhost` and
//! identical ports behave as they do on real machines. The clients write throughout, and their
//! history is checked in the same way as in the `faults` scenario.

mod cases;
mod damage;
mod deployment;

use crate::cluster::Cluster;
use crate::cluster::network::Network;
use crate::harness::{self, ScenarioArgs};
use anyhow::{Context, Result, ensure};
use cases::Case;
use clap::ValueEnum;
use deployment::{CaseReport, Deployment};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::{fmt, fs};
use xtask::build::{cache, workspace};
use xtask::step;

/// Number of hosts that are available to a test case.
const HOSTS: usize = 6;
/// The released commits, from oldest to newest.
const RELEASES: [&str; 2] = ["267d2b5", "10b8943"];

/// Take ensembles through first starts, configuration changes, disk losses and operator mistakes
///
/// Each server runs in its own network namespace while clients write continuously. No acknowledged
/// write and no session may be lost. If a case fails, exits with status 1 and keeps the data and
/// logs of the servers.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Run only these cases [default: all]
    #[arg(long, value_delimiter = ',', value_name = "CASE")]
    only: Vec<Case>,
    /// Run only the most important cases, which take less than a minute
    #[arg(long, conflicts_with = "only")]
    quick: bool,
    /// Run only a rolling upgrade of three servers from this release [default: the oldest]
    #[arg(long, value_name = "RELEASE", value_parser = RELEASES)]
    #[arg(conflicts_with_all = ["only", "quick"])]
    upgrade: Option<Option<String>>,
    #[command(flatten)]
    scenario: ScenarioArgs,
}

#[derive(Debug, serde::Serialize)]
struct Report {
    #[serde(rename = "stories")]
    cases: Vec<CaseReport>,
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines: Vec<String> = self.cases.iter().map(ToString::to_string).collect();
        out.write_str(&lines.join("\n"))
    }
}

/// Runs the selected cases, or reports them as skipped if network namespaces are unavailable.
pub fn run(args: &Args) -> Result<()> {
    if !Network::is_available("the lifecycle scenario") {
        return Ok(());
    }
    let cases = match &args.upgrade {
        Some(release) => {
            vec![Case::Upgrade(build_release(release.as_deref().unwrap_or(RELEASES[0]))?)]
        }
        None if args.quick => Case::QUICK.to_vec(),
        None if args.only.is_empty() => Case::value_variants().to_vec(),
        None => args.only.clone(),
    };
    let program = args.scenario.server.program()?;
    // Create the network before the runtime, so that the runtime's threads inherit the namespace.
    let network = Arc::new(Network::create(HOSTS)?);
    harness::run(args.scenario.folder.as_deref(), async |dir| {
        let mut report = Report { cases: Vec::new() };
        for case in &cases {
            let cluster = Cluster::on_network(&program, &dir.join(case.name()), network.clone())?;
            let mut deployment = Deployment::new(cluster, case.name(), args.scenario.seed);
            let result = case.run(&mut deployment).await;
            let case_report = deployment.into_report(result);
            eprintln!("{case_report}");
            report.cases.push(case_report);
        }
        args.scenario.print(&report)?;
        let failed = report.cases.iter().filter(|case| !case.failures.is_empty()).count();
        ensure!(failed == 0, "{failed} of {} cases failed", cases.len());
        Ok(())
    })
}

/// Returns the path of the server binary of a released commit, which is built once and cached.
fn build_release(commit: &str) -> Result<PathBuf> {
    let dir = cache::get_or_create(&format!("server-{commit}"), commit, |dir| {
        eprintln!("building the server of {commit} for the first time; this may take ten minutes");
        let (source, target) = (dir.join("source"), dir.join("target"));
        let worktree = |arguments: &[&str]| {
            let mut git = Command::new("git");
            git.current_dir(workspace::root()).arg("worktree").args(arguments).arg(&source);
            git
        };
        // We pass `--force` because an interrupted build may have left this worktree registered
        // with Git.
        step::run(worktree(&["add", "--quiet", "--force", "--detach"]).arg(commit))?;
        // The package that contains the binary differs between releases.
        let mut build = workspace::cargo(&["build", "--workspace", "--bin", "pinfold"]);
        step::run(build.current_dir(&source).arg("--target-dir").arg(&target))?;
        let moved = fs::rename(target.join("debug/pinfold"), dir.join("pinfold"));
        moved.context("cannot move the server binary into the cache")?;
        fs::remove_dir_all(&target).with_context(|| format!("cannot delete {target:?}"))?;
        step::run(&mut worktree(&["remove", "--force"]))
    })?;
    Ok(dir.join("pinfold"))
}
