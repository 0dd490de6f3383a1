//! Clients that check whether the ensemble keeps serving: idle lock holders, and busy writers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, try_join, try_join_all};
use pinfold_client::{Acl, Client, CreateMode, Error, SessionState};
use pinfold_recipes::Lock;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::workload::probes::connect;
use crate::world::network::Host;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The pause between two writes of one writer. It limits the cost of a run with fast disks.
const WRITE_INTERVAL: Duration = Duration::from_millis(70);

/// The service that the ensemble must provide.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Requirement {
    pub(crate) duration: Duration,
    /// The longest time in which no write may be acknowledged.
    pub(crate) max_write_gap: Duration,
    pub(crate) keeps_connections: bool,
    pub(crate) keeps_locks: bool,
    /// Whether all disks pause for longer than a lease. A server that had not synced a committed
    /// entry must then stop answering, because reads may be at most one lease old.
    pub(crate) outlasts_lease: bool,
}

/// Runs a holder and a writer for each server, and reports a violation of `requirement`.
pub(crate) async fn require(host: Host, servers: u64, requirement: Requirement) {
    let written = Arc::new(Notify::new());
    let writers = join_all((1..=servers).map(|server| keep_writing(&host, server, &written)));
    let holders = try_join_all((1..=servers).map(|seed| hold(&host, seed, servers, requirement)));
    let checks = try_join(holders, check_writes(&written, requirement.max_write_gap));
    tokio::select! {
        biased;
        () = sleep(requirement.duration) => {}
        Err(violation) = checks => {
            host.network.recorder().check(|_| Err::<(), _>(violation));
        }
        _ = writers => {}
    }
}

/// Waits until each server has been ready, and reports a violation if that exceeds `limit`.
pub(crate) async fn require_ready(host: Host, servers: u64, limit: Duration) {
    let all_ready = async {
        for server in 1..=servers {
            while !is_ready(&host, server).await {
                sleep(POLL_INTERVAL).await;
            }
        }
    };
    let is_in_time = timeout(limit, all_ready).await.is_ok();
    let result = verify!(is_in_time, "a server was not ready within {limit:?}");
    host.network.recorder().check(|_| result);
}

/// Reports a violation if any server is still ready after `delay`.
pub(crate) async fn require_stalled(host: Host, servers: u64, delay: Duration) {
    sleep(delay).await;
    for server in 1..=servers {
        let is_stalled = !is_ready(&host, server).await;
        let result = verify!(is_stalled, "server {server} is ready although its sync hangs");
        host.network.recorder().check(|_| result);
    }
}

/// Returns `true` if `server` reports a mode, which `/readyz` and `members --check` both require.
async fn is_ready(host: &Host, server: u64) -> bool {
    let Ok(mut socket) = host.connect(&format!("n{server}:2181")).await else { return false };
    let mut response = Vec::new();
    if socket.write_all(b"srvr").await.is_ok() {
        // The server may reset the connection after its response.
        let _ = socket.read_to_end(&mut response).await;
    }
    String::from_utf8_lossy(&response).contains("Mode: ")
}

async fn hold(
    host: &Host,
    seed: u64,
    servers: u64,
    requirement: Requirement,
) -> Result<(), String> {
    let client = connect(host, 1..=servers, seed).await;
    let lock = Lock::new(client.clone(), &format!("/idle-{seed}"));
    let hold = lock.acquire(Bytes::new()).await.map_err(|error| error.to_string())?;
    // The highest byte of a session's ID names the server that opened it.
    let server = client.session().map_or(0, |session| session.id.cast_unsigned() >> 56);
    loop {
        let is_connected = client.state() == SessionState::Connected;
        if !is_connected && requirement.outlasts_lease && is_behind(host, server) {
            return Ok(());
        }
        verify!(is_connected || !requirement.keeps_connections, "an idle holder was disconnected")?;
        verify!(hold.is_held() || !requirement.keeps_locks, "an idle holder lost its lock")?;
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns `true` if another server has applied an entry that `server` has not.
fn is_behind(host: &Host, server: u64) -> bool {
    let recorder = host.network.recorder();
    recorder.with(|checks| checks.consensus.applied_index(server) < checks.consensus.last_index())
}

async fn check_writes(written: &Notify, max_gap: Duration) -> Result<(), String> {
    while timeout(max_gap, written.notified()).await.is_ok() {}
    Err(format!("no write was acknowledged for {max_gap:?}"))
}

/// Writes through `server` without waiting for the replies, so that the disks are never idle.
async fn keep_writing(host: &Host, server: u64, written: &Arc<Notify>) {
    loop {
        let client = connect(host, server..=server, server).await;
        let _ = write_until_disconnected(&client, written).await;
    }
}

async fn write_until_disconnected(client: &Client, written: &Arc<Notify>) -> Result<(), Error> {
    let mode = CreateMode::EphemeralSequential;
    let path = client.create("/busy-", "", mode, &Acl::open_unsafe()).await?.path;
    while client.state() == SessionState::Connected {
        let (write, written) = (client.set(&path, "", -1), written.clone());
        tokio::spawn(async move { write.await.inspect(|_| written.notify_one()) });
        sleep(WRITE_INTERVAL).await;
    }
    Ok(())
}
