//! Recovers the store from a data directory, and decides whether its files are complete.
//!
//! No file with data is changed until all checks have passed, because damaged files may hold the
//! last copy of a write.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use pinfold_replication::{HardState, Membership, SnapshotMeta, StoreError};
use pinfold_storage::{
    DataDir, Error, Log, LogOptions, Marked, SnapshotId, SnapshotReader, SnapshotStore,
};

use super::{
    ClusterInfo, DiskLog, Opened, REGISTER, Saved, Scrubber, Suspects, SyncTimes, classify,
    missing_log, snapshot_id, synced_file,
};
use crate::environment::{Environment, Fault};
use crate::statistics::Quantiles;

/// What the files beside the log say about it.
struct Evidence {
    saved: Saved,
    /// The value in the register, or `None` if the directory has no register yet.
    stored: Option<Bytes>,
    /// The index of the last record that the log must contain, or 0 if there is none.
    must_reach: u64,
}

impl DiskLog {
    /// Recovers a data directory that belongs to the given cluster, using the log options of
    /// `environment`, and deletes all but the newest `kept` snapshots.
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
        kept: usize,
        restore: impl FnOnce(SnapshotReader) -> S,
    ) -> Result<Opened<S>, StoreError> {
        let upkeep = dir.upkeep();
        upkeep.verify_cluster().map_err(StoreError::new)?;
        let snapshots = dir.snapshots().map_err(classify)?;
        let (reader, rejected) = snapshots.latest_valid().map_err(classify)?;
        let newest = reader.as_ref().map(snapshot_meta).transpose()?;
        let base = newest.as_ref().map_or(SnapshotId::ORIGIN, snapshot_id);
        let Evidence { mut saved, stored, must_reach } =
            Evidence::read(dir, cluster_info, environment, newest.as_ref())
                .map_err(|error| with_rejected(error, &rejected))?;
        let options = LogOptions { must_reach, ..environment.log };
        let both = environment.join(|| dir.log(options), || reader.map(restore));
        let (log, snapshot) = both.map_err(StoreError::new)?;
        let mut log = log.map_err(classify)?;
        let is_new = stored.is_none();
        if is_new && log.last_index() > 0 {
            return Err(missing_register(dir));
        }
        if log.first_index() > base.index + 1 {
            return Err(with_rejected(gap_error(dir, &log, base.index), &rejected));
        }
        let suspects = Suspects::default();
        let newest_first = snapshots.list().map_err(classify)?.into_iter().rev();
        for (id, error) in newest_first.zip(rejected) {
            suspects.report_snapshot(id, error);
        }
        // Purge before the first write, because surplus snapshots may have filled the disk.
        let pin = snapshots.pin(base);
        snapshots.purge(kept).map_err(classify)?;
        drop(pin);
        let mut register = dir.register(REGISTER);
        let stored = stored.unwrap_or_else(|| saved.encode());
        if is_new {
            register.write(&stored).map_err(StoreError::new)?;
        }
        // The server may have crashed after it stored a snapshot from the leader but before it
        // reset the log. In that case, reset the log here.
        if !continues(&log, base) {
            log.reset(base.index + 1).map_err(classify)?;
        }
        let last = log.last_index();
        if environment.is_planted(Fault::TruncateCommitted) && last > base.index + 1 {
            log.truncate_after(last - 1).map_err(classify)?;
            saved.hard_state.commit = saved.hard_state.commit.min(last - 1);
        }
        let HardState { term, vote, .. } = saved.hard_state;
        let value = Marked { cluster: dir.cluster(), term, vote, synced: log.last_index() };
        let synced_file = Arc::new(dir.mark(value).map_err(StoreError::new)?);
        log.set_mark(synced_file.clone());
        let has_seen_election = Arc::new(AtomicBool::new(saved.has_seen_election()));
        let log = DiskLog {
            compacted: compacted(&snapshots, &log, base.index)?,
            log,
            snapshots: snapshots.clone(),
            register,
            synced_file,
            upkeep,
            scrubber: Scrubber::new(),
            suspects,
            saved,
            stored,
            newest,
            applied: base.index,
            syncs,
            sync_times: SyncTimes::default(),
            has_seen_election: has_seen_election.clone(),
            environment: environment.clone(),
        };
        Ok(Opened { log, snapshot, snapshots, has_seen_election })
    }
}

impl Evidence {
    /// Reads the register and the sync mark, and checks that the files which they imply exist.
    fn read(
        dir: &DataDir,
        cluster_info: &ClusterInfo,
        environment: &Environment,
        newest: Option<&SnapshotMeta>,
    ) -> Result<Evidence, StoreError> {
        let recorded = synced_file::read(dir, environment)?;
        let Some(bytes) = dir.register(REGISTER).read().map_err(classify)? else {
            if newest.is_some() || recorded.is_some_and(|recorded| recorded.term > 0) {
                return Err(missing_register(dir));
            }
            return Ok(Evidence { saved: Saved::new(cluster_info), stored: None, must_reach: 0 });
        };
        let mut saved = Saved::decode(&bytes).ok_or_else(|| {
            let path = dir.path().join(REGISTER);
            StoreError::message(format!("{} has an unsupported format version", path.display()))
        })?;
        let HardState { term, commit, .. } = saved.hard_state;
        let synced = recorded.map_or(0, |recorded| recorded.must_reach(dir.cluster(), term));
        let applied = newest.map_or(0, |meta| meta.index);
        // A snapshot from the leader can cover the commit index before it has replaced the log. No
        // snapshot excuses a log that ends before the sync mark: the sync mark lags, so the lost
        // part may extend beyond the snapshot.
        let must_reach = synced.max(if commit > applied { commit } else { 0 });
        let needs_no_log = |meta| must_reach == 0 && saved.needs_no_log(meta, cluster_info);
        if !dir.has_log() && !newest.is_some_and(needs_no_log) {
            return Err(missing_log(dir.path()));
        }
        // When a server installs a snapshot from the leader, it first stores the snapshot and then
        // saves the snapshot's membership. If the server crashed between these steps, we take the
        // membership from the snapshot.
        if let Some(meta) = newest.filter(|meta| meta.index > saved.membership_index) {
            saved.membership = meta.membership.clone();
            saved.membership_index = meta.index;
        }
        Ok(Evidence { saved, stored: Some(bytes), must_reach })
    }
}

/// Returns `true` if the log belongs to the same history as the snapshot `base`, and reaches it.
fn continues(log: &Log, base: SnapshotId) -> bool {
    log.term(base.index).map_or(log.last_index() >= base.index, |term| term == base.term)
}

fn missing_register(dir: &DataDir) -> StoreError {
    StoreError::damage(format!(
        "{} is missing, so this directory has lost a file or is a backup",
        dir.path().join(REGISTER).display()
    ))
}

fn gap_error(dir: &DataDir, log: &Log, applied: u64) -> StoreError {
    StoreError::damage(format!(
        "the log in {} starts at record {}, but the newest valid snapshot ends at record \
         {applied}; the records in between are missing",
        dir.path().display(),
        log.first_index()
    ))
}

/// Adds the reasons for which newer snapshots were skipped to `error`. If one of them was merely
/// inaccessible, the directory may be intact.
fn with_rejected(error: StoreError, rejected: &[Error]) -> StoreError {
    if rejected.is_empty() {
        return error;
    }
    let reasons: Vec<_> = rejected.iter().map(Error::without_remedy).collect();
    let text = format!("{error}; {}", reasons.join("; "));
    if error.is_damage() && rejected.iter().all(Error::is_unreadable) {
        StoreError::damage(text)
    } else {
        StoreError::message(text)
    }
}

/// Returns the oldest snapshot that has no gap between its index and the start of the log. Returns
/// index 0 if the log still starts at its first record.
fn compacted(snapshots: &SnapshotStore, log: &Log, applied: u64) -> Result<SnapshotId, StoreError> {
    if log.first_index() == 1 {
        return Ok(SnapshotId::ORIGIN);
    }
    let listed = snapshots.list().map_err(classify)?;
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
