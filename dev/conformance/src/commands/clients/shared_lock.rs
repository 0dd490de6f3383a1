//! Tests that Pinfold's lock and election can be shared with kazoo and Curator clients. There must
//! never be two holders at once.
//!
//! Each holder creates an ephemeral znode. The create fails if a second holder exists. The holder
//! also reads a shared record, appends its own letter, and writes the record back. If two holders
//! overlapped, one write would overwrite the other and a letter would be missing.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Result, ensure};
use pinfold_client::{Acl, Client, CreateMode, Options};
use pinfold_recipes::{ElectionLayout, LeaderElection, Lock, LockLayout};
use pinfold_testkit::ServerProcess;
use xtask::step;

use super::{Launcher, java, kazoo, skip_on_error};
use crate::servers::{Server, temp_dir};

/// The number of times that each client acquires the lock.
const ROUNDS: usize = 25;
/// The number of Pinfold clients that compete with the one third-party client.
const PINFOLD_CLIENTS: usize = 2;

/// A third-party library. `layouts` holds the znode layouts that Pinfold's recipes need in order to
/// work with the library.
pub(super) struct Library {
    name: &'static str,
    /// The letter that the library's script appends to the record.
    letter: char,
    launcher: Launcher,
    layouts: (LockLayout, ElectionLayout),
}

/// Returns the libraries that are available on this machine.
pub(super) fn libraries() -> Vec<Library> {
    let all = [
        ("kazoo", 'k', kazoo("kazoo_lock.py"), (LockLayout::Kazoo, ElectionLayout::Kazoo)),
        ("Curator", 'c', java("CuratorLock"), (LockLayout::Curator, ElectionLayout::CuratorLatch)),
    ];
    let available = all.into_iter().filter_map(|(name, letter, launcher, layouts)| {
        let launcher = skip_on_error(&format!("locks shared with {name}"), launcher)?;
        Some(Library { name, letter, launcher, layouts })
    });
    available.collect()
}

/// Shares a lock and an election with each library, each time on a fresh server.
pub(super) fn run_all(server: Server, libraries: &[Library], failures: &mut Vec<String>) {
    for library in libraries {
        for recipe in ["lock", "election"] {
            let test = format!("{recipe} with {} on {server}", library.name);
            step::record_result(&test, run(server, library, recipe), failures);
        }
    }
}

fn run(server: Server, library: &Library, recipe: &str) -> Result<()> {
    let (running, dir) = (server.start(&[], Stdio::inherit())?, temp_dir()?);
    let address = running.address();
    tokio::runtime::Runtime::new()?.block_on(async {
        let client = Client::connect(Options::new(address)).await?;
        for path in ["/mixed", "/mixed/queue", "/mixed/record"] {
            client.create(path, "", CreateMode::Persistent, &Acl::open_unsafe()).await?;
        }
        let mut command = (library.launcher)(address)?;
        command.args([recipe, &ROUNDS.to_string()]);
        // `ServerProcess` captures the script's output and kills the script on an early return.
        let mut script = ServerProcess::spawn(&mut command, address, &dir.path().join("log"))?;
        let spawn = |_| tokio::spawn(compete(address.into(), recipe == "lock", library.layouts));
        for task in (0..PINFOLD_CLIENTS).map(spawn).collect::<Vec<_>>() {
            task.await??;
        }
        let status = script.wait()?;
        ensure!(
            status.success(),
            "the {} script failed ({status}):\n{}",
            library.name,
            script.log()
        );
        let (record, _) = client.get("/mixed/record").await?;
        let (queue, _) = client.get_children("/mixed/queue").await?;
        check_record(&String::from_utf8_lossy(&record), library.letter)?;
        ensure!(queue.is_empty(), "znodes remain in the lock queue: {}", queue.join(", "));
        Ok(())
    })
}

async fn compete(
    address: String,
    is_lock: bool,
    (lock, election): (LockLayout, ElectionLayout),
) -> Result<(), pinfold_client::Error> {
    let client = Client::connect(Options::new(address)).await?;
    let lock = Lock::new(client.clone(), "/mixed/queue").with_layout(lock);
    let election = LeaderElection::new(client.clone(), "/mixed/queue").with_layout(election);
    // The third-party script starts slowly, so wait until it has joined the queue.
    while client.get_children("/mixed/queue").await?.0.is_empty() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    for _ in 0..ROUNDS {
        let hold = if is_lock {
            lock.acquire("pinfold".into()).await?
        } else {
            election.campaign("pinfold".into()).await?.into()
        };
        client.create("/mixed/inside", "", CreateMode::Ephemeral, &Acl::open_unsafe()).await?;
        let (record, _) = client.get("/mixed/record").await?;
        client.set("/mixed/record", [&record[..], b"p"].concat(), -1).await?;
        client.delete("/mixed/inside", -1).await?;
        hold.release().await?;
    }
    client.close().await
}

/// Checks the shared record, to which each lock holder appended its letter. No letter may be
/// missing, and the two libraries must have taken turns.
fn check_record(record: &str, letter: char) -> Result<()> {
    let counts = (record.matches('p').count(), record.matches(letter).count());
    let expected = (ROUNDS * PINFOLD_CLIENTS, ROUNDS);
    ensure!(counts == expected, "expected letter counts {expected:?}, got {counts:?}: {record}");
    let handovers = record.as_bytes().windows(2).filter(|pair| pair[0] != pair[1]).count();
    ensure!(handovers >= ROUNDS / 2, "the clients did not take turns: {record}");
    Ok(())
}
