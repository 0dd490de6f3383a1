//! Creates the data directory that a restore or an import fills.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;

use pinfold_server::internal::{has_myid, read_myid};
use pinfold_server::log_store::{REGISTER, adopt};
use pinfold_state::StateMachine;
use pinfold_storage::{Claim, DataDir, OsFileSystem};

use super::output::{OfflineError, error_at, other_error};
use super::permissions::{create_ancestors, hand_over, names_server_user, restrict_data_dir};
use crate::output::Progress;

/// The name of the file that holds the server ID. ZooKeeper uses the same name.
const MYID: &str = "myid";
/// The name of the file that a server locks.
pub(super) const LOCK_FILE: &str = "pinfold.lock";
/// The name of the file that marks a complete data directory or a backup.
pub(super) const IDENTITY_FILE: &str = "pinfold.id";
const SUBDIRECTORIES: [&str; 2] = ["log", "snapshots"];

/// A locked directory that no server can start on until [`NewDataDir::fill`] has succeeded.
///
/// Dropping the value without calling `fill` puts the directory back as it was.
pub(super) struct NewDataDir {
    claim: Option<Claim>,
    /// The data directory, followed by the separate log directory if there is one.
    roots: Vec<PathBuf>,
    /// The files and directories that the claim created, children before their parents.
    created: Vec<PathBuf>,
    /// The directory whose owner receives the files if root runs the command.
    owner: Option<fs::Metadata>,
}

impl NewDataDir {
    /// Locks the directory at `path`, which must not hold any data. `log_dir` is its `dataLogDir`.
    ///
    /// The new files are as private as `sources`, of which the first is the one passed to `fill`.
    pub(super) fn claim(
        path: &Path,
        log_dir: Option<&Path>,
        sources: &[&Path],
    ) -> Result<NewDataDir, OfflineError> {
        reject_inside_data(path)?;
        let roots = [path].into_iter().chain(log_dir);
        let roots = roots.map(|root| absolute(root).map_err(|error| error_at(root, error)));
        let roots = roots.collect::<Result<Vec<_>, _>>()?;

        // Both depend on which paths exist, so they are determined before anything is created.
        let created = paths_to_create(&roots);
        let owner = find_owner(&roots[0], sources[0]);

        roots.iter().try_for_each(|root| create_ancestors(root))?;
        restrict_data_dir(sources, path, owner.as_ref());
        let claim = DataDir::claim_to_restore(Arc::new(OsFileSystem), path, log_dir)?;
        Ok(NewDataDir { claim: Some(claim), roots, created, owner })
    }

    /// Writes `state` and completes the directory. Returns its server ID.
    ///
    /// The server ID is read from the `myid` file in the directory. If that file is missing, the
    /// `myid` file in `source` is copied. If both are missing, the ID is 1.
    pub(super) fn fill(mut self, source: &Path, state: &StateMachine) -> Result<u64, OfflineError> {
        let path = self.roots[0].clone();
        let id = read_id(&path)?.map_or_else(|| read_id(source), |id| Ok(Some(id)))?.unwrap_or(1);

        // From here on, a failure leaves the directory marked as unfinished.
        let claim = self.claim.take().expect("only `fill` and `drop` take the claim");
        copy_id(source, &path)?;
        tracing::info!("writing the data directory {}", path.display());
        let _progress = Progress::timing("writing the snapshot");
        adopt(claim, id, state).map_err(|error| other_error(error.to_string()))?;
        let paths = self.paths().map_err(|error| error_at(&path, error))?;
        hand_over(&path, &paths, self.owner.as_ref())?;
        Ok(id)
    }

    /// Returns the paths of Pinfold's files and directories.
    fn paths(&self) -> io::Result<Vec<PathBuf>> {
        let mut paths = self.created.clone();
        for root in &self.roots {
            paths.push(root.canonicalize()?);
            paths.extend([MYID, LOCK_FILE, IDENTITY_FILE, REGISTER].map(|name| root.join(name)));
            for dir in SUBDIRECTORIES.map(|name| root.join(name)) {
                if dir.symlink_metadata().is_ok_and(|metadata| metadata.is_dir()) {
                    for entry in fs::read_dir(&dir)? {
                        paths.push(entry?.path());
                    }
                    paths.push(dir);
                }
            }
        }
        Ok(paths)
    }
}

impl Drop for NewDataDir {
    fn drop(&mut self) {
        if self.claim.is_some() {
            for path in &self.created {
                // A leftover does no harm, and the caller is already reporting an error.
                let _ = fs::remove_file(path).or_else(|_| fs::remove_dir(path));
            }
        }
    }
}

/// Returns the files and directories that claiming `roots` will create. Children precede their
/// parents, so that they can be removed in this order.
fn paths_to_create(roots: &[PathBuf]) -> Vec<PathBuf> {
    let log_lock = roots.get(1).map(|root| root.join("log").join(LOCK_FILE));
    let files = [roots[0].join(LOCK_FILE), roots[0].join("pinfold.restoring")];
    let files: Vec<PathBuf> = log_lock.into_iter().chain(files).collect();
    let missing = files.iter().flat_map(|file| file.ancestors()).filter(|path| !path.exists());
    let mut created: Vec<PathBuf> = missing.map(Path::to_owned).collect();
    created.sort_by(|a, b| b.cmp(a));
    created.dedup();
    created
}

/// Returns the metadata of the directory that shows which user runs the server: `target`, its
/// nearest existing parent, or a source that is a data directory.
fn find_owner(target: &Path, source: &Path) -> Option<fs::Metadata> {
    if let Some(own) = fs::metadata(target).ok().filter(names_server_user) {
        return Some(own);
    }
    let parent = target.ancestors().skip(1).find(|dir| dir.exists());
    let source = source.join(REGISTER).exists().then_some(source);
    let others = parent.into_iter().chain(source).filter_map(|dir| fs::metadata(dir).ok());
    others.into_iter().find(|metadata| metadata.uid() != 0)
}

/// Returns an error if `path` is, or lies in, the log or snapshot directory of a server or backup.
pub(super) fn reject_inside_data(path: &Path) -> Result<(), OfflineError> {
    let resolved = resolve(path);
    let is_data = |dir: &&Path| {
        SUBDIRECTORIES.iter().any(|name| dir.ends_with(name))
            && dir.with_file_name(IDENTITY_FILE).exists()
    };
    match resolved.ancestors().find(is_data) {
        None => Ok(()),
        Some(dir) => {
            let dir = dir.display();
            Err(error_at(
                path,
                format!("{dir} is reserved for Pinfold's files; choose another path"),
            ))
        }
    }
}

/// Returns the real path of the nearest existing ancestor of `path`, which may be `path` itself.
pub(super) fn resolve(path: &Path) -> PathBuf {
    let path = absolute(path).unwrap_or_else(|_| path.to_owned());
    path.ancestors().find_map(|dir| dir.canonicalize().ok()).unwrap_or_default()
}

/// Reads the server ID in `dir`. Returns `None` if `myid` is missing or unset.
pub(super) fn read_id(dir: &Path) -> Result<Option<u64>, OfflineError> {
    if !has_myid(dir) {
        return Ok(None);
    }
    let path = dir.join(MYID);
    let line = read_myid(dir).map_err(|error| error_at(&path, error))?;
    let invalid = |_| error_at(&path, format_args!("{line:?} is not a valid server ID"));
    line.parse().map(Some).map_err(invalid)
}

/// Copies the `myid` file atomically, unless `target` has an ID or `source` has none.
pub(super) fn copy_id(source: &Path, target: &Path) -> Result<(), OfflineError> {
    if has_myid(target) || !has_myid(source) {
        return Ok(());
    }
    let from = source.join(MYID);
    let to = target.join(MYID);
    let bytes = fs::read(&from).map_err(|error| error_at(&from, error))?;
    let temporary = target.join(".myid.tmp");
    let copied = fs::File::create(&temporary).and_then(|mut file| {
        file.write_all(&bytes)?;
        file.sync_all()?;
        fs::rename(&temporary, &to)
    });
    copied.map_err(|error| error_at(&to, error))
}
