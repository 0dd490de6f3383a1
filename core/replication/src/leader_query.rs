//! Finds a leader that a majority supports without this server.
//!
//! A server with damaged or lost files must not follow just any leader. A deposed leader could
//! commit entries with its help, in place of those that the server has acknowledged and forgotten.
//!
//! The query is an ordinary read index request. The leader only responds after it has committed an
//! entry in its term, and after a majority has acknowledged a heartbeat that carries the query's
//! random number. The asking server acknowledges nothing, so that majority consists of other
//! servers.

use bytes::Bytes;
use raft::eraftpb::{Entry, Message, MessageType};

use crate::store::HardState;
use crate::{NodeId, message, translate};

/// A query of a server that does not take part in consensus yet.
#[derive(Clone, Copy, Debug)]
pub struct LeaderQuery {
    /// The ID of the asking server.
    pub id: NodeId,
    /// A random number that no earlier query has used.
    pub nonce: u64,
}

/// The answer to a [`LeaderQuery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfirmedLeader {
    /// The ID of the leader.
    pub id: NodeId,
    /// The term in which it leads.
    pub term: u64,
}

impl LeaderQuery {
    /// Returns the message for the server `to`. A follower forwards it to its leader.
    pub fn request(&self, to: NodeId) -> Bytes {
        message::encode(&self.message(to)).expect("servers exchange read index requests")
    }

    /// Returns the leader if `bytes` is the response to this query.
    pub fn answer(&self, bytes: &[u8]) -> Option<ConfirmedLeader> {
        self.leader_in(&message::decode(bytes).ok()?)
    }

    pub(crate) fn message(&self, to: NodeId) -> Message {
        let mut request = Message::default();
        request.set_msg_type(MessageType::MsgReadIndex);
        request.from = translate::id_to_raft(self.id);
        request.to = translate::id_to_raft(to);
        let data = Bytes::copy_from_slice(&self.nonce.to_le_bytes());
        request.set_entries(vec![Entry { data, ..Entry::default() }].into());
        request
    }

    pub(crate) fn leader_in(&self, response: &Message) -> Option<ConfirmedLeader> {
        let is_answer = response.get_msg_type() == MessageType::MsgReadIndexResp
            && response.entries.first()?.data[..] == self.nonce.to_le_bytes();
        let id = translate::id_from_raft(response.from);
        is_answer.then_some(ConfirmedLeader { id, term: response.term })
    }
}

impl ConfirmedLeader {
    /// Returns the state in which a server restarts without its log. `term` and `vote` are its last
    /// known vote, or 0 if that is lost.
    ///
    /// The server rejects older leaders, and cannot elect a second leader in the confirmed term.
    pub fn hard_state(&self, term: u64, vote: u64) -> HardState {
        let own = (self.term, translate::id_to_raft(self.id));
        let (term, vote) = if term > self.term { (term, vote) } else { own };
        HardState { term, vote, commit: 0, abstains: true }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_response_to_this_query_confirms_a_leader() {
        let query = LeaderQuery { id: 2, nonce: 77 };
        let request = query.request(0);
        assert_eq!(query.answer(&request), None);
        let mut response = message::decode(&request).unwrap();
        response.set_msg_type(MessageType::MsgReadIndexResp);
        std::mem::swap(&mut response.from, &mut response.to);
        response.term = 5;
        let response = message::encode(&response).unwrap();
        assert_eq!(query.answer(&response), Some(ConfirmedLeader { id: 0, term: 5 }));
        assert_eq!(LeaderQuery { nonce: 78, ..query }.answer(&response), None);
    }

    #[test]
    fn vote_in_a_later_term_survives_the_repair() {
        let restart = |term, vote| {
            let state = ConfirmedLeader { id: 1, term: 5 }.hard_state(term, vote);
            assert!(state.abstains);
            (state.term, state.vote)
        };
        assert_eq!([restart(0, 0), restart(5, 0), restart(6, 3)], [(5, 1), (5, 1), (6, 3)]);
    }
}
