//! The client workload of the `faults` and `lifecycle` scenarios.
//!
//! A [`Workload`] runs many clients that issue random requests on shared znodes. The clients record
//! every request and reply in one [`History`], which detects consistency violations.

mod client;
pub(crate) mod history;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use client::RandomClient;
use fastrand::Rng;
use history::History;
use pinfold_client::{Acl, CreateMode};
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::harness::{SESSION_TIMEOUT, connect};

/// The parent of all znodes of the workload. The workload ignores the data of this znode.
pub(crate) const ROOT: &str = "/chaos";
/// The parent of the sequential znodes.
const QUEUE: &str = "/chaos/queue";
/// The parent of the ephemeral znodes. Each session creates one ephemeral znode.
const SESSIONS: &str = "/chaos/alive";
/// Number of registers. A register is a znode that all clients read and overwrite.
const REGISTERS: usize = 40;
/// Maximum time that the clients may take to finish their current operations. The time counts from
/// when all servers are healthy.
const FINISH_TIMEOUT: Duration = Duration::from_secs(180);
/// Maximum time to verify the final state of one server.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(40);

fn register_path(key: usize) -> String {
    format!("{ROOT}/r{key}")
}

/// Whether the clients of a workload close their sessions on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionPolicy {
    /// Each client keeps its session unless the session expires.
    Keep,
    /// Each client occasionally closes its session and opens a new one.
    Churn,
}

/// The state that all clients of a workload share.
#[derive(Debug)]
struct Shared {
    hosts: String,
    policy: SessionPolicy,
    history: Mutex<History>,
    should_stop: AtomicBool,
}

impl Shared {
    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A set of running clients. Dropping it aborts them.
#[derive(Debug)]
pub(crate) struct Workload {
    shared: Arc<Shared>,
    clients: JoinSet<Result<()>>,
}

impl Workload {
    /// Waits for one of `hosts` to serve, creates the workload's znodes and spawns `count` clients.
    pub(crate) async fn start(
        hosts: &str,
        count: u32,
        policy: SessionPolicy,
        random: &mut Rng,
    ) -> Result<Workload> {
        let client = connect(hosts, SESSION_TIMEOUT).await?;
        let parents = [ROOT, QUEUE, SESSIONS].map(str::to_owned);
        for path in parents.into_iter().chain((0..REGISTERS).map(register_path)) {
            client.create(&path, "", CreateMode::Persistent, &Acl::open_unsafe()).await?;
        }
        client.close().await?;
        let (hosts, history) = (hosts.to_owned(), Mutex::new(History::new()));
        let shared = Arc::new(Shared { hosts, policy, history, should_stop: false.into() });
        let clients = (0..count).map(|id| RandomClient::run(id, shared.clone(), random.fork()));
        Ok(Workload { clients: clients.collect(), shared })
    }

    /// Locks the history. Any client that needs the history blocks until the caller drops the
    /// returned guard.
    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.shared.history()
    }

    /// Stops the clients and checks that each of the servers `ids` has all acknowledged writes.
    ///
    /// Missing writes are recorded as violations in the history rather than returned as errors.
    pub(crate) async fn finish(
        &mut self,
        cluster: &Cluster,
        ids: impl IntoIterator<Item = usize>,
    ) -> Result<()> {
        self.shared.should_stop.store(true, Ordering::Relaxed);
        let joined =
            tokio::time::timeout(FINISH_TIMEOUT, std::mem::take(&mut self.clients).join_all());
        let results = joined.await.context("clients hang although all servers are healthy")?;
        results.into_iter().collect::<Result<()>>()?;
        for id in ids {
            let verified = tokio::time::timeout(VERIFY_TIMEOUT, self.verify(cluster.address(id)));
            verified
                .await
                .with_context(|| format!("cannot read the final state of server {id}"))??;
        }
        Ok(())
    }

    async fn verify(&self, address: &str) -> Result<()> {
        let client = connect(address, SESSION_TIMEOUT).await?;
        let mut last_seen = 0;
        for key in 0..REGISTERS {
            let (path, floor) = (register_path(key), self.history().last_acknowledged(key));
            client.sync(&path).await?;
            let (data, stat) = client.get(&path).await?;
            self.history().record_read(key, Some(floor), &mut last_seen, &data, &stat);
        }
        let (names, _) = client.get_children(QUEUE).await?;
        self.history().check_sequential(QUEUE, &names);
        Ok(client.close().await?)
    }
}
