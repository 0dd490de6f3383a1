//! The exports that only Pinfold's own crates use. They can change with any release.

use bytes::Bytes;

use crate::{Error, LogStore, NodeId, RaftNode};

/// Processes a message like [`Consensus::step`](crate::Consensus::step), but copies less. `node`
/// may keep a message of 32 KiB or more, so such a message must not be part of a larger buffer.
///
/// # Errors
///
/// Fails under the same conditions as `step`.
pub fn step_shared<L: LogStore>(node: &mut RaftNode<L>, message: &Bytes) -> Result<(), Error> {
    node.step_shared(message)
}

/// Makes `node` keep running during its log syncs. From now on, the caller must call
/// [`RaftNode::poll_persist`] before it waits for messages.
pub fn sync_in_background<L: LogStore>(node: &mut RaftNode<L>) {
    node.sync_in_background();
}

/// Returns the index up to which the log of `node` is durable.
pub fn synced_index<L: LogStore>(node: &RaftNode<L>) -> u64 {
    node.synced_index()
}

/// Returns `true` if `peer` has recently responded to the leader `node`, and does not abstain.
pub fn is_able_to_vote<L: LogStore>(node: &RaftNode<L>, peer: NodeId) -> bool {
    node.is_able_to_vote(peer)
}
