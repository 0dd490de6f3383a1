//! An implementation of `raft::Storage` that caches the tail of the log in memory.
//!
//! An entry is usually committed shortly after it is written, so most reads are served from the
//! cache. The disk is only read at startup and for lagging peers.
//!
//! `raft` panics if a storage read fails. The node therefore prefetches committed entries itself,
//! which lets it handle read errors. `raft` can still issue a read that fails. In that case, we
//! record the error and return no entries. The node then stops before it sends any message based on
//! the failed read. If the entries were meant for a peer and the store can repair itself, the peer
//! waits instead.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use pinfold_system::internal::lock;
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, StorageError};

use crate::store::{LogStore, SnapshotMeta, StoreError};
use crate::translate;
use crate::{HardState as SavedHardState, LogEntry, Start};

/// Maximum size of the committed entries that are delivered in one batch, in bytes.
pub(crate) const MAX_BATCH_BYTES: u64 = 4 << 20;

/// Maximum total size of the applied entries in the cache, in bytes. These entries are kept for
/// peers that lag slightly.
const PEER_CACHE_BYTES: u64 = 8 << 20;

pub(crate) struct Tail<L> {
    pub(crate) store: L,
    start: Start,
    entries: VecDeque<Entry>,
    bytes: u64,
    // The error from a failed read. Any such error is fatal to the node. The field needs a mutex
    // because `raft` reads through a shared reference.
    read_error: Mutex<Option<StoreError>>,
    // Set when `raft` requests a snapshot for a peer and no suitable snapshot exists.
    needs_snapshot: AtomicBool,
}

impl<L: LogStore> Tail<L> {
    pub(crate) fn new(store: L, start: Start) -> Self {
        Self {
            store,
            start,
            entries: VecDeque::new(),
            bytes: 0,
            read_error: Mutex::new(None),
            needs_snapshot: AtomicBool::new(false),
        }
    }

    /// Returns `true` if a peer needed a snapshot that did not exist, and clears the flag.
    pub(crate) fn take_needs_snapshot(&self) -> bool {
        self.needs_snapshot.swap(false, Ordering::Relaxed)
    }

    /// Returns `true` if a read issued by `raft` has failed.
    pub(crate) fn has_failed(&self) -> bool {
        lock(&self.read_error).is_some()
    }

    /// Takes the error from a failed read that `raft` issued, if there is one.
    pub(crate) fn take_failure(&self) -> Option<StoreError> {
        lock(&self.read_error).take()
    }

    /// Appends entries to the store and the cache. The entries are not durable until the store is
    /// synced.
    pub(crate) fn append(&mut self, entries: Vec<Entry>) -> Result<(), StoreError> {
        let Some(first) = entries.first().map(|e| e.index) else { return Ok(()) };
        let converted: Vec<LogEntry> =
            entries.iter().map(translate::entry_from_raft).collect::<Result<_, _>>()?;
        self.store.append(&converted)?;
        while self.entries.back().is_some_and(|last| last.index >= first) {
            self.pop_back();
        }
        if self.entries.back().is_some_and(|last| last.index + 1 != first) {
            self.clear();
        }
        for entry in entries {
            self.push_back(entry);
        }
        Ok(())
    }

    /// Prefetches up to two batches of committed entries from `low..high`. These are the entries
    /// that `raft` will read next.
    pub(crate) fn read_ahead(&mut self, low: u64, high: u64) -> Result<(), StoreError> {
        if low >= high {
            return Ok(());
        }
        self.load(low, high)?;
        let next = low + self.slice(low, high, MAX_BATCH_BYTES).count() as u64;
        if next < high { self.load(next, high) } else { Ok(()) }
    }

    /// Evicts cached entries up to and including `applied`. If `keep` is `true`, up to
    /// `PEER_CACHE_BYTES` stay cached for lagging peers.
    pub(crate) fn trim(&mut self, applied: u64, keep: bool) {
        let limit = if keep { PEER_CACHE_BYTES } else { 0 };
        while self.bytes > limit && self.entries.front().is_some_and(|e| e.index <= applied) {
            if let Some(entry) = self.entries.pop_front() {
                self.bytes -= size(&entry);
            }
        }
    }

    pub(crate) fn clear(&mut self) {
        self.entries.clear();
        self.bytes = 0;
    }

    fn load(&mut self, low: u64, high: u64) -> Result<(), StoreError> {
        if self.position(low).is_some() {
            return Ok(());
        }
        // During replay after a restart, the cache is either empty or ends just before `low`.
        if self.entries.back().is_some_and(|last| last.index + 1 != low) {
            self.clear();
        }
        for entry in self.store.entries(low, high, MAX_BATCH_BYTES)? {
            self.push_back(translate::entry_to_raft(entry)?);
        }
        Ok(())
    }

    fn position(&self, index: u64) -> Option<usize> {
        let offset = index.checked_sub(self.entries.front()?.index)?;
        (offset < self.entries.len() as u64).then_some(offset as usize)
    }

    /// Returns the cached entries in `low..high`, limited to `max` bytes. If the entry at `low` is
    /// cached, it is returned regardless of its size.
    fn slice(&self, low: u64, high: u64, max: u64) -> impl Iterator<Item = &Entry> {
        let from = self.position(low).unwrap_or(self.entries.len());
        let mut bytes = 0;
        self.entries.range(from..).take_while(move |entry| {
            let fits = bytes == 0 || bytes + size(entry) <= max;
            bytes += size(entry);
            fits && entry.index < high
        })
    }

    fn push_back(&mut self, entry: Entry) {
        self.bytes += size(&entry);
        self.entries.push_back(entry);
    }

    fn pop_back(&mut self) {
        if let Some(entry) = self.entries.pop_back() {
            self.bytes -= size(&entry);
        }
    }

    /// Reads entries from the cache, or from disk if the entry at `low` is not cached.
    pub(crate) fn read(&self, low: u64, high: u64, max: u64) -> Result<Vec<Entry>, StoreError> {
        if self.position(low).is_some() {
            return Ok(self.slice(low, high, max).cloned().collect());
        }
        self.store.entries(low, high, max)?.into_iter().map(translate::entry_to_raft).collect()
    }

    /// Reads all entries in `low..high` and discards their data to limit memory use.
    fn read_without_data(&self, low: u64, high: u64) -> Result<Vec<Entry>, StoreError> {
        let mut out: Vec<Entry> = Vec::new();
        while low + (out.len() as u64) < high {
            let part = self.read(low + out.len() as u64, high, MAX_BATCH_BYTES)?;
            out.extend(part.into_iter().map(|entry| Entry { data: Bytes::new(), ..entry }));
        }
        Ok(out)
    }
}

fn size(entry: &Entry) -> u64 {
    entry.data.len() as u64 + 32
}

impl<L: LogStore> raft::Storage for Tail<L> {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let SavedHardState { term, vote, commit, .. } = self.start.hard_state;
        // The saved commit index can be lower than the applied index. Every applied entry is
        // committed, so we use the higher of the two indexes.
        let commit = commit.max(self.start.applied);
        let hard_state = HardState { term, vote, commit, ..HardState::default() };
        let conf_state: ConfState = translate::members_to_raft(&self.start.membership);
        Ok(RaftState { hard_state, conf_state })
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low < self.store.first_index() {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        let found = match max_size.into() {
            Some(max) => self.read(low, high, max),
            // A read without a size limit means that `raft` is scanning for unapplied membership
            // changes. That scan does not need the data of the entries.
            None => self.read_without_data(low, high),
        };
        if context.can_async() && found.as_ref().is_err_and(StoreError::is_damage) {
            return Err(raft::Error::Store(StorageError::LogTemporarilyUnavailable));
        }
        Ok(found.unwrap_or_else(|error| {
            *lock(&self.read_error) = Some(error);
            Vec::new()
        }))
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if let Some(at) = self.position(index) {
            return Ok(self.entries[at].term);
        }
        match self.store.term(index) {
            Some(term) => Ok(term),
            None if index < self.store.first_index() => {
                Err(raft::Error::Store(StorageError::Compacted))
            }
            None => Err(raft::Error::Store(StorageError::Unavailable)),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.store.first_index())
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.store.last_index())
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        // A peer only accepts a snapshot if the peer is listed in the snapshot's membership.
        let usable = |meta: &SnapshotMeta| meta.membership.contains(translate::id_from_raft(to));
        // No suitable snapshot exists, and we don't wait for one. `raft` retries the request later.
        let Some(meta) = self.store.snapshot(request_index).filter(usable) else {
            self.needs_snapshot.store(true, Ordering::Relaxed);
            return Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        };
        Ok(translate::snapshot_to_raft(&meta))
    }
}
