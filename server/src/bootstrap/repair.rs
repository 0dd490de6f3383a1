//! Repairs a member of an ensemble that finds damaged files at startup.
//!
//! The files may hold the last copy of an acknowledged write. The server therefore leaves them
//! alone, and takes no part in consensus, until the other servers have confirmed a leader without
//! it. That leader has every committed entry.

use pinfold_replication::{ConfirmedLeader, StoreError};
use pinfold_storage::{Claim, DataDir, Marked};
use tokio::time::{Instant, sleep};

use crate::environment::Fault;
use crate::error::ServerError;
use crate::log_store::{self, ClusterInfo};
use crate::peers::{self, Acceptor};
use crate::shared::Shared;
use crate::statistics::RepeatedWarning;

/// Waits for a leader, and then replaces the files of `claim` with those of an empty server.
///
/// # Errors
///
/// Returns an error if the server must not repair itself, or if a file operation fails.
pub(super) async fn repair(
    shared: &Shared,
    acceptor: &Acceptor,
    claim: Claim,
    damage: StoreError,
) -> Result<DataDir, ServerError> {
    if !shared.settings.auto_repair {
        return Err(log_store::refusal(&damage, true).into());
    }
    tracing::error!(
        "{damage}; this server will repair itself once the other servers have a leader without it"
    );
    let (cluster_info, leader) = tokio::select! {
        biased;
        found = find_leader(shared, acceptor, &claim) => found?,
        never = warn_repeatedly(shared, &damage) => match never {},
    };
    let directory = (&*shared.environment.fs, &*shared.config.data_dir);
    let (directory, old) = log_store::start_over(claim, directory, cluster_info, leader)?;
    tracing::warn!(
        leader = leader.id,
        term = leader.term,
        "{damage}; copying the leader's data to repair this server; {old}"
    );
    shared.statistics.repairs.add(1);
    Ok(directory)
}

async fn find_leader(
    shared: &Shared,
    acceptor: &Acceptor,
    claim: &Claim,
) -> Result<(ClusterInfo, ConfirmedLeader), ServerError> {
    let (config, environment) = (&shared.config, &shared.environment);
    let cluster_info = match claim.identity() {
        Some(identity) => ClusterInfo::decode(identity, &config.data_dir)?,
        None => rediscover(shared, acceptor).await?,
    };
    if environment.is_planted(Fault::DiscardWithoutLeader) {
        return Ok((cluster_info, ConfirmedLeader { id: shared.id, term: 1 }));
    }
    let nonce = environment.random()?;
    let leader = peers::find_leader(acceptor, config, cluster_info.cluster, nonce).await;
    Ok((cluster_info, leader))
}

/// Learns a lost identity from the peers. If the sync mark names another ensemble than theirs, the
/// files are no copy of their data, and the server keeps waiting.
async fn rediscover(shared: &Shared, acceptor: &Acceptor) -> Result<ClusterInfo, ServerError> {
    let (config, environment) = (&shared.config, &shared.environment);
    let marked = Marked::read(&*environment.fs, &config.data_dir).ok();
    let unused_cluster = log_store::new_cluster(environment.random()?);
    loop {
        let found = peers::discover(acceptor, config, unused_cluster).await;
        if marked.is_none_or(|marked| marked.cluster == found.cluster) {
            return Ok(found);
        }
        sleep(shared.settings.leader_timeout()).await;
    }
}

async fn warn_repeatedly(shared: &Shared, damage: &StoreError) -> std::convert::Infallible {
    let mut warning = RepeatedWarning::new(shared.config.init_timeout());
    loop {
        if warning.is_due(true, Instant::now()) {
            tracing::warn!(
                "{damage}; keeping the files, which may hold the last copy of acknowledged writes, \
                 because no majority of this ensemble's other servers has confirmed a leader; \
                 start the servers that are stopped; if too few have intact data, see \"A damaged \
                 file\" and \"A lost majority\" in the runbook"
            );
        }
        sleep(shared.settings.leader_timeout()).await;
    }
}
