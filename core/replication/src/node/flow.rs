//! Flow control for a transport on which heartbeats overtake entries.
//!
//! `raft` takes a heartbeat response as a sign that the entries sent before the heartbeat have
//! arrived or were lost, and sends more. Here they may still be crossing a slow link, or the link
//! may only pass small messages.

use std::collections::BTreeMap;

use raft::eraftpb::{Message, MessageType};
use raft::{ProgressState, StateRole};

use super::RaftNode;
use crate::store::LogStore;
use crate::translate;

/// The number of election timeouts for which a leader may be unable to replicate.
const STALL_TIMEOUTS: usize = 20;

/// A period in which the leader has synced uncommitted entries, and commits none of them.
pub(super) struct Stall {
    commit: u64,
    ticks: usize,
    /// The last index that each server had acknowledged at the start, by `raft` ID.
    matched: BTreeMap<u64, u64>,
}

impl<L: LogStore> RaftNode<L> {
    /// Passes a heartbeat response to `raft`.
    ///
    /// If the follower has as many unacknowledged entries as it may, it receives an empty append
    /// instead of further entries. That append follows the entries, so its response shows whether
    /// they have arrived.
    pub(super) fn step_heartbeat_response(&mut self, response: Message) -> raft::Result<()> {
        let raft = &mut self.raw.raft;
        let peer = response.from;
        let is_current = raft.state == StateRole::Leader && response.term == raft.term;
        let waiting = raft.prs().get(peer).filter(|progress| {
            is_current && progress.is_paused() && progress.state != ProgressState::Snapshot
        });
        let Some(progress) = waiting else { return self.raw.step(response) };
        let state = progress.state;
        let paused = progress.paused;
        let index = progress.next_idx - 1;
        let log_term = raft.raft_log.term(index).unwrap_or_default();
        if log_term == 0 && index > 0 {
            // The entry was compacted, so `raft` sends a snapshot.
            return self.raw.step(response);
        }

        let mut append = Message::default();
        append.set_msg_type(MessageType::MsgAppend);
        append.from = raft.id;
        append.to = peer;
        append.term = raft.term;
        append.index = index;
        append.log_term = log_term;
        append.commit = raft.raft_log.committed;
        raft.msgs.push(append);

        // `raft` sends nothing to a follower that is waiting for a snapshot.
        self.set_flow(peer, ProgressState::Snapshot, paused);
        let result = self.raw.step(response);
        self.set_flow(peer, state, paused);
        result
    }

    /// Passes an append to `raft`, but does not answer one that only commits the end of the log.
    ///
    /// The appends that carried those entries have their own responses, so another one would wake
    /// the leader for nothing. If they were lost, the leader sends a further append after the next
    /// heartbeat. That one commits nothing new, and is answered.
    pub(super) fn step_append(&mut self, append: Message) -> raft::Result<()> {
        let raft = &self.raw.raft;
        let log = &raft.raft_log;
        let only_commits = append.entries.is_empty()
            && append.term == raft.term
            && log.last_term() == raft.term
            && append.index == log.last_index()
            && append.commit == append.index
            && append.commit > log.committed;
        let queued = raft.msgs.len();
        self.raw.step(append)?;
        if only_commits {
            self.raw.raft.msgs.truncate(queued);
        }
        Ok(())
    }

    fn set_flow(&mut self, peer: u64, state: ProgressState, paused: bool) {
        if let Some(progress) = self.raw.raft.mut_prs().get_mut(peer) {
            progress.state = state;
            progress.paused = paused;
        }
    }

    /// Ends a probe whose entries were lost, once the follower has accepted the empty append after
    /// them. `raft` ignores that response because it acknowledges nothing new.
    pub(super) fn end_lost_probe(&mut self, response: &Message) {
        let raft = &mut self.raw.raft;
        if raft.state == StateRole::Leader
            && response.term == raft.term
            && !response.reject
            && let Some(progress) = raft.mut_prs().get_mut(response.from)
            && progress.state == ProgressState::Probe
            && progress.matched == response.index
        {
            progress.become_replicate();
        }
    }

    /// Steps down if too few followers have received entries for [`STALL_TIMEOUTS`], although
    /// enough of them answer heartbeats to elect another leader. Call this on every tick.
    pub(super) fn step_down_if_stalled(&mut self) {
        let raft = &self.raw.raft;
        let commit = raft.raft_log.committed;
        // While this server's own disk stands still too, the network is not the likely cause.
        if raft.state != StateRole::Leader || commit >= raft.raft_log.persisted {
            self.stall = None;
            return;
        }

        let mut stall =
            self.stall.take().filter(|stall| stall.commit == commit).unwrap_or_else(|| {
                let matched = raft.prs().iter().map(|(id, progress)| (*id, progress.matched));
                Stall { commit, ticks: 0, matched: matched.collect() }
            });
        stall.ticks += 1;
        // `recent_active` is complete just before `raft` checks the quorum and clears it.
        let is_due = stall.ticks >= STALL_TIMEOUTS * self.election_ticks
            && raft.election_elapsed + 1 >= self.election_ticks;
        if !is_due {
            self.stall = Some(stall);
            return;
        }

        if self.is_obstructing(stall) {
            tracing::warn!(
                "stepping down as the leader: followers answer heartbeats but receive no \
                 entries; check the bandwidth and the MTU of this server's network"
            );
            let raft = &mut self.raw.raft;
            raft.become_follower(raft.term, raft::INVALID_ID);
        }
    }

    /// Returns `true` if no quorum has received entries during `stall`, although the active
    /// followers could elect a leader without this server.
    fn is_obstructing(&self, stall: Stall) -> bool {
        let raft = &self.raw.raft;
        let commit = stall.commit;
        let mut electors = Vec::new();
        let mut supplied = vec![raft.id];
        for (id, matched) in stall.matched.into_iter().filter(|(id, _)| *id != raft.id) {
            let Some(progress) = raft.prs().get(id).filter(|progress| progress.recent_active)
            else {
                continue;
            };
            if !self.rewound.contains(&translate::id_from_raft(id)) {
                electors.push(id);
            }
            if progress.matched > matched.min(commit) || progress.state == ProgressState::Snapshot {
                supplied.push(id);
            }
        }
        let is_quorum = |ids: Vec<u64>| raft.prs().has_quorum(&ids.into_iter().collect());
        is_quorum(electors) && !is_quorum(supplied)
    }
}
