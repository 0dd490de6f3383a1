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

mod cluster;
pub mod crash;
pub mod ensemble;
pub mod faults;
pub mod fleet;
mod harness;
pub mod lifecycle;
pub mod outages;
pub mod recovery;
pub mod runbook;
mod site;
mod workload;
