//! The [`Consensus`] trait and the types in its interface.

use bytes::Bytes;

use crate::{Membership, MembershipChange, NodeId, SnapshotMeta, StoreError};

/// A consensus protocol that puts writes into the same order on every server.
///
/// A single thread owns the implementation and drives it in a loop:
///
/// 1. Pass in any input with [`propose`](Self::propose), [`step`](Self::step), [`tick`](Self::tick)
///    and [`read_index`](Self::read_index).
/// 2. Call [`advance`](Self::advance) while [`has_ready`](Self::has_ready) returns `true`.
/// 3. Apply the committed entries and report the last index with [`applied`](Self::applied).
pub trait Consensus {
    /// Returns the ID of this server.
    fn id(&self) -> NodeId;

    /// Returns the current role, term and log indexes of this server. This call is cheap.
    fn status(&self) -> Status;

    /// Returns the number of entries by which `peer` lags behind the leader.
    ///
    /// Returns `None` if this server is not the leader or `peer` is not a member.
    fn lag(&self, peer: NodeId) -> Option<u64>;

    /// Returns the current membership. Only the changes that this server has applied are included.
    fn membership(&self) -> Membership;

    /// Returns `true` if a leadership transfer is in progress. Proposals are rejected during a
    /// transfer.
    fn is_busy(&self) -> bool;

    /// Appends a batch of entries to the log, in order and at consecutive indexes.
    ///
    /// The next call to [`advance`](Self::advance) writes the whole batch with one append and one
    /// sync.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotLeader`] or [`Error::Busy`] if this server cannot accept proposals.
    /// Returns [`Error::EntryTooLarge`] or [`Error::EmptyEntry`] if the batch is invalid. In each
    /// case, no entry of the batch is appended.
    fn propose(&mut self, batch: Vec<Bytes>) -> Result<Proposed, Error>;

    /// Appends a membership change to the log. The change takes effect once it is committed.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`propose`](Self::propose), and [`Error::Busy`] if an earlier
    /// membership change is still pending.
    fn propose_membership(&mut self, change: &MembershipChange) -> Result<Proposed, Error>;

    /// Processes a message from a peer. `message` is the [`Outgoing::bytes`] that the peer sent.
    ///
    /// # Errors
    ///
    /// Returns [`Error::BadMessage`] if the message is corrupt, has an unsupported version or is
    /// addressed to another server. The message is then ignored.
    fn step(&mut self, message: &[u8]) -> Result<(), Error>;

    /// Advances the logical clock by one tick. Election timeouts and heartbeat intervals are
    /// measured in ticks.
    fn tick(&mut self);

    /// Starts an election without waiting for the election timeout, if this server is eligible.
    ///
    /// A server is not eligible while it has an unapplied membership change. To check for such a
    /// change, this method reads every entry that is committed but not yet applied.
    ///
    /// # Errors
    ///
    /// Returns an error only if the log store fails.
    fn campaign(&mut self) -> Result<(), Error>;

    /// Requests the log index for a linearizable read. If any server acknowledged a write before
    /// this call, that write is at or before the index.
    ///
    /// A later [`Progress`] contains the response, which is a [`ReadState`] with the same
    /// `context`. If leadership or a message is lost, the response never arrives, so the caller
    /// must retry after a timeout. It may use the same context again.
    fn read_index(&mut self, context: Bytes);

    /// Returns `true` if [`advance`](Self::advance) has work to do.
    fn has_ready(&self) -> bool;

    /// Writes pending entries with a single append and returns the entries that are already
    /// committed.
    ///
    /// The sync may still be running when this method returns. This lets a leader apply committed
    /// entries while the disk is busy. The caller should then call [`persist`](Self::persist) to
    /// finish the sync. Otherwise, the next call to `advance` starts by waiting for the sync.
    ///
    /// This method waits for the sync itself in two cases: when there are no entries to apply, and
    /// when a peer is waiting for an acknowledgement.
    ///
    /// `send` is called with each outgoing message. A leader sends its messages before the sync, so
    /// that its peers can write in parallel. Other servers acknowledge entries after the sync.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Store`] if the log store fails. This error is fatal. The process must exit,
    /// because it cannot know which entries are durable.
    fn advance(&mut self, send: &mut dyn FnMut(Outgoing)) -> Result<Progress, Error>;

    /// Waits until all written entries are durable, then sends the messages that acknowledge them.
    /// This takes at most one sync.
    ///
    /// The sync may cause more entries to be committed. The next call to [`advance`](Self::advance)
    /// returns those entries. That call also writes any entries that were proposed in the meantime.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Store`] if the log store fails. This error is fatal.
    fn persist(&mut self, send: &mut dyn FnMut(Outgoing)) -> Result<(), Error>;

    /// Reports that the state machine has applied all entries up to and including `index`.
    fn applied(&mut self, index: u64);

    /// Reports that the snapshot described by `meta` is durable.
    ///
    /// The log store may then discard the entries that the snapshot covers. The store decides how
    /// many of them to keep.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Store`] if the log store fails. This error is fatal.
    fn snapshot_taken(&mut self, meta: &SnapshotMeta) -> Result<(), Error>;

    /// Returns `true` if a peer needs a newer snapshot than the store has.
    ///
    /// The caller can then take a snapshot of the current state for that peer. Note that each call
    /// clears the pending request. This method returns `true` again later if the peer still needs a
    /// snapshot.
    fn lacks_snapshot(&mut self) -> bool;

    /// Saves the commit index in preparation for a clean shutdown.
    ///
    /// The saved index lets recovery distinguish corruption at the end of the log from a torn
    /// write. The caller must not propose any entries afterwards.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Store`] if the log store fails. This error is fatal.
    fn close(&mut self) -> Result<(), Error>;

    /// Reports that the last message to `peer` could not be sent.
    fn report_unreachable(&mut self, peer: NodeId);

    /// Reports whether `peer` received the snapshot that was requested in [`Outgoing::snapshot`].
    fn report_snapshot(&mut self, peer: NodeId, arrived: bool);

    /// Returns `true` if `peer` was recently active and has every committed entry. The result is
    /// only meaningful on the leader.
    fn has_caught_up(&self, peer: NodeId) -> bool;

    /// Returns `true` if a membership change is in progress. The result is only meaningful on the
    /// leader.
    fn is_changing(&self) -> bool;

    /// Returns the voters that could take over as leader, best candidate first.
    ///
    /// Voters that are replicating normally come first, followed by recently active voters. Ties go
    /// to the voter that has more of the log. The list is empty if this server is not the leader.
    fn successors(&self) -> Vec<NodeId>;

    /// Starts transferring leadership to server `to`. This has no effect if the transfer is not
    /// possible.
    ///
    /// Proposals are rejected until `to` becomes the leader or the transfer times out.
    fn transfer_leader(&mut self, to: NodeId);
}

/// The result of a call to [`Consensus::advance`].
#[derive(Debug, Default)]
pub struct Progress {
    /// The newly committed entries, in log order. Each entry is returned exactly once, and there
    /// are no gaps.
    pub committed: Vec<Committed>,
    /// The responses to [`Consensus::read_index`] requests.
    pub read_states: Vec<ReadState>,
    /// A snapshot received from the leader. The snapshot has replaced the local log.
    ///
    /// The caller must restore the state machine from this snapshot before applying `committed`.
    pub snapshot: Option<SnapshotMeta>,
    /// The new role of this server, or `None` if neither the role nor the known leader has changed.
    pub role: Option<Role>,
}

/// A committed log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The position of the entry in the log, starting at 1.
    pub index: u64,
    /// The term in which the leader created the entry.
    pub term: u64,
    /// The proposed data.
    ///
    /// This is empty for internal entries, such as a new leader's first entry or the entry that
    /// ends a joint membership change. Internal entries occupy an index but do not affect the state
    /// machine. For a membership change, this is [`MembershipChange::data`].
    pub data: Bytes,
    /// The new membership, if this entry is a membership change.
    pub membership: Option<Membership>,
}

/// The position of a proposed batch in the log.
///
/// To learn whether a proposal succeeded, wait until an entry is committed at the proposal's index.
/// If that entry has the same term, the proposal succeeded. If it has a different term, the
/// proposal was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proposed {
    /// The index of the first entry in the batch.
    pub first: u64,
    /// The index of the last entry in the batch.
    pub last: u64,
    /// The term of every entry in the batch.
    pub term: u64,
}

/// A message to send to a peer.
#[derive(Clone, Debug)]
pub struct Outgoing {
    /// The ID of the recipient.
    pub to: NodeId,
    /// The encoded message, which the recipient passes to [`Consensus::step`]. It includes a format
    /// version and a checksum.
    pub bytes: Bytes,
    /// `true` if the message belongs to the stream of log entries, whose order should be kept.
    /// Every other message is small, and should overtake that stream.
    pub is_append: bool,
    /// A snapshot that the peer must receive before this message.
    ///
    /// The caller sends the snapshot over a separate stream and then calls
    /// [`Consensus::report_snapshot`].
    pub snapshot: Option<SnapshotMeta>,
}

/// The response to a [`Consensus::read_index`] request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadState {
    /// The log index of the read. This server must apply all entries up to this index before it
    /// serves the linearizable read.
    pub index: u64,
    /// The context that was passed to [`Consensus::read_index`].
    pub context: Bytes,
}

/// The role of a server in its Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The server is the leader and orders all writes.
    Leader,
    /// The server replicates the leader's log, or is waiting to hear from a leader.
    Follower {
        /// The leader of the current term, or `None` if no leader is known.
        leader: Option<NodeId>,
    },
    /// The server has started an election and is collecting votes.
    Candidate,
}

/// The role, term and log indexes of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    /// The current role of the server.
    pub role: Role,
    /// The latest term that the server has seen.
    pub term: u64,
    /// The leader of the current term, which may be this server, or `None` if no leader is known.
    pub leader: Option<NodeId>,
    /// The highest index that this server knows to be committed.
    pub commit: u64,
    /// The highest index that was reported to [`Consensus::applied`].
    pub applied: u64,
    /// The index of the first entry in the log.
    pub first_index: u64,
    /// The index of the last entry in the log, including entries that have not been written to disk
    /// yet.
    pub last_index: u64,
}

/// An error returned by a [`Consensus`] method.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// This server is not the leader. Followers do not forward proposals.
    #[error("this server is not the leader{}", leader_hint(leader))]
    NotLeader {
        /// The current leader, or `None` if no leader is known.
        leader: Option<NodeId>,
    },
    /// The leader cannot accept the proposal while a leadership transfer or a membership change is
    /// in progress.
    #[error("the leader is busy with a leadership transfer or a membership change; retry later")]
    Busy,
    /// An entry is too large for the log store to read back.
    #[error("an entry of {size} bytes exceeds the limit of {limit} bytes")]
    EntryTooLarge {
        /// The size of the entry, in bytes.
        size: usize,
        /// The maximum size of an entry, in bytes.
        limit: usize,
    },
    /// The batch or one of its entries is empty. Empty entries are reserved for internal use.
    #[error("cannot propose an empty entry or an empty batch")]
    EmptyEntry,
    /// A message from a peer is invalid.
    #[error("invalid message from a peer: {reason}")]
    BadMessage {
        /// A description of the problem with the message.
        reason: String,
    },
    /// The configuration is invalid, or the stored state is inconsistent.
    #[error("cannot start consensus: {reason}")]
    Config {
        /// A description of the invalid setting or the inconsistency.
        reason: String,
    },
    /// The log store failed to read or write. This error is fatal.
    #[error("the log store failed: {0}")]
    Store(#[from] StoreError),
}

fn leader_hint(leader: &Option<NodeId>) -> String {
    match leader {
        Some(id) => format!("; the leader is server {id}"),
        None => String::new(),
    }
}
