//! Clients that each stay with one server, and keep sending to it even if it is cut off.
//!
//! The other workloads wait for their replies, so they rarely have a request in flight that was
//! sent after their server was cut off.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use pinfold_client::{Acl, Client, CreateMode, Created, Options};
use tokio::time::sleep;

use crate::world::client::ClientWorld;
use crate::world::network::Host;

const SYNC_INTERVAL: Duration = Duration::from_millis(50);
const READ_INTERVAL: Duration = Duration::from_millis(200);

/// Opens a session that only uses `servers`, and retries until that succeeds.
pub(super) async fn connect(host: &Host, servers: RangeInclusive<u64>, seed: u64) -> Client {
    let hosts: Vec<_> = servers.map(|server| format!("n{server}:2181")).collect();
    let options = Options {
        world: Some(Arc::new(ClientWorld::new(host.clone(), seed, None))),
        ..Options::new(hosts.join(","))
    };
    loop {
        match Client::connect(options.clone()).await {
            Ok(client) => return client,
            Err(_) => sleep(Duration::from_millis(200)).await,
        }
    }
}

/// Sends `sync` to `server` at regular intervals without waiting for the replies, which the
/// recorder checks.
pub(crate) async fn keep_syncing(host: Host, server: u64) {
    loop {
        let client = connect(&host, server..=server, server).await;
        while !client.state().is_final() {
            let synced = client.sync("/");
            tokio::spawn(tokio::time::timeout(20 * SYNC_INTERVAL, async { drop(synced.await) }));
            sleep(SYNC_INTERVAL).await;
        }
    }
}

/// Reads from `server` at regular intervals. The server can answer a read without a leader.
pub(crate) async fn keep_reading(host: Host, server: u64) {
    loop {
        let client = connect(&host, server..=server, server).await;
        while !client.state().is_final() {
            let _ = client.exists("/").await;
            sleep(READ_INTERVAL).await;
        }
    }
}

/// Sends `writes` values of `bytes` each to `server`, all at once.
pub(crate) async fn write_bulk(host: Host, server: u64, writes: u64, bytes: usize) {
    let (client, acl) = (connect(&host, server..=server, server).await, Acl::open_unsafe());
    let created = client.create("/bulk-", "", CreateMode::EphemeralSequential, &acl).await;
    if let Ok(Created { path, .. }) = created {
        let sent: Vec<_> = (0..writes).map(|_| client.set(&path, vec![0; bytes], -1)).collect();
        for write in sent {
            let _ = write.await;
        }
    }
    let _ = client.close().await;
}
