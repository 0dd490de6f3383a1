//! The test cases of the `lifecycle` scenario.
//!
//! Except in [`Case::Removed`], `reconfigEnabled` is off, and the operator changes the members by
//! editing zoo.cfg. After an operator mistake, a log message must name the problem and the
//! correctly configured servers must keep serving.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use pinfold_client::{Acl, CreateMode, MultiOp};
use pinfold_proto::records::ReconfigRequest;
use tokio::task::JoinSet;

use super::deployment::{Deployment, PEER_PORT, ZooCfg, with_timeout, write_with_retry};
use super::{damage, upgrade};
use crate::workload::ROOT;

/// The setting with which two of three new servers bootstrap an ensemble.
const MAJORITY_BOOTSTRAPS: &str = "pinfold.bootstrapNeedsAllVoters=false\n";

/// A sequence of operator actions and the checks that follow them.
#[derive(Clone, Debug, ValueEnum)]
pub(super) enum Case {
    /// Two of three new servers serve, and the third joins later; tried in every order
    FirstStart,
    /// Each server lists itself as 0.0.0.0, and is killed and restarted in turn
    Wildcard,
    /// Each server in turn restarts with an empty disk
    EmptyDisks,
    /// Each kind of file is damaged once, and the server repairs itself
    Damage,
    /// Each kind of file is damaged in every way, on a running or killed follower or leader
    DamageAll,
    /// A follower recovers a large tree, and clients of the other servers see no errors
    FollowerRecovery,
    /// A new host with an empty disk replaces a server
    Replace,
    /// A server moves to another host with its disk, and then to another port
    Move,
    /// A standalone server grows into an ensemble of three
    GrowFrom1,
    /// An ensemble grows from three servers to five
    GrowFrom3,
    /// An ensemble shrinks from five servers to three
    Shrink,
    /// A server that reconfig has removed keeps serving its clients until it is stopped
    Removed,
    /// A server with the data of a different ensemble starts late and is rejected
    Foreign,
    /// Two servers have the same ID
    SameNumber,
    /// One of three servers lists five members, and its file is never corrected
    HalfEdited,
    /// A server is given the zoo.cfg of a different ensemble
    WrongFile,
    /// Two of three disks are lost, and the servers log the reason and the remedy
    LostMajority,
    /// A standalone server is given peers that start late, and logs why it does not serve
    LatePeers,
    /// A rolling upgrade from the released server binary at this path
    #[value(skip)]
    Upgrade(PathBuf),
}

impl Case {
    /// The cases that `--quick` selects.
    pub(super) const QUICK: &[Case] = &[
        Case::Foreign,
        Case::Wildcard,
        Case::EmptyDisks,
        Case::Damage,
        Case::Replace,
        Case::Removed,
    ];

    pub(super) fn name(&self) -> String {
        self.to_possible_value().as_ref().map_or("upgrade", |value| value.get_name()).to_owned()
    }

    pub(super) async fn run(&self, deployment: &mut Deployment) -> Result<()> {
        match self {
            Case::FirstStart => first_start(deployment).await,
            Case::Wildcard => wildcard(deployment).await,
            Case::EmptyDisks => empty_disks(deployment).await,
            Case::Damage => damage::each_kind(deployment).await,
            Case::DamageAll => damage::every_combination(deployment).await,
            Case::FollowerRecovery => follower_recovery(deployment).await,
            Case::Replace => replace_server(deployment).await,
            Case::Move => move_server(deployment).await,
            Case::GrowFrom1 => grow_from_1(deployment).await,
            Case::GrowFrom3 => grow_from_3(deployment).await,
            Case::Shrink => shrink(deployment).await,
            Case::Removed => removed_server(deployment).await,
            Case::Foreign => foreign_data(deployment).await,
            Case::SameNumber => duplicate_id(deployment).await,
            Case::HalfEdited => half_edited(deployment).await,
            Case::WrongFile => wrong_file(deployment).await,
            Case::LostMajority => lost_majority(deployment).await,
            Case::LatePeers => late_peers(deployment).await,
            Case::Upgrade(released) => upgrade::run(deployment, released).await,
        }
    }
}

async fn first_start(deployment: &mut Deployment) -> Result<()> {
    deployment.configure_all(&ZooCfg { settings: MAJORITY_BOOTSTRAPS, ..ZooCfg::new(3) })?;
    for [first, second, third] in [[1, 2, 3], [3, 2, 1], [2, 3, 1], [1, 3, 2], [3, 1, 2], [2, 1, 3]]
    {
        deployment.step(&format!("start servers {first} and {second}"));
        deployment.spawn(&[first, second]).await?;
        deployment.start_clients(3).await?;
        deployment.step(&format!("start server {third}"));
        deployment.spawn(&[third]).await?;
        deployment.wait_caught_up(&[third]).await?;
        deployment.kill_and_restart(&[first]).await?;
        deployment.verify(&[1, 2, 3]).await?;
        (1..=3).try_for_each(|host| deployment.cluster.wipe(host))?;
    }
    Ok(())
}

async fn wildcard(deployment: &mut Deployment) -> Result<()> {
    deployment.bootstrap(&ZooCfg { uses_wildcard: true, ..ZooCfg::new(3) }, 3).await?;
    deployment.kill_each_and_verify(&[1, 2, 3]).await
}

async fn empty_disks(deployment: &mut Deployment) -> Result<()> {
    deployment.bootstrap(&ZooCfg::new(3), 3).await?;
    for host in 1..=3 {
        deployment.step(&format!("wipe the disk of host {host}"));
        deployment.stop(host)?;
        deployment.cluster.wipe(host)?;
        deployment.start(&[host]).await?;
    }
    deployment.verify(&[1, 2, 3]).await
}

async fn follower_recovery(deployment: &mut Deployment) -> Result<()> {
    // The batches produce more log entries than `snapCount`. The servers therefore take a snapshot,
    // and recovery has to load it.
    const BATCHES: i32 = 4_000;
    const BATCH_SIZE: i32 = 25;

    deployment.bootstrap(&ZooCfg::new(3), 3).await?;
    deployment.step("create a large tree");
    let (client, acl, mode) = (deployment.probe(), Acl::open_unsafe(), CreateMode::Persistent);
    client.create("/large", "", mode, &acl).await?;
    let mut in_flight = JoinSet::new();
    for batch in 0..BATCHES {
        let create = |n| MultiOp::create(format!("/large/{batch}-{n}"), vec![0; 100], mode, &acl);
        in_flight.spawn(client.multi((0..BATCH_SIZE).map(create).collect()));
        // Keep up to 32 batches in flight. After sending the last batch, wait until all batches
        // have completed.
        while in_flight.len() >= 32 || (batch == BATCHES - 1 && !in_flight.is_empty()) {
            in_flight.join_next().await.expect("a batch is in flight")??;
        }
    }

    let follower = deployment.cluster.leader().await? % 3 + 1;
    let mut bystanders = JoinSet::new();
    for host in (1..=3).filter(|host| *host != follower) {
        let client = deployment.connect(host).await?;
        bystanders.spawn(async move {
            loop {
                if let Err(error) = client.set(ROOT, "", -1).await {
                    return error;
                }
            }
        });
    }
    for should_wipe in [false, true] {
        deployment.step(&format!("kill -9 follower {follower} (wipe its disk: {should_wipe})"));
        deployment.cluster.kill(follower)?;
        if should_wipe {
            deployment.cluster.wipe(follower)?;
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
        deployment.start(&[follower]).await?;
        let client = deployment.connect(follower).await?;
        let count = client.get_all_children_number("/large").await?;
        ensure!(count == BATCHES * BATCH_SIZE, "the follower recovered only {count} znodes");
    }
    if let Some(error) = bystanders.try_join_next() {
        return Err(error?).context("a write failed on a server that was not killed");
    }
    drop(bystanders);
    deployment.verify(&[1, 2, 3]).await
}

async fn replace_server(deployment: &mut Deployment) -> Result<()> {
    deployment.bootstrap(&ZooCfg::new(3), 4).await?;
    deployment.step("replace host 3 with host 4");
    let config = ZooCfg::new(3).with(3, 4, PEER_PORT);
    deployment.stop(3)?;
    deployment.configure_all(&config)?;
    deployment.start(&[4]).await?;
    deployment.rolling_restart(&[1, 2]).await?;
    deployment.expect_members(&config).await?;
    deployment.kill_each_and_verify(&[1, 2, 4]).await
}

async fn move_server(deployment: &mut Deployment) -> Result<()> {
    deployment.bootstrap(&ZooCfg::new(3), 4).await?;
    deployment.step("move server 3 to host 4 with its disk");
    deployment.stop(3)?;
    std::fs::rename(deployment.cluster.data_dir(3), deployment.cluster.data_dir(4))?;
    deployment.configure_all(&ZooCfg::new(3).with(3, 4, PEER_PORT))?;
    deployment.start(&[4]).await?;
    deployment.rolling_restart(&[1, 2]).await?;
    deployment.step("move server 3 to another port");
    let config = ZooCfg::new(3).with(3, 4, 2999);
    deployment.configure_all(&config)?;
    deployment.rolling_restart(&[4, 2, 1]).await?;
    deployment.expect_members(&config).await?;
    deployment.kill_each_and_verify(&[1, 2, 4]).await
}

async fn grow_from_1(deployment: &mut Deployment) -> Result<()> {
    deployment.step("start a standalone server");
    deployment.configure(1, 1, &ZooCfg::default())?;
    deployment.start(&[1]).await?;
    deployment.start_clients(3).await?;
    deployment.step("add hosts 2 and 3");
    deployment.configure_all(&ZooCfg::new(3))?;
    deployment.stop(1)?;
    deployment.start(&[1, 2, 3]).await?;
    deployment.expect_members(&ZooCfg::new(3)).await?;
    deployment.kill_each_and_verify(&[1, 2, 3]).await
}

async fn grow_from_3(deployment: &mut Deployment) -> Result<()> {
    deployment.bootstrap(&ZooCfg::new(3), 5).await?;
    deployment.step("add hosts 4 and 5");
    deployment.configure_all(&ZooCfg::new(5))?;
    deployment.cluster.start(4)?;
    deployment.cluster.start(5)?;
    deployment.rolling_restart(&[1, 2, 3]).await?;
    deployment.wait_caught_up(&[4, 5]).await?;
    deployment.expect_members(&ZooCfg::new(5)).await?;
    deployment.kill_and_restart(&[1, 2]).await?;
    deployment.verify(&[1, 2, 3, 4, 5]).await
}

async fn shrink(deployment: &mut Deployment) -> Result<()> {
    deployment.bootstrap(&ZooCfg::new(5), 5).await?;
    deployment.configure_all(&ZooCfg::new(3))?;
    deployment.rolling_restart(&[1, 2, 3]).await?;
    deployment.expect_members(&ZooCfg::new(3)).await?;
    deployment.step("stop hosts 4 and 5");
    deployment.stop(4)?;
    deployment.stop(5)?;
    deployment.kill_each_and_verify(&[1, 2, 3]).await
}

async fn removed_server(deployment: &mut Deployment) -> Result<()> {
    // The digest belongs to the credentials `super:test`.
    let settings = "reconfigEnabled=true\n\
                    DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n";
    deployment.bootstrap(&ZooCfg { settings, ..ZooCfg::new(3) }, 3).await?;
    deployment.step("remove server 3 with reconfig");
    let (admin, client) = (deployment.connect(1).await?, deployment.connect(3).await?);
    admin.add_auth("digest", "super:test").await?;
    let leaving = Some("3".to_owned());
    let request = ReconfigRequest { joining: None, leaving, members: None, config_version: -1 };
    with_timeout("the reconfig reply", async { Ok(admin.reconfig(request).await?) }).await?;
    let removed = Instant::now();
    while removed.elapsed() < Duration::from_secs(3) {
        write_with_retry(&client).await.context("the removed server stopped serving")?;
    }
    deployment.step("stop server 3");
    deployment.stop(3)?;
    deployment.verify(&[1, 2]).await
}

async fn foreign_data(deployment: &mut Deployment) -> Result<()> {
    deployment.step("run server 3 as a standalone server");
    deployment.configure(3, 3, &ZooCfg::default())?;
    deployment.start(&[3]).await?;
    deployment.stop(3)?;
    deployment.configure_all(&ZooCfg { settings: MAJORITY_BOOTSTRAPS, ..ZooCfg::new(3) })?;
    deployment.start(&[1, 2]).await?;
    deployment.start_clients(3).await?;
    deployment.step("start server 3 with its foreign data");
    deployment.cluster.start(3)?;
    deployment.expect_log(3, &["another ensemble"]).await?;
    deployment.expect_rejected(3)?;
    deployment.verify(&[1, 2]).await
}

async fn duplicate_id(deployment: &mut Deployment) -> Result<()> {
    deployment.bootstrap(&ZooCfg::new(3), 4).await?;
    deployment.step("start host 4 with the ID of host 2");
    deployment.configure(4, 2, &ZooCfg::new(3).with(2, 4, PEER_PORT))?;
    deployment.cluster.start(4)?;
    deployment.expect_log(1, &["calls itself server 2", "10.0.0.4", "myid"]).await?;
    deployment.expect_rejected(4)?;
    deployment.kill_each_and_verify(&[2, 1, 3]).await
}

async fn half_edited(deployment: &mut Deployment) -> Result<()> {
    deployment.bootstrap(&ZooCfg::new(3), 3).await?;
    deployment.step("add two servers to the file of host 1 only");
    deployment.configure(1, 1, &ZooCfg::new(5))?;
    deployment.rolling_restart(&[1]).await?;
    deployment.expect_log(1, &["zoo.cfg", "server.4"]).await?;
    deployment.expect_log(1, &["fewer voters than the configuration lists", "[4, 5]"]).await?;
    deployment.kill_each_and_verify(&[1, 2, 3]).await
}

async fn wrong_file(deployment: &mut Deployment) -> Result<()> {
    deployment.step("bootstrap a second ensemble on hosts 4, 5 and 6");
    let other = (1..=3).fold(ZooCfg::default(), |config, id| config.with(id, id + 3, PEER_PORT));
    deployment.configure_all(&other)?;
    deployment.start(&[4, 5, 6]).await?;
    deployment.bootstrap(&ZooCfg::new(3), 3).await?;
    deployment.step("give host 3 the file of the second ensemble");
    deployment.stop(3)?;
    deployment.configure(3, 3, &ZooCfg { uses_wildcard: true, ..other })?;
    deployment.cluster.start(3)?;
    deployment.expect_log(3, &["zoo.cfg", "another ensemble"]).await?;
    deployment.wait_caught_up(&[4, 5, 6]).await?;
    deployment.verify(&[1, 2]).await
}

async fn lost_majority(deployment: &mut Deployment) -> Result<()> {
    deployment.configure_all(&ZooCfg::new(3))?;
    deployment.start(&[1, 2, 3]).await?;
    deployment.step("lose the disks of hosts 2 and 3");
    for host in [2, 3] {
        deployment.cluster.kill(host)?;
        deployment.cluster.wipe(host)?;
    }
    deployment.expect_log(1, &["no leader", "[2, 3] are unreachable", "pinfold restore"]).await?;
    deployment.step("start hosts 2 and 3 with empty disks");
    deployment.spawn(&[2, 3]).await?;
    deployment.expect_log(1, &["no leader", "[1, 2, 3] are connected", "pinfold restore"]).await?;
    deployment.expect_log(2, &["no leader", "data was lost", "pinfold restore"]).await?;
    (1..=3).try_for_each(|host| deployment.expect_rejected(host))
}

async fn late_peers(deployment: &mut Deployment) -> Result<()> {
    deployment.configure(1, 1, &ZooCfg::default())?;
    deployment.start(&[1]).await?;
    deployment.step("list three servers, but start only host 1");
    deployment.stop(1)?;
    deployment.configure_all(&ZooCfg::new(3))?;
    deployment.spawn(&[1]).await?;
    deployment.expect_log(1, &["not serving clients", "server 2 is unreachable"]).await?;
    ensure!(deployment.cluster.mode(1).is_none(), "host 1 serves without a majority");
    deployment.step("start host 3");
    deployment.start(&[3]).await?;
    deployment.start_clients(3).await?;
    deployment.start(&[2]).await?;
    deployment.kill_each_and_verify(&[1, 2, 3]).await
}
