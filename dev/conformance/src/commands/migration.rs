//! `cargo x conformance migration`: moves Apache ZooKeeper's data to Pinfold and back.

mod kafka;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use pinfold_client::{Acl, Client, CreateMode, ErrorCode, MultiOp, Options, Perms};
use pinfold_proto::records::ConnectRequest;
use pinfold_testkit::{RawClient, ServerProcess, ask, wire};
use serde_json::Value;
use xtask::build::{workspace, zookeeper};
use xtask::step;

use crate::commands::released::tree;
use crate::gaps;
use crate::servers::{can_run_zookeeper, releases_or_default, temp_dir};

/// Kill Apache ZooKeeper under load, import its data into Pinfold, and export the data again
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    releases: zookeeper::Releases,
    /// Also migrate the ZooKeeper of a running Kafka 3.9 broker
    #[arg(long)]
    kafka: bool,
}

/// Makes ZooKeeper write several snapshots and log files within a few seconds.
const SETTINGS: &str = "snapCount=1000\n";
/// The ephemeral znodes of the session that must survive the migration.
const EPHEMERALS: [&str; 2] = ["/also-held", "/held"];
const WRITERS: usize = 8;
/// The average number of rounds that a writer completes before the server is killed.
const ROUNDS_PER_WRITER: u64 = 500;
/// The first release that stores digests of the tree.
const FIRST_RELEASE_WITH_DIGESTS: (u32, u32) = (3, 6);

pub(crate) fn run(args: Args) -> Result<()> {
    if !can_run_zookeeper("the migration test") {
        return Ok(());
    }
    let runtime = tokio::runtime::Runtime::new()?;
    for version in releases_or_default(&args.releases) {
        let summary = runtime.block_on(round_trip(version));
        println!("{}", summary.with_context(|| format!("migration from ZooKeeper {version}"))?);
        step::count(1, 0);
    }
    if args.kafka {
        println!("{}", kafka::run().context("migration of Kafka")?);
        step::count(1, 0);
    }
    Ok(())
}

/// Migrates data from the release `version` to Pinfold, and from Pinfold to the newest release.
async fn round_trip(version: &str) -> Result<String> {
    let mut source = zookeeper::start_with(version, SETTINGS)?;
    let session = open_session(source.server.address())?;
    let acknowledged = write_until_killed(&mut source.server).await?;
    let source_dir = source.folder.path().join("data");
    let pinfold_dir = source.folder.path().join("pinfold");
    let imported = convert("import", &source_dir, &pinfold_dir)?;
    if imported["digest"].is_string() == gaps::is_before(version, FIRST_RELEASE_WITH_DIGESTS) {
        bail!("the import must verify a digest exactly if the release stores one: {imported}");
    }
    // To obtain the expected tree, start the same ZooKeeper release on a copy of the data directory
    // and read its znodes.
    let expected = {
        let copy = temp_dir()?;
        step::run(Command::new("cp").arg("-R").arg(&source_dir).arg(copy.path()))?;
        let restarted = zookeeper::start_in(copy, version, SETTINGS)?;
        expect_refusal_while_running(restarted.folder.path())?;
        let tree = read_tree(&restarted.server).await?;
        copy_online(restarted.server.address())?;
        tree
    };
    for (path, minimum) in acknowledged {
        let actual = expected.get(&path).and_then(|node| node["stat"][4].as_u64());
        ensure!(actual >= Some(minimum), "{path} has version {actual:?}, acknowledged {minimum}");
    }
    let pinfold = ServerProcess::pinfold(&workspace::server_binary()?, &pinfold_dir, 0)?;
    compare_trees(&expected, &read_tree(&pinfold).await?)?;
    resume_session(pinfold.address(), &session)?;
    drop(pinfold);

    let export_dir = temp_dir()?;
    let exported = convert("export", &export_dir.path().join("data"), &pinfold_dir)?;
    let target = zookeeper::start_in(export_dir, zookeeper::VERSION, SETTINGS)?;
    compare_trees(&expected, &read_tree(&target.server).await?)?;
    resume_session(target.server.address(), &session)?;
    let metrics = ask(target.server.address(), "mntr");
    let digests_match = metrics.lines().any(|line| line == "zk_digest_mismatches_count\t0");
    ensure!(digests_match, "Apache ZooKeeper reports a digest mismatch in the exported data");
    Ok(format!("Apache ZooKeeper {version}: imported {imported}; exported {exported}"))
}

/// Checks that the import refuses the directory of a server that has just started in `folder`, and
/// may have no file open. Only Linux reveals such a server.
fn expect_refusal_while_running(folder: &Path) -> Result<()> {
    if cfg!(target_os = "linux") {
        let mut import = Command::new(workspace::server_binary()?);
        import.current_dir(folder).args(["import", "--zookeeper", "data", "--data-dir", "refused"]);
        let error = String::from_utf8(import.output()?.stderr)?;
        ensure!(error.contains("stop that server first"), "imported a running server: {error}");
    }
    Ok(())
}

/// Copies a writer's subtree from ZooKeeper to Pinfold with `follow`, and back with `export` and
/// `import`. Checks that sequential znodes continue with the same number in each copy.
fn copy_online(zookeeper: &str) -> Result<()> {
    let (binary, directory) = (workspace::server_binary()?, temp_dir()?);
    let pinfold = ServerProcess::pinfold(&binary, &directory.path().join("data"), 0)?;
    let run = |hosts: &str, args: &[&str]| {
        step::output(Command::new(&binary).args(args).args(["--hosts", hosts]))
    };
    run(pinfold.address(), &["follow", "--once", &format!("{zookeeper}/writer-0")])?;
    let exported = directory.path().join("export.jsonl");
    std::fs::write(&exported, run(pinfold.address(), &["export", "/"])?)?;
    run(zookeeper, &["import", "/copy", &exported.to_string_lossy()])?;
    let create = |hosts: &str| run(hosts, &["create", "-s", "/next-"]);
    let expected = create(&format!("{zookeeper}/writer-0"))?;
    for hosts in [pinfold.address(), &format!("{zookeeper}/copy")] {
        let created = create(hosts)?;
        ensure!(created == expected, "the copy at {hosts} created {created}, expected {expected}");
    }
    Ok(())
}

/// Opens a session and creates the [`EPHEMERALS`] znodes in it. Returns a handshake that resumes
/// the session.
fn open_session(address: &str) -> Result<ConnectRequest> {
    let client = RawClient::open(address, &wire::handshake(40_000));
    let mut client = client.context("cannot open a session")?;
    EPHEMERALS
        .iter()
        .for_each(|path| drop(client.create_mode(path, CreateMode::Ephemeral.flags())));
    Ok(client.session.takeover())
}

/// Resumes `session` at `address` and checks that it still owns its ephemeral znodes. The session
/// stays open.
fn resume_session(address: &str, session: &ConnectRequest) -> Result<()> {
    let id = session.session_id;
    let client = RawClient::open(address, session).filter(|client| client.id() == id);
    let mut client = client.context("cannot resume the session")?;
    let is_owner = EPHEMERALS.iter().all(|path| client.stat(path).ephemeral_owner == id);
    ensure!(is_owner, "the resumed session does not own its ephemeral znodes");
    Ok(())
}

/// Runs a mixed write load and kills the server in the middle of it.
///
/// Returns the highest acknowledged version of each writer's znode.
async fn write_until_killed(server: &mut ServerProcess) -> Result<BTreeMap<String, u64>> {
    let (killed, total) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let mut writers = Vec::new();
    for number in 0..WRITERS {
        let client = Client::connect(Options::new(server.address())).await?;
        let (killed, total) = (killed.clone(), total.clone());
        writers.push(tokio::spawn(async move {
            let (path, mut round) = (format!("/writer-{number}"), 0);
            loop {
                match write_round(&client, &path, round).await {
                    Ok(()) => total.fetch_add(1, Ordering::Relaxed),
                    Err(_) if killed.load(Ordering::Relaxed) => return Ok((path, round)),
                    Err(error) => return Err(error),
                };
                round += 1;
            }
        }));
    }
    while total.load(Ordering::Relaxed) < ROUNDS_PER_WRITER * WRITERS as u64 {
        if let Some(index) = writers.iter().position(tokio::task::JoinHandle::is_finished) {
            writers.remove(index).await?.context("a writer failed before the kill")?;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    killed.store(true, Ordering::Relaxed);
    server.kill();
    let mut acknowledged = BTreeMap::new();
    for writer in writers {
        let (path, rounds) = writer.await??;
        // The first round creates the znode with version 0.
        acknowledged.insert(path, rounds.saturating_sub(1));
    }
    Ok(acknowledged)
}

/// Updates the znode at `path`, and then makes a second write. `round` selects the kind of the
/// second write.
async fn write_round(client: &Client, path: &str, round: u64) -> Result<(), pinfold_client::Error> {
    let open = Acl::open_unsafe();
    if round == 0 {
        return client.create(path, "0", CreateMode::Persistent, &open).await.map(drop);
    }
    let data = "x".repeat(round as usize % 300);
    client.set(path, data.clone(), -1).await?;
    let child = format!("{path}/{}", round % 50);
    match round % 7 {
        0 => {
            let prefix = format!("{path}/s-");
            client.create(&prefix, data, CreateMode::PersistentSequential, &open).await?;
        }
        1 | 2 => match client.delete(&child, -1).await {
            Err(error) if error.is(ErrorCode::NoNode) => {}
            deleted => deleted?,
        },
        3 => {
            let parent = format!("{path}/m-{round}");
            // A snapshot that is being written lacks this new ACL, so the import needs the log.
            let address = format!("10.0.{}.{}", round / 256 % 256, round % 256);
            let unique = [open[0].clone(), Acl::new(Perms::READ, "ip", address)];
            let ops = vec![
                MultiOp::create(&parent, "one", CreateMode::Persistent, &unique),
                MultiOp::set(&parent, "two", 0),
                MultiOp::create(format!("{parent}/below"), data, CreateMode::Persistent, &open),
            ];
            client.multi(ops).await?;
        }
        4 => {
            let acl =
                [Acl::new(Perms::ALL, "world", "anyone"), Acl::new(Perms::READ, "ip", "10.1.2.3")];
            client.set_acl(path, &acl, -1).await?;
        }
        5 => {
            // This multi fails, but ZooKeeper still writes a transaction for it to the log.
            let ops = vec![MultiOp::set(path, "no", -1), MultiOp::check(path, 0)];
            let _ = client.multi(ops).await;
        }
        _ => match client.create(&child, data, CreateMode::Persistent, &open).await {
            Err(error) if error.is(ErrorCode::NodeExists) => {}
            created => drop(created?),
        },
    }
    Ok(())
}

/// Runs `pinfold import` or `pinfold export` on the two data directories and returns its summary.
fn convert(subcommand: &str, zookeeper_dir: &Path, pinfold_dir: &Path) -> Result<Value> {
    let mut command = Command::new(workspace::server_binary()?);
    command.args([subcommand, "--zookeeper"]).arg(zookeeper_dir);
    let output = step::output(command.arg("--data-dir").arg(pinfold_dir).arg("--json"))?;
    serde_json::from_str(&output).with_context(|| format!("pinfold {subcommand} printed bad JSON"))
}

/// Reads all znodes except those under `/zookeeper`, whose contents are specific to each server.
async fn read_tree(server: &ServerProcess) -> Result<BTreeMap<String, Value>> {
    let client = Client::connect(Options::new(server.address())).await?;
    let mut nodes = tree(&client).await?;
    nodes.retain(|path, _| !path.starts_with("/zookeeper"));
    client.close().await?;
    Ok(nodes)
}

fn compare_trees(
    expected: &BTreeMap<String, Value>,
    actual: &BTreeMap<String, Value>,
) -> Result<()> {
    for path in expected.keys().chain(actual.keys()) {
        let (expected, actual) = (expected.get(path), actual.get(path));
        ensure!(actual == expected, "{path}: expected {expected:?}, got {actual:?}");
    }
    Ok(())
}
