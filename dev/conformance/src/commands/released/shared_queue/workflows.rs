//! Runs a workflow with the master of one version and the worker of the other.

use anyhow::{Result, ensure};
use pinfold_client::{Client, Options};
use pinfold_recipes::{TaskOptions, TaskQueue};
use xtask::build::release::Programs;

use super::QueueProcess;

/// Checks that one job of the queue at `root` receives a result, and another one an outcome. A
/// master assigns each of them only to a worker that it knows to be capable.
pub(super) async fn run(
    hosts: &str,
    root: &str,
    master: &Programs,
    worker: &Programs,
) -> Result<()> {
    let _master = QueueProcess::start(master, [hosts, root, "master", "master"])?;
    let _worker = QueueProcess::start(worker, [hosts, root, "worker", "worker"])?;
    let queue = TaskQueue::new(Client::connect(Options::new(hosts)).await?, root);

    let first = queue.submit_with("7".into(), TaskOptions::new()).await?;
    let with_input = TaskOptions::new().inputs([("/0", first)]);
    let second = queue.submit_with("[null]".into(), with_input).await?;
    let with_outcome = TaskOptions::new().outcomes([("/0", second)]);
    let third = queue.submit_with("[null]".into(), with_outcome).await?;

    let finished = queue.result(&third).await?;
    ensure!(finished.result == Ok("[[7]]".into()), "{third} has the wrong result: {finished:?}");
    Ok(())
}
