//! Measures how long an ensemble cannot accept writes after its leader is killed.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use pinfold_client::{Acl, Client, CreateMode, Options};

use super::Harness;
use super::cluster::Cluster;
use super::comparison::Series;
use super::rows::Row;

/// The maximum time that the ensemble may take to accept a connection or a write.
const TIMEOUT: Duration = Duration::from_secs(60);
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(2);
const PATH: &str = "/failover";

impl Harness<'_> {
    pub(super) fn measure_failover(&self, row: &Row) -> Result<Vec<Series>> {
        let runtime = tokio::runtime::Runtime::new()?;
        let measure = |kind| {
            let mut cluster = self.start(kind, row, "")?;
            let clients = runtime.block_on(connect(&cluster))?;
            let mut series = self.programs.series(kind);
            for _ in 0..self.rounds(row) {
                let leader = cluster.leader()?;
                let killed_at = Instant::now();
                cluster.members[leader].kill();
                runtime.block_on(first_write(&clients))?;
                series.push_duration(killed_at.elapsed());
                cluster.members[leader].launch()?;
                cluster.wait_until_serving()?;
            }
            Ok(series)
        };
        self.kinds(row).into_iter().map(measure).collect()
    }
}

/// Opens as many sessions as there are servers. Each client connects to a random server.
async fn connect(cluster: &Cluster) -> Result<Vec<Client>> {
    let mut clients = Vec::new();
    for _ in &cluster.members {
        let mut options = Options::new(cluster.hosts());
        options.session_timeout = SESSION_TIMEOUT;
        options.connect_timeout = TIMEOUT;
        clients.push(Client::connect(options).await.context("cannot connect to the ensemble")?);
    }
    clients[0].create(PATH, "", CreateMode::Persistent, &Acl::open_unsafe()).await?;
    Ok(clients)
}

/// Retries a write on every client until the ensemble accepts one of the writes.
async fn first_write(clients: &[Client]) -> Result<()> {
    let mut writers = tokio::task::JoinSet::new();
    for client in clients {
        let client = client.clone();
        writers.spawn(async move {
            while client.set(PATH, "", -1).await.is_err() {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        });
    }
    let first = tokio::time::timeout(TIMEOUT, writers.join_next()).await;
    first.with_context(|| format!("no write was accepted within {TIMEOUT:?}"))?.transpose()?;
    Ok(())
}
