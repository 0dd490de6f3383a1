//! The [`FileSystem`] implementation that uses the operating system's files.
//!
//! Every sync goes through `sync_all` or `sync_data` of the standard library. On macOS, both use
//! `F_FULLFSYNC`. A plain `fsync`, such as rustix's, leaves the data in the drive's cache there.

use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::thread;
use std::time::Duration;

use pinfold_system::internal::lock;
use rustix::fs::{FallocateFlags, FlockOperation};
use rustix::io::{Errno, retry_on_intr};

use crate::filesystem::{File, FileStatus, FileSystem, Lock};
use crate::syncer::{Syncer, sync};

/// The number of bytes to free in one step when a file is deleted.
///
/// Some file systems discard blocks as soon as the blocks are freed. All syncs are delayed while
/// the discard runs. We therefore free a large file in steps and pause between the steps.
const RECLAIM_STEP_BYTES: u64 = 4 << 20;
const RECLAIM_INTERVAL: Duration = Duration::from_millis(10);

/// The modes of new files and directories, before the umask applies. The group keeps its access,
/// because backups and log shippers read through it.
const FILE_MODE: u32 = 0o660;
const DIR_MODE: u32 = 0o770;
const PRIVATE_DIR_MODE: u32 = 0o700;
const OTHERS: u32 = 0o007;
/// The mode bit with which a directory passes its group on to new files.
const SET_GROUP_ID: u32 = 0o2000;

/// A [`FileSystem`] backed by the operating system. Whatever the umask is, its files give no
/// permission to users other than their owner and their group.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsFileSystem;

impl FileSystem for OsFileSystem {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(DIR_MODE).create(dir)
    }

    fn create_private_dir(&self, dir: &Path) -> io::Result<()> {
        let dir = std::path::absolute(dir)?;
        let Some(parent) = dir.parent() else { return Ok(()) };
        fs::create_dir_all(parent)?;
        let is_shared = fs::metadata(parent)?.mode() & SET_GROUP_ID != 0;
        let mode = if is_shared { DIR_MODE } else { PRIVATE_DIR_MODE };
        fs::DirBuilder::new().recursive(true).mode(mode).create(dir)
    }

    fn deny_others(&self, path: &Path) -> io::Result<()> {
        let mode = fs::metadata(path)?.mode();
        if mode & OTHERS == 0 {
            return Ok(());
        }
        fs::set_permissions(path, fs::Permissions::from_mode(mode & !OTHERS))
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options.read(true).write(true).create(true).truncate(true).mode(FILE_MODE);
        Ok(Box::new(OsFile::new(options.open(path)?)))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(Box::new(OsFile::new(fs::OpenOptions::new().read(true).write(true).open(path)?)))
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(Box::new(OsFile::new(fs::File::open(path)?)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    /// Unlinks the file immediately. If the file is large, a background thread frees its disk space
    /// gradually.
    fn remove(&self, path: &Path) -> io::Result<()> {
        let file = fs::OpenOptions::new().write(true).open(path);
        fs::remove_file(path)?;
        // Freeing the space in steps requires a writable file and a background thread. If we cannot
        // open the file or spawn the thread, the space is freed all at once.
        let Ok(file) = file else { return Ok(()) };
        let metadata = file.metadata()?;
        let size = metadata.len();
        // If the file still has a name, truncating it would destroy a hard-linked copy or the
        // target of a symbolic link.
        if size > RECLAIM_STEP_BYTES && metadata.nlink() == 0 {
            let _ = thread::Builder::new().spawn(move || reclaim_space(&file, size));
        }
        Ok(())
    }

    fn discard(&self, path: &Path) -> io::Result<()> {
        if fs::symlink_metadata(path)?.is_dir() {
            fs::remove_dir(path)
        } else {
            fs::remove_file(path)
        }
    }

    fn status(&self, path: &Path) -> io::Result<FileStatus> {
        let metadata = fs::metadata(path)?;
        Ok(FileStatus {
            device: metadata.dev(),
            inode: metadata.ino(),
            size: metadata.len(),
            modified: metadata.modified().ok(),
        })
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        fs::File::open(dir)?.sync_all()
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        Ok(names)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let mut options = fs::OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(FILE_MODE);
        let file = options.open(path)?;
        retry_on_intr(|| rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive))?;
        // Store the process ID, so that another process can name the lock holder in its error
        // message.
        file.set_len(0)?;
        file.write_all_at(format!("{}\n", std::process::id()).as_bytes(), 0)?;
        Ok(Box::new(OsLock(file)))
    }
}

#[derive(Debug)]
struct OsLock(fs::File);

impl Lock for OsLock {}

impl Drop for OsLock {
    fn drop(&mut self) {
        // Unlock explicitly, because closing the file does not always release the lock. If another
        // thread has forked, the child process keeps the file open until it calls `exec`. If
        // unlocking fails, the lock is released once both processes have closed the file.
        let _ = rustix::fs::flock(&self.0, FlockOperation::Unlock);
    }
}

#[derive(Debug)]
struct OsFile {
    file: Arc<fs::File>,
    /// Whether the file has changed since the last background sync started.
    is_dirty: AtomicBool,
    /// The background sync thread. It is started by the first call to `begin_sync`.
    syncer: Mutex<Option<Syncer>>,
}

impl OsFile {
    fn new(file: fs::File) -> OsFile {
        let is_dirty = AtomicBool::new(true);
        OsFile { file: Arc::new(file), is_dirty, syncer: Mutex::new(None) }
    }
}

impl File for OsFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn has_other_links(&self) -> bool {
        self.file.metadata().is_ok_and(|metadata| metadata.nlink() > 1)
    }

    fn is_deleted(&self) -> bool {
        self.file.metadata().is_ok_and(|metadata| metadata.nlink() == 0)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.is_dirty.store(true, Ordering::Relaxed);
        self.file.write_all_at(bytes, offset)
    }

    fn allocate(&self, size: u64) -> io::Result<()> {
        let current_size = self.size()?;
        if current_size >= size {
            return Ok(());
        }
        self.is_dirty.store(true, Ordering::Relaxed);
        // On macOS, each call would reserve the whole size again, after the file's last block.
        if cfg!(target_os = "macos") {
            return self.file.set_len(size);
        }
        let file = &self.file;
        let flags = FallocateFlags::empty();
        preallocate(file, size, || {
            rustix::fs::fallocate(file, flags, current_size, size - current_size)
        })
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        // A truncated file is rarely written again, so stop its sync thread.
        let syncer = lock(&self.syncer).take();
        syncer.and_then(|mut syncer| syncer.wait()).transpose()?;
        self.file.set_len(size)
    }

    fn begin_sync(&self) {
        let mut syncer = lock(&self.syncer);
        if syncer.is_none() {
            // If the thread cannot be spawned, `sync` does the work on the calling thread.
            *syncer = Syncer::new(self.file.clone()).ok();
        }
        if syncer.as_mut().is_some_and(Syncer::begin) {
            self.is_dirty.store(false, Ordering::Relaxed);
        }
    }

    fn poll_sync(&self, context: &mut Context<'_>) -> Poll<io::Result<Duration>> {
        let mut syncer = lock(&self.syncer);
        let background = syncer.as_mut().and_then(|syncer| syncer.poll(context));
        background.unwrap_or_else(|| Poll::Ready(sync(&self.file)))
    }

    fn sync(&self) -> io::Result<Duration> {
        let mut syncer = lock(&self.syncer);
        match syncer.as_mut().and_then(Syncer::wait) {
            Some(Ok(elapsed)) if !self.is_dirty.load(Ordering::Relaxed) => Ok(elapsed),
            Some(Err(error)) => Err(error),
            _ => sync(&self.file),
        }
    }
}

/// Frees the disk space of an unlinked file in small steps.
///
/// Only one file is processed at a time, because many files are deleted together after a snapshot.
fn reclaim_space(file: &fs::File, mut size: u64) {
    static RECLAIM_LOCK: Mutex<()> = Mutex::new(());
    let _guard = lock(&RECLAIM_LOCK);
    while size > RECLAIM_STEP_BYTES {
        size -= RECLAIM_STEP_BYTES;
        if file.set_len(size).is_err() {
            // The remaining space is freed when the file is closed.
            return;
        }
        thread::sleep(RECLAIM_INTERVAL);
    }
}

/// Extends `file` to `size` bytes by calling `allocate`, and retries if a signal interrupts the
/// call.
fn preallocate(
    file: &fs::File,
    size: u64,
    allocate: impl FnMut() -> Result<(), Errno>,
) -> io::Result<()> {
    match retry_on_intr(allocate) {
        Ok(()) => Ok(()),
        // Some file systems cannot preallocate space. Extending the file is sufficient in that
        // case.
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => file.set_len(size),
        Err(errno) => Err(errno.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};
    use std::task::{Context, Poll, Wake};

    use super::{
        Errno, File, FileSystem, OsFile, OsFileSystem, OsLock, RECLAIM_STEP_BYTES, fs, preallocate,
    };

    #[test]
    fn preallocate_retries_after_a_signal() {
        let file = tempfile::tempfile().unwrap();
        let mut results = [Err(Errno::INTR), Err(Errno::INTR), Ok(())].into_iter();
        preallocate(&file, 10, || results.next().unwrap()).unwrap();
        assert!(results.next().is_none(), "an interrupted call must be retried");
        preallocate(&file, 10, || Err(Errno::OPNOTSUPP)).unwrap();
        assert_eq!(file.metadata().unwrap().len(), 10);
        preallocate(&file, 20, || Err(Errno::NOSPC)).unwrap_err();
    }

    #[test]
    fn large_file_is_unlinked_immediately_and_freed_in_steps() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let file = fs::File::create(&path).unwrap();
        file.set_len(3 * RECLAIM_STEP_BYTES).unwrap();
        OsFileSystem.remove(&path).unwrap();
        assert!(!path.exists());
        let size = || file.metadata().unwrap().len();
        while size() > RECLAIM_STEP_BYTES {
            assert_eq!(size() % RECLAIM_STEP_BYTES, 0);
            std::thread::yield_now();
        }
    }

    #[test]
    fn removing_a_large_file_keeps_its_hard_linked_copy() {
        let dir = tempfile::tempdir().unwrap();
        let [linked, copy, plain] = ["linked", "copy", "plain"].map(|name| dir.path().join(name));
        let files = [&linked, &plain].map(|path| fs::File::create(path).unwrap());
        for file in &files {
            file.set_len(4 * RECLAIM_STEP_BYTES).unwrap();
        }
        fs::hard_link(&linked, &copy).unwrap();
        OsFileSystem.remove(&linked).unwrap();
        // Once the second file has shrunk, the first one has had time to shrink too.
        OsFileSystem.remove(&plain).unwrap();
        while files[1].metadata().unwrap().len() > RECLAIM_STEP_BYTES {
            std::thread::yield_now();
        }
        assert_eq!(fs::metadata(&copy).unwrap().len(), 4 * RECLAIM_STEP_BYTES);
    }

    #[test]
    fn lock_is_released_while_a_child_still_has_the_file_open() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let file = fs::File::create(&path).unwrap();
        rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive).unwrap();
        // Simulate the descriptor that a child process holds between `fork` and `exec`.
        let _inherited = file.try_clone().unwrap();
        let lock = OsLock(file);
        OsFileSystem.lock(&path).unwrap_err();
        drop(lock);
        OsFileSystem.lock(&path).unwrap();
    }

    #[test]
    fn background_sync_wakes_its_task_and_reports_its_error() {
        struct Signal(mpsc::Sender<()>);
        impl Wake for Signal {
            fn wake(self: Arc<Self>) {
                let _ = self.0.send(());
            }
        }
        let (signal, woken) = mpsc::channel();
        let waker = Arc::new(Signal(signal)).into();
        // Syncing `/dev/null` always fails.
        let file = OsFile::new(fs::File::open("/dev/null").unwrap());
        file.begin_sync();
        loop {
            match file.poll_sync(&mut Context::from_waker(&waker)) {
                Poll::Ready(result) => break assert!(result.is_err()),
                Poll::Pending => woken.recv().unwrap(),
            }
        }
    }

    #[test]
    fn sync_returns_the_error_of_a_background_sync() {
        // Syncing `/dev/null` always fails.
        let file = OsFile::new(fs::File::open("/dev/null").unwrap());
        file.begin_sync();
        let error = file.sync().unwrap_err();
        assert_eq!(error.kind(), file.sync().unwrap_err().kind());

        let dir = tempfile::tempdir().unwrap();
        let file = OsFileSystem.create(&dir.path().join("file")).unwrap();
        file.begin_sync();
        file.write_at(b"more data", 0).unwrap();
        file.begin_sync();
        file.sync().unwrap();
    }
}
