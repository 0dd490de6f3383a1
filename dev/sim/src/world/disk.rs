//! An in-memory disk that tears writes, loses data and fails. A seed determines all of these
//! faults.
//!
//! The disk provides only the guarantees that POSIX requires. After a power loss, any subset of the
//! unsynced sectors can survive.
//!
//! Creating, renaming or removing a file is not durable until the directory is synced. File systems
//! journal these operations in order, so a power loss only loses the most recent ones. Directories
//! themselves are always durable.

mod drift;
mod file;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) use drift::Drift;
use file::SimFile;
use pinfold_storage::{File, FileStatus, FileSystem, Lock};

use crate::Random;

const SECTOR: usize = 512;

/// The kind of a crash, which determines what happens to unsynced data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashKind {
    /// Only the process is killed, and the operating system keeps all written data.
    Process,
    /// The machine loses power, and all unsynced data is lost.
    PowerLossAll,
    /// The machine loses power, and a random subset of the unsynced sectors survives.
    PowerLossSome,
}

/// A planted disk bug, used to verify that the checks detect the resulting data loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Defect {
    /// Syncing a file does not make any of its data durable.
    LosesSyncs,
    /// Syncing a directory has no effect, so files can vanish or revert to their old names.
    LosesNames,
    /// A file sync leaves out the most recent write. A power loss can then tear that write.
    TearsTails,
    /// Each restart flips one bit in a random file.
    FlipsBits,
    /// All volumes have the same device number, so a server cannot tell that its own is gone.
    HidesMounts,
}

/// A way in which a file is damaged at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Harm {
    Flip,
    /// Zeroes a block of 4 KiB, or the rest of a shorter file.
    Zero,
    Truncate,
    Delete,
}

/// A handle to a simulated disk. Clones refer to the same disk.
#[derive(Clone)]
pub struct SimDisk(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    random: Random,
    inodes: Vec<Inode>,
    names: BTreeMap<PathBuf, usize>,
    durable_names: BTreeMap<PathBuf, usize>,
    pending_names: Vec<NameChange>,
    dirs: BTreeSet<PathBuf>,
    locks: BTreeSet<PathBuf>,
    /// The number of restarts so far. Handles that were opened before the last restart are invalid.
    mount: u64,
    down: bool,
    crash_after: Option<u64>,
    fail_sync_after: Option<u64>,
    is_full: bool,
    /// Whether an operation has failed with a sync error or a full disk since the last restart.
    has_failed: bool,
    /// The time that each sync takes without a fault, in milliseconds.
    healthy_sync_ms: u64,
    /// The time to which a fault extends each sync, in milliseconds.
    sync_ms: u64,
    /// The time from this step until the disk starts any further sync, in milliseconds.
    pause_ms: u64,
    /// The time for which syncs have blocked the pipeline in this step, in milliseconds. After each
    /// step, the simulation stalls the pipeline for this long and resets the value.
    sync_delay_ms: u64,
    /// Whether the server's pipeline is running, as opposed to one of its background jobs.
    is_pipeline_running: bool,
    defect: Option<Defect>,
}

#[derive(Clone, Default)]
struct Inode {
    current: Vec<u8>,
    durable: Vec<u8>,
    pending: Vec<Change>,
}

#[derive(Clone)]
enum Change {
    Write(usize, Vec<u8>),
    Size(usize),
}

enum NameChange {
    Set(PathBuf, usize),
    Rename(PathBuf, PathBuf),
    Remove(PathBuf),
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimDisk")
    }
}

impl SimDisk {
    /// Creates an empty disk whose random behavior is determined by `seed`.
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(Inner { random: Random::new(seed), ..Inner::default() })))
    }

    /// Returns a new disk that durably holds the current contents of this one.
    pub(crate) fn copy(&self) -> Self {
        let mut inner = self.inner();
        let synced = |Inode { current, .. }: &Inode| Inode {
            current: current.clone(),
            durable: current.clone(),
            pending: Vec::new(),
        };
        Self(Arc::new(Mutex::new(Inner {
            random: Random::new(inner.random.next_u64()),
            inodes: inner.inodes.iter().map(synced).collect(),
            names: inner.names.clone(),
            durable_names: inner.names.clone(),
            dirs: inner.dirs.clone(),
            ..Inner::default()
        })))
    }

    /// Returns the contents of the file at `path`, even if the machine is down.
    pub(crate) fn contents(&self, path: &Path) -> Option<Vec<u8>> {
        let inner = self.inner();
        Some(inner.inodes[inner.lookup(path).ok()?].current.clone())
    }

    /// Returns the contents of all files.
    pub(crate) fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let Inner { names, inodes, .. } = &*self.inner();
        names.iter().map(|(path, inode)| (path.clone(), inodes[*inode].current.clone())).collect()
    }

    /// Damages the file at `path`, both in the cache and on the medium.
    pub(crate) fn damage(&self, path: &Path, harm: Harm, offset: usize) {
        let inner = &mut *self.inner();
        let Ok(inode) = inner.lookup(path) else { return };
        let Inode { current, durable, .. } = &mut inner.inodes[inode];
        for (bytes, names) in [(current, &mut inner.names), (durable, &mut inner.durable_names)] {
            let rest = bytes.iter_mut().skip(offset);
            match harm {
                Harm::Flip => rest.take(1).for_each(|byte| *byte ^= 1 << (offset % 8)),
                Harm::Zero => rest.take(4096).for_each(|byte| *byte = 0),
                Harm::Truncate => bytes.truncate(offset),
                Harm::Delete => _ = names.remove(path),
            }
        }
    }

    /// Schedules a crash. The machine crashes during a future mutating operation, and `count` is
    /// the number of such operations until the crash.
    ///
    /// If the interrupted operation is a write, it is applied partially. All later operations fail
    /// until the disk is restarted.
    pub fn crash_after(&self, count: u64) {
        self.inner().crash_after = Some(count);
    }

    /// Schedules a sync failure. `count` is the number of syncs until the failure. All later syncs
    /// also fail until the disk is restarted.
    pub fn fail_sync_after(&self, count: u64) {
        self.inner().fail_sync_after = Some(count);
    }

    /// Sets or clears the planted defect.
    pub(crate) fn set_defect(&self, defect: Option<Defect>) {
        self.inner().defect = defect;
    }

    /// Sets whether the disk is full. Creating or growing a file fails on a full disk.
    pub fn set_full(&self, is_full: bool) {
        self.inner().is_full = is_full;
    }

    /// Sets the time that each sync takes, in milliseconds.
    pub fn set_sync_ms(&self, sync_ms: u64) {
        self.inner().sync_ms = sync_ms;
    }

    /// Sets the time that each sync takes without a fault, in milliseconds.
    pub(crate) fn set_healthy_sync_ms(&self, sync_ms: u64) {
        self.inner().healthy_sync_ms = sync_ms;
    }

    /// Makes new syncs wait until `pause_ms` after this step.
    pub(crate) fn set_pause_ms(&self, pause_ms: u64) {
        self.inner().pause_ms = pause_ms;
    }

    /// Returns the duration of a sync that starts now, in milliseconds.
    pub(crate) fn next_sync_ms(&self) -> u64 {
        self.inner().next_sync_ms()
    }

    /// Sets whether the following syncs block the pipeline.
    pub(crate) fn set_pipeline_running(&self, is_running: bool) {
        self.inner().is_pipeline_running = is_running;
    }

    /// Returns the time for which syncs have blocked the pipeline in this step, in milliseconds.
    pub(crate) fn sync_delay_ms(&self) -> u64 {
        self.inner().sync_delay_ms
    }

    /// Returns and resets the time for which syncs have blocked the pipeline, in milliseconds.
    pub fn take_sync_delay_ms(&self) -> u64 {
        std::mem::take(&mut self.inner().sync_delay_ms)
    }

    /// Cancels any pending crash or sync failure, and restores the disk's free space and speed.
    pub fn end_faults(&self) {
        let mut inner = self.inner();
        (inner.crash_after, inner.fail_sync_after) = (None, None);
        (inner.is_full, inner.sync_ms) = (false, 0);
    }

    /// Returns `true` if the disk has crashed or failed an operation since the last restart.
    pub fn has_failed(&self) -> bool {
        let inner = self.inner();
        inner.down || inner.has_failed
    }

    /// Returns `true` if the machine has crashed and has not been restarted.
    pub fn is_down(&self) -> bool {
        self.inner().down
    }

    /// Simulates a crash of the given kind and brings the disk back up with the data that survived.
    pub fn restart(&self, kind: CrashKind) {
        let mut inner = self.inner();
        if kind != CrashKind::Process {
            inner.lose_power(kind == CrashKind::PowerLossSome);
        }
        if inner.defect == Some(Defect::FlipsBits) {
            inner.flip_bit();
        }
        inner.mount += 1;
        inner.down = false;
        inner.crash_after = None;
        inner.fail_sync_after = None;
        inner.has_failed = false;
        inner.locks.clear();
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the disk and counts a mutating operation, which fails if the machine is down.
    fn lock_for_change(&self) -> io::Result<MutexGuard<'_, Inner>> {
        let mut inner = self.inner();
        let mount = inner.mount;
        inner.begin_change(mount)?;
        Ok(inner)
    }

    fn file(&self, inode: usize, mount: u64) -> Box<dyn File> {
        Box::new(SimFile { disk: self.clone(), inode, mount, background: Mutex::default() })
    }
}

impl Inode {
    fn apply(target: &mut Vec<u8>, change: &Change) {
        match change {
            Change::Size(size) => target.resize(*size, 0),
            Change::Write(offset, bytes) => {
                let end = offset + bytes.len();
                if target.len() < end {
                    target.resize(end, 0);
                }
                target[*offset..end].copy_from_slice(bytes);
            }
        }
    }

    fn change(&mut self, change: Change) {
        Self::apply(&mut self.current, &change);
        self.pending.push(change);
    }

    fn sync(&mut self, defect: Option<Defect>) {
        let skipped = match defect {
            Some(Defect::LosesSyncs) => self.pending.len(),
            Some(Defect::TearsTails) => 1,
            _ => 0,
        };
        for change in self.pending.drain(..self.pending.len().saturating_sub(skipped)) {
            Self::apply(&mut self.durable, &change);
        }
    }

    /// Makes a random subset of the unsynced changes durable, deciding separately for each sector.
    fn tear(&mut self, random: &mut Random) {
        for change in std::mem::take(&mut self.pending) {
            let Change::Write(offset, bytes) = change else {
                if random.one_in(2) {
                    Self::apply(&mut self.durable, &change);
                }
                continue;
            };
            let mut at = 0;
            while at < bytes.len() {
                let until = bytes.len().min(at + SECTOR - (offset + at) % SECTOR);
                if random.one_in(2) {
                    let part = Change::Write(offset + at, bytes[at..until].to_vec());
                    Self::apply(&mut self.durable, &part);
                }
                at = until;
            }
        }
    }
}

impl Inner {
    /// Counts a mutating operation. Fails if the machine is down or crashes during this operation.
    fn begin_change(&mut self, mount: u64) -> io::Result<()> {
        self.check_mounted(mount)?;
        if let Some(remaining) = &mut self.crash_after {
            *remaining = remaining.saturating_sub(1);
            if *remaining == 0 {
                self.down = true;
                return Err(down());
            }
        }
        Ok(())
    }

    fn check_mounted(&self, mount: u64) -> io::Result<()> {
        if self.down || mount != self.mount { Err(down()) } else { Ok(()) }
    }

    fn lookup(&self, path: &Path) -> io::Result<usize> {
        self.names.get(path).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Creates an empty file and returns its inode number.
    fn create(&mut self, path: &Path) -> usize {
        let inode = self.inodes.len();
        self.inodes.push(Inode::default());
        self.change_name(NameChange::Set(path.to_owned(), inode));
        inode
    }

    fn change_name(&mut self, change: NameChange) {
        apply_name(&mut self.names, &change);
        self.pending_names.push(change);
    }

    fn next_sync_ms(&self) -> u64 {
        self.pause_ms.saturating_sub(self.sync_delay_ms) + self.sync_ms.max(self.healthy_sync_ms)
    }

    /// Records that the caller has waited for the disk.
    fn block_for(&mut self, duration_ms: u64) {
        if self.is_pipeline_running {
            self.sync_delay_ms += duration_ms;
        }
    }

    fn sync_fails(&mut self) -> bool {
        let Some(remaining) = &mut self.fail_sync_after else { return false };
        *remaining = remaining.saturating_sub(1);
        self.has_failed |= *remaining == 0;
        *remaining == 0
    }

    fn check_space(&mut self) -> io::Result<()> {
        if self.is_full {
            self.has_failed = true;
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn flip_bit(&mut self) {
        let inodes: Vec<usize> = self.names.values().copied().collect();
        if inodes.is_empty() {
            return;
        }
        let inode = &mut self.inodes[*self.random.pick(&inodes)];
        if !inode.current.is_empty() {
            let at = self.random.below(inode.current.len() as u64) as usize;
            let byte = inode.current[at] ^ (1 << self.random.below(8));
            inode.change(Change::Write(at, vec![byte]));
            inode.sync(None);
        }
    }

    fn lose_power(&mut self, keeps_some: bool) {
        let kept = match self.pending_names.len() as u64 {
            waiting if keeps_some => self.random.below(waiting + 1) as usize,
            _ => 0,
        };
        for change in std::mem::take(&mut self.pending_names).into_iter().take(kept) {
            apply_name(&mut self.durable_names, &change);
        }
        self.names = self.durable_names.clone();
        for inode in &mut self.inodes {
            if keeps_some {
                inode.tear(&mut self.random);
            }
            inode.pending.clear();
            inode.current = inode.durable.clone();
        }
    }
}

fn apply_name(names: &mut BTreeMap<PathBuf, usize>, change: &NameChange) {
    match change {
        NameChange::Set(path, inode) => {
            names.insert(path.clone(), *inode);
        }
        NameChange::Rename(from, to) => {
            if let Some(inode) = names.remove(from) {
                names.insert(to.clone(), inode);
            }
        }
        NameChange::Remove(path) => {
            names.remove(path);
        }
    }
}

fn down() -> io::Error {
    io::Error::other("the simulated machine is down")
}

impl FileSystem for SimDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut inner = self.inner();
        inner.check_mounted(inner.mount)?;
        inner.dirs.extend(dir.ancestors().map(Path::to_owned));
        Ok(())
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let mut inner = self.lock_for_change()?;
        inner.check_space()?;
        let inode = inner.create(path);
        Ok(self.file(inode, inner.mount))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let inner = self.inner();
        inner.check_mounted(inner.mount)?;
        let inode = inner.lookup(path)?;
        Ok(self.file(inode, inner.mount))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut inner = self.lock_for_change()?;
        inner.lookup(from)?;
        inner.change_name(NameChange::Rename(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut inner = self.lock_for_change()?;
        inner.lookup(path)?;
        inner.change_name(NameChange::Remove(path.to_owned()));
        Ok(())
    }

    fn discard(&self, path: &Path) -> io::Result<()> {
        if !self.inner().dirs.contains(path) {
            return self.remove(path);
        }
        if !self.list(path)?.is_empty() {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        self.inner().dirs.remove(path);
        Ok(())
    }

    fn status(&self, path: &Path) -> io::Result<FileStatus> {
        let inner = self.inner();
        inner.check_mounted(inner.mount)?;
        let status = FileStatus { device: 0, inode: 0, size: 0, modified: None };
        if inner.dirs.contains(path) {
            return Ok(status);
        }
        let inode = inner.lookup(path)?;
        let size = inner.inodes[inode].current.len() as u64;
        Ok(FileStatus { inode: inode as u64 + 1, size, ..status })
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        let mut inner = self.lock_for_change()?;
        let sync_ms = inner.next_sync_ms();
        inner.block_for(sync_ms);
        if inner.sync_fails() {
            return Err(io::Error::other("simulated failure of a directory sync"));
        }
        if inner.defect == Some(Defect::LosesNames) {
            return Ok(());
        }
        // All directories share one journal, so syncing any of them persists all earlier changes.
        for change in std::mem::take(&mut inner.pending_names) {
            apply_name(&mut inner.durable_names, &change);
        }
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let inner = self.inner();
        inner.check_mounted(inner.mount)?;
        let files = inner.names.keys();
        let here = files.chain(&inner.dirs).filter(|path| path.parent() == Some(dir));
        let names = here.filter_map(|path| path.file_name());
        Ok(names.map(|name| name.to_string_lossy().into_owned()).collect())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let mut inner = self.lock_for_change()?;
        if !inner.names.contains_key(path) {
            inner.create(path);
        }
        if !inner.locks.insert(path.to_owned()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(Box::new(SimLock { disk: self.clone(), path: path.to_owned(), mount: inner.mount }))
    }
}

#[derive(Debug)]
struct SimLock {
    disk: SimDisk,
    path: PathBuf,
    mount: u64,
}

impl Lock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut inner = self.disk.inner();
        if inner.mount == self.mount {
            inner.locks.remove(&self.path);
        }
    }
}
