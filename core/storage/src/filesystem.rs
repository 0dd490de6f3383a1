//! The file system abstraction through which this crate performs all disk I/O.

use std::fmt;
use std::io;
use std::path::Path;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

/// A real or simulated file system that can be shared between threads.
///
/// Callers may rely only on the durability guarantees of POSIX. Written data is durable after
/// [`File::sync`]. Creating, renaming or removing a file is durable after
/// [`sync_dir`](Self::sync_dir).
pub trait FileSystem: fmt::Debug + Send + Sync + 'static {
    /// Creates a directory and any missing parents. This succeeds if the directory already exists.
    ///
    /// # Errors
    ///
    /// Returns an error if a directory cannot be created.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Creates the top directory of a server's data or of a copy, which only its owner may enter.
    /// Below a set-group-ID directory, that group may enter it too. An existing directory keeps its
    /// mode, and missing parents get the usual one.
    ///
    /// # Errors
    ///
    /// Returns an error if a directory cannot be created.
    fn create_private_dir(&self, dir: &Path) -> io::Result<()> {
        self.create_dir_all(dir)
    }

    /// Removes all permissions on `path` from the users other than its owner and its group. By
    /// default, does nothing.
    ///
    /// # Errors
    ///
    /// Returns an error if the mode cannot be read or changed.
    fn deny_others(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Creates a file and opens it for reading and writing. An existing file is truncated.
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be created or truncated.
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    ///
    /// Returns an error if the file does not exist or cannot be opened.
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Opens an existing file for reading only, which does not require write permission.
    ///
    /// # Errors
    ///
    /// Returns an error if the file does not exist or cannot be opened.
    fn open_to_read(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.open(path)
    }

    /// Renames a file within its directory, atomically replacing any existing file at `to`.
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be renamed.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes the file at `path`.
    ///
    /// # Errors
    ///
    /// Returns an error if the file does not exist or cannot be removed.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Removes a file or an empty directory, and frees its space before returning.
    ///
    /// # Errors
    ///
    /// Returns an error if `path` does not exist or cannot be removed.
    fn discard(&self, path: &Path) -> io::Result<()> {
        self.remove(path)
    }

    /// Returns the status of a file or directory, following symbolic links.
    ///
    /// # Errors
    ///
    /// Returns an error if `path` does not exist. By default, returns
    /// [`io::ErrorKind::Unsupported`].
    fn status(&self, _path: &Path) -> io::Result<FileStatus> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Syncs a directory, so that changes to its entries are durable.
    ///
    /// # Errors
    ///
    /// Returns an error if the sync fails. The caller must not retry a failed sync.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Returns the names of the entries in a directory, in arbitrary order.
    ///
    /// # Errors
    ///
    /// Returns an error if the directory cannot be read.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Acquires an exclusive lock on a file, creating the file if necessary.
    ///
    /// The lock is released when the returned guard is dropped or the process exits for any reason.
    ///
    /// # Errors
    ///
    /// Returns [`io::ErrorKind::WouldBlock`] if the file is already locked.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>>;
}

/// The identity of a file or directory, and the signs of a change to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileStatus {
    /// The ID of the file system that holds the file.
    pub device: u64,
    /// The number of the file within its file system.
    pub inode: u64,
    /// The length of the file, in bytes.
    pub size: u64,
    /// The time of the last write, or `None` if the file system does not record it.
    pub modified: Option<SystemTime>,
}

/// A guard that releases a file lock when it is dropped.
pub trait Lock: fmt::Debug + Send + Sync {}

/// A handle to an open file.
pub trait File: fmt::Debug + Send + Sync {
    /// Returns the length of the file, in bytes.
    ///
    /// # Errors
    ///
    /// Returns an error if the file's metadata cannot be read.
    fn size(&self) -> io::Result<u64>;

    /// Returns `true` if the file has more than one hard link, so that overwriting it would change
    /// a copy.
    fn has_other_links(&self) -> bool {
        false
    }

    /// Returns `true` if the file or directory has been deleted since it was opened, as opposed to
    /// moved, hidden or detached.
    fn is_deleted(&self) -> bool {
        false
    }

    /// Reads exactly enough bytes to fill `buffer`, starting at `offset`.
    ///
    /// # Errors
    ///
    /// Returns [`io::ErrorKind::UnexpectedEof`] if the file ends before the buffer is full.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;

    /// Writes all of `bytes`, starting at `offset`.
    ///
    /// # Errors
    ///
    /// Returns an error if the write fails. In that case, an unknown number of bytes may have been
    /// written.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Extends the file with zeros to at least `size` bytes, and reserves the disk space if the
    /// file system supports preallocation.
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be extended, most commonly
    /// [`io::ErrorKind::StorageFull`].
    fn allocate(&self, size: u64) -> io::Result<()>;

    /// Truncates the file to `size` bytes.
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be truncated.
    fn truncate(&self, size: u64) -> io::Result<()>;

    /// Starts syncing the file in the background, if the implementation supports that.
    ///
    /// The caller must still call [`sync`](Self::sync), which waits for the background sync and
    /// returns its error.
    fn begin_sync(&self) {}

    /// Polls the sync that [`begin_sync`](Self::begin_sync) has started, and returns its duration.
    /// That sync need not cover later writes. By default, this blocks in [`sync`](Self::sync).
    fn poll_sync(&self, _context: &mut Context<'_>) -> Poll<io::Result<Duration>> {
        Poll::Ready(self.sync())
    }

    /// Waits until the contents and the length of the file are durable, and returns the duration of
    /// the sync.
    ///
    /// If [`begin_sync`](Self::begin_sync) started the sync earlier, the returned duration can be
    /// longer than this call took.
    ///
    /// # Errors
    ///
    /// Returns an error if the sync fails. The caller must not retry a failed sync.
    fn sync(&self) -> io::Result<Duration>;
}
