//! The program behind `cargo x chaos`.

use std::process::ExitCode;

use clap::Parser;
use pinfold_chaos::{crash, ensemble, faults, fleet, lifecycle, outages, recovery, runbook};

/// Runs real server processes under faults and checks what their clients observe
#[derive(Parser)]
#[command(name = "cargo x chaos", bin_name = "cargo x chaos")]
enum Scenario {
    Crash(crash::Args),
    Faults(faults::Args),
    Fleet(fleet::Args),
    Lifecycle(lifecycle::Args),
    Outages(outages::Args),
    Recovery(recovery::Args),
    Runbook(runbook::Args),
    Ensemble(ensemble::Args),
}

fn main() -> ExitCode {
    xtask::step::finish(match Scenario::parse() {
        Scenario::Crash(args) => crash::run(&args),
        Scenario::Faults(args) => faults::run(&args),
        Scenario::Fleet(args) => fleet::run(&args),
        Scenario::Lifecycle(args) => lifecycle::run(&args),
        Scenario::Outages(args) => outages::run(&args),
        Scenario::Recovery(args) => recovery::run(&args),
        Scenario::Runbook(args) => runbook::run(&args),
        Scenario::Ensemble(args) => ensemble::run(&args),
    })
}
