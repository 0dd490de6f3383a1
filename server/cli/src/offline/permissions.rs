//! Keeps a copy of a server's data as private as the original, and usable by its intended users.

use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};

use rustix::fs::Mode;
use rustix::process::{getegid, geteuid, umask};

use super::output::{OfflineError, error_at, warn};
use super::target::{IDENTITY_FILE, resolve};

/// The mode bit with which a directory passes its group on to new files.
const SET_GROUP_ID: u32 = 0o2000;
const READ: u32 = 0o4;
const SEARCH: u32 = 0o1;

/// Extends the umask for a backup of `source` in `folder`. An existing backup keeps the access that
/// the operator has given its group.
pub(super) fn restrict_backup(source: &Path, folder: &Path) {
    if folder.join(IDENTITY_FILE).exists() {
        let group = inherited_group(folder).unwrap_or(getegid().as_raw());
        extend_umask(can_read_contents(folder, Some(group)));
        return;
    }
    let is_shared = may_share_copy(&[source], folder, getegid().as_raw());
    if is_shared {
        warn_if_group_gains_access(source, folder);
    } else {
        warn_if_group_is_excluded(folder);
    }
    extend_umask(is_shared);
}

/// Extends the umask for a server's directory `target`, which is filled from `sources`. If root
/// runs the command, it then gives the files to `owner`.
pub(super) fn restrict_data_dir(sources: &[&Path], target: &Path, owner: Option<&Metadata>) {
    let owner = owner.filter(|_| geteuid().is_root());
    // The operator has opened the directory to one group, which may take its backups.
    let is_for_group = target.metadata().is_ok_and(|metadata| metadata.mode() & 0o057 == 0o050);
    let is_shared = is_for_group
        || owner.is_some_and(is_shared_with_group)
        || may_share_copy(sources, target, owner.map_or(getegid().as_raw(), Metadata::gid));
    if !is_shared {
        warn_if_group_is_excluded(target);
    }
    extend_umask(is_shared);
}

/// Closes all new files to other users, and also to their group unless `is_shared` is `true`.
fn extend_umask(is_shared: bool) {
    let previous = umask(Mode::RWXG | Mode::RWXO);
    if is_shared {
        umask(previous | Mode::RWXO);
    } else {
        umask(previous | Mode::RWXG | Mode::RWXO);
    }
}

/// Returns `true` if the group of a copy in `target` may read it, because it can read `sources`.
/// The copy belongs to `group`, unless `target` passes on its own.
fn may_share_copy(sources: &[&Path], target: &Path, group: u32) -> bool {
    if inherited_group(target).is_some() {
        // That group takes the place of the source's. Ancestors do not count for it, because
        // systemd keeps the data of a dynamic user below a directory that only root can enter.
        return sources.iter().all(|source| can_read_contents(source, None));
    }
    sources.iter().all(|source| {
        // A private ancestor protects the source too.
        can_read_contents(source, Some(group))
            && resolve(source).ancestors().skip(1).all(|dir| grants(dir, SEARCH, Some(group)))
    })
}

/// Returns the group that a set-group-ID directory gives to new files in `target`.
fn inherited_group(target: &Path) -> Option<u32> {
    let directory = resolve(target).metadata().ok()?;
    (directory.mode() & SET_GROUP_ID != 0).then_some(directory.gid())
}

fn warn_if_group_gains_access(source: &Path, folder: &Path) {
    let Some(group) = inherited_group(folder) else { return };
    if !resolve(source).ancestors().all(|path| grants(path, SEARCH, Some(group))) {
        warn(format_args!(
            "the group of {} may read the backup, although it cannot read the source; to prevent \
             that, run `chmod -R g-rwx` on that directory",
            folder.display()
        ));
    }
}

fn warn_if_group_is_excluded(target: &Path) {
    if inherited_group(target).is_some() {
        warn(format_args!(
            "the group of {} cannot read the new files, because only its owner can read the \
             source; to share them, run `chmod -R g+rX` on that directory",
            target.display()
        ));
    }
}

/// Returns `true` if the members of `group` can read the file or the data directory `source`.
fn can_read_contents(source: &Path, group: Option<u32>) -> bool {
    if !source.is_dir() {
        return grants(source, READ, group);
    }
    grants(source, SEARCH, group)
        && grants(&source.join(IDENTITY_FILE), READ, group)
        && grants(&source.join("log"), READ | SEARCH, group)
        && grants(&source.join("snapshots"), READ | SEARCH, group)
}

/// Returns `true` unless `path` denies the permissions `needed` to the members of `group`, which
/// defaults to the group of `path`.
fn grants(path: &Path, needed: u32, group: Option<u32>) -> bool {
    let Ok(metadata) = path.metadata() else { return true };
    let is_own_group = group.is_none_or(|group| group == metadata.gid());
    let bits = if is_own_group { metadata.mode() >> 3 } else { metadata.mode() };
    bits & needed == needed
}

/// Returns `true` if the owner or the group of a directory shows which user runs the server.
pub(super) fn names_server_user(directory: &Metadata) -> bool {
    directory.uid() != 0 || is_shared_with_group(directory)
}

/// Returns `true` for a directory of root that another group may write, like a container's volume.
fn is_shared_with_group(directory: &Metadata) -> bool {
    directory.uid() == 0 && directory.gid() != 0 && directory.mode() & 0o020 != 0
}

/// If root runs the command, gives root's `paths` in `directory` the user and group of `owner`.
pub(super) fn hand_over(
    directory: &Path,
    paths: &[PathBuf],
    owner: Option<&Metadata>,
) -> Result<(), OfflineError> {
    if !geteuid().is_root() {
        return Ok(());
    }
    let Some(owner) = owner else {
        tracing::info!(
            "the files belong to root; if the server runs as another user, run `chown -R USER {}`",
            directory.display()
        );
        return Ok(());
    };
    paths.iter().try_for_each(|path| change_owner(path, owner)).map_err(|error| {
        let ids = format!("{}:{}", owner.uid(), owner.gid());
        let remedy = format!("run `chown -R {ids}` on it before starting the server");
        error_at(directory, format_args!("cannot change the owner: {error}; {remedy}"))
    })
}

fn change_owner(path: &Path, owner: &Metadata) -> io::Result<()> {
    let Ok(metadata) = path.symlink_metadata() else { return Ok(()) };
    if metadata.uid() != 0 || metadata.is_symlink() {
        return Ok(());
    }
    lchown(path, Some(owner.uid()), Some(owner.gid()))?;
    if owner.uid() == 0 {
        let mode = metadata.mode() | (metadata.mode() & 0o700) >> 3;
        fs::set_permissions(path, Permissions::from_mode(mode))?;
    }
    Ok(())
}

/// Creates the missing ancestors of `directory`. Call this before the umask is extended: they hold
/// no data, and the server's user must be able to pass through them.
pub(super) fn create_ancestors(directory: &Path) -> Result<(), OfflineError> {
    let Some(parent) = directory.parent() else { return Ok(()) };
    fs::create_dir_all(parent).map_err(|error| error_at(directory, error))
}
