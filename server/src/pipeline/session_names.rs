//! Shares the names and addresses of this server's clients with its peers.
//!
//! New records are collected for a tick, so that a short session costs no frame. They go out at
//! once when a client creates a znode, because that can make it a holder. They travel with the
//! data, since a whole table can be large.

use pinfold_proto::OpCode;
use pinfold_replication::NodeId;
use pinfold_system::internal::lock;
use tokio::time::Instant;

use crate::connection::SessionClients;
use crate::message::{Frame, Submission};
use crate::pipeline::Pipeline;
use crate::shared::CONSENSUS_TICK;

/// The maximum number of records in one frame.
const RECORDS_PER_FRAME: usize = 1_024;
/// How often new records may go out before the end of a tick. If sessions start at a higher rate,
/// a frame for each would slow them down.
const EARLY_SENDS_PER_TICK: u32 = 4;

/// When the new records are sent.
pub(super) struct NameSharing {
    next_review: Instant,
    early_sends: u32,
}

impl NameSharing {
    pub(super) fn new(next_review: Instant) -> NameSharing {
        NameSharing { next_review, early_sends: 0 }
    }
}

impl Pipeline {
    /// Sends the new records and forgets those of ended sessions, at most once in a tick.
    pub(super) fn review_session_names(&mut self) {
        let now = Instant::now();
        if now < self.name_sharing.next_review {
            return;
        }
        self.name_sharing = NameSharing::new(now + CONSENSUS_TICK);
        self.send_new_session_names();

        let state = self.shared.state();
        let is_open = |session| state.sessions().get(session).is_some();
        self.shared.session_names.confirm(state.last_zxid(), is_open);
    }

    /// Sends the new records if `submission` may create an ephemeral znode.
    pub(super) fn send_session_names_before(&mut self, submission: &Submission) {
        if matches!(submission.operation, Some(OpCode::Create | OpCode::Create2 | OpCode::Multi))
            && self.shared.session_names.has_unsent()
            && self.name_sharing.early_sends < EARLY_SENDS_PER_TICK
        {
            self.name_sharing.early_sends += 1;
            self.send_new_session_names();
        }
    }

    /// Sends the whole table to a peer, which may have restarted or missed frames.
    pub(super) fn send_all_session_names(&self, peer: NodeId) {
        let zxid = self.shared.state().last_zxid();
        self.send_session_names(peer, &self.shared.session_names.all(zxid));
    }

    fn send_new_session_names(&self) {
        if !self.shared.session_names.has_unsent() {
            return;
        }
        let zxid = self.shared.state().last_zxid();
        let clients = self.shared.session_names.take_unsent(zxid);
        let peers = lock(&self.shared.reachable).clone();
        for peer in peers {
            self.send_session_names(peer, &clients);
        }
    }

    fn send_session_names(&self, peer: NodeId, clients: &SessionClients) {
        for sessions in clients.sessions.chunks(RECORDS_PER_FRAME) {
            let part = SessionClients { zxid: clients.zxid, sessions: sessions.to_vec() };
            self.transport.send_data(peer, Frame::SessionClients(part));
        }
    }
}
