//! Finds the snapshots and logs of a ZooKeeper server.

use std::fs;
use std::path::{Path, PathBuf};

use crate::offline::output::{OfflineError, error_at, other_error};

/// The subdirectory in which every ZooKeeper release stores its files.
pub(super) const VERSION_DIR: &str = "version-2";
/// The files that a member of an ensemble creates beside its snapshots when it starts.
const EPOCH_FILES: [&str; 2] = ["currentEpoch", "acceptedEpoch"];

/// The snapshots and logs of a server, oldest first, each with the zxid from its file name.
pub(super) struct Files {
    pub(super) data_dir: PathBuf,
    pub(super) log_dir: PathBuf,
    pub(super) snapshots: Vec<(i64, PathBuf)>,
    pub(super) logs: Vec<(i64, PathBuf)>,
}

impl Files {
    /// Lists the snapshots in `data_dir` and the logs in `log_dir`, which defaults to `data_dir`.
    pub(super) fn find(data_dir: &Path, log_dir: Option<&Path>) -> Result<Files, OfflineError> {
        let snapshots = list_files(data_dir, "snapshot.")?;
        let logs = list_files(log_dir.unwrap_or(data_dir), "log.")?;
        if snapshots.is_empty() && logs.is_empty() {
            let display_path = data_dir.display();
            return Err(other_error(format!(
                "{display_path} contains no ZooKeeper snapshots or logs"
            )));
        }
        Ok(Files {
            data_dir: data_dir.to_owned(),
            log_dir: log_dir.unwrap_or(data_dir).to_owned(),
            snapshots,
            logs,
        })
    }

    /// Returns the two directories, followed by the files.
    pub(super) fn paths(&self) -> Vec<&Path> {
        let files = self.snapshots.iter().chain(&self.logs).map(|(_, path)| path.as_path());
        [self.data_dir.as_path(), self.log_dir.as_path()].into_iter().chain(files).collect()
    }

    /// Returns `true` if a member of an ensemble has run on the snapshots, and `log_dir` is not a
    /// separate `dataLogDir`. Unlike a standalone server, a member can accept writes without
    /// replacing the snapshot from which it has started.
    pub(super) fn may_have_logs_elsewhere(&self) -> bool {
        let Some(directory) = self.snapshots.last().and_then(|(_, path)| path.parent()) else {
            return false;
        };
        let has_run = EPOCH_FILES.iter().any(|name| directory.join(name).exists());
        let logs = self.log_dir.join(VERSION_DIR).canonicalize();
        has_run && !logs.is_ok_and(|logs| logs != directory)
    }
}

/// Lists the files whose name is `prefix` followed by a zxid, sorted by zxid.
///
/// `directory` may be the `version-2` directory or its parent.
fn list_files(directory: &Path, prefix: &str) -> Result<Vec<(i64, PathBuf)>, OfflineError> {
    let nested = directory.join(VERSION_DIR);
    let resolved = if nested.is_dir() { nested } else { directory.to_owned() };
    let resolved = resolved.canonicalize().map_err(|error| error_at(directory, error))?;
    let entries = fs::read_dir(&resolved).map_err(|error| error_at(&resolved, error))?;
    let zxid = |path: &Path| {
        let name = path.file_name()?.to_str()?.strip_prefix(prefix)?;
        let digits = name.trim_end_matches(".gz").trim_end_matches(".snappy");
        i64::from_str_radix(digits, 16).ok()
    };
    let paths = entries.flatten().map(|entry| entry.path());
    let mut found: Vec<_> = paths.filter_map(|path| Some((zxid(&path)?, path))).collect();
    found.sort_unstable();
    Ok(found)
}
