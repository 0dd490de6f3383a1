//! The rolling upgrade of three servers from the last release.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut};
use pinfold_client::{Acl, Client, CreateMode, Options};

use super::deployment::{Deployment, PEER_PORT, ZooCfg, with_timeout, write_with_retry};
use crate::cluster::network;
use crate::harness::{POLL_INTERVAL, SESSION_TIMEOUT};

/// The magic bytes and the version with which the last release starts a peer connection.
const HELLO_PREFIX: &[u8] = b"PINFPEER\x01\x00";
/// The length of a hello's response before its body: the prefix, a kind, a number and a length.
const RESPONSE_HEAD_BYTES: usize = HELLO_PREFIX.len() + 1 + 8 + 4;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of writes after which every server has taken another snapshot.
const WRITES_PER_SNAPSHOT: usize = 4000;

// Read by 0.2.0.
const WELCOME_NAMES: [&str; 2] = ["inherited-acls", "advanced-zxids"];

/// Upgrades the servers of the program `released` one at a time. Each version leads the other.
pub(super) async fn run(deployment: &mut Deployment, released: &Path) -> Result<()> {
    let current = std::mem::replace(&mut deployment.cluster.program, released.to_owned());
    deployment.bootstrap(&ZooCfg::new(3), 3).await?;
    deployment.cluster.program = current;
    let owner = log_in(deployment.cluster.hosts(1..=3)).await?;

    deployment.rolling_restart(&[1]).await?;
    lead_with(deployment, &[2, 3]).await?;
    create_private_child(&log_in(deployment.cluster.hosts(1..=1)).await?).await?;
    hold_session(deployment, 1).await?;

    deployment.step("stop host 2, and read the welcome of host 1 from there");
    deployment.stop(2)?;
    deployment.cluster.run_on(2, || check_welcome(2, 1))?;
    deployment.start(&[2]).await?;
    lead_with(deployment, &[1, 2]).await?;
    create_private_child(&log_in(deployment.cluster.hosts(2..=2)).await?).await?;
    hold_session(deployment, 3).await?;

    deployment.rolling_restart(&[3]).await?;
    deployment.step("create children of a private znode in the session from before the upgrade");
    create_private_child(&owner).await?;
    outdate_log(&owner).await?;
    deployment.kill_each_and_verify(&[1, 2, 3]).await?;

    // Read by 0.2.0: without the flag in a snapshot, these servers would wait for the third.
    deployment.step("start two released servers from the snapshots of the current ones");
    deployment.cluster.program = released.to_owned();
    deployment.start(&[1, 2]).await?;
    create_private_child(&log_in(deployment.cluster.hosts(1..=2)).await?).await
}

/// Writes until the servers no longer need the earlier entries of their logs to start.
async fn outdate_log(client: &Client) -> Result<()> {
    let path =
        client.create("/padding", "", CreateMode::Persistent, &Acl::open_unsafe()).await?.path;
    let writes: Vec<_> = (0..WRITES_PER_SNAPSHOT).map(|_| client.set(&path, "", -1)).collect();
    for write in writes {
        write.await?;
    }
    Ok(())
}

/// Opens a session with a password on the servers at `hosts`.
async fn log_in(hosts: String) -> Result<Client> {
    let auth = vec![("digest".to_owned(), "owner:secret".into())];
    let options = Options { auth, session_timeout: SESSION_TIMEOUT, ..Options::new(hosts) };
    Ok(Client::connect(options).await?)
}

/// Creates a private znode, and a child without an ACL, which must be private too.
async fn create_private_child(client: &Client) -> Result<()> {
    let create = async || {
        let mode = CreateMode::PersistentSequential;
        let parent = client.create("/private-", "", mode, &Acl::creator_all()).await?.path;
        let child = format!("{parent}/child");
        client.create(&child, "", CreateMode::Persistent, &Acl::client_default()).await?;
        client.get_acl(&child).await
    };
    let acl = with_timeout("a create with credentials", async {
        loop {
            match create().await {
                Ok((acl, _)) => return Ok(acl),
                Err(error) => ensure!(!client.state().is_final(), "the session was lost: {error}"),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
    .await?;
    ensure!(acl != Acl::open_unsafe(), "the child of a private znode is open");
    Ok(())
}

/// Transfers leadership until one of `hosts` leads.
async fn lead_with(deployment: &Deployment, hosts: &[usize]) -> Result<()> {
    deployment.step(&format!("let one of the hosts {hosts:?} lead"));
    with_timeout("the transfer of leadership", async {
        loop {
            let leader = deployment.cluster.leader().await?;
            if hosts.contains(&leader) {
                return Ok(());
            }
            deployment.cluster.ask(leader, "hand");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
    .await
}

/// Checks that a session on the follower `host` outlives its timeout. The session only reads, so
/// the leader learns of it only from the follower's reports.
async fn hold_session(deployment: &Deployment, host: usize) -> Result<()> {
    deployment.step(&format!("keep a session on host {host}, which follows the other version"));
    with_timeout("a session to outlive its timeout", async {
        let (client, path) = (deployment.connect(host).await?, format!("/held-on-{host}"));
        client.create(&path, "", CreateMode::Ephemeral, &Acl::open_unsafe()).await?;
        let end = Instant::now() + SESSION_TIMEOUT * 3 / 2;
        while Instant::now() < end {
            // A read can fail while a leader changes, which does not end the session.
            if let Err(error) = client.exists(&path).await {
                ensure!(!client.state().is_final(), "the session was lost: {error}");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        write_with_retry(&client).await
    })
    .await
}

/// Checks the welcome that server `to` sends to server `from`, which must be stopped.
///
/// Without its names, a released server would silently stop using a feature.
fn check_welcome(from: usize, to: usize) -> Result<()> {
    // A server tells a caller without a cluster the ID of its own.
    let (cluster, _) = send_hello(0, from, to)?;
    let (_, body) = send_hello(cluster, from, to)?;

    let body = String::from_utf8_lossy(&body);
    let mut missing = WELCOME_NAMES.to_vec();
    missing.retain(|name| !body.split(',').any(|found| found == *name));
    ensure!(missing.is_empty(), "the welcome lacks the names {missing:?}");
    Ok(())
}

/// Opens a peer connection as the last release does, and returns the response's number and body.
fn send_hello(cluster: u64, from: usize, to: usize) -> Result<(u64, Vec<u8>)> {
    let mut hello = HELLO_PREFIX.to_vec();
    for field in [cluster, from as u64, to as u64] {
        hello.put_u64_le(field);
    }
    hello.put_u32_le(crc32fast::hash(&hello));

    let mut socket = TcpStream::connect((network::ip(to), PEER_PORT))?;
    socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    socket.write_all(&hello)?;

    let mut head = [0; RESPONSE_HEAD_BYTES];
    socket.read_exact(&mut head).context("no response to a peer's hello")?;
    let mut fields = &head[HELLO_PREFIX.len() + 1..];
    let number = fields.get_u64_le();
    let mut body = vec![0; fields.get_u32_le() as usize];
    socket.read_exact(&mut body)?;
    Ok((number, body))
}
