//! A file system that runs a test hook during directory syncs and file reads.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pinfold_storage::{File, FileSystem, Lock, OsFileSystem};

type Hook = dyn Fn(&Path) + Send + Sync;

/// A wrapper around the real file system that passes the affected path to a hook.
///
/// The hook runs after every directory sync and halfway through every file read.
#[derive(Clone)]
pub(crate) struct Observed(pub(crate) Arc<Hook>);

impl fmt::Debug for Observed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observed").finish_non_exhaustive()
    }
}

impl Observed {
    fn file(&self, path: &Path, inner: Box<dyn File>) -> Box<dyn File> {
        Box::new(ObservedFile { fs: self.clone(), path: path.to_owned(), inner })
    }
}

impl FileSystem for Observed {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        OsFileSystem.create_dir_all(dir)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(self.file(path, OsFileSystem.create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(self.file(path, OsFileSystem.open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        OsFileSystem.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        OsFileSystem.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        OsFileSystem.sync_dir(dir)?;
        (self.0)(dir);
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        OsFileSystem.list(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        OsFileSystem.lock(path)
    }
}

#[derive(Debug)]
struct ObservedFile {
    fs: Observed,
    path: PathBuf,
    inner: Box<dyn File>,
}

impl File for ObservedFile {
    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let (first, second) = buffer.split_at_mut(buffer.len() / 2);
        self.inner.read_at(first, offset)?;
        (self.fs.0)(&self.path);
        self.inner.read_at(second, offset + first.len() as u64)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.inner.write_at(bytes, offset)
    }

    fn allocate(&self, size: u64) -> io::Result<()> {
        self.inner.allocate(size)
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        self.inner.truncate(size)
    }

    fn sync(&self) -> io::Result<Duration> {
        self.inner.sync()
    }
}
