//! Implements the consensus [`LogStore`] on top of `pinfold_storage`.
//!
//! The store consists of the log, the snapshots, a register that holds the term, the vote and the
//! membership, and a mark that shows how much of the log is synced.

mod adoption;
mod cluster_info;
mod mark;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use pinfold_replication::{
    EntryKind, HardState, LogEntry, LogStore, Membership, SnapshotMeta, Start, StoreError,
};
use pinfold_storage::{
    DataDir, KEPT_SNAPSHOTS, Log, LogOptions, MAX_RECORD_DATA, Marked, Record, Register,
    SnapshotId, SnapshotReader, SnapshotStore, SyncMark,
};

use crate::environment::{Environment, Fault};
use crate::statistics::Quantiles;
pub use adoption::adopt;
#[cfg(feature = "simulation")]
pub(crate) use adoption::adopt_in;
pub(crate) use cluster_info::{ClusterInfo, new_cluster};

/// The name of the register that holds the term, the vote and the membership.
pub const REGISTER: &str = "consensus";
const REGISTER_VERSION: u8 = 1;
/// The format version that the consensus register uses while this server abstains from elections.
/// Older releases reject this version. An older release therefore cannot open the data directory
/// and vote.
const ABSTAINS_VERSION: u8 = 2;
/// The end of each error message about a data directory that has lost records.
const LOST_DATA_REMEDY: &str = "if the data is lost and the rest of the ensemble is running, \
                                delete this server's data except myid and let it catch up; \
                                otherwise use `pinfold restore`";

/// The log, snapshots and consensus state of this server. Created by [`DiskLog::open`].
pub struct DiskLog {
    log: Log,
    snapshots: SnapshotStore,
    register: Register,
    mark: Arc<SyncMark>,
    saved: Saved,
    // The log position up to which we treat the log as compacted. Records before this position may
    // still be on disk.
    compacted: SnapshotId,
    newest: Option<SnapshotMeta>,
    applied: u64,
    syncs: Arc<Quantiles>,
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
        let (cluster, initial_members) = (dir.cluster(), initial_members.clone());
        let cluster_info = ClusterInfo { cluster, initial_members, joined_late: false };
        DiskLog::open_in(dir, &cluster_info, &environment, Arc::default(), |reader| reader)
    }

    /// Recovers a data directory that belongs to the given cluster, using the log options of
    /// `environment`.
    ///
    /// The newest snapshot is passed to `restore` in parallel with verifying the log, because both
    /// can be slow. The duration of each log sync is recorded in `syncs`, in milliseconds.
    ///
    /// # Errors
    ///
    /// See [`DiskLog::open`].
    pub(crate) fn open_in<S>(
        dir: &DataDir,
        cluster_info: &ClusterInfo,
        environment: &Environment,
        syncs: Arc<Quantiles>,
        restore: impl FnOnce(SnapshotReader) -> S,
    ) -> Result<Opened<S>, StoreError> {
        let snapshots = dir.snapshots().map_err(StoreError::new)?;
        let (reader, rejected) = snapshots.latest_valid().map_err(StoreError::new)?;
        let newest = reader.as_ref().map(snapshot_meta).transpose()?;
        let applied = newest.as_ref().map_or(0, |meta| meta.index);
        let mut register = dir.register(REGISTER);
        let found = register.read().map_err(StoreError::new)?;
        let is_new = found.is_none();
        let marked = mark::read(dir, environment)?;
        let mut saved = match found {
            Some(bytes) => read_saved(dir, &bytes)?,
            None => Saved::new(cluster_info),
        };
        let HardState { term, vote, commit, .. } = saved.hard_state;
        let synced = marked.map_or(0, |marked| marked.must_reach(dir.cluster(), term));
        // The log must contain every record that was synced or committed, unless a snapshot already
        // covers it.
        let must_reach = Some(synced.max(commit)).filter(|index| *index > applied).unwrap_or(0);
        let needs_no_log = |meta| must_reach == 0 && saved.needs_no_log(meta, cluster_info);
        let is_unused = is_new && must_reach == 0;
        if !dir.has_log() && !is_unused && !newest.as_ref().is_some_and(needs_no_log) {
            return Err(missing_log_error(dir));
        }
        // When a server installs a snapshot from the leader, it first stores the snapshot and then
        // saves the snapshot's membership. If the server crashed between these steps, we take the
        // membership from the snapshot.
        if let Some(meta) = newest.as_ref().filter(|meta| meta.index > saved.membership_index) {
            (saved.membership, saved.membership_index) = (meta.membership.clone(), meta.index);
        }
        let options = LogOptions { must_reach, ..environment.log };
        let both = environment.join(|| dir.log(options), || reader.map(restore));
        let (log, snapshot) = both.map_err(StoreError::new)?;
        let mut log = log.map_err(StoreError::new)?;
        if is_new {
            initialize(dir, &log, newest.as_ref(), &mut register, &saved)?;
        }
        let is_continued_by_log = |meta: &SnapshotMeta| match log.term(meta.index) {
            Some(term) => term == meta.term,
            None => log.last_index() >= meta.index,
        };
        // The server may have crashed after it stored a snapshot from the leader but before it
        // reset the log. In that case, reset the log here.
        if newest.as_ref().is_some_and(|meta| !is_continued_by_log(meta)) {
            log.reset(applied + 1).map_err(StoreError::new)?;
        }
        if log.first_index() > applied + 1 {
            return Err(gap_error(dir, &log, applied, &rejected));
        }
        let compacted = compacted(&snapshots, &log, applied)?;
        let last = log.last_index();
        if environment.is_planted(Fault::TruncateCommitted) && last > applied + 1 {
            log.truncate_after(last - 1).map_err(StoreError::new)?;
            saved.hard_state.commit = commit.min(last - 1);
        }
        let mark = Marked { cluster: dir.cluster(), term, vote, synced: log.last_index() };
        let mark = Arc::new(dir.mark(mark).map_err(StoreError::new)?);
        log.set_mark(mark.clone());
        let store = snapshots.clone();
        let has_seen_election = Arc::new(AtomicBool::new(saved.has_seen_election()));
        let flag = has_seen_election.clone();
        let environment = environment.clone();
        let log = Self {
            log,
            snapshots,
            register,
            mark,
            saved,
            compacted,
            newest,
            applied,
            syncs,
            has_seen_election,
            environment,
        };
        Ok(Opened { log, snapshot, snapshots: store, has_seen_election: flag })
    }

    fn save(&mut self, saved: Saved) -> Result<(), StoreError> {
        if saved != self.saved {
            // Set `has_seen_election` before saving the vote. Otherwise, a peer could see our vote
            // while we still report to new servers that no election has taken place.
            self.has_seen_election.store(saved.has_seen_election(), Ordering::SeqCst);
            let HardState { term, vote, .. } = saved.hard_state;
            self.mark.save_vote(term, vote).map_err(StoreError::new)?;
            self.register.write(&saved.encode()).map_err(StoreError::new)?;
            self.saved = saved;
        }
        Ok(())
    }
}

/// Decodes the hard state in [`REGISTER`], for tools that read a data directory without opening it.
pub fn decode_register(bytes: &[u8]) -> Option<HardState> {
    Saved::decode(bytes).map(|saved| saved.hard_state)
}

fn read_saved(dir: &DataDir, bytes: &[u8]) -> Result<Saved, StoreError> {
    Saved::decode(bytes).ok_or_else(|| {
        let path = dir.path().join(REGISTER);
        StoreError::message(format!("{} has an unsupported format version", path.display()))
    })
}

/// Saves the initial membership, which must be the first write to a new directory.
fn initialize(
    dir: &DataDir,
    log: &Log,
    newest: Option<&SnapshotMeta>,
    register: &mut Register,
    saved: &Saved,
) -> Result<(), StoreError> {
    if newest.is_some() || log.last_index() > 0 {
        let path = dir.path().join(REGISTER);
        return Err(StoreError::message(format!(
            "{} is missing, but a log or snapshot exists; if this directory is a backup, create a \
             data directory from it with `pinfold restore`",
            path.display()
        )));
    }
    register.write(&saved.encode()).map_err(StoreError::new)
}

fn missing_log_error(dir: &DataDir) -> StoreError {
    StoreError::message(format!(
        "the log files of {} are missing; mount the log disk if there is one; {LOST_DATA_REMEDY}",
        dir.path().display()
    ))
}

fn gap_error(
    dir: &DataDir,
    log: &Log,
    applied: u64,
    rejected: &[pinfold_storage::Error],
) -> StoreError {
    let mut text = format!(
        "the log in {} starts at record {}, but the newest valid snapshot ends at record \
         {applied}; the records in between are missing",
        dir.path().display(),
        log.first_index()
    );
    for error in rejected {
        text.push_str(&format!("; {}", error.without_remedy()));
    }
    StoreError::message(format!("{text}; {LOST_DATA_REMEDY}"))
}

/// Returns the oldest snapshot that has no gap between its index and the start of the log. Returns
/// index 0 if the log still starts at its first record.
fn compacted(snapshots: &SnapshotStore, log: &Log, applied: u64) -> Result<SnapshotId, StoreError> {
    if log.first_index() == 1 {
        return Ok(SnapshotId { index: 0, term: 0 });
    }
    let listed = snapshots.list().map_err(StoreError::new)?;
    let mut usable =
        listed.into_iter().filter(|id| id.index + 1 >= log.first_index() && id.index <= applied);
    usable.next().ok_or_else(|| StoreError::message("no snapshot reaches the start of the log"))
}

fn snapshot_meta(reader: &SnapshotReader) -> Result<SnapshotMeta, StoreError> {
    let SnapshotId { index, term } = reader.id();
    let membership = Membership::decode(reader.note()).ok_or_else(|| {
        StoreError::message(format!(
            "cannot decode the membership in the snapshot at record {index}"
        ))
    })?;
    Ok(SnapshotMeta { index, term, membership })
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
    let id = SnapshotId { index: meta.index, term: meta.term };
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
        let records = self.log.read(low, high, max_bytes).map_err(StoreError::new)?;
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
            self.log.truncate_after(first.index - 1).map_err(StoreError::new)?;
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
        self.log.append(&records).map_err(StoreError::new)
    }

    fn begin_sync(&mut self) {
        self.log.begin_sync();
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        let environment = &self.environment;
        if environment.is_planted(Fault::AckBeforeFsync)
            || environment.is_planted(Fault::AckBeforePersist)
        {
            return Ok(());
        }
        let took = self.log.sync().map_err(StoreError::new)?;
        self.syncs.add(took.as_millis() as u64);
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
        let mut kept = self.snapshots.list().map_err(StoreError::new)?;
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
        if let Some(oldest) = oldest
            && oldest.index > self.compacted.index
        {
            self.compacted = *oldest;
            self.log.purge_before(oldest.index + 1).map_err(StoreError::new)?;
        }
        Ok(())
    }

    fn install_snapshot(&mut self, meta: &SnapshotMeta) -> Result<(), StoreError> {
        let id = SnapshotId { index: meta.index, term: meta.term };
        if !self.snapshots.list().map_err(StoreError::new)?.contains(&id) {
            let text = format!(
                "cannot install the snapshot at record {}: it was not received",
                meta.index
            );
            return Err(StoreError::message(text));
        }
        self.log.reset(meta.index + 1).map_err(StoreError::new)?;
        self.compacted = id;
        self.newest = Some(meta.clone());
        Ok(())
    }

    fn close(&mut self) -> Result<(), StoreError> {
        self.mark.flush().map_err(StoreError::new)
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
