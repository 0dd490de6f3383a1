//! `cargo x chaos lifecycle`: bootstraps, reconfigures and repairs ensembles as an operator would.
//!
//! Each server runs on its own host in a private network, so that `0.0.0.0`, `localhost` and
//! identical ports behave as they do on real machines. The clients write throughout, and their
//! history is checked in the same way as in the `faults` scenario.

mod cases;
mod damage;
mod deployment;
mod upgrade;

use std::fmt;
use std::sync::Arc;

use anyhow::{Result, ensure};
use cases::Case;
use clap::ValueEnum;
use deployment::{CaseReport, Deployment};
use xtask::build::release::Programs;

use crate::cluster::Cluster;
use crate::cluster::network::Network;
use crate::harness::ScenarioArgs;

/// Number of hosts that are available to a test case.
const HOSTS: usize = 6;

/// Take ensembles through first starts, configuration changes, disk losses and operator mistakes
///
/// Each server runs in its own network namespace while clients write continuously. No acknowledged
/// write and no session may be lost. If a case fails, exits with status 1 and keeps the data and
/// logs of the servers.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Run only these cases [default: all]
    #[arg(long, value_delimiter = ',', value_name = "CASE")]
    only: Vec<Case>,
    /// Run only the most important cases, which take less than a minute
    #[arg(long, conflicts_with = "only")]
    quick: bool,
    /// Run only a rolling upgrade of three servers from the last release
    #[arg(long, conflicts_with_all = ["only", "quick"])]
    upgrade: bool,
    #[command(flatten)]
    scenario: ScenarioArgs,
}

#[derive(Debug, serde::Serialize)]
struct Report {
    cases: Vec<CaseReport>,
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines: Vec<String> = self.cases.iter().map(ToString::to_string).collect();
        out.write_str(&lines.join("\n"))
    }
}

/// Runs the selected cases, or reports them as skipped if network namespaces are unavailable.
pub(crate) fn run(args: &Args) -> Result<()> {
    if !Network::is_available("the lifecycle scenario") {
        return Ok(());
    }
    let cases = if args.upgrade {
        vec![Case::Upgrade(Programs::released()?.pinfold)]
    } else if args.quick {
        Case::QUICK.to_vec()
    } else if args.only.is_empty() {
        Case::value_variants().to_vec()
    } else {
        args.only.clone()
    };
    let program = args.scenario.server.program()?;
    // Create the network before the runtime, so that the runtime's threads inherit the namespace.
    let network = Arc::new(Network::create(HOSTS)?);
    xtask::scenario::run(args.scenario.folder.as_deref(), async |dir| {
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
