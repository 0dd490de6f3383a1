//! Writes the outcome of a backup for the textfile collector of Prometheus's node exporter.

use std::fs::Permissions;
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use jiff::Timestamp;
use pinfold_server::exposition::{Exposition, Family};

use super::output::{OfflineError, error_at};
use super::target::resolve;

const SUCCESS: Family =
    Family("pinfold_backup_last_success_timestamp_seconds", "Time of the last successful backup.");
const DATA: Family = Family(
    "pinfold_backup_data_timestamp_seconds",
    "Time up to which the backup is known to have every write.",
);
const RECORD: Family = Family("pinfold_backup_last_record", "Index of the backup's last record.");
const RUNNING: Family =
    Family("pinfold_backup_source_running", "Whether a server was running on the source.");

/// The facts about a successful backup.
pub(super) struct MetricsFile<'a> {
    pub(super) folder: &'a Path,
    /// The index of the last record in the backup.
    pub(super) last: u64,
    /// The time up to which the backup has every write, if that is known.
    pub(super) data_time: Option<Timestamp>,
    /// Whether the source's server was running, or `None` if that is unknown or the source is a
    /// backup.
    pub(super) is_running: Option<bool>,
}

impl MetricsFile<'_> {
    /// Replaces the file at `path` atomically, so that the collector never reads a part of it.
    pub(super) fn write(&self, path: &Path) -> Result<(), OfflineError> {
        let mut exposition = Exposition::default();
        let folder = resolve(self.folder);
        let labels = [("folder", &*folder.to_string_lossy())];
        exposition.gauge(SUCCESS, &labels, Timestamp::now().as_second());
        exposition.gauge(DATA, &labels, self.data_time.map_or(0, Timestamp::as_second));
        exposition.gauge(RECORD, &labels, self.last);
        if let Some(is_running) = self.is_running {
            exposition.gauge(RUNNING, &labels, u8::from(is_running));
        }
        replace(path, &exposition.into_text()).map_err(|error| {
            error_at(path, format!("the backup is complete, but cannot write its metrics: {error}"))
        })
    }
}

/// Creates the file at `path` with a last success at time 0, unless it exists. A backup that has
/// never succeeded then looks old instead of having no metrics.
pub(super) fn record_failure(folder: &Path, path: &Path) {
    if !matches!(path.try_exists(), Ok(false)) {
        return;
    }
    let mut exposition = Exposition::default();
    exposition.gauge(SUCCESS, &[("folder", &resolve(folder).to_string_lossy())], 0);
    // The caller reports why the backup failed, which matters more.
    let _ = replace(path, &exposition.into_text());
}

fn replace(path: &Path, text: &str) -> io::Result<()> {
    let path = path.canonicalize().or_else(|_| std::path::absolute(path))?;
    if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(io::Error::other("--metrics-file must name a regular file"));
    }
    let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
    // The node exporter usually runs as another user.
    file.as_file().set_permissions(Permissions::from_mode(0o644))?;
    file.write_all(text.as_bytes())?;
    file.persist(path).map(drop).map_err(|failure| failure.error)
}
