//! Tests that a Pinfold writer keeps waiting when Curator downgrades the write lock before it.
//!
//! Curator gives the read lock the sequence number of the write lock. That znode therefore joins
//! the queue after the waiting writer, but ranks before it.

use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use pinfold_client::{Acl, Client, CreateMode, Options};
use pinfold_recipes::{LockLayout, ReadWriteLock};
use pinfold_testkit::ServerProcess;
use tokio::time::{sleep, timeout};

use super::Launcher;
use crate::servers::{Server, temp_dir};

/// The longest duration of the test. Only a failing test takes that long.
const PATIENCE: Duration = Duration::from_secs(120);
/// How long Curator reads. A writer that ignored the reader would need no further round trip.
const READING_TIME: Duration = Duration::from_millis(200);

/// Runs the test on a fresh server. `launcher` starts CuratorDowngrade.java.
pub(super) fn run(server: Server, launcher: &Launcher) -> Result<()> {
    let (running, dir) = (server.start(&[], Stdio::inherit())?, temp_dir()?);
    let address = running.address();
    let curator = ServerProcess::spawn(&mut launcher(address)?, address, &dir.path().join("log"))?;

    let runtime = tokio::runtime::Runtime::new()?;
    let outcome =
        runtime.block_on(async { timeout(PATIENCE, write_after_curator(address)).await? });
    outcome.with_context(|| format!("Curator's log:\n{}", curator.log()))
}

async fn write_after_curator(address: &str) -> Result<()> {
    let client = Client::connect(Options::new(address)).await?;
    let lock = ReadWriteLock::new(client.clone(), "/lock").with_layout(LockLayout::Curator);
    wait_for_znode(&client, "/writing").await?;

    let mut acquisition = pin!(lock.write("pinfold".into()));
    tokio::select! {
        biased;
        held = &mut acquisition => bail!("the writer holds {} beside Curator", held?.path()),
        downgraded = downgrade(&client) => downgraded?,
    }

    request(&client, "/release").await?;
    Ok(acquisition.await?.release().await?)
}

/// Lets Curator downgrade its lock once the writer has listed the queue, and read for a moment.
async fn downgrade(client: &Client) -> Result<()> {
    // The writer's listing directly follows its create, so it precedes the next request.
    while client.get_children("/lock").await?.0.len() < 2 {}
    request(client, "/downgrade").await?;
    wait_for_znode(client, "/reading").await?;
    sleep(READING_TIME).await;

    let (names, _) = client.get_children("/lock").await?;
    let is_first_reader = |name: &String| name.ends_with("__READ__0000000000");
    ensure!(names.iter().any(is_first_reader), "Curator's reader is not first among {names:?}");
    Ok(())
}

async fn request(client: &Client, step: &str) -> Result<()> {
    Ok(client.create(step, "", CreateMode::Persistent, &Acl::open_unsafe()).await.map(drop)?)
}

async fn wait_for_znode(client: &Client, path: &str) -> Result<()> {
    while client.exists(path).await?.is_none() {
        sleep(Duration::from_millis(5)).await;
    }
    Ok(())
}
