//! Damages each kind of file under load, and checks that the server repairs itself.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::deployment::{Deployment, ZooCfg, with_timeout, write_with_retry};
use crate::harness::{POLL_INTERVAL, wait_for};

/// The time within which a damaged server must be a voter again.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Log,
    Snapshot,
    Register,
    Identity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    Flip,
    Truncate,
    Delete,
}

/// One act of damage.
#[derive(Clone, Copy, Debug)]
struct Damage {
    kind: Kind,
    harm: Harm,
    hits_leader: bool,
    /// `true` if the server is killed first, so that it finds the damage at startup.
    kills: bool,
}

/// Damages each kind of file once. Each harm, role and moment occurs at least once.
pub(super) async fn each_kind(deployment: &mut Deployment) -> Result<()> {
    let damages = [
        Damage { kind: Kind::Log, harm: Harm::Delete, hits_leader: true, kills: false },
        Damage { kind: Kind::Snapshot, harm: Harm::Delete, hits_leader: true, kills: false },
        Damage { kind: Kind::Register, harm: Harm::Flip, hits_leader: true, kills: true },
        Damage { kind: Kind::Identity, harm: Harm::Truncate, hits_leader: false, kills: true },
    ];
    run(deployment, damages.into()).await
}

/// Applies each harm to each kind of file, on a follower and on the leader, running and killed.
pub(super) async fn every_combination(deployment: &mut Deployment) -> Result<()> {
    let mut damages = Vec::new();
    for kind in [Kind::Log, Kind::Snapshot, Kind::Register, Kind::Identity] {
        for harm in [Harm::Flip, Harm::Truncate, Harm::Delete] {
            let situations = [(false, false), (false, true), (true, false), (true, true)];
            let damage = |(hits_leader, kills)| Damage { kind, harm, hits_leader, kills };
            damages.extend(situations.map(damage));
        }
    }
    run(deployment, damages).await
}

async fn run(deployment: &mut Deployment, damages: Vec<Damage>) -> Result<()> {
    // The ensemble keeps every snapshot and takes few, so that no damaged file is simply purged.
    let settings = "autopurge.purgeInterval=0\nsnapCount=1000000\n";
    deployment.bootstrap(&ZooCfg { settings, ..ZooCfg::new(3) }, 3).await?;
    for damage in damages {
        let leader = deployment.cluster.leader().await?;
        let host = if damage.hits_leader { leader } else { leader % 3 + 1 };
        deployment.step(&format!("host {host}: {damage:?}"));
        inflict(deployment, host, damage).await.with_context(|| format!("after {damage:?}"))?;
    }
    // The ensemble only survives the loss of its leader if both followers vote.
    let leader = deployment.cluster.leader().await?;
    deployment.kill_and_restart(&[leader]).await?;
    deployment.verify(&[1, 2, 3]).await
}

async fn inflict(deployment: &mut Deployment, host: usize, damage: Damage) -> Result<()> {
    let data = deployment.cluster.data_dir(host);
    if damage.kind == Kind::Snapshot {
        // A server that has lost its log depends on the snapshot that replaces it.
        let before = repairs(deployment, host);
        harm(&target(&data, Kind::Log)?, Harm::Delete)?;
        wait_for_repair(deployment, host, before).await?;
    }
    let mut before = repairs(deployment, host);
    if damage.kills {
        deployment.cluster.kill(host)?;
        before = 0;
    }
    harm(&target(&data, damage.kind)?, damage.harm)?;
    if damage.kills {
        deployment.cluster.start(host)?;
    }
    write_with_retry(deployment.probe()).await?;
    wait_for_repair(deployment, host, before).await?;
    deployment.expect_log(host, &[&data.display().to_string(), "old files"]).await?;
    deployment.wait_caught_up(&[host]).await?;
    with_timeout("the files to be whole", async {
        while !is_whole(&deployment.cluster.program, &data)? {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    })
    .await
}

/// Waits until `host` has counted more than `before` repairs and is a voter.
async fn wait_for_repair(deployment: &mut Deployment, host: usize, before: u64) -> Result<()> {
    let poll = || {
        deployment.cluster.check()?;
        let log = deployment.cluster.log(host);
        let abstains =
            log.rfind("copying the leader's data") > log.rfind("takes part in elections");
        Ok((repairs(deployment, host) > before && !abstains).then_some(()))
    };
    wait_for(&format!("host {host} to repair itself and vote"), REPAIR_TIMEOUT, poll).await
}

fn repairs(deployment: &Deployment, host: usize) -> u64 {
    let metrics = deployment.cluster.ask(host, "mntr").unwrap_or_default();
    let count = metrics.lines().find_map(|line| line.strip_prefix("zk_repair_count\t"));
    count.and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// Returns `true` if the state can be rebuilt from the files in `data`.
fn is_whole(program: &Path, data: &Path) -> Result<bool> {
    let mut verify = std::process::Command::new(program);
    Ok(verify.args(["log", "verify"]).arg(data).output()?.status.success())
}

/// Returns the newest file of the given kind.
fn target(data: &Path, kind: Kind) -> Result<PathBuf> {
    let (dir, suffix) = match kind {
        Kind::Log => ("log", "log"),
        Kind::Snapshot => ("snapshots", "snapshot"),
        Kind::Register => return Ok(data.join("consensus")),
        Kind::Identity => return Ok(data.join("pinfold.id")),
    };
    let paths = fs::read_dir(data.join(dir))?.flatten().map(|entry| entry.path());
    let newest = paths.filter(|path| path.extension().is_some_and(|it| it == suffix)).max();
    newest.with_context(|| format!("{data:?} has no {kind:?}"))
}

fn harm(path: &Path, harm: Harm) -> Result<()> {
    /// An offset that every kind of file protects with a checksum.
    const OFFSET: u64 = 30;
    let file = fs::File::options().read(true).write(true).open(path)?;
    ensure!(file.metadata()?.len() > OFFSET, "{path:?} is too short");
    match harm {
        Harm::Flip => {
            let mut byte = [0];
            file.read_exact_at(&mut byte, OFFSET)?;
            file.write_all_at(&[byte[0] ^ 0x10], OFFSET)?;
        }
        Harm::Truncate => file.set_len(OFFSET)?,
        Harm::Delete => fs::remove_file(path)?,
    }
    Ok(())
}
