//! Repairs a member of an ensemble that finds damaged files at startup.
//!
//! The files may hold the last copy of an acknowledged write. The server therefore leaves them
//! alone, and takes no part in consensus, until the other servers have confirmed a leader without
//! it. That leader has every committed entry.

use std::pin::pin;
use std::time::Duration;

use pinfold_replication::{ConfirmedLeader, StoreError};
use pinfold_storage::{Claim, DataDir, Identity};
use tokio::time::{Instant, sleep, timeout};

use crate::environment::Fault;
use crate::error::ServerError;
use crate::log_store::{self, ClusterInfo};
use crate::peers::{self, Acceptor};
use crate::shared::Shared;
use crate::statistics::RepeatedWarning;

/// The time between two checks of the files, and between two attempts to replace them.
const DISK_INTERVAL: Duration = Duration::from_secs(1);

/// Waits for a leader, and then replaces the files of `claim` with those of an empty server. If a
/// file operation fails, as on a full disk, it starts again with the wait for a leader.
///
/// # Errors
///
/// Returns an error if the server must not repair itself, if it meets an obstacle, or if its files
/// change during the wait.
pub(super) async fn repair(
    shared: &Shared,
    acceptor: &Acceptor,
    mut claim: Claim,
    damage: StoreError,
) -> Result<DataDir, ServerError> {
    claim.directories().verify_access()?;
    if !shared.config.storage.auto_repair {
        return Err(log_store::refusal(&damage, true).into());
    }
    tracing::error!(
        "{damage}; this server will repair itself once the other servers have a leader without it"
    );
    let mut old = claim.quarantine();
    let mut warning = RepeatedWarning::new(shared.config.init_timeout());
    let leader = loop {
        let (cluster_info, leader) = wait_for_leader(shared, acceptor, &claim, &damage).await?;
        claim.directories().verify_cluster(cluster_info.cluster)?;
        match log_store::start_over(&mut claim, cluster_info, leader, &mut old) {
            Ok(()) => break leader,
            Err(error) if warning.is_due(true, Instant::now()) => {
                tracing::error!("{}; the repair will try again", error.without_remedy());
            }
            Err(_) => {}
        }
        sleep(DISK_INTERVAL).await;
    };
    tracing::warn!(
        leader = leader.id,
        term = leader.term,
        "{damage}; copying the leader's data to repair this server; {old}"
    );
    old.delete_surplus();
    shared.statistics.repairs.add(1);
    Ok(claim.open(Identity::default)?)
}

/// Waits for a leader, and watches the files meanwhile. If they change, an operator may have put
/// the intact ones back, so the server must examine them again.
async fn wait_for_leader(
    shared: &Shared,
    acceptor: &Acceptor,
    claim: &Claim,
    damage: &StoreError,
) -> Result<(ClusterInfo, ConfirmedLeader), ServerError> {
    let before = claim.directories().survey();
    let mut search = pin!(find_leader(shared, acceptor, claim));
    let mut warning = RepeatedWarning::new(shared.config.init_timeout());
    loop {
        let found = timeout(DISK_INTERVAL, &mut search).await;
        claim.directories().verify_access()?;
        if claim.directories().survey() != before {
            return Err(ServerError::Store(StoreError::damage(format!(
                "the files of {} have changed while this server waited for a repair; restart the \
                 server, so that it checks them again",
                shared.config.data_dir.display()
            ))));
        }
        if let Ok(found) = found {
            return found;
        }
        if warning.is_due(true, Instant::now()) {
            tracing::warn!(
                "{damage}; keeping the files, which may hold the last copy of acknowledged writes, \
                 because no majority of this ensemble's other servers has confirmed a leader; \
                 start the servers that are stopped; if too few have intact data, see \"A damaged \
                 file\" and \"A lost majority\" in the runbook"
            );
        }
    }
}

async fn find_leader(
    shared: &Shared,
    acceptor: &Acceptor,
    claim: &Claim,
) -> Result<(ClusterInfo, ConfirmedLeader), ServerError> {
    let config = &shared.config;
    let environment = &shared.environment;
    let cluster_info = match claim.identity() {
        Some(identity) => ClusterInfo::decode(identity, &config.data_dir)?,
        None => rediscover(shared, acceptor, claim).await?,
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
async fn rediscover(
    shared: &Shared,
    acceptor: &Acceptor,
    claim: &Claim,
) -> Result<ClusterInfo, ServerError> {
    let config = &shared.config;
    let environment = &shared.environment;
    let recorded = claim.marked().ok();
    let unused_cluster = log_store::new_cluster(environment.random()?);
    loop {
        let found = peers::discover(acceptor, config, unused_cluster).await;
        if recorded.is_none_or(|recorded| recorded.cluster == found.cluster) {
            return Ok(found);
        }
        sleep(shared.config.leader_timeout()).await;
    }
}
