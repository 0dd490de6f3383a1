//! A file system that fails at a chosen step, and checks that changes are synced in a safe order.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pinfold_storage::{File, FileSystem, Lock, OsFileSystem};

/// A wrapper around the real file system in which every change and every sync is one step.
///
/// Syncs are only recorded. The wrapper panics if a file is renamed before it is synced, or if a
/// manifest is replaced while another change is not durable. Either could lose data in a power
/// failure.
#[derive(Clone, Debug)]
pub(crate) struct Interrupted(Arc<Mutex<Progress>>);

#[derive(Debug)]
struct Progress {
    steps: usize,
    /// The steps that fail.
    failing: std::ops::Range<usize>,
    /// The files with unsynced data, and the directories with unsynced renames.
    unsynced: BTreeSet<PathBuf>,
}

impl Interrupted {
    /// Returns a file system on which nothing changes after `steps` steps, as after a kill.
    pub(crate) fn killed_after(steps: usize) -> Arc<Self> {
        Self::new(steps..usize::MAX)
    }

    /// Returns a file system on which only the step after `steps` steps fails.
    pub(crate) fn failing_once_after(steps: usize) -> Arc<Self> {
        Self::new(steps..steps + 1)
    }

    /// Returns a file system that never fails.
    pub(crate) fn never() -> Arc<Self> {
        Self::new(0..0)
    }

    fn new(failing: std::ops::Range<usize>) -> Arc<Self> {
        let progress = Progress { steps: 0, failing, unsynced: BTreeSet::new() };
        Arc::new(Self(Arc::new(Mutex::new(progress))))
    }

    pub(crate) fn has_failed(&self) -> bool {
        let progress = self.0.lock().unwrap();
        progress.steps > progress.failing.start
    }

    pub(crate) fn is_durable(&self) -> bool {
        self.0.lock().unwrap().unsynced.is_empty()
    }

    fn step(&self, record: impl FnOnce(&mut BTreeSet<PathBuf>) -> bool) -> io::Result<()> {
        let mut progress = self.0.lock().unwrap();
        progress.steps += 1;
        if progress.failing.contains(&(progress.steps - 1)) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        record(&mut progress.unsynced);
        Ok(())
    }

    fn file(&self, path: &Path, inner: Box<dyn File>) -> Box<dyn File> {
        Box::new(InterruptedFile { fs: self.clone(), path: path.to_owned(), inner })
    }
}

impl FileSystem for Interrupted {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.step(|_| true)?;
        OsFileSystem.create_dir_all(dir)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.step(|_| true)?;
        Ok(self.file(path, OsFileSystem.create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(self.file(path, OsFileSystem.open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.step(|unsynced| {
            assert!(!unsynced.contains(from), "{from:?} is renamed before it is synced");
            let is_manifest = to.ends_with("pinfold.manifest");
            assert!(!is_manifest || unsynced.is_empty(), "{unsynced:?} must be synced first");
            unsynced.insert(to.parent().unwrap().to_owned())
        })?;
        OsFileSystem.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.step(|unsynced| unsynced.remove(path))?;
        OsFileSystem.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.step(|unsynced| unsynced.remove(dir))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        OsFileSystem.list(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.step(|_| true)?;
        OsFileSystem.lock(path)
    }
}

#[derive(Debug)]
struct InterruptedFile {
    fs: Interrupted,
    path: PathBuf,
    inner: Box<dyn File>,
}

impl File for InterruptedFile {
    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.inner.read_at(buffer, offset)
    }

    /// Writes in two steps, so that a failure can tear the write.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        for part in [&bytes[..bytes.len() / 2], bytes] {
            self.fs.step(|unsynced| unsynced.insert(self.path.clone()))?;
            self.inner.write_at(part, offset)?;
        }
        Ok(())
    }

    fn allocate(&self, size: u64) -> io::Result<()> {
        self.fs.step(|_| true)?;
        self.inner.allocate(size)
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        self.fs.step(|_| true)?;
        self.inner.truncate(size)
    }

    fn sync(&self) -> io::Result<Duration> {
        self.fs.step(|unsynced| unsynced.remove(&self.path)).map(|()| Duration::ZERO)
    }
}
