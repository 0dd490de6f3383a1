//! The storage interface that a Raft node requires.

use std::task::{Context, Poll};

use bytes::Bytes;

use crate::Membership;

/// Durable storage for the Raft log, the hard state and the membership.
///
/// A single thread owns the store, and only the [`Consensus`](crate::Consensus) implementation
/// calls it. Every error is fatal, and the node does not write to the store again after an error.
pub trait LogStore: Send {
    /// Returns the state that was recovered from disk. This is called once, before any other
    /// method.
    ///
    /// # Errors
    ///
    /// Returns an error if the stored data cannot be read or is corrupt.
    fn start(&self) -> Result<Start, StoreError>;

    /// Returns the first index that [`entries`](Self::entries) can read, which is one past the last
    /// compacted entry.
    ///
    /// The term of the entry at `first_index() - 1` must remain available.
    fn first_index(&self) -> u64;

    /// Returns the index of the last entry, or `first_index() - 1` if the log is empty.
    fn last_index(&self) -> u64;

    /// Returns the term of the entry at `index`, or `None` if `index` is outside
    /// `first_index() - 1..=last_index()`.
    fn term(&self, index: u64) -> Option<u64>;

    /// Reads the entries in `low..high` in order. The caller guarantees that they exist.
    ///
    /// Reading stops early once the data exceeds `max_bytes`, but at least one entry is always
    /// returned.
    ///
    /// # Errors
    ///
    /// Returns an error if the log cannot be read or is corrupt.
    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<LogEntry>, StoreError>;

    /// Writes `entries` to the log, replacing all existing entries from the first new index
    /// onwards.
    ///
    /// The entries are not durable until [`sync`](Self::sync) returns.
    ///
    /// # Errors
    ///
    /// Returns an error if the write fails.
    fn append(&mut self, entries: &[LogEntry]) -> Result<(), StoreError>;

    /// Hints that the store can start a sync in the background. The caller gives this hint when it
    /// has other work to do before it calls [`sync`](Self::sync).
    fn begin_sync(&mut self) {}

    /// Polls until the entries that were appended before [`begin_sync`](Self::begin_sync) are
    /// durable. By default, this blocks in [`sync`](Self::sync).
    fn poll_sync(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), StoreError>> {
        Poll::Ready(self.sync())
    }

    /// Waits until all appended entries are durable.
    ///
    /// # Errors
    ///
    /// Returns an error if the sync fails. A failed sync is never retried.
    fn sync(&mut self) -> Result<(), StoreError>;

    /// Saves the hard state. The state must be durable when this method returns.
    ///
    /// # Errors
    ///
    /// Returns an error if the write fails.
    fn save_hard_state(&mut self, state: &HardState) -> Result<(), StoreError>;

    /// Saves the membership that took effect at `index`. The membership must be durable when this
    /// method returns.
    ///
    /// # Errors
    ///
    /// Returns an error if the write fails.
    fn save_membership(&mut self, index: u64, members: &Membership) -> Result<(), StoreError>;

    /// Returns the newest snapshot, or `None` if there is no snapshot at or after `request_index`.
    fn snapshot(&self, request_index: u64) -> Option<SnapshotMeta>;

    /// Reports that a local snapshot is durable, so the store may compact the entries that it
    /// covers.
    ///
    /// # Errors
    ///
    /// Returns an error if compaction fails.
    fn snapshot_taken(&mut self, meta: &SnapshotMeta) -> Result<(), StoreError>;

    /// Replaces the log with a snapshot received from the leader.
    ///
    /// The snapshot must already be stored durably. The new log starts at `meta.index + 1`.
    ///
    /// # Errors
    ///
    /// Returns an error if the snapshot is missing or a write fails.
    fn install_snapshot(&mut self, meta: &SnapshotMeta) -> Result<(), StoreError>;

    /// Writes any state that the store has deferred, before a clean shutdown.
    ///
    /// # Errors
    ///
    /// Returns an error if a write fails.
    fn close(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Returns the maximum size of an entry's data, in bytes.
    fn max_entry_size(&self) -> usize;
}

/// The state that a [`LogStore`] recovers at startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Start {
    /// The saved term, vote and commit index.
    pub hard_state: HardState,
    /// The most recently saved membership.
    pub membership: Membership,
    /// The index of the entry that established `membership`, or 0 for the initial membership.
    pub membership_index: u64,
    /// The index of the snapshot that was used to restore the state machine. This is the newest
    /// valid snapshot.
    ///
    /// The node replays all committed entries after this index.
    pub applied: u64,
}

/// The Raft state that a server must keep across restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The highest term that the server has seen.
    pub term: u64,
    /// The ID of the candidate that this server voted for in `term`.
    ///
    /// The value 0 means that no vote was cast. A vote for server 0 is stored as `u64::MAX`.
    pub vote: u64,
    /// An index that is known to be committed. It may be lower than the actual commit index.
    pub commit: u64,
    /// Whether the server abstains from elections. It abstains until it has every committed entry.
    ///
    /// This flag is set if the server may have lost its earlier votes or entries that it had
    /// acknowledged.
    pub abstains: bool,
}

/// An entry in the Raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// The position of the entry in the log, starting at 1.
    pub index: u64,
    /// The term in which the leader created the entry.
    pub term: u64,
    /// The type of the entry, which determines how `data` is interpreted.
    pub kind: EntryKind,
    /// The payload of the entry.
    pub data: Bytes,
}

/// The type of a log entry. The discriminants are stored on disk and must never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum EntryKind {
    /// A command for the state machine, or a no-op if the entry has no data.
    Normal = 1,
    /// A membership change, which the Raft node applies itself.
    Membership = 2,
}

impl EntryKind {
    /// Returns the entry type with the given discriminant, or `None` if the value is unknown.
    pub fn from_u8(number: u8) -> Option<Self> {
        match number {
            1 => Some(Self::Normal),
            2 => Some(Self::Membership),
            _ => None,
        }
    }
}

/// The log position and membership at which a snapshot was taken.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// The index of the last entry that the snapshot covers.
    pub index: u64,
    /// The term of the last entry that the snapshot covers.
    pub term: u64,
    /// The membership at the time of the snapshot.
    pub membership: Membership,
}

/// An error from a [`LogStore`]. The message includes the file and offset where the failure
/// occurred.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct StoreError {
    message: String,
    #[source]
    source: Option<Box<dyn std::error::Error + Send + Sync>>,
    is_damage: bool,
}

impl StoreError {
    /// Creates an error from a message, without an underlying source.
    pub fn message(message: impl Into<String>) -> Self {
        Self { message: message.into(), source: None, is_damage: false }
    }

    /// Creates an error about stored data that is damaged or missing.
    ///
    /// If [`LogStore::entries`] returns such an error for entries that a peer needs, the node keeps
    /// running and asks again later. The store must then repair itself.
    pub fn damage(message: impl Into<String>) -> Self {
        Self { is_damage: true, ..Self::message(message) }
    }

    /// Returns `true` if this error was created by [`StoreError::damage`].
    pub fn is_damage(&self) -> bool {
        self.is_damage
    }

    /// Wraps `source` and uses its text as the message.
    pub fn new(source: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self { message: source.to_string(), source: Some(Box::new(source)), is_damage: false }
    }
}
