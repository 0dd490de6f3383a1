//! The [`Consensus`] implementation, built on the `raft` crate.
//!
//! [`RaftNode`] drives a `raft::RawNode`, writes its output to the [`LogStore`] and encodes its
//! messages.

mod confirmation;
mod election_timer;
mod flow;
mod lost_entries;
mod reads;
mod startup;
mod writes;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use raft::{ProgressState, RawNode, Ready, SnapshotStatus, StateRole};

use crate::config::NodeConfig;
use crate::consensus::{
    Committed, Consensus, Error, Outgoing, Progress, Proposed, ReadState, Role, Status,
};
use crate::store::{HardState, LogStore, SnapshotMeta, Start, StoreError};
use crate::tail::Tail;
use crate::{Membership, MembershipChange, NodeId, logger, message, translate};

/// The commit index is saved to disk whenever it has advanced by this many entries.
const COMMIT_SAVE_INTERVAL: u64 = 10_000;

/// An implementation of [`Consensus`] that runs the `raft` crate on top of a [`LogStore`].
pub struct RaftNode<L: LogStore> {
    raw: RawNode<Tail<L>>,
    membership: Membership,
    membership_index: u64,
    // The index of the last entry that was returned in `Progress::committed`.
    delivered: u64,
    reported_role: Option<Role>,
    failed: bool,
    election_ticks: usize,
    seed: u64,
    /// The hard state that was last saved to disk.
    saved: HardState,
    /// The commit index of the leader that this server must sync before it stops abstaining.
    leader_commit: u64,
    /// The index after which the leader must resend its entries, according to its last heartbeat.
    resend_after: Option<u64>,
    /// The peers that rejected this leader's last heartbeat. They may be unable to vote.
    rewound: BTreeSet<NodeId>,
    /// `true` if the simulation has planted a bug in `detect_lost_entries`.
    skips_commit_check: bool,
    /// The number of read index requests that this node has made or accepted.
    reads: u64,
    /// `true` if the simulation has planted a bug in `make_unique`.
    repeats_contexts: bool,
    stall: Option<flow::Stall>,
    /// `true` if the simulation has planted a bug in `awaits_confirmation`.
    skips_confirmation: bool,
    timer: election_timer::ElectionTimer,
    writes: writes::Writes,
}

impl<L: LogStore> RaftNode<L> {
    /// Creates a node from the contents of `store`.
    ///
    /// The node replays the entries after the snapshot, as far as they are known to be committed.
    /// [`Consensus::advance`] returns these entries, starting with its first call. If this server
    /// is the only voter, it does not have to wait for the election timeout. It can call
    /// [`campaign`](Consensus::campaign) as soon as it has applied the replayed entries.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] if `config` is invalid or the saved state is inconsistent with the
    /// log. Returns [`Error::Store`] if the store cannot be read.
    pub fn new(config: &NodeConfig, store: L) -> Result<Self, Error> {
        let start = startup::recover(&store)?;
        Self::with_start(config, store, start)
    }

    fn with_start(config: &NodeConfig, store: L, start: Start) -> Result<Self, Error> {
        let membership = start.membership.clone();
        let membership_index = start.membership_index;
        let applied = start.applied;
        let saved = start.hard_state;
        let raw =
            RawNode::new(&config.raft_config(applied), Tail::new(store, start), &logger::logger())
                .map_err(|error| Error::Config { reason: error.to_string() })?;

        let mut node = Self {
            raw,
            membership,
            membership_index,
            delivered: applied,
            reported_role: None,
            failed: false,
            election_ticks: config.election_ticks,
            seed: config.seed ^ config.id,
            saved,
            leader_commit: 0,
            resend_after: None,
            rewound: BTreeSet::new(),
            skips_commit_check: false,
            reads: 0,
            repeats_contexts: false,
            stall: None,
            skips_confirmation: false,
            timer: election_timer::ElectionTimer::default(),
            writes: writes::Writes::default(),
        };
        node.reset_election_timeout();
        Ok(node)
    }

    /// Returns a reference to the log store.
    pub fn store(&self) -> &L {
        &self.raw.store().store
    }

    /// Consumes the node and returns the log store, so that the caller can close it cleanly.
    pub fn into_store(self) -> L {
        self.raw.raft.r.raft_log.store.store
    }

    pub(crate) fn step_shared(&mut self, bytes: &Bytes) -> Result<(), Error> {
        let last_index = self.raw.raft.raft_log.last_index();
        self.step_message(message::decode_shared(bytes, last_index)?)
    }

    fn step_message(&mut self, mut message: Message) -> Result<(), Error> {
        let to = translate::id_from_raft(message.to);
        if to != self.id() {
            return Err(Error::BadMessage {
                reason: format!("addressed to server {to}, but this is server {}", self.id()),
            });
        }
        if !self.admit(&mut message)? {
            return Ok(());
        }

        let result = match message.get_msg_type() {
            MessageType::MsgHeartbeatResponse => self.step_heartbeat_response(message),
            MessageType::MsgAppend => self.step_append(message),
            _ => self.raw.step(message),
        };
        // If the role or the term has changed, `raft` has drawn a random timeout.
        self.reset_election_timeout();
        match result {
            // `StepPeerNotFound` means that the sender has been removed or has not been added yet,
            // so the message can be ignored.
            Ok(()) | Err(raft::Error::StepPeerNotFound) => Ok(()),
            Err(error) => Err(self.raft_error(error)),
        }
    }

    fn role(&self) -> Role {
        match self.raw.raft.state {
            StateRole::Leader => Role::Leader,
            StateRole::Follower => Role::Follower { leader: self.leader() },
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
        }
    }

    fn can_campaign(&self) -> bool {
        self.raw.raft.promotable() && !self.saved.abstains
    }

    /// Returns the current leader, or `None` if no leader is known.
    ///
    /// An isolated server must stop serving clients, so it has to notice that its leader is
    /// unreachable. A voter clears its leader when it starts an election. A non-voter never starts
    /// an election, and `raft` would report the old leader forever. On a non-voter, this method
    /// therefore returns `None` once the leader has been silent for twice the election timeout.
    fn leader(&self) -> Option<NodeId> {
        let raft = &self.raw.raft;
        let is_lost = raft.state == StateRole::Follower
            && !self.can_campaign()
            && raft.election_elapsed >= 2 * self.election_ticks;
        (raft.leader_id != raft::INVALID_ID && !is_lost)
            .then(|| translate::id_from_raft(raft.leader_id))
    }

    /// Returns the replication progress that the leader tracks for server `id`.
    fn progress(&self, id: NodeId) -> Option<&raft::Progress> {
        self.raw.raft.prs().get(translate::id_to_raft(id))
    }

    fn tail(&mut self) -> &mut Tail<L> {
        self.raw.mut_store()
    }

    fn propose_entries(&mut self, entries: Vec<Entry>) -> Result<Proposed, Error> {
        if self.raw.raft.state != StateRole::Leader {
            return Err(Error::NotLeader { leader: self.leader() });
        }
        let count = entries.len() as u64;
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.raw.raft.id;
        message.set_entries(entries.into());
        match self.raw.step(message) {
            Ok(()) => {
                let last = self.raw.raft.raft_log.last_index();
                Ok(Proposed { first: last + 1 - count, last, term: self.raw.raft.term })
            }
            Err(raft::Error::ProposalDropped) => Err(Error::Busy),
            Err(error) => Err(self.raft_error(error)),
        }
    }

    fn raft_error(&mut self, error: raft::Error) -> Error {
        match self.raw.store().take_failure() {
            Some(failure) => self.fatal(failure),
            None => Error::BadMessage { reason: error.to_string() },
        }
    }

    fn fatal(&mut self, error: StoreError) -> Error {
        self.failed = true;
        Error::Store(error)
    }

    /// Takes the next `Ready` from `raft`, writes it to the store and records its results in
    /// `progress`. The caller must then sync the log or start a background sync.
    fn process_ready(
        &mut self,
        progress: &mut Progress,
        send: &mut dyn FnMut(Outgoing),
    ) -> Result<(), Error> {
        self.read_ahead()?;
        let mut ready = self.raw.ready();

        // Only a leader has messages that need not wait for its disk. Sending them first lets the
        // followers write the entries while the leader does.
        self.send_all(ready.take_messages(), send);
        if !ready.snapshot().is_empty() {
            progress.snapshot = Some(translate::snapshot_from_raft(ready.snapshot()));
        }
        self.write_ready(&mut ready, send).map_err(|error| self.fatal(error))?;

        let answer = |state: raft::ReadState| ReadState {
            index: state.index,
            context: reads::original_context(state.request_ctx.into()),
        };
        progress.read_states = ready.take_read_states().into_iter().map(answer).collect();

        // `raft` requires that the new entries are readable from the store by now. It counts them
        // as durable only after `acknowledge`.
        let committed = ready.take_committed_entries();
        self.raw.advance_append_async(ready);
        self.deliver(committed, &mut progress.committed)
    }

    /// Writes the hard state, snapshot and entries of `ready` to the store.
    ///
    /// Returns `true` if entries were appended. The entries still need a sync, whereas the hard
    /// state and the snapshot are already durable.
    fn write(&mut self, ready: &mut Ready) -> Result<bool, StoreError> {
        if let Some(state) = ready.hs() {
            let HardState { term, vote, commit, .. } = self.saved;
            // The commit index can be recovered after a restart, so we don't save it on every
            // change. We do save it occasionally. Recovery uses the saved index to detect that
            // entries are missing from the end of the log.
            let should_save = (state.term, state.vote) != (term, vote)
                || state.commit >= commit + COMMIT_SAVE_INTERVAL
                || !ready.snapshot().is_empty();
            if state.term != term {
                self.timer.begin_term();
            }
            if should_save {
                let state = state.clone();
                self.save_hard_state(&state)?;
            }
        }

        if !ready.snapshot().is_empty() {
            let meta = translate::snapshot_from_raft(ready.snapshot());
            let tail = self.tail();
            // Save the membership first. If a crash then leaves no log, its index tells recovery
            // that the snapshot was replacing the log.
            tail.store.save_membership(meta.index, &meta.membership)?;
            tail.store.install_snapshot(&meta)?;
            tail.clear();
            self.membership = meta.membership;
            self.membership_index = meta.index;
            self.delivered = meta.index;
        }

        let entries = ready.take_entries();
        let has_entries = !entries.is_empty();
        self.tail().append(entries)?;
        Ok(has_entries)
    }

    fn save_hard_state(&mut self, state: &raft::eraftpb::HardState) -> Result<(), StoreError> {
        // Limit the saved commit index to the durable entries. Otherwise, a crash could leave a
        // commit index that points past the end of the log.
        let commit = state.commit.min(self.raw.raft.raft_log.persisted);
        self.saved = HardState { term: state.term, vote: state.vote, commit, ..self.saved };
        let saved = self.saved;
        self.tail().store.save_hard_state(&saved)
    }

    /// Appends committed entries to `out`, and applies the membership changes among them.
    fn deliver(&mut self, entries: Vec<Entry>, out: &mut Vec<Committed>) -> Result<(), Error> {
        out.reserve(entries.len());
        for entry in entries {
            let index = entry.index;
            let term = entry.term;
            self.delivered = index;
            let is_change = entry.get_entry_type() == EntryType::EntryConfChangeV2;
            if !is_change {
                out.push(Committed { index, term, data: entry.data, membership: None });
                continue;
            }
            let change = translate::change_from_entry(&entry).map_err(|error| self.fatal(error))?;
            // After a restart, we replay membership changes that the saved membership already
            // includes. Don't apply those changes a second time.
            let membership = if index > self.membership_index {
                Some(self.apply_membership_change(index, &change)?)
            } else {
                None
            };
            out.push(Committed { index, term, data: change.data, membership });
        }
        Ok(())
    }

    fn apply_membership_change(
        &mut self,
        index: u64,
        change: &MembershipChange,
    ) -> Result<Membership, Error> {
        let members = match self.raw.apply_conf_change(&translate::change_to_raft(change)) {
            Ok(state) => translate::members_from_raft(&state),
            Err(error) => {
                // The membership change is invalid. Skipping it is safe because every server
                // rejects the same change.
                tracing::warn!(%error, index, "ignoring an invalid membership change");
                self.membership.clone()
            }
        };
        let raft = &mut self.raw.raft;
        if raft.state == StateRole::Leader && !raft.promotable() {
            // A server can be elected while its own removal or demotion is pending. `raft` does not
            // make the leader step down when that change is applied, so we step down here.
            raft.become_follower(raft.term, raft::INVALID_ID);
        }
        // Save the commit index too, so that a restart replays the entries that led to the change.
        let saved = self.save_hard_state(&self.raw.raft.hard_state());
        let saved = saved.and_then(|()| self.tail().store.save_membership(index, &members));
        saved.map_err(|error| self.fatal(error))?;
        self.membership = members.clone();
        self.membership_index = index;
        Ok(members)
    }

    fn read_ahead(&mut self) -> Result<(), Error> {
        let log = &self.raw.raft.raft_log;
        let low = self.delivered + 1;
        // `raft` only returns entries that are both committed and durable on this server. It keeps
        // unwritten entries in its own buffer.
        let high = log.committed.min(log.persisted) + 1;
        self.tail().read_ahead(low, high).map_err(|error| self.fatal(error))
    }

    /// Applies the rules that this crate adds to `raft` to an incoming message, which they may
    /// change. Returns `false` if `raft` must not see the message.
    fn admit(&mut self, message: &mut Message) -> Result<bool, Error> {
        if self.awaits_confirmation() {
            self.seek_confirmation(message);
            return Ok(false);
        }

        // This may make the server abstain, so it must precede the handling of vote requests.
        self.detect_lost_voters(message).map_err(|error| self.fatal(error))?;
        match message.get_msg_type() {
            MessageType::MsgHeartbeat => {
                self.detect_lost_entries(message).map_err(|error| self.fatal(error))?;
            }
            MessageType::MsgHeartbeatResponse => self.rewind_follower(message),
            MessageType::MsgAppend => self.record_leader_commit(message),
            MessageType::MsgAppendResponse => self.end_lost_probe(message),
            MessageType::MsgReadIndex => self.accept_read_request(message)?,
            // A server that has lost entries could help to elect a leader that lacks them too.
            MessageType::MsgRequestPreVote
            | MessageType::MsgRequestVote
            | MessageType::MsgTimeoutNow
                if self.saved.abstains =>
            {
                return Ok(false);
            }
            MessageType::MsgRequestPreVote => self.yield_to(message),
            // This answers a request from before a crash. Winning now would skip saving the term.
            MessageType::MsgRequestVoteResponse if self.raw.raft.term != self.saved.term => {
                return Ok(false);
            }
            _ => {}
        }
        Ok(true)
    }

    fn send_all(&mut self, messages: Vec<Message>, send: &mut dyn FnMut(Outgoing)) {
        for mut message in messages {
            let kind = message.get_msg_type();
            match kind {
                MessageType::MsgHeartbeatResponse => self.request_lost_entries(&mut message),
                MessageType::MsgReadIndexResp => {
                    for entry in message.mut_entries().iter_mut() {
                        entry.data = reads::original_context(entry.take_data());
                    }
                }
                _ => {}
            }
            let snapshot = (kind == MessageType::MsgSnapshot)
                .then(|| translate::snapshot_from_raft(message.get_snapshot()));
            if let Some(bytes) = message::encode(&message) {
                let to = translate::id_from_raft(message.to);
                send(Outgoing { to, bytes, is_append: kind == MessageType::MsgAppend, snapshot });
            }
        }
    }
}

impl<L: LogStore> Consensus for RaftNode<L> {
    fn id(&self) -> NodeId {
        translate::id_from_raft(self.raw.raft.id)
    }

    fn status(&self) -> Status {
        let log = &self.raw.raft.raft_log;
        Status {
            role: self.role(),
            term: self.raw.raft.term,
            leader: self.leader(),
            commit: log.committed,
            applied: log.applied(),
            first_index: log.first_index(),
            last_index: log.last_index(),
        }
    }

    fn lag(&self, peer: NodeId) -> Option<u64> {
        if self.raw.raft.state != StateRole::Leader {
            return None;
        }
        let matched = self.progress(peer)?.matched;
        Some(self.raw.raft.raft_log.last_index().saturating_sub(matched))
    }

    fn membership(&self) -> Membership {
        self.membership.clone()
    }

    fn is_busy(&self) -> bool {
        self.raw.raft.lead_transferee.is_some()
    }

    fn propose(&mut self, batch: Vec<Bytes>) -> Result<Proposed, Error> {
        let limit = self.store().max_entry_size();
        if batch.is_empty() || batch.iter().any(Bytes::is_empty) {
            return Err(Error::EmptyEntry);
        }
        if let Some(entry) = batch.iter().find(|entry| entry.len() > limit) {
            return Err(Error::EntryTooLarge { size: entry.len(), limit });
        }
        let entries = batch.into_iter().map(|data| Entry { data, ..Entry::default() });
        self.propose_entries(entries.collect())
    }

    fn propose_membership(&mut self, change: &MembershipChange) -> Result<Proposed, Error> {
        if self.raw.raft.has_pending_conf() {
            return Err(Error::Busy);
        }
        let mut entry = Entry::default();
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        entry.data = translate::change_to_protobuf(change)?;
        self.propose_entries(vec![entry])
    }

    fn step(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.step_message(message::decode(bytes)?)
    }

    fn has_caught_up(&self, peer: NodeId) -> bool {
        let progress = self.progress(peer);
        let committed = self.raw.raft.raft_log.committed;
        progress.is_some_and(|progress| progress.matched >= committed) && self.is_able_to_vote(peer)
    }

    fn is_changing(&self) -> bool {
        self.raw.raft.has_pending_conf() || !self.membership.voters_outgoing.is_empty()
    }

    fn tick(&mut self) {
        if self.would_lead_too_early() {
            return;
        }
        if self.saved.abstains {
            // This server must not start an election. We only advance its election timer and skip
            // the `raft` tick.
            self.raw.raft.election_elapsed += 1;
            return;
        }
        self.step_down_if_stalled();
        self.tick_with_extension();
    }

    fn campaign(&mut self) -> Result<(), Error> {
        if !self.can_campaign() || self.would_lead_too_early() {
            return Ok(());
        }
        let campaign = self.raw.campaign();
        self.reset_election_timeout();
        campaign.map_err(|error| self.raft_error(error))
    }

    fn read_index(&mut self, context: Bytes) {
        let context = self.make_unique(&context);
        self.raw.read_index(context);
    }

    fn has_ready(&self) -> bool {
        let has_more = || {
            let has_failed = self.raw.store().has_failed();
            self.raw.has_ready() || self.reported_role != Some(self.role()) || has_failed
        };
        !self.failed && (self.must_wait_for_writes() || has_more())
    }

    fn advance(&mut self, send: &mut dyn FnMut(Outgoing)) -> Result<Progress, Error> {
        if self.failed {
            let text = "cannot write to the log after an earlier failure";
            return Err(Error::Store(StoreError::message(text)));
        }

        // A new term, a vote or a snapshot may only be written on top of a durable log.
        let is_async = self.may_sync_in_background();
        if !is_async {
            self.persist(send)?;
        }
        if let Some(failure) = self.raw.store().take_failure() {
            return Err(self.fatal(failure));
        }

        let mut progress = Progress::default();
        if self.raw.has_ready() {
            self.process_ready(&mut progress, send)?;
            // If there is nothing to do during the sync, another thread would only delay it.
            if !is_async && (self.writes.has_acks() || progress.committed.is_empty()) {
                self.persist(send)?;
            } else {
                self.begin_sync();
            }
        }

        let role = self.role();
        if self.reported_role != Some(role) {
            self.reported_role = Some(role);
            progress.role = Some(role);
        }
        Ok(progress)
    }

    fn persist(&mut self, send: &mut dyn FnMut(Outgoing)) -> Result<(), Error> {
        self.finish_writes(send).map_err(|error| self.fatal(error))
    }

    fn applied(&mut self, index: u64) {
        // `raft` panics if we report an index that is already applied or not yet delivered. Guard
        // against both cases.
        let index = index.min(self.delivered);
        if index > self.raw.raft.raft_log.applied() {
            self.raw.advance_apply_to(index);
        }
        let is_sole_voter = self.membership.is_single(self.id());
        self.tail().trim(index, !is_sole_voter);
    }

    fn snapshot_taken(&mut self, meta: &SnapshotMeta) -> Result<(), Error> {
        let result = self.tail().store.snapshot_taken(meta);
        result.map_err(|error| self.fatal(error))
    }

    fn lacks_snapshot(&mut self) -> bool {
        self.raw.store().take_needs_snapshot()
    }

    fn close(&mut self) -> Result<(), Error> {
        if self.failed {
            return Ok(());
        }
        self.persist(&mut |_| ())?;
        let state = self.raw.raft.hard_state();
        let saved = self.save_hard_state(&state).and_then(|()| self.tail().store.close());
        saved.map_err(|error| self.fatal(error))
    }

    fn report_unreachable(&mut self, peer: NodeId) {
        self.raw.report_unreachable(translate::id_to_raft(peer));
    }

    fn report_snapshot(&mut self, peer: NodeId, arrived: bool) {
        let status = if arrived { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.raw.report_snapshot(translate::id_to_raft(peer), status);
    }

    fn successors(&self) -> Vec<NodeId> {
        if self.raw.raft.state != StateRole::Leader {
            return Vec::new();
        }
        let own_id = self.id();
        let others = self.membership.voters.iter().filter(|id| **id != own_id);

        // A transfer waits until the successor has the whole log, so prefer the followers that are
        // receiving entries and have the most of them.
        let mut ranked: Vec<_> = others
            .filter_map(|id| {
                let progress = self.progress(*id)?;
                let is_replicating = progress.state == ProgressState::Replicate;
                Some((Reverse((is_replicating, progress.recent_active, progress.matched)), *id))
            })
            .collect();
        ranked.sort_unstable();
        ranked.into_iter().map(|(_, id)| id).collect()
    }

    fn transfer_leader(&mut self, to: NodeId) {
        self.raw.transfer_leader(translate::id_to_raft(to));
    }
}
