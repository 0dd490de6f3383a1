//! Makes the context of every read index request unique.
//!
//! `raft` matches heartbeat responses to requests by context alone. If a context arrived twice, a
//! late response to the first request would confirm the second one and every request queued before
//! it, even on a deposed leader. A counter is therefore appended to the context wherever a request
//! enters `raft`, and removed wherever its answer leaves.

use bytes::Bytes;
use raft::StateRole;
use raft::eraftpb::Message;

use super::RaftNode;
use crate::consensus::Error;
use crate::store::LogStore;

const COUNTER_BYTES: usize = size_of::<u64>();

impl<L: LogStore> RaftNode<L> {
    /// Returns `context` with a suffix that this node has not used before.
    pub(super) fn make_unique(&mut self, context: &[u8]) -> Vec<u8> {
        self.reads += u64::from(!self.repeats_contexts);
        [context, &self.reads.to_le_bytes()].concat()
    }

    /// Makes the context of a peer's request unique if this node will answer it. A follower
    /// forwards the request unchanged.
    pub(super) fn accept_read_request(&mut self, request: &mut Message) -> Result<(), Error> {
        let [entry] = request.entries.as_mut_slice() else {
            let reason = "a read index request must have exactly one context".to_owned();
            return Err(Error::BadMessage { reason });
        };
        if self.raw.raft.state == StateRole::Leader {
            entry.data = self.make_unique(&entry.data).into();
        }
        Ok(())
    }

    /// Makes this node give equal requests equal contexts. The simulation plants this bug to verify
    /// that its checks detect it.
    pub fn plant_repeated_contexts(&mut self) {
        self.repeats_contexts = true;
    }
}

/// Removes the suffix that [`RaftNode::make_unique`] has added.
pub(super) fn original_context(mut context: Bytes) -> Bytes {
    context.truncate(context.len().saturating_sub(COUNTER_BYTES));
    context
}
