//! Recovery for a server that has lost acknowledged log entries.
//!
//! `raft` assumes that acknowledged entries are never lost. However, a data directory can be wiped
//! or replaced with an older copy. The affected server then abstains from elections until it has
//! caught up.

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::RaftNode;
use crate::consensus::Consensus;
use crate::store::{LogEntry, LogStore, StoreError};
use crate::tail::MAX_BATCH_BYTES;
use crate::{NodeId, translate};

impl<L: LogStore> RaftNode<L> {
    /// Returns `true` if this server has lost data and takes no part in elections until it has
    /// caught up.
    pub fn is_abstaining(&self) -> bool {
        self.saved.abstains
    }

    /// Returns `true` if this server is the leader and `peer` has not confirmed any of its log, or
    /// is still receiving the entries that it lost.
    pub fn is_recovering(&self, peer: NodeId) -> bool {
        let raft = &self.raw.raft;
        let progress = self.progress(peer).filter(|_| raft.state == StateRole::Leader);
        progress.is_some_and(|progress| {
            // `rewind_follower` takes back one entry even if the peer has them all.
            let is_behind = progress.matched + 1 < raft.raft_log.committed;
            progress.matched == 0 || is_behind && self.rewound.contains(&peer)
        })
    }

    pub(crate) fn is_able_to_vote(&self, peer: NodeId) -> bool {
        let is_active = self.progress(peer).is_some_and(|progress| progress.recent_active);
        is_active && !self.rewound.contains(&peer)
    }

    /// Returns the stored entries after `index`, from memory as far as possible. Together with a
    /// snapshot at `index`, they can replace a damaged log.
    ///
    /// # Errors
    ///
    /// Returns an error if an entry is not in memory and cannot be read.
    pub fn entries_after(&self, index: u64) -> Result<Vec<LogEntry>, StoreError> {
        let mut entries = Vec::new();
        let end = self.store().last_index() + 1;
        loop {
            let next = index + 1 + entries.len() as u64;
            if next >= end {
                return Ok(entries);
            }
            for entry in self.raw.store().read(next, end, MAX_BATCH_BYTES)? {
                entries.push(translate::entry_from_raft(&entry)?);
            }
        }
    }

    /// Returns the log store in order to repair it. The caller may compact applied entries, but
    /// must not change any other.
    pub fn store_mut(&mut self) -> &mut L {
        &mut self.tail().store
    }

    /// Makes this server commit up to a heartbeat's index without checking its own entries. The
    /// simulation plants this bug to verify that its checks detect it.
    pub fn plant_unchecked_commit(&mut self) {
        self.skips_commit_check = true;
    }

    /// Checks whether a heartbeat reveals that this server has lost entries, and removes a commit
    /// index that this server cannot verify.
    ///
    /// A heartbeat carries no term for its commit index. `raft` relies on the leader to send only
    /// an index that this server has acknowledged in the current term. An older copy of the data
    /// directory can have a shorter log, or entries at that index that were never committed.
    pub(super) fn detect_lost_entries(
        &mut self,
        heartbeat: &mut Message,
    ) -> Result<(), StoreError> {
        let log = &self.raw.raft.raft_log;
        let term = self.raw.raft.term;
        let acknowledged = heartbeat.commit;
        let last = log.last_index();
        if heartbeat.term < term {
            return Ok(());
        }
        // Only the leader creates entries of its term. If the log ends with one, the whole log
        // matches the leader's. Otherwise, only the committed entries are known to match.
        let is_matching = log.last_term() == heartbeat.term || self.skips_commit_check;
        let verified = if is_matching { last } else { log.committed };
        heartbeat.commit = acknowledged.min(verified);
        self.resend_after = (acknowledged > verified || self.saved.abstains).then_some(verified);
        // A server saves a term before it acknowledges any entry in that term.
        let has_lost_term = acknowledged > 0 && heartbeat.term > term;
        if acknowledged > last || has_lost_term {
            self.abstain_until(acknowledged)?;
        }
        Ok(())
    }

    /// Checks whether a message reveals that this server is wrong about being the only voter.
    ///
    /// The only voter is the only possible leader and has the most complete log. If another server
    /// leads or campaigns with a newer log, this directory is a copy from before the group grew.
    pub(super) fn detect_lost_voters(&mut self, message: &Message) -> Result<(), StoreError> {
        if !self.membership.is_single(self.id()) {
            return Ok(());
        }
        let log = &self.raw.raft.raft_log;
        let term = self.raw.raft.term;
        let is_outdated = match message.get_msg_type() {
            MessageType::MsgHeartbeat | MessageType::MsgAppend | MessageType::MsgSnapshot => {
                message.term >= term
            }
            MessageType::MsgRequestPreVote | MessageType::MsgRequestVote => {
                (message.log_term, message.index) > (log.last_term(), log.last_index())
            }
            _ => false,
        };
        if is_outdated { self.abstain_until(log.last_index() + 1) } else { Ok(()) }
    }

    /// Starts abstaining from elections because the entry at `index` was lost.
    fn abstain_until(&mut self, index: u64) -> Result<(), StoreError> {
        if self.saved.abstains {
            return Ok(());
        }
        tracing::warn!(
            "the log lacks entries that this server has acknowledged; its files were lost or \
             replaced by an older copy, so it will not vote until the leader has resent them"
        );
        self.leader_commit = index;
        self.resend_after.get_or_insert(self.raw.raft.raft_log.committed);
        self.set_abstaining(true)
    }

    /// Turns the response to a heartbeat into a rejection if this server needs entries that the
    /// leader believes it has. The leader then rewinds its replication progress for this server.
    pub(super) fn request_lost_entries(&self, response: &mut Message) {
        if let Some(verified) = self.resend_after {
            // Ask for at least one entry, because only an append message tells this server the
            // leader's commit index. If committed entries are still missing, appends follow anyway,
            // and a rewind would make the leader repeat all that are in flight.
            let last = self.raw.raft.raft_log.last_index();
            let repeated = u64::from(self.leader_commit <= last);
            response.reject = true;
            response.reject_hint = verified.min(last.saturating_sub(repeated));
        }
    }

    /// Resends all entries after `response.reject_hint` to a follower that has rejected a
    /// heartbeat.
    pub(super) fn rewind_follower(&mut self, response: &Message) {
        let raft = &mut self.raw.raft;
        if raft.state != StateRole::Leader || response.term != raft.term {
            return;
        }
        let peer = translate::id_from_raft(response.from);
        if !response.reject {
            self.rewound.remove(&peer);
        } else if let Some(progress) = raft.mut_prs().get_mut(response.from) {
            self.rewound.insert(peer);
            if progress.matched > response.reject_hint {
                progress.matched = response.reject_hint;
                progress.become_probe();
            }
        }
    }

    fn set_abstaining(&mut self, abstains: bool) -> Result<(), StoreError> {
        self.saved.abstains = abstains;
        let state = self.raw.raft.hard_state();
        self.save_hard_state(&state)
    }

    /// Makes the commit index in `append` the index that an abstaining server must sync.
    ///
    /// The index stops moving once the server has received the log up to it. Otherwise, the appends
    /// that arrive during each sync would keep it ahead of the disk for as long as clients write.
    pub(super) fn record_leader_commit(&mut self, append: &Message) {
        let log = &self.raw.raft.raft_log;
        let awaits_only_sync = self.saved.abstains
            && self.leader_commit <= log.committed
            && log.term(self.leader_commit) == Ok(append.term);
        if !awaits_only_sync {
            self.leader_commit = append.commit;
        }
    }

    /// Stops abstaining from elections if this server has caught up after losing its state.
    ///
    /// Two conditions must hold. First, the server must have stored every entry up to the leader's
    /// commit index. Second, the entry at that index must be from the current term. The second
    /// condition is needed because a new leader's commit index can be too low until the leader
    /// commits an entry of its own.
    pub(super) fn stop_abstaining_if_caught_up(&mut self) -> Result<(), StoreError> {
        let raft = &self.raw.raft;
        if !self.saved.abstains || raft.term == 0 {
            return Ok(());
        }
        let durable_commit = raft.raft_log.committed.min(raft.raft_log.persisted);
        let is_current = raft.raft_log.term(self.leader_commit) == Ok(raft.term);
        if self.leader_commit > durable_commit || !is_current {
            return Ok(());
        }
        tracing::info!(
            index = durable_commit,
            "caught up with the leader; this server now takes part in elections"
        );
        self.set_abstaining(false)
    }
}
