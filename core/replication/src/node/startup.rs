//! Validates and completes the saved state with which a node starts.

use super::RaftNode;
use crate::config::NodeConfig;
use crate::consensus::Error;
use crate::store::{EntryKind, LogStore, Start, StoreError};
use crate::tail::MAX_BATCH_BYTES;

/// Returns the saved state, with a commit index that covers all but the last membership change.
///
/// `raft` applies a change when it commits. A server may therefore be one change behind its log,
/// but no more: its majority would no longer overlap with the current one. The commit index is not
/// saved with the entries, so a crash can leave it further behind. A leader only proposes a change
/// after it has applied the previous one, so every change before the last is committed.
pub(super) fn recover(store: &impl LogStore) -> Result<Start, Error> {
    let mut start = store.start()?;
    check_consistency(store, &start)?;
    if let [.., committed, _] =
        changes_after(store, start.hard_state.commit.max(start.applied))?[..]
    {
        start.hard_state.commit = committed;
    }
    Ok(start)
}

/// Returns the indexes of the membership changes after `index`.
fn changes_after(store: &impl LogStore, mut index: u64) -> Result<Vec<u64>, StoreError> {
    let mut changes = Vec::new();
    while index < store.last_index() {
        for entry in store.entries(index + 1, store.last_index() + 1, MAX_BATCH_BYTES)? {
            index = entry.index;
            if entry.kind == EntryKind::Membership {
                changes.push(index);
            }
        }
    }
    Ok(changes)
}

fn check_consistency(store: &impl LogStore, start: &Start) -> Result<(), Error> {
    let last_term = store.term(store.last_index()).unwrap_or(0);
    let term = start.hard_state.term;
    let inconsistent = |reason| Err(Error::Config { reason });
    if term < last_term {
        return inconsistent(format!(
            "the log contains entries from term {last_term}, but the saved term is only {term}"
        ));
    }
    let needed = start.hard_state.commit.max(start.applied);
    if store.last_index() < needed {
        let last = store.last_index();
        return inconsistent(format!(
            "entry {needed} was committed, but the log ends at entry {last}"
        ));
    }
    Ok(())
}

impl<L: LogStore> RaftNode<L> {
    /// Creates a node that trusts the saved commit index. The simulation plants this bug to verify
    /// that its checks detect it.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`RaftNode::new`].
    pub fn with_saved_commit(config: &NodeConfig, store: L) -> Result<Self, Error> {
        let start = store.start()?;
        Self::with_start(config, store, start)
    }
}
