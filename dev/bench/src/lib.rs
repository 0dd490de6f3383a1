//! A load generator for servers that speak the ZooKeeper protocol.
//!
//! [`run`] opens sessions on raw sockets, sends the workload that a [`Plan`] describes, and returns
//! throughput, latency, CPU time and memory use as [`Measurement`]. The load generator checks every
//! reply. If a reply reports an error, arrives out of order or is missing, the whole run fails.

mod burst;
mod closed_loop;
mod open_loop;
mod plan;
mod recorder;
mod session;
mod znodes;

use std::time::Duration;

use anyhow::{Context, Result};
pub use plan::{Plan, Workload};
pub use recorder::{Latency, Measurement};

/// Extra time that a run may take to create its znodes and to receive the last replies.
const GRACE_PERIOD: Duration = Duration::from_secs(300);

/// Runs the plan on the current thread and returns the measurements.
///
/// # Errors
/// Returns an error if a connection or request fails, if a reply arrives out of order, or if the
/// run lasts 300 seconds longer than planned.
pub async fn run(plan: &Plan) -> Result<Measurement> {
    let workload = async {
        match plan.workload {
            Workload::Get | Workload::Set => closed_loop::run(plan).await,
            Workload::Steady => open_loop::run(plan).await,
            Workload::Fill => znodes::fill(plan).await,
        }
    };
    let limit = plan.warmup + plan.duration + GRACE_PERIOD;
    let local = tokio::task::LocalSet::new();
    let result = tokio::time::timeout(limit, local.run_until(workload)).await;
    result.with_context(|| format!("a reply is still missing after {limit:?}"))?
}
