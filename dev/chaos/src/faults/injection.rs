//! The faults that the `faults` and `fleet` scenarios inject into servers.
//!
//! Each fault is repaired before the next one begins, so faults never add up to a lost quorum.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::ValueEnum;
use fastrand::Rng;
use pinfold_client::{Acl, Client, CreateMode};
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::harness::{SESSION_TIMEOUT, connect, wait_for};

/// Maximum time that a server may keep running after its disk becomes full.
const FULL_DISK_TIMEOUT: Duration = Duration::from_secs(30);
/// The duration of a stuck link, which is enough for a lock to pass on.
const STUCK_TIME: Duration = Duration::from_secs(12);
/// The rate of a narrow link, which is 10 Mbit/s.
const NARROW_BYTES_PER_SECOND: u32 = 1_250_000;
const BULK_WRITE_BYTES: usize = 900_000;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Fault {
    /// Kill a random server with SIGKILL and restart it
    Kill,
    /// Kill the leader with SIGKILL and restart it
    KillLeader,
    /// Kill all servers at once and restart them
    KillAll,
    /// Suspend a random server with SIGSTOP and resume it
    Pause,
    /// Suspend the leader with SIGSTOP and resume it
    PauseLeader,
    /// Cut all links to and from a random server
    Isolate,
    /// Cut all links to and from the leader
    IsolateLeader,
    /// Cut all links from a random server
    CutOutbound,
    /// Cut all links to a random server
    CutInbound,
    /// Cut the link between two servers in one direction
    OneWay,
    /// Cut and restore the links between two servers five times
    Flap,
    /// Delay all traffic between servers
    SlowLinks,
    /// Limit all links to 10 Mbit/s while a client of a random server stores values of 900 KB
    NarrowLinks,
    /// Hold everything that one follower sends to the leader for longer than a session timeout
    StuckLink,
    /// Delay every disk write and sync of a random server
    SlowDisk,
    /// Fill the disk of a random server, which must then exit and log the reason
    FullDisk,
}

impl Fault {
    /// Returns the fault's name in reports and its relative frequency.
    pub(crate) fn name_and_weight(self) -> (&'static str, usize) {
        match self {
            Fault::Kill => ("kill -9", 3),
            Fault::KillLeader => ("kill -9 of the leader", 3),
            Fault::KillAll => ("kill -9 of all", 1),
            Fault::Pause => ("pause", 2),
            Fault::PauseLeader => ("pause of the leader", 2),
            Fault::Isolate => ("isolation", 2),
            Fault::IsolateLeader => ("isolation of the leader", 2),
            Fault::CutOutbound => ("outbound partition", 2),
            Fault::CutInbound => ("inbound partition", 2),
            Fault::OneWay => ("one-way link", 2),
            Fault::Flap => ("flapping link", 1),
            Fault::SlowLinks => ("slow links", 1),
            Fault::NarrowLinks => ("narrow links", 2),
            Fault::StuckLink => ("stuck link", 2),
            Fault::SlowDisk => ("slow disk", 2),
            Fault::FullDisk => ("full disk", 1),
        }
    }

    /// Picks a random fault by weight from `faults`, or from all faults if `faults` is empty.
    pub(crate) fn choose(faults: &[Fault], random: &mut Rng) -> Fault {
        let faults = if faults.is_empty() { Fault::value_variants() } else { faults };
        let copies = |fault: &Fault| std::iter::repeat_n(*fault, fault.name_and_weight().1);
        let weighted: Vec<Fault> = faults.iter().flat_map(copies).collect();
        weighted[random.usize(..weighted.len())]
    }

    /// Injects the fault and repairs it again. Does not wait for the servers to recover.
    pub(crate) async fn inject(self, cluster: &mut Cluster, random: &mut Rng) -> Result<()> {
        let size = cluster.ids().count();
        let mut id = random.usize(cluster.ids());
        if matches!(
            self,
            Fault::KillLeader | Fault::PauseLeader | Fault::IsolateLeader | Fault::StuckLink
        ) {
            id = cluster.leader().await?;
        }
        let other = (id + random.usize(..size - 1)) % size + 1;
        let duration = millis(random, 500..9000);
        match self {
            Fault::Kill | Fault::KillLeader => {
                cluster.kill(id)?;
                sleep(millis(random, 0..4000)).await;
                cluster.start(id)?;
            }
            Fault::KillAll => {
                cluster.ids().try_for_each(|id| cluster.kill(id))?;
                cluster.ids().try_for_each(|id| cluster.start(id))?;
            }
            Fault::Pause | Fault::PauseLeader => cluster.pause(id, duration).await?,
            Fault::Isolate | Fault::IsolateLeader => {
                cut_links(cluster, duration, |(from, to)| from == id || to == id).await;
            }
            Fault::CutOutbound => cut_links(cluster, duration, |(from, _)| from == id).await,
            Fault::CutInbound => cut_links(cluster, duration, |(_, to)| to == id).await,
            Fault::OneWay => cut_links(cluster, duration, |link| link == (id, other)).await,
            Fault::Flap => {
                for _ in 0..5 {
                    let is_cut = |link| link == (id, other) || link == (other, id);
                    cut_links(cluster, millis(random, 100..900), is_cut).await;
                    sleep(millis(random, 100..900)).await;
                }
            }
            Fault::SlowLinks => {
                cluster.links.values().for_each(|relay| relay.set_delay(millis(random, 5..100)));
                sleep(duration).await;
                cluster.links.values().for_each(|relay| relay.set_delay(Duration::ZERO));
            }
            Fault::NarrowLinks => {
                let set_rate = |rate| cluster.links.values().for_each(|relay| relay.set_rate(rate));
                let client = connect(cluster.address(id), SESSION_TIMEOUT).await?;
                set_rate(Some(NARROW_BYTES_PER_SECOND));
                write_bulk(&client, random.usize(2..8)).await;
                set_rate(None);
            }
            Fault::StuckLink => cut_links(cluster, STUCK_TIME, |link| link == (other, id)).await,
            Fault::SlowDisk => {
                cluster.set_disk_fault(id, &format!("slow {}", random.u64(10..100)))?;
                sleep(duration).await;
                cluster.set_disk_fault(id, "")?;
            }
            Fault::FullDisk => fill_disk(cluster, id).await?,
        }
        Ok(())
    }
}

fn millis(random: &mut Rng, range: Range<u64>) -> Duration {
    Duration::from_millis(random.u64(range))
}

/// Cuts some links between servers and holds back their traffic for `duration`. A link is cut if
/// `is_cut(from, to)` returns `true`.
async fn cut_links(cluster: &Cluster, duration: Duration, is_cut: impl Fn((usize, usize)) -> bool) {
    cluster.links.iter().filter(|(link, _)| is_cut(**link)).for_each(|(_, relay)| relay.silence());
    sleep(duration).await;
    cluster.links.values().for_each(|relay| relay.open());
}

/// Creates `count` large ephemeral znodes at once, and closes the client. A write may fail, because
/// the load can make the client's server lag.
async fn write_bulk(client: &Client, count: usize) {
    let (mode, acl) = (CreateMode::EphemeralSequential, Acl::open_unsafe());
    let create = |_| client.create("/chaos-bulk-", vec![0; BULK_WRITE_BYTES], mode, &acl);
    for write in (0..count).map(create).collect::<Vec<_>>() {
        let _ = write.await;
    }
    let _ = client.close().await;
}

/// Checks that server `id` handles a full disk by logging the reason and exiting. The server is
/// then restarted.
async fn fill_disk(cluster: &mut Cluster, id: usize) -> Result<()> {
    cluster.set_disk_fault(id, "full")?;
    let goal = format!("server {id} to exit because its disk is full");
    let (exited, reason) = wait_for(&goal, FULL_DISK_TIMEOUT, || Ok(cluster.take_exit())).await?;
    ensure!(exited == id, "server {exited} exited, but the full disk is on server {id}: {reason}");
    ensure!(reason.contains("no storage space"), "the log does not report a full disk: {reason}");
    cluster.set_disk_fault(id, "")?;
    cluster.start(id)
}
