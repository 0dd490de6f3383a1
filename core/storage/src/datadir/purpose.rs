//! Decides whether a directory may be used by a server, as a backup or as the target of a restore.

use std::io;
use std::path::Path;

use super::{IDENTITY_FILE, LOG_SUBDIR, RESTORING_FILE, SNAPSHOTS_SUBDIR, reject_foreign_files};
use crate::backup::Manifest;
use crate::error::{Error, Result};
use crate::filesystem::FileSystem;
use crate::segment::Segment;
use crate::snapshot::SnapshotId;

/// The register in which a server stores its vote. Every data directory has it, and no backup does.
pub(super) const VOTE_REGISTER: &str = "consensus";

/// The reason for claiming a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Serve,
    Backup,
    Restore,
}

impl Purpose {
    /// Returns an error if the contents of `path` rule out this purpose. Writes nothing.
    pub(crate) fn check(self, fs: &dyn FileSystem, path: &Path) -> Result<()> {
        let names = match fs.list(path) {
            Ok(names) => names,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(source) => return Err(Error::Unwritable { path: path.to_owned(), source }),
        };
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        let reject = |reason: &str| Err(Error::unsuitable(path, reason));
        let is_backup = has(Manifest::FILE) || has(IDENTITY_FILE) && !has(VOTE_REGISTER);
        match self {
            Purpose::Serve if has(Manifest::FILE) => reject_backup(fs, path),
            Purpose::Serve if has(IDENTITY_FILE) => Ok(()),
            Purpose::Serve if has(RESTORING_FILE) => reject(
                "holds an unfinished restore or import; run that command again, or empty the \
                 directory",
            ),
            Purpose::Serve => reject_foreign_files(fs, path, &names),
            Purpose::Backup if is_backup && !has(VOTE_REGISTER) => Ok(()),
            Purpose::Backup if has(VOTE_REGISTER) || has(RESTORING_FILE) || has("myid") => reject(
                "is the data directory of a server and cannot hold a backup; name the data \
                 directory first and the backup folder second",
            ),
            Purpose::Restore if is_backup => reject(
                "holds a backup and cannot become a data directory; name the source first and an \
                 empty or new directory second",
            ),
            Purpose::Restore if has(IDENTITY_FILE) => Err(Error::Exists { path: path.to_owned() }),
            Purpose::Restore if has(RESTORING_FILE) => Ok(()),
            Purpose::Backup | Purpose::Restore => {
                reject_foreign_files(fs, path, &names)?;
                reject_stray_data(fs, path, &names)
            }
        }
    }
}

/// Returns `true` if `path` contains the manifest of a backup.
pub(super) fn has_manifest(fs: &dyn FileSystem, path: &Path) -> bool {
    fs.list(path).is_ok_and(|names| names.iter().any(|name| name == Manifest::FILE))
}

/// Returns an error if `path` contains the manifest of a backup.
pub(super) fn reject_backup(fs: &dyn FileSystem, path: &Path) -> Result<()> {
    let reason = "holds a backup, which a server cannot run on; create a data directory from it \
                  with `pinfold restore`";
    if has_manifest(fs, path) { Err(Error::unsuitable(path, reason)) } else { Ok(()) }
}

/// Returns an error if a directory without an identity holds log segments or snapshots. It may be
/// the `dataLogDir` of a server, or all that is left of a data directory.
fn reject_stray_data(fs: &dyn FileSystem, path: &Path, names: &[String]) -> Result<()> {
    let is_data = |name: &String| {
        Segment::parse_number(name).is_some()
            || SnapshotId::parse(name).is_some()
            || name == IDENTITY_FILE
    };
    let nested = [LOG_SUBDIR, SNAPSHOTS_SUBDIR].map(|name| fs.list(&path.join(name)));
    if !names.iter().chain(nested.iter().flatten().flatten()).any(is_data) {
        return Ok(());
    }
    let reason = "already contains log or snapshot files; choose an empty or new directory";
    Err(Error::unsuitable(path, reason))
}
