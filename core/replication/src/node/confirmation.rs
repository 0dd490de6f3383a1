//! Keeps a server that has joined with an empty directory from following a deposed leader.
//!
//! Such a server may have forgotten a later term. It therefore acknowledges nothing until a
//! [`LeaderQuery`] shows that the other servers follow the leader, and then adopts that term.

use raft::eraftpb::{Message, MessageType};

use super::RaftNode;
use crate::consensus::Consensus;
use crate::store::LogStore;
use crate::{LeaderQuery, translate};

impl<L: LogStore> RaftNode<L> {
    /// Makes this node follow any leader after it has lost its data. The simulation plants this bug
    /// to verify that its checks detect it.
    pub fn plant_unconfirmed_leader(&mut self) {
        self.skips_confirmation = true;
    }

    /// Returns `true` if this server may have lost its data, and has not adopted a term since.
    pub(super) fn awaits_confirmation(&self) -> bool {
        self.saved.abstains && self.raw.raft.term == 0 && !self.skips_confirmation
    }

    /// Answers a heartbeat with a query, and follows the leader that answers the query. Ignores all
    /// other messages. Each query causes a heartbeat, so there is at most one query per tick.
    pub(super) fn seek_confirmation(&mut self, message: &Message) {
        let query = LeaderQuery { id: self.id(), nonce: self.seed };
        let raft = &mut self.raw.raft;
        if message.get_msg_type() == MessageType::MsgHeartbeat && raft.election_elapsed > 0 {
            raft.election_elapsed = 0;
            raft.msgs.push(query.message(translate::id_from_raft(message.from)));
        } else if let Some(leader) = query.leader_in(message) {
            let state = leader.hard_state(0, 0);
            raft.become_follower(state.term, message.from);
            raft.vote = state.vote;
        }
    }
}
