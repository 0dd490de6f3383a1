//! Chooses the election timeout, and extends it while disks are slow.
//!
//! A server sends nothing while it saves a vote or starts a log segment. With a fixed timeout, slow
//! disks would depose a healthy leader, and every election would time out before its votes arrive.

use raft::eraftpb::Message;
use raft::{INVALID_ID, StateRole};

use super::RaftNode;
use crate::store::LogStore;

/// The number of consecutive syncs for which a healthy leader or follower may be silent.
const SILENT_SYNCS: usize = 6;
/// The number of syncs by which one server may save its vote later than another.
const VOTE_SKEW_SYNCS: usize = 2;
/// The extension after one failed election, in ticks. It doubles with each further one.
const MIN_BACKOFF_TICKS: usize = 40;
const MAX_BACKOFF_TICKS: usize = 160;

/// The extension of the election timeout. All durations are in ticks.
#[derive(Default)]
pub(super) struct ElectionTimer {
    /// The duration of a recent sync on this server. The peers' disks are assumed to be similar.
    sync_ticks: usize,
    /// The extension of the current election, for peers whose disks are slower than this one.
    backoff: usize,
    /// The value of `backoff` in the next election, unless a leader commits an entry first.
    next_backoff: usize,
    /// The part of the current timeout's extension that has not passed yet.
    remaining: usize,
    /// `true` if the simulation has planted a bug that disables the extension.
    is_fixed: bool,
}

impl ElectionTimer {
    pub(super) fn is_disk_slow(&self) -> bool {
        self.sync_ticks > 0
    }

    pub(super) fn begin_term(&mut self) {
        self.backoff = self.next_backoff;
        self.next_backoff = (2 * self.backoff).clamp(MIN_BACKOFF_TICKS, MAX_BACKOFF_TICKS);
    }
}

impl<L: LogStore> RaftNode<L> {
    /// Reports how many whole ticks a recent sync has taken. Unless that is 0, the node extends its
    /// election timeout, and the caller must use [`poll_persist`](Self::poll_persist).
    #[doc(hidden)]
    pub fn set_sync_ticks(&mut self, ticks: usize) {
        self.timer.sync_ticks = ticks;
    }

    /// Reports that the leader's process has exited, so that this follower supports a candidate
    /// without waiting for the election timeout.
    #[doc(hidden)]
    pub fn forget_leader(&mut self) {
        let raft = &mut self.raw.raft;
        raft.become_follower(raft.term, INVALID_ID);
        self.reset_election_timeout();
    }

    /// Makes this node never extend its election timeout. The simulation plants this bug to verify
    /// that its checks detect it.
    #[doc(hidden)]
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

    /// Stops the election timer just before the minimum timeout, until the extension is used up.
    /// Meanwhile, a follower rejects candidates, and a leader does not check its quorum. Call this
    /// before every tick.
    pub(super) fn extend_election_timeout(&mut self) {
        let (raft, timer) = (&mut self.raw.raft, &mut self.timer);
        let has_leader = raft.leader_id != INVALID_ID;
        if has_leader && raft.commit_to_current_term() {
            (timer.backoff, timer.next_backoff) = (0, 0);
        }
        if raft.election_elapsed + 1 < self.election_ticks {
            let syncs = if has_leader { SILENT_SYNCS } else { VOTE_SKEW_SYNCS };
            timer.remaining = timer.backoff.max(syncs * timer.sync_ticks);
        } else if timer.remaining > 0 && !timer.is_fixed {
            timer.remaining -= 1;
            raft.election_elapsed -= 1;
        } else {
            timer.backoff = 0;
        }
    }

    /// Ends this server's pre-vote if a suitable server with a lower ID has begun one too. If both
    /// won, they would split the vote, which takes another round of syncs to resolve.
    pub(super) fn yield_to(&mut self, request: &Message) {
        let raft = &mut self.raw.raft;
        if raft.state == StateRole::PreCandidate
            && request.from < raft.id
            && request.term > raft.term
            && raft.raft_log.is_up_to_date(request.index, request.log_term)
        {
            raft.become_follower(raft.term, INVALID_ID);
        }
    }
}
