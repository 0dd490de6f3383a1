//! Chooses the election timeout, and extends it while disks are slow.
//!
//! A server sends nothing while it saves a vote or starts a log segment. With a fixed timeout, slow
//! disks would depose a healthy leader, and every election would time out before its votes arrive.

use raft::eraftpb::Message;
use raft::{INVALID_ID, StateRole};

use super::RaftNode;
use crate::store::LogStore;

/// The number of consecutive syncs for which a healthy leader or follower may be silent: the
/// running one, and four that start a log segment.
const SILENT_SYNCS: usize = 5;
/// The number of syncs by which one server may save its vote later than another.
const VOTE_SKEW_SYNCS: usize = 2;
/// The longest extension for a slow disk, in ticks. The server's ticks make this 4 s. A longer wait
/// for a failed leader would cost clients with sessions of 10 s their locks.
const MAX_DISK_TICKS: usize = 80;
/// The extension after one failed election, in ticks. It doubles with each further one.
const MIN_BACKOFF_TICKS: usize = 40;
const MAX_BACKOFF_TICKS: usize = 160;

/// The extension of the election timeout. All durations are in ticks.
#[derive(Default)]
pub(super) struct ElectionTimer {
    /// The sustained duration of this server's syncs, which stands in for that of its peers.
    sync_ticks: usize,
    /// The extension of the current election, for peers whose disks are slower than this one.
    backoff: usize,
    /// The value of `backoff` in the next election, unless a leader commits an entry first.
    next_backoff: usize,
    /// The part of the current timeout's extension that has not passed yet.
    remaining: usize,
    /// `true` if this server has granted a pre-vote since its leader's process exited.
    has_granted_pre_vote: bool,
    /// `true` if the simulation has planted a bug that disables the extension.
    is_fixed: bool,
}

impl ElectionTimer {
    pub(super) fn begin_term(&mut self) {
        self.backoff = self.next_backoff;
        self.next_backoff = (2 * self.backoff).clamp(MIN_BACKOFF_TICKS, MAX_BACKOFF_TICKS);
    }
}

impl<L: LogStore> RaftNode<L> {
    /// Reports how many whole ticks a sync keeps taking, so that the node can extend its election
    /// timeout. A single slow sync must not count.
    pub fn set_sync_ticks(&mut self, ticks: usize) {
        self.timer.sync_ticks = ticks;
    }

    /// Reports that the leader's process has exited, so that this follower supports a candidate
    /// without waiting for the election timeout.
    pub fn forget_leader(&mut self) {
        let raft = &mut self.raw.raft;
        raft.become_follower(raft.term, INVALID_ID);
        self.timer.has_granted_pre_vote = false;
        self.reset_election_timeout();
    }

    /// Returns `true` if this server has granted a pre-vote since the previous call, or since
    /// [`RaftNode::forget_leader`].
    pub fn take_granted_pre_vote(&mut self) -> bool {
        std::mem::take(&mut self.timer.has_granted_pre_vote)
    }

    /// Makes this node never extend its election timeout. The simulation plants this bug to verify
    /// that its checks detect it.
    pub fn plant_fixed_timeout(&mut self) {
        self.timer.is_fixed = true;
    }

    /// Derives the election timeout from the seed and the current term.
    ///
    /// `raft` picks a new random timeout whenever the role or the term changes. We replace that
    /// timeout with a deterministic one to make runs reproducible.
    pub(super) fn reset_election_timeout(&mut self) {
        let mut mixed = self.seed ^ self.raw.raft.term.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        let jitter = (mixed >> 33) as usize % self.election_ticks.max(1);
        self.raw.raft.set_randomized_election_timeout(self.election_ticks + jitter);
    }

    /// Advances `raft` by one tick, with the extended election timeout.
    ///
    /// The extension postpones this server's campaign, and a leader's check of its quorum. It does
    /// not postpone a vote, because one slow disk would then delay every failover.
    pub(super) fn tick_with_extension(&mut self) {
        let raft = &mut self.raw.raft;
        let timer = &mut self.timer;
        let has_leader = raft.leader_id != INVALID_ID;
        if has_leader && raft.commit_to_current_term() {
            timer.backoff = 0;
            timer.next_backoff = 0;
        }

        let is_leader = raft.state == StateRole::Leader;
        let timeout =
            if is_leader { self.election_ticks } else { raft.randomized_election_timeout() };
        if raft.election_elapsed + 1 < timeout {
            // The plain timeout does not end with this tick, so the whole extension is left.
            let syncs = if has_leader { SILENT_SYNCS } else { VOTE_SKEW_SYNCS };
            let disk_ticks = (syncs * timer.sync_ticks).min(MAX_DISK_TICKS);
            timer.remaining = timer.backoff.max(disk_ticks);
        } else if timer.remaining == 0 || timer.is_fixed {
            // The extension is used up, so let `raft` act on the timeout.
            timer.backoff = 0;
        } else if is_leader {
            // The tick must still send the heartbeats, so only cancel its effect on the timeout.
            timer.remaining -= 1;
            raft.election_elapsed -= 1;
        } else {
            // A tick would start a campaign. The time must still count, because `raft` ignores vote
            // requests while it has recently heard from a leader.
            timer.remaining -= 1;
            raft.election_elapsed += 1;
            return;
        }
        self.raw.tick();
        self.reset_election_timeout();
    }

    /// Prepares this server for a pre-vote request in two cases that would prolong an election.
    ///
    /// If the candidate is this server's leader, it has stepped down. If this server has begun a
    /// pre-vote too, the higher ID yields, because two winners would split the vote.
    pub(super) fn yield_to(&mut self, request: &Message) {
        let raft = &mut self.raw.raft;
        if request.term <= raft.term {
            return;
        }

        let is_eligible = raft.raft_log.is_up_to_date(request.index, request.log_term);
        self.timer.has_granted_pre_vote |= is_eligible;
        let is_rival = raft.state == StateRole::PreCandidate && request.from < raft.id;
        if (is_rival && is_eligible) || request.from == raft.leader_id {
            raft.become_follower(raft.term, INVALID_ID);
        }
    }
}
