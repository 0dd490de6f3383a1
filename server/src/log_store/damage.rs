//! Tells damage from other storage errors, and restarts a damaged data directory without its data.

use std::path::Path;

use pinfold_replication::{ConfirmedLeader, StoreError};
use pinfold_storage::{Claim, Error, Marked, Quarantine};

use super::{ClusterInfo, Saved};

/// Converts a storage error. If a file is damaged or missing, the result says so without a remedy,
/// because the server may repair it.
pub(crate) fn classify(error: Error) -> StoreError {
    if error.is_unreadable() {
        StoreError::damage(error.without_remedy())
    } else {
        StoreError::new(error)
    }
}

/// Returns the damage of a data directory whose log is gone.
pub(crate) fn missing_log(data_dir: &Path) -> StoreError {
    StoreError::damage(format!(
        "the log files of {} are missing, or the disk that holds them is not mounted",
        data_dir.display()
    ))
}

/// Returns the error with which a server stops instead of repairing `damage`.
pub(crate) fn refusal(damage: &StoreError, has_peers: bool) -> StoreError {
    let remedy = if has_peers {
        "if the rest of the ensemble is running, delete this server's data except myid and let \
             it catch up; otherwise use `pinfold restore`; see \"A damaged file\""
    } else {
        "keep the files and use `pinfold restore`; see \"A damaged standalone server\""
    };
    let kept = "no file was deleted or overwritten";
    StoreError::message(format!("{damage}; {kept}; {remedy} in the runbook"))
}

/// Moves all files of a damaged directory into `old`, so that the server can catch up from
/// `leader` like an empty one. The server keeps its last vote if either copy of it is readable.
///
/// # Errors
///
/// Returns an error if a file operation fails.
pub(crate) fn start_over(
    claim: &mut Claim,
    cluster_info: ClusterInfo,
    leader: ConfirmedLeader,
    old: &mut Quarantine,
) -> Result<(), Error> {
    let cluster_info = ClusterInfo { joined_late: true, ..cluster_info };
    let cluster = cluster_info.cluster;
    let register = claim.vote_register().read().ok().flatten();
    let saved = register.and_then(|bytes| Saved::decode(&bytes)).map(|saved| saved.hard_state);
    let recorded = claim.marked().ok().filter(|recorded| recorded.cluster == cluster);
    let votes = [
        saved.map(|state| (state.term, state.vote)),
        recorded.map(|state| (state.term, state.vote)),
    ];
    let (term, vote) = votes.into_iter().flatten().max().unwrap_or_default();
    let hard_state = leader.hard_state(term, vote);
    let saved = Saved { hard_state, ..Saved::new(&cluster_info) };
    let value = Marked { cluster, term: hard_state.term, vote: hard_state.vote, synced: 0 };
    claim.start_over(cluster_info.identity(), &saved.encode(), value, old)
}
