//! Ties a server to the directories that it has started on.
//!
//! A path leads to other files once a volume is mounted on it or detached from it. Those files are
//! not the server's, so it must neither repair nor overwrite them.
//!
//! A directory that has been deleted is different. Its files exist nowhere, so the server must
//! write them again from memory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use pinfold_system::internal::lock;

use super::{LOG_SUBDIR, SNAPSHOTS_SUBDIR, quarantine};
use crate::filesystem::{File, FileStatus, FileSystem, Lock};

/// The error of every operation on a [`Volume`] whose directory is no longer the original one.
#[derive(Debug, thiserror::Error)]
#[error(
    "{} has {change} since this server started, as happens when a volume is mounted or detached; \
     no file was changed; put the volume that this server has started on back in place",
    path.display()
)]
pub(super) struct Displaced {
    path: PathBuf,
    change: &'static str,
}

/// A file system that guards one directory, which is the data directory or `dataLogDir`.
///
/// - Every operation on a path fails with [`Displaced`] while the directory is absent or is another
///   one. Open files stay usable, because they are still on the original volume.
/// - If the directory is deleted, the next directory at its path becomes the original one.
/// - An operation that lacks disk space deletes files that repairs have set aside, and tries again.
#[derive(Clone, Debug)]
pub(super) struct Volume(Arc<Guard>);

#[derive(Debug)]
struct Guard {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    original: Mutex<Arc<Original>>,
}

#[derive(Debug)]
struct Original {
    root: Directory,
    /// A repair may recreate a subdirectory, so only its device must stay the same.
    subdirs: [(PathBuf, Directory); 2],
}

#[derive(Debug)]
struct Directory {
    status: FileStatus,
    /// The open directory, or `None` if it could not be opened.
    handle: Option<Box<dyn File>>,
}

impl Original {
    fn open(fs: &dyn FileSystem, path: &Path) -> io::Result<Arc<Original>> {
        let root = Directory::open(fs, path)?;
        let subdirs = [LOG_SUBDIR, SNAPSHOTS_SUBDIR].map(|name| {
            let path = path.join(name);
            let absent = Directory { status: root.status, handle: None };
            let dir = Directory::open(fs, &path).unwrap_or(absent);
            (path, dir)
        });
        Ok(Arc::new(Original { root, subdirs }))
    }
}

impl Directory {
    fn open(fs: &dyn FileSystem, path: &Path) -> io::Result<Directory> {
        Ok(Directory { status: fs.status(path)?, handle: fs.open_to_read(path).ok() })
    }

    fn is_deleted(&self) -> bool {
        self.handle.as_ref().is_some_and(|handle| handle.is_deleted())
    }
}

impl Volume {
    /// Returns a file system that guards the directory that is now at `path`. Returns `fs` itself
    /// if it cannot identify that directory.
    pub(super) fn guard(fs: Arc<dyn FileSystem>, path: &Path) -> Arc<dyn FileSystem> {
        let Ok(original) = Original::open(&*fs, path).map(Mutex::new) else { return fs };
        Arc::new(Volume(Arc::new(Guard { fs, path: path.to_owned(), original })))
    }

    fn verify(&self) -> io::Result<()> {
        let Guard { fs, path, original } = &*self.0;
        let original = || lock(original);
        let known = Arc::clone(&original());
        let Original { root, subdirs } = &*known;
        let status = root.status;
        let displaced = |path: &Path, change| {
            Err(io::Error::other(Displaced { path: path.to_owned(), change }))
        };
        let is_absent = |error: &io::Error| {
            matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
        };
        match fs.status(path) {
            Ok(now) if (now.device, now.inode) == (status.device, status.inode) => {}
            _ if root.is_deleted() => {
                if let Ok(successor) = Original::open(&**fs, path) {
                    *original() = successor;
                }
                return Ok(());
            }
            Ok(_) => return displaced(path, "been replaced"),
            Err(error) if is_absent(&error) => return displaced(path, "disappeared"),
            Err(error) => return Err(error),
        }
        for (dir, subdir) in subdirs {
            let device = subdir.status.device;
            match fs.status(dir) {
                Ok(now) if now.device != device => return displaced(dir, "been replaced"),
                Err(_) if subdir.is_deleted() => {}
                // The subdirectory is a link to another disk, so it cannot be recreated.
                Err(error) if is_absent(&error) && device != status.device => {
                    return displaced(dir, "disappeared");
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Runs an operation on `path` if the directory is the original one.
    fn run<T>(
        &self,
        path: &Path,
        operation: impl Fn(&dyn FileSystem) -> io::Result<T>,
    ) -> io::Result<T> {
        self.verify()?;
        // If the volume was detached during the operation, a missing file is not damage.
        self.with_room(path, || operation(&*self.0.fs))
            .or_else(|error| self.verify().and(Err(error)))
    }

    /// Repeats an operation on `path` while it lacks space and set-aside files can be deleted.
    fn with_room<T>(&self, path: &Path, operation: impl Fn() -> io::Result<T>) -> io::Result<T> {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        loop {
            match operation() {
                Err(error)
                    if matches!(error.kind(), StorageFull | QuotaExceeded)
                        && self.make_room(path) => {}
                result => return result,
            }
        }
    }

    fn make_room(&self, path: &Path) -> bool {
        let Guard { fs, path: root, .. } = &*self.0;
        let existing = path.ancestors().find_map(|path| fs.status(path).ok());
        self.verify().is_ok()
            && existing
                .is_some_and(|status| quarantine::delete_oldest_files(&**fs, root, status.device))
    }

    fn file(&self, path: &Path, inner: Box<dyn File>) -> Box<dyn File> {
        Box::new(VolumeFile { volume: self.clone(), path: path.to_owned(), inner })
    }
}

impl FileSystem for Volume {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.run(dir, |fs| fs.create_dir_all(dir))
    }

    fn create_private_dir(&self, dir: &Path) -> io::Result<()> {
        self.run(dir, |fs| fs.create_private_dir(dir))
    }

    fn deny_others(&self, path: &Path) -> io::Result<()> {
        self.run(path, |fs| fs.deny_others(path))
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(self.file(path, self.run(path, |fs| fs.create(path))?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(self.file(path, self.run(path, |fs| fs.open(path))?))
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.run(path, |fs| fs.open_to_read(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.run(to, |fs| fs.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.run(path, |fs| fs.remove(path))
    }

    fn discard(&self, path: &Path) -> io::Result<()> {
        self.run(path, |fs| fs.discard(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        // A failed sync must not be repeated.
        self.verify()?;
        self.0.fs.sync_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.run(dir, |fs| fs.list(dir))
    }

    fn status(&self, path: &Path) -> io::Result<FileStatus> {
        self.run(path, |fs| fs.status(path))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.run(path, |fs| fs.lock(path))
    }
}

#[derive(Debug)]
struct VolumeFile {
    volume: Volume,
    path: PathBuf,
    inner: Box<dyn File>,
}

impl File for VolumeFile {
    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn has_other_links(&self) -> bool {
        self.inner.has_other_links()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.inner.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.volume.with_room(&self.path, || self.inner.write_at(bytes, offset))
    }

    fn allocate(&self, size: u64) -> io::Result<()> {
        self.volume.with_room(&self.path, || self.inner.allocate(size))
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        self.inner.truncate(size)
    }

    fn begin_sync(&self) {
        self.inner.begin_sync();
    }

    fn poll_sync(&self, context: &mut Context<'_>) -> Poll<io::Result<Duration>> {
        self.inner.poll_sync(context)
    }

    fn sync(&self) -> io::Result<Duration> {
        self.inner.sync()
    }
}
