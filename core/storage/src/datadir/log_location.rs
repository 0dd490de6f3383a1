//! Determines where a data directory stores its log.
//!
//! The segments are stored in a directory named `log`. Its parent is either the data directory or
//! the directory that `dataLogDir` specifies. The location is recorded when the data directory is
//! initialized. If the setting changes or the log's disk is not mounted, we never create a new,
//! empty log. Doing so would lose acknowledged writes.

use std::io;
use std::path::{Path, PathBuf, absolute};

use crate::error::{Context, Error, Result};
use crate::filesystem::FileSystem;
use crate::segment::Segment;

/// The name of the subdirectory that contains the log segments.
pub(crate) const LOG_SUBDIR: &str = "log";

/// Returns the absolute path of the configured log directory, or `None` if the setting is absent or
/// refers to the default location.
pub(super) fn configured_dir(data_dir: &Path, log_dir: Option<&Path>) -> Option<PathBuf> {
    let to_absolute = |path: &Path| absolute(path).unwrap_or_else(|_| path.to_owned());
    let data_dir = to_absolute(data_dir);
    let log_dir = to_absolute(log_dir?);
    (log_dir != data_dir && log_dir != data_dir.join(LOG_SUBDIR)).then_some(log_dir)
}

/// Formats `log_dir` for the identity file. A path inside the data directory is stored as a
/// relative path, so that the data directory can be moved or copied.
pub(super) fn format_recorded(data_dir: &Path, log_dir: &Path) -> String {
    let data_dir = absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    let relative = log_dir.strip_prefix(data_dir).unwrap_or(log_dir);
    relative.display().to_string().replace('\n', " ")
}

/// Returns `true` if the `log` subdirectory of `dir` contains at least one segment, even an empty
/// one.
pub(super) fn has_log(fs: &dyn FileSystem, dir: &Path) -> bool {
    let names = fs.list(&dir.join(LOG_SUBDIR)).unwrap_or_default();
    names.iter().any(|name| Segment::parse_number(name).is_some())
}

/// Returns `true` if the `log` subdirectory of `dir` contains a segment of the given cluster.
///
/// A restored directory has no log yet, and its `dataLogDir` may still hold the log of the old
/// ensemble. That log must not be taken for its own log in a new location.
fn has_log_of(fs: &dyn FileSystem, dir: &Path, cluster: u64) -> bool {
    let log = dir.join(LOG_SUBDIR);
    let names = fs.list(&log).unwrap_or_default();
    let mut numbers = names.iter().filter_map(|name| Segment::parse_number(name));
    numbers.any(|number| Segment::first_index(fs, &log, cluster, number).is_ok())
}

/// Checks that `dir`, which should hold the log of `data_dir`, has a `log` subdirectory.
///
/// # Errors
///
/// Returns [`Error::LogPlace`] if it has none, and [`Error::Io`] if it cannot be listed.
pub(super) fn verify_present(fs: &dyn FileSystem, data_dir: &Path, dir: &Path) -> Result<()> {
    let names = match fs.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed.context("list", dir)?,
    };
    if names.iter().any(|name| name == LOG_SUBDIR) {
        return Ok(());
    }
    let reason = format!(
        "is expected in {}, but is missing; mount that disk; if the log is lost and the rest of \
         the ensemble is running, delete this server's data except myid and let it catch up; \
         otherwise use `pinfold restore`",
        dir.display()
    );
    Err(Error::LogPlace { path: data_dir.to_owned(), reason })
}

/// Decides which log directory to use, given the `recorded` and the `configured` location. `None`
/// stands for the data directory itself.
///
/// # Errors
///
/// Returns [`Error::LogPlace`] if the log is missing, or if it is outside the data directory and
/// `dataLogDir` does not point to it.
pub(super) fn resolve(
    fs: &dyn FileSystem,
    data_dir: &Path,
    cluster: u64,
    recorded: Option<PathBuf>,
    configured: Option<PathBuf>,
) -> Result<Option<PathBuf>> {
    let location = |dir: &Option<PathBuf>| dir.clone().unwrap_or_else(|| data_dir.to_owned());
    let old = location(&recorded);
    let new = location(&configured);
    let reject = |reason: &str| {
        let reason = format!("is expected in {}, {reason}", old.display());
        Err(Error::LogPlace { path: data_dir.to_owned(), reason })
    };
    if recorded != configured && !has_log(fs, &old) && has_log_of(fs, &new, cluster) {
        tracing::info!(
            "the log was moved from {} to {}; using the new location",
            old.display(),
            new.display()
        );
        return Ok(configured);
    }
    verify_present(fs, data_dir, &old)?;
    let data_dir = absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    // This data directory may be a copy. A copy still records the location of the original
    // directory's log, but must not write to that log.
    if recorded != configured && recorded.as_ref().is_some_and(|dir| !dir.starts_with(data_dir)) {
        return reject(
            "but dataLogDir does not point there; if this data directory is a copy, that log \
             belongs to the original and must not be used or moved; otherwise set dataLogDir to \
             that path, or stop the server and move the `log` directory to the new location",
        );
    }
    if recorded != configured {
        let old = old.display();
        let new = new.display();
        tracing::warn!(
            "continuing to use the log in {old}; to use {new} instead, stop the server and move \
             the `log` directory there"
        );
    }
    Ok(recorded)
}
