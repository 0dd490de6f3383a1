//! Deletes the old history of a backup.
//!
//! The manifest is replaced before any file is deleted, so it never promises what is gone. The next
//! run deletes the files that an interrupted one has left.

use std::io::ErrorKind::{QuotaExceeded, StorageFull};
use std::path::Path;
use std::sync::Arc;

use super::Manifest;
use super::folder::{Folder, existing_backup};
use crate::datadir::{DataDir, IDENTITY_TEMP_FILE, Purpose};
use crate::error::{Error, Result};
use crate::filesystem::FileSystem;
use crate::inspection::Inspection;
use crate::snapshot::SnapshotId;

/// Deletes what precedes the newest intact snapshot that is old, in the backup of `source` at
/// `path`. Returns that snapshot, or `None` if the backup has lost no history.
///
/// `is_old` receives each snapshot with a view of its range, and returns `None` if it cannot tell.
/// No snapshot after a recent one counts as old, so a clock that went back deletes no recent data.
///
/// # Errors
///
/// Returns the same errors as [`back_up`](super::back_up) if the folder is unsuitable, locked or
/// unwritable.
pub fn prune_backup(
    fs: Arc<dyn FileSystem>,
    source: &Inspection,
    path: &Path,
    is_old: impl Fn(&Inspection, SnapshotId) -> Option<bool>,
) -> Result<Option<SnapshotId>> {
    Purpose::Backup.check(&*fs, path)?;
    if existing_backup(&fs, path, source)?.is_none() {
        return Ok(None);
    }
    let mut folder = Folder::open(DataDir::claim_for(Purpose::Backup, fs, path, None)?, source)?;
    let Some((position, base)) = find_base(&folder, is_old)? else { return Ok(None) };

    let kept = without_history(&folder, position, base);
    let has_changed = kept != folder.manifest;
    if has_changed {
        match folder.commit(kept.clone()) {
            // Only the old files can make room for the manifest.
            Err(error) if lacks_room(&error) => {
                folder.remove_before(&kept, base)?;
                folder.commit(kept.clone())?;
            }
            committed => committed?,
        }
    }
    folder.remove_before(&kept, base)?;
    Ok(has_changed.then_some(base))
}

/// Returns `true` if the disk was too full for the temporary file of a new manifest.
fn lacks_room(error: &Error) -> bool {
    let Error::Io { path, source, .. } = error else { return false };
    path.ends_with(IDENTITY_TEMP_FILE) && matches!(source.kind(), StorageFull | QuotaExceeded)
}

/// Returns the snapshot from which the backup is kept, and the position of its range.
fn find_base(
    folder: &Folder,
    is_old: impl Fn(&Inspection, SnapshotId) -> Option<bool>,
) -> Result<Option<(usize, SnapshotId)>> {
    let ranges = &folder.manifest.ranges;
    let snapshots = ranges
        .iter()
        .enumerate()
        .flat_map(|(position, range)| range.snapshots.iter().map(move |id| (position, *id)));
    let mut candidates = Vec::new();
    for (position, id) in snapshots {
        match is_old(&folder.view(&ranges[position]), id) {
            Some(true) => candidates.push((position, id)),
            Some(false) => break,
            None => {}
        }
    }

    for (position, id) in candidates.into_iter().rev() {
        match folder.view(&ranges[position]).check_snapshot(id) {
            Ok(()) => return Ok(Some((position, id))),
            Err(error) if error.is_damage() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// Returns the manifest without what precedes the snapshot `base` of the range at `position`.
fn without_history(folder: &Folder, position: usize, base: SnapshotId) -> Manifest {
    let mut manifest = folder.manifest.clone();
    manifest.ranges.drain(..position);
    let range = &mut manifest.ranges[0];

    // The snapshot's own record stays, because it dates the snapshot and identifies the history.
    let first_segment = folder.segment_of(range, base.index).unwrap_or(range.segments.start);
    let keeps_whole_log =
        range.first == SnapshotId::ORIGIN && first_segment == range.segments.start;
    if !keeps_whole_log {
        range.first = base;
    }
    range.segments.start = first_segment;
    range.snapshots.retain(|id| *id >= base);
    manifest
}
