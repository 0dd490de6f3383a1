//! A test harness that injects faults into real server processes.
//!
//! Each scenario is a module of this crate and a subcommand of `cargo x chaos`:
//!
//! | Scenario | Servers | Faults | Checked against |
//! |---|---|---|---|
//! | [`crash`] | 1 | kill -9 during pipelined writes | a model of each session's znodes |
//! | [`faults`] | 3 to 9 | kills, pauses, partitions, bad disks | the history of all clients |
//! | [`fleet`] | 3 | kills, freezes, cuts, deployments | a ledger that job handlers write |
//! | [`lifecycle`] | 1 to 6 | operator actions and mistakes | the history of all clients |
//! | [`outages`] | 1 | kills, pauses, data loss | programs that use every recipe |
//! | [`recovery`] | 1 to 5 | backups, lost disks, restores | a ledger of acknowledged writes |
//! | [`runbook`] | 3 | the symptoms in docs/runbook.md | a ledger of acknowledged writes |
//!
//! Every scenario manages its servers through a `Cluster` and runs inside
//! [`xtask::scenario::run`]. The [`ensemble`] subcommand starts a cluster for manual experiments.
//!
//! The folders `handover` and `names` hold pytest suites, which `cargo x test` runs as the parts of
//! those names. This package has no library, so that the hand-over table can build its Rust worker
//! without compiling the scenarios.

mod cluster;
mod crash;
mod ensemble;
mod faults;
mod fleet;
mod harness;
mod lifecycle;
mod outages;
mod recovery;
mod runbook;
mod site;
mod workload;

use std::process::ExitCode;

use clap::Parser;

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
