//! Disk fault injection for tests that run a complete server.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::filesystem::{File, FileStatus, FileSystem, Lock};

/// A [`FileSystem`] wrapper that injects the faults named in a control file.
///
/// The control file is read before every write and sync. It can contain one of these commands:
///
/// - `slow MS` delays every write and sync by `MS` milliseconds.
/// - `hang` blocks every write and sync until the command is removed.
/// - `full` makes every operation that needs disk space fail as if the disk were full.
///
/// No faults are injected if the file is missing or contains anything else.
#[derive(Clone)]
pub struct FaultyFileSystem {
    inner: Arc<dyn FileSystem>,
    control: Arc<Control>,
}

impl fmt::Debug for FaultyFileSystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FaultyFileSystem").field("control", &self.control).finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct Control(PathBuf);

impl Control {
    /// Sleeps or fails as the control file specifies. A full disk only causes an error if
    /// `needs_space` is `true`.
    fn inject_fault(&self, needs_space: bool) -> io::Result<()> {
        let Ok(text) = std::fs::read_to_string(&self.0) else { return Ok(()) };
        match text.trim().split_once(' ') {
            Some(("slow", ms)) => {
                std::thread::sleep(Duration::from_millis(ms.trim().parse().unwrap_or(0)));
            }
            None if text.trim() == "hang" => {
                while std::fs::read_to_string(&self.0).is_ok_and(|now| now == text) {
                    std::thread::sleep(Duration::from_millis(20));
                }
            }
            None if text.trim() == "full" && needs_space => {
                return Err(io::ErrorKind::StorageFull.into());
            }
            _ => {}
        }
        Ok(())
    }
}

impl FaultyFileSystem {
    /// Wraps `inner` and injects the faults named in the file at `control`.
    pub fn new(inner: Arc<dyn FileSystem>, control: &Path) -> Self {
        Self { inner, control: Arc::new(Control(control.to_owned())) }
    }

    fn file(&self, inner: Box<dyn File>) -> Box<dyn File> {
        Box::new(FaultyFile { inner, control: Arc::clone(&self.control) })
    }
}

impl FileSystem for FaultyFileSystem {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.inner.create_dir_all(dir)
    }

    fn create_private_dir(&self, dir: &Path) -> io::Result<()> {
        self.inner.create_private_dir(dir)
    }

    fn deny_others(&self, path: &Path) -> io::Result<()> {
        self.inner.deny_others(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.control.inject_fault(true)?;
        Ok(self.file(self.inner.create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(self.file(self.inner.open(path)?))
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.inner.open_to_read(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.inner.remove(path)
    }

    fn discard(&self, path: &Path) -> io::Result<()> {
        self.inner.discard(path)
    }

    fn status(&self, path: &Path) -> io::Result<FileStatus> {
        self.inner.status(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.control.inject_fault(false)?;
        self.inner.sync_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.inner.lock(path)
    }
}

#[derive(Debug)]
struct FaultyFile {
    inner: Box<dyn File>,
    control: Arc<Control>,
}

impl File for FaultyFile {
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
        self.control.inject_fault(true)?;
        self.inner.write_at(bytes, offset)
    }

    fn allocate(&self, size: u64) -> io::Result<()> {
        self.control.inject_fault(true)?;
        self.inner.allocate(size)
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        self.inner.truncate(size)
    }

    fn sync(&self) -> io::Result<Duration> {
        let start = Instant::now();
        self.control.inject_fault(false)?;
        self.inner.sync()?;
        Ok(start.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::OsFileSystem;

    #[test]
    fn control_file_injects_full_and_slow_disk_faults() {
        let dir = tempfile::tempdir().unwrap();
        let control = dir.path().join("control");
        let fs = FaultyFileSystem::new(Arc::new(OsFileSystem), &control);
        let file = fs.create(&dir.path().join("file")).unwrap();
        file.write_at(b"1", 0).unwrap();
        std::fs::write(&control, "full\n").unwrap();
        let error = file.write_at(b"2", 0).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert!(file.allocate(10).is_err() && fs.create(&dir.path().join("other")).is_err());
        file.sync().unwrap();
        std::fs::write(&control, "slow 30\n").unwrap();
        let start = std::time::Instant::now();
        file.write_at(b"3", 0).unwrap();
        assert!(start.elapsed() >= Duration::from_millis(30));
        std::fs::remove_file(&control).unwrap();
        file.write_at(b"4", 0).unwrap();
    }
}
