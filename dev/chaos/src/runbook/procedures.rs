//! One test for each procedure of the runbook.
//!
//! A test causes the symptom, runs the procedure's blocks in order, and carries out the steps that
//! the page describes in words. Unless the test records a restore, no write may be lost.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use pinfold_client::{Acl, Client, CreateMode};
use xtask::step;

use super::security::PROTECTED;
use super::terminal::Terminal;
use crate::harness::connect;
use crate::site::ledger::Position;
use crate::site::{Hosts, TIMEOUT};

const ALL: [usize; 3] = [1, 2, 3];
const DAMAGED: &str = "is damaged at offset";

/// A procedure that has a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Procedure {
    OneLostDisk,
    ALostMajority,
    AllDisksLost,
    ADamagedFile,
    ADamagedStandaloneServer,
    AFullDisk,
    OutOfMemory,
    ARestoreDrill,
    ARollingUpgrade,
    ShrinkingToOneServer,
}

impl Procedure {
    /// Returns the servers that the test starts with.
    pub(super) fn members(self) -> Hosts {
        if self == Procedure::ADamagedStandaloneServer { [1].into() } else { ALL.into() }
    }

    /// Runs the test. `program` is the release that a rolling upgrade installs.
    pub(super) async fn test(self, terminal: &mut Terminal<'_>, program: &Path) -> Result<()> {
        match self {
            Procedure::OneLostDisk => one_lost_disk(terminal).await,
            Procedure::ALostMajority => lost_majority(terminal).await,
            Procedure::AllDisksLost => all_disks_lost(terminal).await,
            Procedure::ADamagedFile => damaged_file(terminal).await,
            Procedure::ADamagedStandaloneServer => damaged_standalone_server(terminal).await,
            Procedure::AFullDisk => full_disk(terminal).await,
            Procedure::OutOfMemory => out_of_memory(terminal).await,
            Procedure::ARestoreDrill => restore_drill(terminal).await,
            Procedure::ARollingUpgrade => rolling_upgrade(terminal, program).await,
            Procedure::ShrinkingToOneServer => shrinking(terminal).await,
        }
    }
}

async fn one_lost_disk(terminal: &mut Terminal<'_>) -> Result<()> {
    let leader = terminal.site.cluster.leader().await?;
    terminal.site.lose_disks(&[leader].into())?;
    fs::remove_file(terminal.site.cluster.data_dir(leader).join("myid"))?;
    terminal.site.cluster.start(leader)?;
    terminal.expect_exit(leader, &["myid", "server.N"]).await?;
    terminal.site.wait_for_writes(&terminal.site.running()).await?;
    terminal.run("any server", &[leader]).await?;
    terminal.run("the server that lost its disk", &[leader]).await.map(drop)
}

async fn lost_majority(terminal: &mut Terminal<'_>) -> Result<()> {
    terminal.site.lose_disks(&[1, 3].into())?;
    terminal.site.wait_not_serving(2).await?;
    terminal.site.start(1).await?;
    terminal.site.start(3).await?;
    terminal.expect_log(2, "the ensemble has no leader", "pinfold restore").await?;
    let stored = terminal.site.ledger().last_write(2);
    terminal.run("every server", &ALL).await?;
    let last_record = terminal.run("every survivor", &[2]).await?;
    ensure!(last_record.split(' ').nth(1) == Some("term"), "the last record is {last_record}");
    let output = terminal.run("the chosen survivor", &[2]).await?;
    record_restore(terminal, &output, stored)?;
    terminal.run("every other server", &[1, 3]).await?;
    terminal.run("any server", &[3]).await.map(drop)
}

async fn all_disks_lost(terminal: &mut Terminal<'_>) -> Result<()> {
    let site = &mut terminal.site;
    let (stored, backup) = (site.ledger().last_write(1), site.path("backup"));
    step::output(site.pinfold(&["backup"]).arg(site.cluster.data_dir(1)).arg(backup))?;
    site.wait_for_writes(&ALL.into()).await?;
    site.lose_disks(&ALL.into())?;
    terminal.run("every server", &ALL).await?;
    let output = terminal.run("one server", &[3]).await?;
    record_restore(terminal, &output, stored)?;
    terminal.run("every other server", &[1, 2]).await?;
    terminal.run("any server", &[1]).await.map(drop)
}

async fn damaged_file(terminal: &mut Terminal<'_>) -> Result<()> {
    // The `lifecycle` scenario tests the automatic repair, which needs no procedure.
    let config = terminal.site.cluster.dir(2).join("zoo.cfg");
    fs::write(&config, fs::read_to_string(&config)? + "\npinfold.autoRepair=false\n")?;
    damage_log(terminal, 2).await?;
    terminal.site.wait_for_writes(&terminal.site.running()).await?;
    terminal.run("any server", &[2]).await?;
    terminal.run("the damaged server", &[2]).await.map(drop)
}

async fn damaged_standalone_server(terminal: &mut Terminal<'_>) -> Result<()> {
    let intact = damage_log(terminal, 1).await?;
    let error = terminal.run_failing("the damaged server", 1).await?;
    let index = word_after(&error, "--at ").with_context(|| format!("no --at in: {error}"))?;
    terminal.variables.push(("INDEX", index.to_owned()));
    let output = terminal.run("the damaged server", &[1]).await?;
    record_restore(terminal, &output, intact)?;
    terminal.run("the damaged server", &[1]).await.map(drop)
}

async fn full_disk(terminal: &mut Terminal<'_>) -> Result<()> {
    let site = &mut terminal.site;
    site.cluster.stop([2]);
    site.cluster.enable_disk_faults(2)?;
    site.start(2).await?;
    site.wait_for_writes(&ALL.into()).await?;
    site.cluster.set_disk_fault(2, "full")?;
    let data = site.cluster.data_dir(2).display().to_string();
    terminal.expect_exit(2, &[&data, "free"]).await?;
    terminal.run("the server whose disk is full", &[2]).await?;
    terminal.site.cluster.set_disk_fault(2, "")?;
    terminal.run("the server whose disk was full", &[2]).await.map(drop)
}

async fn out_of_memory(terminal: &mut Terminal<'_>) -> Result<()> {
    let site = &mut terminal.site;
    site.cluster.stop([2]);
    let config = site.cluster.dir(2).join("zoo.cfg");
    fs::write(&config, fs::read_to_string(&config)? + "pinfold.dataBytes=500000\n")?;
    site.start(2).await?;
    let client = connect(site.cluster.address(1), TIMEOUT).await?;
    client.add_auth("digest", "super:admin").await?;
    client.create("/large", vec![0; 600_000], CreateMode::Persistent, &Acl::open_unsafe()).await?;
    terminal.expect_log(2, "the data has reached pinfold.dataBytes", "Out of memory").await?;
    let sizes = terminal.run("any server", &[2]).await?;
    ensure!(sizes.ends_with("586 KiB large\n"), "the largest subtrees are: {sizes}");
    terminal.variables.push(("SUBTREE", "/large".to_owned()));
    terminal.run("any server", &[2]).await?;
    terminal.site.wait_for_writes(&ALL.into()).await?;
    terminal.run("each server in turn", &ALL).await.map(drop)
}

async fn restore_drill(terminal: &mut Terminal<'_>) -> Result<()> {
    terminal.site.wait_for_writes(&[2].into()).await?;
    let stored = terminal.site.ledger().last_write(2);
    terminal.run("any server", &[2]).await?;
    let output = terminal.run("any machine that can read the backup", &[2]).await?;
    ensure!(output.contains(PROTECTED) == terminal.is_secure, "the drill printed: {output}");
    let words: Vec<String> = output.split_whitespace().map(str::to_owned).collect();
    let reached = Position { zxid: stated_zxid(&output, stored)?, ..stored };
    terminal.site.ledger().requirements(reached).check(&words).context("the printed tree")
}

async fn rolling_upgrade(terminal: &mut Terminal<'_>, program: &Path) -> Result<()> {
    let client = connect(&terminal.site.cluster.hosts(ALL), TIMEOUT).await?;
    let members = terminal.run("any server", &[1]).await?;
    ensure!(members.contains("leader") && members.contains("follower"), "members: {members}");
    program.clone_into(&mut terminal.site.cluster.program);
    // The shell's link to `pinfold` is recreated, and then leads to the new release.
    fs::remove_dir_all(terminal.site.path("bin"))?;
    terminal.run("each server in turn", &ALL).await?;
    expect_session(&client).await
}

async fn shrinking(terminal: &mut Terminal<'_>) -> Result<()> {
    let client = connect(&terminal.site.cluster.hosts(ALL), TIMEOUT).await?;
    // Keep a follower, which is the server that could lack a write.
    let leader = terminal.site.cluster.leader().await?;
    let (kept, first) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    terminal.run("the first server to remove", &[first]).await?;
    terminal.run("the server to keep", &[kept]).await?;
    terminal.run("the other servers to remove", &[leader]).await?;
    terminal.site.members = [kept].into();
    terminal.site.configure(kept, &terminal.site.members)?;
    terminal.run("the server to keep", &[kept]).await?;
    expect_session(&client).await
}

/// Corrupts a recent record in the log of `host`, and checks that its server refuses to start.
/// Returns a position before the damage.
async fn damage_log(terminal: &mut Terminal<'_>, host: usize) -> Result<Position> {
    let site = &mut terminal.site;
    let intact = site.ledger().last_write(host);
    site.wait_for_writes(&[host].into()).await?;
    let mut dump = site.pinfold(&["log", "dump", "--json"]);
    let dump = step::output(dump.arg(site.cluster.data_dir(host)))?;
    let last: serde_json::Value = serde_json::from_str(dump.lines().last().unwrap_or_default())?;
    let offset = last["offset"].as_u64().context("the record has no offset")? as usize;
    // Damage at the very end of the log would look like a write that a crash has interrupted.
    for _ in 0..3 {
        site.wait_for_writes(&[host].into()).await?;
    }
    site.cluster.stop([host]);
    let mut segments = fs::read_dir(site.cluster.data_dir(host).join("log"))?;
    let segment = segments.next().context("the log has no segment")??.path();
    let mut bytes = fs::read(&segment)?;
    bytes[offset] ^= 0xff;
    fs::write(&segment, bytes)?;
    site.cluster.start(host)?;
    terminal.expect_quoted(DAMAGED)?;
    terminal.expect_exit(host, &[DAMAGED, "pinfold restore"]).await?;
    Ok(intact)
}

/// Records the restore that has printed `output`. Its source must have contained `stored`.
fn record_restore(terminal: &Terminal<'_>, output: &str, stored: Position) -> Result<()> {
    let zxid = stated_zxid(output, stored)?;
    terminal.site.ledger().record_restore(Position { zxid, ..stored });
    Ok(())
}

/// Returns the zxid in the `output` of a restore, which must not be before `stored`.
fn stated_zxid(output: &str, stored: Position) -> Result<i64> {
    let digits = word_after(output, "zxid 0x").with_context(|| format!("no zxid in: {output}"))?;
    let (zxid, floor) = (i64::from_str_radix(digits, 16)?, stored.zxid);
    ensure!(zxid >= floor, "restore reached {zxid:#x}, but its source acknowledged {floor:#x}");
    Ok(zxid)
}

fn word_after<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    text.rsplit_once(prefix)?.1.split(|character: char| !character.is_alphanumeric()).next()
}

/// Checks that the servers still accept the session of `client`.
async fn expect_session(client: &Client) -> Result<()> {
    match tokio::time::timeout(TIMEOUT, client.repeat(|| client.sync("/"))).await {
        Ok(result) => result.context("a client has lost its session"),
        Err(_) => bail!("a client has not reconnected within {TIMEOUT:?}"),
    }
}
