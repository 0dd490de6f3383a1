//! Writes the files of a backup.
//!
//! Every file is written under a temporary name, synced and renamed. It becomes part of the backup
//! when [`Folder::commit`] replaces the manifest.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::BytesMut;

use super::{Failure, Manifest};
use crate::datadir::{self, Claim, IDENTITY_TEMP_FILE, LOG_SUBDIR, SNAPSHOTS_SUBDIR};
use crate::error::{Context, Error, Result};
use crate::filesystem::{File, FileSystem};
use crate::inspection::{Inspection, RestorableRange};
use crate::record::{self, Record, Salt};
use crate::segment::{self, Segment};
use crate::snapshot::SnapshotId;

/// The size at which a segment of a backup is closed, in bytes.
const SEGMENT_BYTES: usize = 16 << 20;
/// The size of the buffer used to copy a file, in bytes.
const COPY_CHUNK_BYTES: u64 = 1 << 20;

/// A locked backup folder.
pub(super) struct Folder {
    fs: Arc<dyn FileSystem>,
    pub(super) path: PathBuf,
    /// The manifest as it is on disk.
    pub(super) manifest: Manifest,
    /// The number of bytes in the segments and snapshots written so far.
    pub(super) copied: u64,
    _claim: Claim,
}

impl Folder {
    /// Opens the claimed folder for a backup of `source`. A folder without a manifest gets one that
    /// describes its files.
    pub(super) fn open(claim: Claim, source: &Inspection) -> Result<Folder> {
        let fs = Arc::clone(&claim.fs);
        let path = claim.path.clone();
        let cluster = source.identity().cluster;
        let existing = existing_backup(&fs, &path, source)?;
        let stored = Manifest::read(&*fs, &path)?;
        let manifest = match (&stored, existing) {
            (Some(stored), _) => Manifest { cluster, ..stored.clone() },
            (None, None) => Manifest { cluster, next_segment: 1, ranges: Vec::new() },
            (None, Some(existing)) => {
                datadir::create_subdirs(&*fs, &path, None)?;
                let next_segment = existing.segments()?.last().map_or(1, |last| last + 1);
                Manifest { cluster, next_segment, ranges: existing.survey()? }
            }
        };
        let mut folder = Folder { fs, path, manifest: manifest.clone(), copied: 0, _claim: claim };
        // The manifest comes first, so that no server mistakes the folder for a data directory.
        if stored.as_ref() != Some(&manifest) {
            folder.commit(manifest)?;
        }
        let Folder { fs, path, manifest, .. } = &folder;
        datadir::create_subdirs(&**fs, path, None)?;
        datadir::deny_others(&**fs, path, None);
        let identity = manifest.identity();
        if !datadir::read_identity(&**fs, path).is_ok_and(|(found, _)| found == identity) {
            datadir::write_identity(&**fs, path, &identity, None)?;
        }
        // An earlier run may have been killed before its last rename was durable.
        fs.sync_dir(path).context("sync", path)?;
        datadir::sync_parents(&**fs, path);
        Ok(folder)
    }

    /// Returns a view of the files of `range`, which does not have to be committed yet.
    pub(super) fn view(&self, range: &RestorableRange) -> Inspection {
        Inspection::of_backup(Arc::clone(&self.fs), &self.path, self.manifest.clone()).within(range)
    }

    /// Replaces the manifest.
    pub(super) fn commit(&mut self, manifest: Manifest) -> Result<()> {
        let temporary = self.path.join(IDENTITY_TEMP_FILE);
        let text = manifest.encode();
        let file = self.fs.create(&temporary).context("create", &temporary)?;
        file.write_at(text.as_bytes(), 0).context("write", &temporary)?;
        self.publish(&*file, &temporary, &self.path, Manifest::FILE)?;
        self.manifest = manifest;
        Ok(())
    }

    /// Removes the temporary files and the segments of unfinished runs.
    pub(super) fn remove_leftovers(&self) -> Result<()> {
        for dir in [LOG_SUBDIR, SNAPSHOTS_SUBDIR].map(|name| self.path.join(name)) {
            for name in self.fs.list(&dir).context("list", &dir)? {
                let number = Segment::parse_number(&name);
                if name.ends_with(".tmp") || number >= Some(self.manifest.next_segment) {
                    let path = dir.join(name);
                    self.fs.remove(&path).context("remove", &path)?;
                }
            }
        }
        Ok(())
    }

    /// Deletes the segments before the first one that `kept` lists, and the snapshots before `base`
    /// that it does not list.
    pub(super) fn remove_before(&self, kept: &Manifest, base: SnapshotId) -> Result<()> {
        let segments = kept.ranges.iter().filter_map(|range| range.segments.clone().next());
        let first_segment = segments.min().unwrap_or(kept.next_segment);
        let is_listed = |id| kept.ranges.iter().any(|range| range.snapshots.contains(&id));
        let is_obsolete = |name: &String| {
            Segment::parse_number(name).is_some_and(|number| number < first_segment)
                || SnapshotId::parse(name).is_some_and(|id| id < base && !is_listed(id))
        };
        for dir in [LOG_SUBDIR, SNAPSHOTS_SUBDIR].map(|name| self.path.join(name)) {
            for name in self.fs.list(&dir).context("list", &dir)?.into_iter().filter(is_obsolete) {
                let path = dir.join(name);
                self.fs.discard(&path).context("remove", &path)?;
            }
        }
        Ok(())
    }

    /// Returns the number of the segment of `range` that holds record `index`. Returns `None` if
    /// the log of the range starts later.
    pub(super) fn segment_of(&self, range: &RestorableRange, index: u64) -> Option<u64> {
        let dir = self.path.join(LOG_SUBDIR);
        range.segments.clone().rfind(|number| {
            let first = Segment::first_index(&*self.fs, &dir, self.manifest.cluster, *number);
            first.is_ok_and(|first| first <= index)
        })
    }

    /// Appends `records` to `range` in new segments.
    ///
    /// The records are encoded again instead of being copied with their files, because each member
    /// of an ensemble divides and numbers its segments differently.
    pub(super) fn append(
        &mut self,
        range: &mut RestorableRange,
        records: impl Iterator<Item = Result<Record>>,
    ) -> std::result::Result<(), Failure> {
        let cluster = self.manifest.cluster;
        let mut bytes = BytesMut::new();
        let mut records = records.peekable();
        while let Some(record) = records.next() {
            let record = record.map_err(Failure::Source)?;
            if range.segments.is_empty() {
                // Skip a number after another range, so that no reader joins the two logs.
                let first = self.manifest.next_segment + u64::from(self.manifest.next_segment > 1);
                range.segments = first..first;
            }
            let number = range.segments.end;
            if bytes.is_empty() {
                bytes.extend_from_slice(&segment::header(cluster, number, record.index));
            }
            // Declare all earlier bytes as durable, so that damage is never taken for a torn write.
            let salt = Salt { cluster, segment: number };
            let offset = bytes.len() as u32;
            record::encode(&record, salt, offset.into(), offset, &mut bytes);
            range.last = SnapshotId { index: record.index, term: record.term };
            if bytes.len() >= SEGMENT_BYTES || records.peek().is_none() {
                self.write_segment(number, &bytes)?;
                range.segments.end += 1;
                bytes.clear();
            }
        }
        Ok(())
    }

    fn write_segment(&mut self, number: u64, bytes: &[u8]) -> Result<()> {
        let dir = self.path.join(LOG_SUBDIR);
        let name = Segment::name(number);
        let temporary = dir.join(format!("{name}.tmp"));
        let file = self.fs.create(&temporary).context("create", &temporary)?;
        file.write_at(bytes, 0).context("write", &temporary)?;
        self.copied += bytes.len() as u64;
        self.publish(&*file, &temporary, &dir, &name)
    }

    /// Verifies and copies a snapshot. A snapshot that the backup already lists is only replaced if
    /// it is damaged.
    pub(super) fn copy_snapshot(
        &mut self,
        source: &Inspection,
        id: SnapshotId,
    ) -> std::result::Result<(), Failure> {
        let listed = self.manifest.ranges.iter().find(|range| range.snapshots.contains(&id));
        if let Some(view) = listed.map(|range| self.view(range)) {
            match view.check_snapshot(id) {
                Ok(()) => return check_same(source, &view, id).map_err(Failure::Source),
                Err(error) if error.is_damage() => {}
                Err(error) => return Err(error.into()),
            }
        }
        let dir = self.path.join(SNAPSHOTS_SUBDIR);
        let temporary = dir.join(format!("{}.tmp", id.name()));
        let file = self.fs.create(&temporary).context("create", &temporary)?;
        let copied = copy_verified(source, id, &*file, &temporary);
        if copied.is_err() {
            // The next run removes the file if this fails.
            let _ = self.fs.remove(&temporary);
        }
        self.copied += copied?;
        Ok(self.publish(&*file, &temporary, &dir, &id.name())?)
    }

    /// Syncs a temporary file and durably renames it to `name`.
    fn publish(&self, file: &dyn File, temporary: &Path, dir: &Path, name: &str) -> Result<()> {
        file.sync().context("sync", temporary)?;
        self.fs.rename(temporary, &dir.join(name)).context("rename", temporary)?;
        self.fs.sync_dir(dir).context("sync", dir)
    }
}

/// Opens the backup at `path`. Returns `None` if no run has completed there.
///
/// # Errors
///
/// Returns [`Error::Unsuitable`] if the backup belongs to another ensemble than `source`.
pub(super) fn existing_backup(
    fs: &Arc<dyn FileSystem>,
    path: &Path,
    source: &Inspection,
) -> Result<Option<Inspection>> {
    let existing = match Inspection::open(Arc::clone(fs), path) {
        Ok(existing) if existing.listed_ranges().is_some_and(<[_]>::is_empty) => return Ok(None),
        Ok(existing) => existing,
        Err(Error::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => {
            return Ok(None);
        }
        Err(error) => return Err(error),
    };
    let theirs = existing.identity().cluster;
    let ours = source.identity().cluster;
    if theirs == ours {
        return Ok(Some(existing));
    }
    let reason = format!(
        "holds the backup of another data directory, from ensemble {theirs:016x}, and {} belongs \
         to ensemble {ours:016x}; choose a new folder (a restore or an import also starts a new \
         ensemble)",
        source.path().display()
    );
    Err(Error::unsuitable(path, reason))
}

/// Verifies a snapshot of `source` and copies it to `to`. Returns its size in bytes.
fn copy_verified(
    source: &Inspection,
    id: SnapshotId,
    to: &dyn File,
    to_path: &Path,
) -> std::result::Result<u64, Failure> {
    let mut reader = source.snapshot(id).map_err(Failure::Source)?;
    reader.by_ref().try_for_each(|block| block.map(drop)).map_err(Failure::Source)?;
    for at in (0..reader.size()).step_by(COPY_CHUNK_BYTES as usize) {
        let mut chunk = vec![0; (reader.size() - at).min(COPY_CHUNK_BYTES) as usize];
        reader.read_raw(&mut chunk, at).map_err(Failure::Source)?;
        to.write_at(&chunk, at).context("write", to_path)?;
    }
    Ok(reader.size())
}

/// Returns an error unless both directories have the same snapshot under `id`. The snapshots can
/// differ if a server was started from an old copy of its directory and used a term again.
fn check_same(source: &Inspection, backup: &Inspection, id: SnapshotId) -> Result<()> {
    let mut ours = backup.snapshot(id)?;
    let mut theirs = source.snapshot(id)?;
    loop {
        match (ours.next().transpose()?, theirs.next().transpose()?) {
            (None, None) => return Ok(()),
            (ours, theirs) if ours == theirs => {}
            _ => {
                let reason = "differs from the snapshot of the same name in the backup; choose a \
                              new folder";
                return Err(Error::unsuitable(&source.snapshot_path(id), reason));
            }
        }
    }
}
