//! Storage errors, with messages that tell an operator what to do next.

use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::process::geteuid;

/// A `Result` whose error type is the storage [`Error`].
pub type Result<T> = std::result::Result<T, Error>;

/// An error from the storage layer.
///
/// An error that concerns a file includes its path and, where applicable, the offset.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file system operation failed.
    #[error("cannot {action} {}: {source}{}", path.display(), io_remedy(source))]
    Io {
        /// The operation that failed, such as `"open"` or `"sync"`.
        action: &'static str,
        /// The file or directory on which the operation failed.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The data directory cannot be created or written to.
    #[error(
        "cannot write to the data directory {}: {source}; give user {} write access to it, \
         or choose a different directory with --data-dir",
        path.display(),
        geteuid().as_raw()
    )]
    Unwritable {
        /// The path of the unwritable directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The directory contains files that do not belong to this server.
    #[error(
        "{} is not a Pinfold data directory but contains {found}; choose an empty or new directory",
        path.display()
    )]
    Foreign {
        /// The path of the rejected directory.
        path: PathBuf,
        /// A short description of the unexpected contents.
        found: String,
    },
    /// The directory is already initialized as a data directory.
    #[error(
        "{} already contains server data; choose an empty or new directory",
        path.display()
    )]
    Exists {
        /// The path of the existing data directory.
        path: PathBuf,
    },
    /// The log is missing from its recorded location, or the configured log directory cannot be
    /// used.
    #[error("the log of the data directory {} {reason}", path.display())]
    LogPlace {
        /// The path of the data directory.
        path: PathBuf,
        /// The rest of the error message, which states the location of the log and how to fix the
        /// problem.
        reason: String,
    },
    /// Another process has locked the directory.
    #[error(
        "the directory {} is in use by another process{holder}; stop that process, or choose a \
         different dataDir or dataLogDir",
        path.display()
    )]
    Locked {
        /// The path of the locked directory.
        path: PathBuf,
        /// The lock holder, formatted as `" (process 123)"`, or an empty string if the holder is
        /// unknown.
        holder: String,
    },
    /// The data directory was written in a format that this release does not support.
    #[error(
        "{} has format version {found}, but this release only supports versions up to \
         {supported}; use the release that wrote it",
        path.display()
    )]
    Format {
        /// The path of the file that declares the format version.
        path: PathBuf,
        /// The format version found in the file.
        found: u32,
        /// The newest format version that this release supports.
        supported: u32,
    },
    /// A file is corrupt in a way that a crash cannot explain.
    #[error(
        "{}; nothing was changed; if the rest of the ensemble is running, delete this server's \
         data except myid and let it catch up; otherwise use `pinfold restore`; see \"A damaged \
         file\" in the runbook",
        self.without_remedy()
    )]
    Corrupt {
        /// The path of the corrupt file.
        path: PathBuf,
        /// The position of the corruption, in bytes from the start of the file.
        offset: u64,
        /// A description of the corruption.
        reason: String,
    },
    /// Files or records are missing from a data directory or a backup.
    #[error("{} is incomplete: {reason}", path.display())]
    Incomplete {
        /// The path of the directory or file.
        path: PathBuf,
        /// A description of what is missing.
        reason: String,
    },
    /// The directory cannot be used for the requested purpose, and was not changed.
    #[error("{} {reason}", path.display())]
    Unsuitable {
        /// The path of the rejected directory.
        path: PathBuf,
        /// The rest of the error message, which states the cause and the remedy.
        reason: String,
    },
    /// A value was not written because it would be too large to read back.
    #[error("{what} of {size} bytes exceeds the limit of {limit} bytes")]
    TooLarge {
        /// The kind of value, such as a log record or a snapshot block.
        what: &'static str,
        /// The size of the value, in bytes.
        size: usize,
        /// The maximum size, in bytes.
        limit: usize,
    },
    /// An appended record does not have the next consecutive index.
    #[error("cannot append record {index} after record {last}; indexes must be consecutive")]
    OutOfOrder {
        /// The index of the rejected record.
        index: u64,
        /// The index of the preceding record.
        last: u64,
    },
    /// The requested record is not in the log.
    #[error("record {index} is out of range; the log contains records {first} to {last}")]
    OutOfRange {
        /// The requested index.
        index: u64,
        /// The index of the first record in the log.
        first: u64,
        /// The index of the last record in the log.
        last: u64,
    },
    /// The log or register rejects all writes because an earlier write or sync failed.
    #[error("an earlier write to {} failed; the state on disk is unknown, so the process must exit",
        path.display())]
    Poisoned {
        /// The path of the log directory or register file that failed.
        path: PathBuf,
    },
}

impl Error {
    pub(crate) fn corrupt(path: &Path, offset: u64, reason: impl Into<String>) -> Self {
        Self::Corrupt { path: path.to_owned(), offset, reason: reason.into() }
    }

    pub(crate) fn incomplete(path: &Path, reason: impl Into<String>) -> Self {
        Self::Incomplete { path: path.to_owned(), reason: reason.into() }
    }

    pub(crate) fn unsuitable(path: &Path, reason: impl Into<String>) -> Self {
        Self::Unsuitable { path: path.to_owned(), reason: reason.into() }
    }

    /// Returns `true` if stored data is corrupt or missing, as opposed to inaccessible.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Corrupt { .. } | Self::Incomplete { .. })
    }

    /// Returns `true` if a file that should exist is damaged or missing, or if the disk cannot read
    /// it. Missing permissions, exhausted resources and failed writes do not count.
    pub fn is_unreadable(&self) -> bool {
        let Self::Io { action, source, .. } = self else { return self.is_damage() };
        // File systems with checksums report a mismatch as `EIO` or `EBADMSG`.
        let is_bad_block = matches!(Errno::from_io_error(source), Some(Errno::IO | Errno::BADMSG));
        matches!(source.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof)
            || is_bad_block && *action == "read"
    }

    /// Returns the message without the advice that only applies to a server's own directory.
    pub fn without_remedy(&self) -> String {
        match self {
            Self::Corrupt { path, offset, reason } => {
                format!("{} is damaged at offset {offset}: {reason}", path.display())
            }
            Self::Unwritable { path, source } => {
                format!("cannot write to {}: {source}{}", path.display(), io_remedy(source))
            }
            Self::Locked { path, holder } => {
                format!("{} is in use by another process{holder}", path.display())
            }
            other => other.to_string(),
        }
    }

    /// Converts the error for a file that does not exist into [`Error::Incomplete`].
    pub(crate) fn missing_as_damage(self) -> Self {
        match self {
            Self::Io { path, source, .. } if source.kind() == io::ErrorKind::NotFound => {
                let name = path.file_name().unwrap_or_default().display();
                Self::incomplete(path.parent().unwrap_or(&path), format!("{name} is missing"))
            }
            other => other,
        }
    }
}

fn io_remedy(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "; free space on that disk without deleting log or snapshot files".to_owned()
        }
        io::ErrorKind::PermissionDenied => {
            format!("; give user {} access to it", geteuid().as_raw())
        }
        _ => String::new(),
    }
}

/// An extension trait that adds the operation and the path to an I/O error.
pub(crate) trait Context<T> {
    fn context(self, action: &'static str, path: &Path) -> Result<T>;
}

impl<T> Context<T> for io::Result<T> {
    fn context(self, action: &'static str, path: &Path) -> Result<T> {
        self.map_err(|source| Error::Io { action, path: path.to_owned(), source })
    }
}
