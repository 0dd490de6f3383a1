//! The directory that receives the files that a repair replaces.
//!
//! Each repair gets its own directory, `damaged-N`, with the layout of a data directory. The server
//! never reads these files, and they hold no last copy of a write. It deletes the oldest ones when
//! there are too many, or when it needs their disk space.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{LOG_SUBDIR, MYID_FILE, SNAPSHOTS_SUBDIR, is_data_file, sync_parents};
use crate::error::{Context, Error, Result};
use crate::filesystem::FileSystem;

const PREFIX: &str = "damaged-";
/// The number of repairs whose files are kept.
const KEPT_REPAIRS: u64 = 5;

/// The destination of the files of one repair. It is only created once it receives a file.
///
/// The `Display` form says where the files are.
#[derive(Debug)]
pub struct Quarantine {
    fs: Arc<dyn FileSystem>,
    data_dir: PathBuf,
    log_dir: Option<PathBuf>,
    number: u64,
    /// The directories that have received files. A log on another disk stays on that disk.
    used: BTreeSet<PathBuf>,
}

impl Quarantine {
    pub(crate) fn new(fs: Arc<dyn FileSystem>, data_dir: &Path, log_dir: Option<&Path>) -> Self {
        let earlier = [data_dir].into_iter().chain(log_dir).flat_map(|root| list(&*fs, root));
        let number = earlier.map(|(number, _)| number).max().unwrap_or(0) + 1;
        Quarantine {
            fs,
            data_dir: data_dir.to_owned(),
            log_dir: log_dir.map(Path::to_owned),
            number,
            used: BTreeSet::new(),
        }
    }

    fn name(&self) -> String {
        format!("{PREFIX}{}", self.number)
    }

    /// Deletes the directories of all but the last few repairs. Files that an operator has added
    /// to a directory stay, and so does that directory.
    pub fn delete_surplus(&self) {
        if self.used.is_empty() {
            return;
        }
        let fs = &*self.fs;
        let all = [&self.data_dir].into_iter().chain(&self.log_dir).flat_map(|root| list(fs, root));
        for (_, dir) in all.filter(|(number, _)| number + KEPT_REPAIRS <= self.number) {
            if delete_files(fs, &dir) {
                tracing::info!("deleted the files of an earlier repair in {}", dir.display());
            }
            for dir in layout(&dir).iter().rev() {
                let _ = fs.discard(dir);
            }
        }
    }

    /// Durably moves the files in `dir` whose names match. `dir` is the data directory, or the
    /// directory of the log or the snapshots. It does not have to exist.
    pub(crate) fn take(&mut self, dir: &Path, matches: impl Fn(&str) -> bool) -> Result<()> {
        let mut names = match self.fs.list(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            listed => listed.context("list", dir)?,
        };
        names.retain(|name| matches(name));
        if names.is_empty() {
            return Ok(());
        }
        let inside = dir.join(self.name());
        if let (Some(parent), Some(name)) = (dir.parent(), dir.file_name())
            && dir != self.data_dir
        {
            let root = parent.join(self.name());
            match self.move_files(dir, &names, &root.join(name)) {
                // `dir` is a mount point, or a link to another disk.
                Err(Error::Io { source, .. }) if source.kind() == io::ErrorKind::CrossesDevices => {
                }
                moved => return moved.map(|()| _ = self.used.insert(root)),
            }
        }
        self.move_files(dir, &names, &inside)?;
        self.used.insert(inside);
        Ok(())
    }

    /// Copies the file `name` of the data directory, if it can be read, so that the caller can
    /// replace the original atomically.
    pub(crate) fn copy(&mut self, name: &str) -> Result<()> {
        let read = self.fs.open_to_read(&self.data_dir.join(name)).and_then(|file| {
            let mut bytes = vec![0; file.size()?.min(1 << 20) as usize];
            file.read_at(&mut bytes, 0).map(|()| bytes)
        });
        let Ok(bytes) = read else { return Ok(()) };
        let root = self.data_dir.join(self.name());
        self.fs.create_dir_all(&root).context("create", &root)?;
        let path = root.join(name);
        let file = self.fs.create(&path).context("create", &path)?;
        file.write_at(&bytes, 0).context("write", &path)?;
        file.sync().context("sync", &path)?;
        sync_parents(&*self.fs, &path);
        self.used.insert(root);
        Ok(())
    }

    fn move_files(&self, dir: &Path, names: &[String], target: &Path) -> Result<()> {
        self.fs.create_dir_all(target).context("create", target)?;
        sync_parents(&*self.fs, target);
        for name in names {
            let path = dir.join(name);
            self.fs.rename(&path, &target.join(name)).context("move", &path)?;
        }
        self.fs.sync_dir(target).context("sync", target)?;
        self.fs.sync_dir(dir).context("sync", dir)
    }
}

/// Deletes the files of the oldest repair under `root` that has any on `device`. Returns `false` if
/// there is none.
///
/// The directories stay, because another thread may be moving files into them.
pub(super) fn delete_oldest_files(fs: &dyn FileSystem, root: &Path, device: u64) -> bool {
    let mut dirs = list(fs, root).into_iter().map(|(_, dir)| dir);
    let is_on_device = |dir: &Path| fs.status(dir).is_ok_and(|status| status.device == device);
    let emptied = dirs.find(|dir| is_on_device(dir) && delete_files(fs, dir));
    if let Some(dir) = &emptied {
        tracing::warn!("the disk is full; deleted the files of a repair in {}", dir.display());
    }
    emptied.is_some()
}

/// Returns `dir` and the subdirectories in which it may hold a log and snapshots.
fn layout(dir: &Path) -> [PathBuf; 3] {
    [dir.to_owned(), dir.join(LOG_SUBDIR), dir.join(SNAPSHOTS_SUBDIR)]
}

/// Returns the number and the directory of each repair under `root`, oldest first.
fn list(fs: &dyn FileSystem, root: &Path) -> BTreeSet<(u64, PathBuf)> {
    let mut found = BTreeSet::new();
    for dir in layout(root) {
        for name in fs.list(&dir).unwrap_or_default() {
            let number = name.strip_prefix(PREFIX).and_then(|digits| digits.parse::<u32>().ok());
            found.extend(number.map(|number| (u64::from(number), dir.join(&name))));
        }
    }
    found
}

/// Deletes the files that a repair has put into `dir`. Returns `true` if it has deleted any.
fn delete_files(fs: &dyn FileSystem, dir: &Path) -> bool {
    let mut has_deleted = false;
    for dir in layout(dir) {
        let names = fs.list(&dir).unwrap_or_default().into_iter();
        for name in names.filter(|name| is_data_file(name) || name == MYID_FILE) {
            has_deleted |= fs.discard(&dir.join(name)).is_ok();
        }
    }
    has_deleted
}

impl fmt::Display for Quarantine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let places: Vec<_> = self.used.iter().map(|dir| dir.display().to_string()).collect();
        if places.is_empty() {
            f.write_str("there were no old files to keep")
        } else {
            write!(f, "the old files are in {}", places.join(" and "))
        }
    }
}
