//! Runs the compiled worker of one version under `pinfold work --exec` of the other.

use std::process::Command;

use anyhow::{Result, bail, ensure};
use pinfold_client::{Client, Options};
use pinfold_recipes::{TaskOptions, TaskQueue};
use serde_json::json;
use xtask::build::release::Programs;

use super::{POLL_INTERVAL, QueueProcess};

const JOBS: u32 = 6;

/// Checks that every job of the App at `root` returns its result in its first attempt.
pub(super) async fn run(
    hosts: &str,
    root: &str,
    supervisor: &Programs,
    worker: &Programs,
) -> Result<()> {
    let mut command = Command::new(&supervisor.pinfold);
    command.env("PINFOLD_HOSTS", hosts).args(["work", "--processes", "1", "--exec"]);
    command.arg(&worker.queue_process).args(["--", hosts, root, "app", "child"]);
    let mut work = QueueProcess::spawn(command)?;

    tokio::select! {
        outcome = run_jobs(hosts, root) => outcome,
        outcome = fail_on_exit(&mut work) => outcome,
    }
}

async fn run_jobs(hosts: &str, root: &str) -> Result<()> {
    let queue = TaskQueue::new(Client::connect(Options::new(hosts)).await?, root);
    let mut jobs = Vec::new();
    for number in 0..JOBS {
        // The start of a last attempt is recorded before the call, and that of any other is not.
        let options = TaskOptions::new().name("double").max_attempts(1 + number % 2);
        let call = json!({"args": [number], "kwargs": {}}).to_string();
        jobs.push((queue.submit_with(call.into(), options).await?, 2 * number));
    }
    for (job, expected) in jobs {
        let finished = queue.result(&job).await?;
        ensure!(
            finished.result == Ok(expected.to_string().into()) && finished.attempt == 1,
            "{job} should have returned {expected} in its first attempt: {finished:?}"
        );
    }
    Ok(())
}

async fn fail_on_exit(work: &mut QueueProcess) -> Result<()> {
    loop {
        if let Some(status) = work.child.try_wait()? {
            bail!("pinfold work has ended with {status}");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
