//! Implements the consensus [`LogStore`] on top of `pinfold_storage`.
//!
//! The store consists of the log, the snapshots, a register that holds the term, the vote and the
//! membership, and a sync mark that shows how much of the log is synced.

mod adoption;
mod cluster_info;
mod damage;
mod rewrite;
mod scrub;
mod startup;
mod sync_times;
mod synced_file;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

pub use adoption::adopt;
#[cfg(feature = "simulation")]
pub(crate) use adoption::adopt_in;
use bytes::{Buf, BufMut, Bytes, BytesMut};
pub(crate) use cluster_info::{ClusterInfo, new_cluster};
pub(crate) use damage::{classify, missing_log, refusal, start_over};
use pinfold_replication::{
    EntryKind, HardState, LogEntry, LogStore, Membership, SnapshotMeta, Start, StoreError,
};
use pinfold_storage::{
    DataDir, KEPT_SNAPSHOTS, Log, LogOptions, MAX_RECORD_DATA, Record, Register, SnapshotId,
    SnapshotReader, SnapshotStore, SyncMark, Upkeep,
};
pub(crate) use rewrite::SmallFile;
use scrub::Scrubber;
pub(crate) use scrub::{Suspect, Suspects};
use sync_times::SyncTimes;
use tokio::time::Instant;

use crate::environment::{Environment, Fault};
use crate::statistics::Quantiles;

/// The name of the register that holds the term, the vote and the membership.
pub const REGISTER: &str = "consensus";
const REGISTER_VERSION: u8 = 1;
/// The format version that the consensus register uses while this server abstains from elections.
/// A program that cannot abstain rejects this version, so it cannot open the data directory and
/// vote.
const ABSTAINS_VERSION: u8 = 2;

/// The log, snapshots and consensus state of this server. Created by [`DiskLog::open`].
pub struct DiskLog {
    log: Log,
    snapshots: SnapshotStore,
    register: Register,
    synced_file: Arc<SyncMark>,
    upkeep: Upkeep,
    scrubber: Scrubber,
    suspects: Suspects,
    saved: Saved,
    // The value in the register. It lags behind `saved` if startup took the members from a
    // snapshot.
    stored: Bytes,
    // The log position up to which we treat the log as compacted. Records before this position may
    // still be on disk.
    compacted: SnapshotId,
    newest: Option<SnapshotMeta>,
    applied: u64,
    syncs: Arc<Quantiles>,
    sync_times: SyncTimes,
    has_seen_election: Arc<AtomicBool>,
    environment: Environment,
}

impl fmt::Debug for DiskLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiskLog").field("log", &self.log).finish_non_exhaustive()
    }
}

/// The result of opening a data directory.
#[derive(Debug)]
pub struct Opened<S = SnapshotReader> {
    /// The log store to pass to the consensus layer.
    pub log: DiskLog,
    /// The newest valid snapshot, or the value that was restored from that snapshot. The caller
    /// must restore the state from the snapshot before replaying the log.
    pub snapshot: Option<S>,
    /// The store for new snapshots, which can be used from any thread. See [`write_snapshot`].
    pub snapshots: SnapshotStore,
    /// Whether this server has seen an election. The flag is also set if the server may have seen
    /// an election and then lost its data.
    pub(crate) has_seen_election: Arc<AtomicBool>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Saved {
    hard_state: HardState,
    membership: Membership,
    membership_index: u64,
}

impl DiskLog {
    /// Recovers the contents of a data directory. A new directory is initialized with
    /// `initial_members` as its membership.
    ///
    /// # Errors
    ///
    /// Returns an error if I/O fails or if a file is corrupt or missing. The message includes the
    /// file and the offset.
    pub fn open(
        dir: &DataDir,
        initial_members: &Membership,
        options: LogOptions,
    ) -> Result<Opened, StoreError> {
        let mut environment = Environment::default();
        environment.log = options;
        let cluster = dir.cluster();
        let cluster_info =
            ClusterInfo { cluster, initial_members: initial_members.clone(), joined_late: false };
        DiskLog::open_in(dir, &cluster_info, &environment, Arc::default(), usize::MAX, |reader| {
            reader
        })
    }

    pub(crate) fn sync_times(&self) -> &SyncTimes {
        &self.sync_times
    }

    /// Returns `true` if the simulation has planted a bug that leaves the log unsynced.
    fn skips_syncs(&self) -> bool {
        self.environment.is_planted(Fault::AckBeforeFsync)
            || self.environment.is_planted(Fault::AckBeforePersist)
    }

    fn record_sync(&mut self, took: Duration) {
        self.syncs.add_durations(took, 1);
        self.sync_times.end(took, Instant::now());
    }

    fn save(&mut self, saved: Saved) -> Result<(), StoreError> {
        if saved != self.saved {
            self.upkeep.verify_not_overwritten(&self.stored).map_err(StoreError::new)?;
            // Set `has_seen_election` before saving the vote. Otherwise, a peer could see our vote
            // while we still report to new servers that no election has taken place.
            self.has_seen_election.store(saved.has_seen_election(), Ordering::SeqCst);
            let HardState { term, vote, .. } = saved.hard_state;
            // The sync mark comes first. Recovery ignores one whose term is behind the register.
            self.synced_file.save_vote(term, vote).map_err(StoreError::new)?;
            let stored = saved.encode();
            self.register.write(&stored).map_err(StoreError::new)?;
            self.saved = saved;
            self.stored = stored;
        }
        Ok(())
    }
}

/// Decodes the hard state in [`REGISTER`], for tools that read a data directory without opening it.
pub fn decode_register(bytes: &[u8]) -> Option<HardState> {
    Saved::decode(bytes).map(|saved| saved.hard_state)
}

/// Decodes the membership in [`REGISTER`], like [`decode_register`].
pub fn decode_membership(bytes: &[u8]) -> Option<Membership> {
    Saved::decode(bytes).map(|saved| saved.membership)
}

fn snapshot_id(meta: &SnapshotMeta) -> SnapshotId {
    SnapshotId { index: meta.index, term: meta.term }
}

/// Durably writes a snapshot of the state at `meta`, and deletes the snapshots that exceed the
/// default retention count.
///
/// The caller must then notify the consensus layer with `snapshot_taken`. This function can run on
/// a separate thread so that it does not block writes to the log.
///
/// # Errors
///
/// Returns an error if I/O fails. A partially written snapshot is never used.
pub fn write_snapshot(
    store: &SnapshotStore,
    meta: &SnapshotMeta,
    blocks: impl IntoIterator<Item = Bytes>,
) -> Result<(), StoreError> {
    write_snapshot_keeping(store, meta, blocks, KEPT_SNAPSHOTS)
}

/// Writes a snapshot like [`write_snapshot`], but keeps the newest `kept` snapshots.
pub(crate) fn write_snapshot_keeping(
    store: &SnapshotStore,
    meta: &SnapshotMeta,
    blocks: impl IntoIterator<Item = Bytes>,
    kept: usize,
) -> Result<(), StoreError> {
    let id = snapshot_id(meta);
    let mut writer = store.create(id, &meta.membership.encode()).map_err(StoreError::new)?;
    for block in blocks {
        writer.write_block(&block).map_err(StoreError::new)?;
    }
    writer.finish().map_err(StoreError::new)?;
    store.purge(kept).map(drop).map_err(StoreError::new)
}

impl LogStore for DiskLog {
    fn start(&self) -> Result<Start, StoreError> {
        let Saved { hard_state, membership, membership_index } = self.saved.clone();
        Ok(Start { hard_state, membership, membership_index, applied: self.applied })
    }

    fn first_index(&self) -> u64 {
        self.compacted.index + 1
    }

    fn last_index(&self) -> u64 {
        self.log.last_index()
    }

    fn term(&self, index: u64) -> Option<u64> {
        match index.cmp(&self.compacted.index) {
            std::cmp::Ordering::Less => None,
            std::cmp::Ordering::Equal => Some(self.compacted.term),
            std::cmp::Ordering::Greater => self.log.term(index),
        }
    }

    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<LogEntry>, StoreError> {
        let records = self.log.read(low, high, max_bytes).map_err(classify);
        let records = records.inspect_err(|error| {
            if error.is_damage() {
                self.suspects.report(Suspect::Record(StoreError::damage(error.to_string())));
            }
        })?;
        let entries = records.into_iter().map(|Record { index, term, kind, data }| {
            let kind = EntryKind::from_u8(kind).ok_or_else(|| {
                StoreError::message(format!("log record {index} has unknown kind {kind}"))
            })?;
            Ok(LogEntry { index, term, kind, data })
        });
        entries.collect()
    }

    fn append(&mut self, entries: &[LogEntry]) -> Result<(), StoreError> {
        let Some(first) = entries.first() else { return Ok(()) };
        if first.index <= self.log.last_index() {
            // A new leader is replacing entries that were never committed.
            self.log.truncate_after(first.index - 1).map_err(classify)?;
        }
        let records: Vec<Record> = entries
            .iter()
            .map(|LogEntry { index, term, kind, data }| Record {
                index: *index,
                term: *term,
                kind: *kind as u8,
                data: data.clone(),
            })
            .collect();
        self.log.append(&records).map_err(classify)?;
        if let Some(world) = self.environment.observer()
            && entries.iter().any(|entry| entry.kind == EntryKind::Membership)
        {
            world.appended_membership();
        }
        Ok(())
    }

    fn begin_sync(&mut self) {
        if !self.skips_syncs() {
            self.sync_times.begin(Instant::now());
            self.log.begin_sync();
        }
    }

    fn poll_sync(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StoreError>> {
        self.log.poll_sync(context).map_ok(|took| self.record_sync(took)).map_err(classify)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        if self.skips_syncs() {
            return Ok(());
        }
        let took = self.log.sync().map_err(classify)?;
        self.record_sync(took);
        Ok(())
    }

    fn save_hard_state(&mut self, state: &HardState) -> Result<(), StoreError> {
        self.save(Saved { hard_state: *state, ..self.saved.clone() })
    }

    fn save_membership(&mut self, index: u64, members: &Membership) -> Result<(), StoreError> {
        let hard_state = self.saved.hard_state;
        self.save(Saved { hard_state, membership: members.clone(), membership_index: index })
    }

    fn snapshot(&self, request_index: u64) -> Option<SnapshotMeta> {
        self.newest.clone().filter(|meta| meta.index >= request_index)
    }

    fn snapshot_taken(&mut self, meta: &SnapshotMeta) -> Result<(), StoreError> {
        let mut kept = self.snapshots.list().map_err(classify)?;
        // Ignore snapshots that are newer than `meta`. Such a snapshot has just arrived from the
        // leader, and the log may not reach its index.
        kept.retain(|id| id.index <= meta.index);
        // A newer snapshot may have arrived from the leader while this one was being written. In
        // that case, keep the newer one as `newest`.
        if self.newest.as_ref().is_none_or(|newest| newest.index < meta.index) {
            self.newest = Some(meta.clone());
        }
        // Keep all log records after the third newest snapshot, so that recovery can fall back to
        // that snapshot. If there are fewer than three snapshots, keep the whole log. Keeping more
        // records would slow down startup, which reads the entire log.
        let oldest = kept.len().checked_sub(KEPT_SNAPSHOTS).and_then(|at| kept.get(at));
        // A peer that is receiving an older snapshot needs the records after that one.
        let pinned = self.snapshots.oldest_pinned();
        if let Some(oldest) = oldest.map(|oldest| pinned.unwrap_or(*oldest).min(*oldest))
            && oldest.index > self.compacted.index
        {
            self.compacted = oldest;
            self.log.purge_before(oldest.index + 1).map_err(classify)?;
        }
        Ok(())
    }

    fn install_snapshot(&mut self, meta: &SnapshotMeta) -> Result<(), StoreError> {
        let id = snapshot_id(meta);
        if !self.snapshots.list().map_err(classify)?.contains(&id) {
            let text = format!(
                "cannot install the snapshot at record {}: its file is missing",
                meta.index
            );
            return Err(StoreError::damage(text));
        }
        self.log.reset(meta.index + 1).map_err(classify)?;
        self.compacted = id;
        self.newest = Some(meta.clone());
        Ok(())
    }

    fn close(&mut self) -> Result<(), StoreError> {
        self.synced_file.flush().map_err(classify)
    }

    fn max_entry_size(&self) -> usize {
        MAX_RECORD_DATA
    }
}

impl Saved {
    /// Returns the initial state for a new data directory.
    fn new(cluster_info: &ClusterInfo) -> Self {
        let hard_state = HardState { abstains: cluster_info.joined_late, ..HardState::default() };
        Self { hard_state, membership: cluster_info.initial_members.clone(), membership_index: 0 }
    }

    fn has_seen_election(&self) -> bool {
        self.hard_state.term > 0 || self.hard_state.abstains
    }

    /// Returns `true` if a directory whose newest snapshot is `meta` is complete without log files.
    fn needs_no_log(&self, meta: &SnapshotMeta, cluster_info: &ClusterInfo) -> bool {
        let HardState { term, commit, abstains, .. } = self.hard_state;
        let is_only_voter = matches!(
            cluster_info.initial_members.voters[..],
            [own] if !cluster_info.joined_late && meta.membership.is_single(own)
        );
        if is_only_voter && !abstains {
            // The only voter receives no snapshots. It lacks a log only between a restore and its
            // first start, at which it creates the log and then starts a new term.
            return (meta.index, term) == (adoption::FIRST, adoption::FIRST);
        }
        // A snapshot from the leader may have been replacing the log. The server saves the
        // snapshot's membership before it replaces the log, so the index of the saved membership
        // identifies this case.
        meta.index == self.membership_index && commit <= meta.index
    }

    fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(64);
        let HardState { term, vote, commit, abstains } = self.hard_state;
        out.put_u8(if abstains { ABSTAINS_VERSION } else { REGISTER_VERSION });
        for number in [term, vote, commit, self.membership_index] {
            out.put_u64_le(number);
        }
        out.put_slice(&self.membership.encode());
        out.freeze()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let abstains = match bytes.try_get_u8().ok()? {
            REGISTER_VERSION => false,
            ABSTAINS_VERSION => true,
            _ => return None,
        };
        let term = bytes.try_get_u64_le().ok()?;
        let vote = bytes.try_get_u64_le().ok()?;
        let commit = bytes.try_get_u64_le().ok()?;
        let membership_index = bytes.try_get_u64_le().ok()?;
        let membership = Membership::decode(bytes)?;
        let hard_state = HardState { term, vote, commit, abstains };
        Some(Self { hard_state, membership, membership_index })
    }
}
