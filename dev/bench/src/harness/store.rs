//! Starts the servers in which a task queue keeps its jobs.

use anyhow::Result;
use pinfold_testkit::ServerProcess;
use tempfile::TempDir;
use xtask::build::postgres::{Postgres, PostgresServer};
use xtask::build::third_party::Redis;

use super::Harness;
use super::cluster::{Cluster, Kind};
use super::library::Library;
use super::rows::Row;

/// The running servers of one measurement. Dropping the value stops them and deletes their data.
pub(super) enum Store {
    Pinfold(Cluster),
    Redis { server: ServerProcess, _data: TempDir },
    Postgres { server: PostgresServer, _data: TempDir },
}

impl Harness<'_> {
    /// Starts the servers that `library` connects to.
    pub(super) fn start_store(&self, library: Library, row: &Row) -> Result<Store> {
        let redis = |options: &[&str]| {
            let data = tempfile::tempdir_in(self.dir)?;
            let server =
                Redis::newest()?.start(data.path(), &[&["--save", ""], options].concat())?;
            Ok(Store::Redis { server, _data: data })
        };
        match library {
            Library::BullMq | Library::Celery | Library::Dramatiq => redis(&[]),
            Library::DurableBullMq | Library::BullMqChain | Library::BullMqOperation => {
                redis(&["--appendonly", "yes", "--appendfsync", "always"])
            }
            Library::River | Library::GraphileWorker => self.start_postgres(),
            _ => self.start(Kind::Pinfold, row, "").map(Store::Pinfold),
        }
    }

    fn start_postgres(&self) -> Result<Store> {
        let data = tempfile::tempdir_in(self.dir)?;
        Ok(Store::Postgres { server: Postgres::newest()?.start(data.path())?, _data: data })
    }
}

impl Store {
    /// Returns the address for the client. That of an ensemble is its leader's, because a random
    /// server would make the rounds differ.
    pub(super) fn address(&self) -> Result<&str> {
        Ok(match self {
            Store::Pinfold(cluster) if cluster.members.len() == 1 => &cluster.members[0].address,
            Store::Pinfold(cluster) => &cluster.members[cluster.leader()?].address,
            Store::Redis { server, .. } => server.address(),
            Store::Postgres { server, .. } => server.process().address(),
        })
    }

    pub(super) fn process_ids(&self) -> Vec<u32> {
        match self {
            Store::Pinfold(cluster) => {
                cluster.members.iter().flat_map(|it| &it.process).map(ServerProcess::id).collect()
            }
            Store::Redis { server, .. } => vec![server.id()],
            Store::Postgres { server, .. } => vec![server.process().id()],
        }
    }
}
