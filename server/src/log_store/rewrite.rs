//! Replaces the damaged files of a running server with what it holds in memory.

use pinfold_replication::{LogEntry, LogStore, SnapshotMeta, StoreError};
use pinfold_storage::{Error, Quarantine, SnapshotId};

use super::scrub::STEP_BYTES;
use super::{DiskLog, classify, snapshot_id};

/// Returns the damage that a check has found. A check that could not run proves nothing.
fn damage_in(checked: Result<(), Error>) -> Option<StoreError> {
    checked.err().map(classify).filter(StoreError::is_damage)
}

/// A file whose whole contents the server has in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SmallFile {
    Synced,
    Register,
    Identity,
}

impl DiskLog {
    /// Returns an error if a directory is absent, replaced or unreadable.
    pub(crate) fn verify_access(&self) -> Result<(), Error> {
        self.upkeep.directories().verify_access()
    }

    /// Returns an error if the directories hold an intact file that this server has not written.
    pub(crate) fn verify_ownership(&self) -> Result<(), Error> {
        self.upkeep.verify_not_overwritten(&self.stored)?;
        match self.synced_file.verify() {
            Err(error @ Error::Unsuitable { .. }) => Err(error),
            _ => self.upkeep.verify_cluster(),
        }
    }

    /// Repeats the check of the log that starts at index `from`.
    pub(crate) fn damage_in_log(&self, from: u64) -> Option<StoreError> {
        damage_in(self.log.check(from, STEP_BYTES).run())
    }

    /// Returns the damaged small files.
    pub(crate) fn damage_in_small_files(&self) -> Vec<(SmallFile, StoreError)> {
        let checks = [
            (SmallFile::Synced, self.synced_file.verify()),
            (SmallFile::Register, self.upkeep.verify_register()),
            (SmallFile::Identity, self.upkeep.verify_identity()),
        ];
        checks.into_iter().filter_map(|(file, check)| Some((file, damage_in(check)?))).collect()
    }

    /// Returns `true` if the snapshot `id` should exist, as opposed to having been purged. If the
    /// whole directory is missing, every snapshot should.
    pub(crate) fn keeps_snapshot(&self, id: SnapshotId) -> bool {
        self.newest.as_ref().map(snapshot_id) == Some(id)
            || self
                .snapshots
                .list()
                .map_or_else(|error| error.is_unreadable(), |ids| ids.contains(&id))
    }

    /// Returns `true` if the log continues a snapshot or starts at the first record, so that a
    /// restart would recover the state.
    pub(crate) fn has_base(&self) -> bool {
        let first = self.log.first_index();
        let is_base =
            |id: SnapshotId| id.index + 1 >= first && self.snapshots.open_unchecked(id).is_ok();
        first == 1 || self.snapshots.list().into_iter().flatten().any(is_base)
    }

    /// Returns the destination for the files of a new repair.
    pub(crate) fn quarantine(&self) -> Quarantine {
        self.upkeep.quarantine()
    }

    /// Writes a small file again.
    pub(crate) fn rewrite(&self, file: SmallFile, old: &mut Quarantine) -> Result<(), Error> {
        match file {
            SmallFile::Synced => self.synced_file.rewrite(),
            SmallFile::Register => self.upkeep.rewrite_register(old, &self.stored),
            SmallFile::Identity => self.upkeep.rewrite_identity(old),
        }
    }

    /// Sets a damaged snapshot aside, and stops offering it to peers.
    pub(crate) fn drop_snapshot(
        &mut self,
        id: SnapshotId,
        old: &mut Quarantine,
    ) -> Result<(), Error> {
        self.newest.take_if(|newest| snapshot_id(newest) == id);
        self.snapshots.set_aside(id, old)
    }

    /// Sets the log aside, and starts a new one with the `entries` after the durable snapshot
    /// `meta`. The new log ends at the same entry as the old one. After an error, the call can be
    /// repeated.
    pub(crate) fn replace_log(
        &mut self,
        meta: &SnapshotMeta,
        entries: &[LogEntry],
        old: &mut Quarantine,
    ) -> Result<(), StoreError> {
        // If the server crashes before the new log is complete, the sync mark reveals what is
        // missing.
        self.synced_file.flush().map_err(StoreError::new)?;
        self.log.set_aside(old, meta.index + 1).map_err(StoreError::new)?;
        self.compacted = snapshot_id(meta);
        self.newest = (meta.index > 0).then(|| meta.clone());
        self.append(entries)?;
        self.sync()
    }
}
