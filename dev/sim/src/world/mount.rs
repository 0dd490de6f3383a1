//! The mount point through which a server reaches its disk.
//!
//! A fault can hide the disk behind another volume or behind the bare mount point, or make some
//! operations fail. Files that are already open stay on the disk, as they do on a real system.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pinfold_storage::{File, FileStatus, FileSystem, Lock};

use crate::SimDisk;

/// The simulated layer through which a server accesses its disk.
#[derive(Debug)]
pub(crate) enum MountFault {
    /// The disk is detached, and this bare mount point is visible instead.
    Detached(SimDisk),
    /// This volume of another server is mounted over the disk.
    Swapped(SimDisk),
    /// Every operation on a path is denied.
    Denied,
    /// The disk has no room for snapshots or for the files of a repair, but only for the log.
    Full,
}

/// A handle to the state of a mount point. Clones refer to the same mount point.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mount(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    obstacle: Option<MountFault>,
    until_ms: u64,
    /// The files of the volume that hides the disk, when it appeared.
    files: BTreeMap<PathBuf, Vec<u8>>,
    /// `true` if the current process has been kept from its disk.
    has_obstructed: bool,
}

impl MountFault {
    fn volume(&self) -> Option<&SimDisk> {
        match self {
            MountFault::Detached(volume) | MountFault::Swapped(volume) => Some(volume),
            MountFault::Denied | MountFault::Full => None,
        }
    }
}

impl Mount {
    /// Puts `obstacle` in place until `until_ms`, unless there already is one.
    pub(crate) fn obstruct(&self, obstacle: MountFault, until_ms: u64) {
        let mut state = self.state();
        if state.obstacle.is_none() {
            state.files = obstacle.volume().map(SimDisk::files).unwrap_or_default();
            (state.obstacle, state.until_ms) = (Some(obstacle), until_ms);
        }
    }

    /// Makes the current obstacle end at the next [`Mount::step`].
    pub(crate) fn end_faults(&self) {
        self.state().until_ms = 0;
    }

    /// Removes the obstacle if it is due. Fails if the server has changed a volume that is not its
    /// disk.
    pub(crate) fn step(&self, now_ms: u64) -> Result<(), String> {
        let mut state = self.state();
        let is_due = now_ms >= state.until_ms;
        let Some(obstacle) = state.obstacle.take_if(|_| is_due) else { return Ok(()) };
        let (before, after) = (&state.files, obstacle.volume().map(SimDisk::files));
        let after = after.unwrap_or_default();
        match before.keys().chain(after.keys()).find(|path| before.get(*path) != after.get(*path)) {
            Some(path) => Err(format!("changed {path:?} on a volume that is not its own")),
            None => Ok(()),
        }
    }

    /// Prepares for a new process. The operator unmounts another server's volume first, because a
    /// process that starts on it is that server.
    pub(crate) fn restart(&self) -> Result<(), String> {
        self.state().has_obstructed = false;
        let is_swapped = matches!(self.state().obstacle, Some(MountFault::Swapped(_)));
        if is_swapped { self.step(u64::MAX) } else { Ok(()) }
    }

    /// Returns `true` if the current process has been kept from its disk, which allows it to exit.
    pub(crate) fn has_obstructed(&self) -> bool {
        self.state().has_obstructed
    }

    /// Returns the file system that a process sees if `disk` belongs here. With `is_hidden`, all
    /// volumes look the same, as they do to a server that does not compare them.
    pub(crate) fn view(&self, disk: SimDisk, is_hidden: bool) -> Arc<dyn FileSystem> {
        Arc::new(View { mount: self.clone(), disk, is_hidden })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
struct View {
    mount: Mount,
    disk: SimDisk,
    is_hidden: bool,
}

impl View {
    /// Returns the volume that paths lead to now.
    fn visible(&self) -> io::Result<SimDisk> {
        let state = &mut *self.mount.state();
        match &state.obstacle {
            None | Some(MountFault::Full) => Ok(self.disk.clone()),
            Some(obstacle) => {
                state.has_obstructed = true;
                obstacle.volume().cloned().ok_or_else(|| io::ErrorKind::PermissionDenied.into())
            }
        }
    }
}

impl FileSystem for View {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.visible()?.create_dir_all(dir)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let text = path.to_string_lossy();
        let needs_room = text.contains("/snapshots/") || text.contains("/damaged-");
        if needs_room && matches!(self.mount.state().obstacle, Some(MountFault::Full)) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.visible()?.create(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.visible()?.open(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.visible()?.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.visible()?.remove(path)
    }

    fn discard(&self, path: &Path) -> io::Result<()> {
        self.visible()?.discard(path)
    }

    fn status(&self, path: &Path) -> io::Result<FileStatus> {
        let status = self.visible()?.status(path)?;
        let is_other = self.mount.state().obstacle.as_ref().and_then(MountFault::volume).is_some();
        Ok(FileStatus { device: u64::from(is_other && !self.is_hidden), ..status })
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.visible()?.sync_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.visible()?.list(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.visible()?.lock(path)
    }
}
