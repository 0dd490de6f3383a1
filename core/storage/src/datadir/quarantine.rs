//! The directory that receives the files that a repair replaces.
//!
//! Each repair gets its own directory, `damaged-N`, with the layout of a data directory. Nothing in
//! it is ever deleted or read by the server.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{LOG_SUBDIR, SNAPSHOTS_SUBDIR, sync_parents};
use crate::error::{Context, Error, Result};
use crate::filesystem::FileSystem;

const PREFIX: &str = "damaged-";

/// The destination of the files of one repair. It is only created once it receives a file.
///
/// The `Display` form says where the files are.
#[derive(Debug)]
pub struct Quarantine {
    fs: Arc<dyn FileSystem>,
    data_dir: PathBuf,
    name: String,
    /// The directories that have received files. A log on another disk stays on that disk.
    used: BTreeSet<PathBuf>,
}

impl Quarantine {
    pub(crate) fn new(fs: Arc<dyn FileSystem>, data_dir: &Path, log_dir: Option<&Path>) -> Self {
        let log_dir = log_dir.unwrap_or(data_dir);
        let (log, snapshots) = (log_dir.join(LOG_SUBDIR), data_dir.join(SNAPSHOTS_SUBDIR));
        let dirs = [data_dir, log_dir, &log, &snapshots];
        let names = dirs.into_iter().flat_map(|dir| fs.list(dir).unwrap_or_default());
        let numbers = names.filter_map(|name| name.strip_prefix(PREFIX)?.parse::<u32>().ok());
        let name = format!("{PREFIX}{}", u64::from(numbers.max().unwrap_or(0)) + 1);
        Quarantine { fs, data_dir: data_dir.to_owned(), name, used: BTreeSet::new() }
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
        let inside = dir.join(&self.name);
        if let (Some(parent), Some(name)) = (dir.parent(), dir.file_name())
            && dir != self.data_dir
        {
            let root = parent.join(&self.name);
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
        let root = self.data_dir.join(&self.name);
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

impl fmt::Display for Quarantine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let places: Vec<_> = self.used.iter().map(|dir| dir.display().to_string()).collect();
        match places.is_empty() {
            true => f.write_str("there were no old files to keep"),
            false => write!(f, "the old files are in {}", places.join(" and ")),
        }
    }
}
