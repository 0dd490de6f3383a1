//! Configuration of a Raft node.

use crate::tail::MAX_BATCH_BYTES;
use crate::{NodeId, translate};

/// Maximum number of append messages that the leader keeps in flight to one peer.
///
/// The leader sends a new message whenever the peer acknowledges one. For a lagging peer, the
/// leader has to read old entries from the log. These reads run on the thread that orders all
/// writes, so a larger limit would stall client writes.
const MAX_INFLIGHT_MESSAGES: usize = 16;
/// Maximum size of the entries in one append message, in bytes.
const MAX_MESSAGE_BYTES: u64 = 256 << 10;

/// Configuration of a [`RaftNode`](crate::RaftNode).
///
/// Durations are measured in calls to [`Consensus::tick`](crate::Consensus::tick).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeConfig {
    /// The ID of this server.
    pub id: NodeId,
    /// The minimum election timeout, in ticks. Defaults to 10.
    ///
    /// Each follower picks a random timeout between this value and twice this value. The follower
    /// starts an election if it does not hear from the leader within that timeout.
    pub election_ticks: usize,
    /// The interval between the leader's heartbeats, in ticks. It should be well below
    /// `election_ticks`. Defaults to 1.
    pub heartbeat_ticks: usize,
    /// The seed for the random election timeout. Defaults to 0. The timeout of each term is derived
    /// from this seed and the server ID. A server that abstains also identifies its queries with
    /// the seed, so each process should use a new one.
    pub seed: u64,
}

impl NodeConfig {
    /// Returns the default configuration for server `id`, with an election timeout of 10 ticks and
    /// a heartbeat on every tick.
    pub fn new(id: NodeId) -> Self {
        Self { id, election_ticks: 10, heartbeat_ticks: 1, seed: 0 }
    }

    pub(crate) fn raft_config(&self, applied: u64) -> raft::Config {
        raft::Config {
            id: translate::id_to_raft(self.id),
            election_tick: self.election_ticks,
            heartbeat_tick: self.heartbeat_ticks,
            applied,
            max_size_per_msg: MAX_MESSAGE_BYTES,
            max_inflight_msgs: MAX_INFLIGHT_MESSAGES,
            // `check_quorum` makes a leader step down when it loses its majority. `pre_vote` keeps
            // a partitioned server from disrupting the group when it reconnects. Both are disabled
            // by default in `raft`.
            check_quorum: true,
            pre_vote: true,
            max_committed_size_per_ready: MAX_BATCH_BYTES,
            ..raft::Config::default()
        }
    }
}
