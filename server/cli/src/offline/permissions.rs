//! Keeps a copy of a data directory as private as the original.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::Mode;
use rustix::process::{getegid, umask};

use super::target::{IDENTITY_FILE, resolve};

/// The mode bit with which a directory passes its group on to new files.
const SET_GROUP_ID: u32 = 0o2000;

/// Extends the umask of the process, so that users who cannot read `source` cannot read a new
/// backup in `folder`. An existing backup keeps the permissions that the operator has given it.
pub(super) fn restrict_umask(source: &Path, folder: &Path) {
    let model = if folder.join(IDENTITY_FILE).exists() { folder } else { source };
    let parent = resolve(folder).metadata().ok().filter(|it| it.mode() & SET_GROUP_ID != 0);
    let group = parent.map_or(getegid().as_raw(), |parent| parent.gid());
    let needs = [(".", 0o1), (IDENTITY_FILE, 0o4), ("log", 0o5), ("snapshots", 0o5)];
    let needs = needs.map(|(name, needed)| (model.join(name), needed));
    // A private ancestor protects the source too.
    let resolved = resolve(source);
    let ancestors = resolved.ancestors().skip(1).filter(|_| model == source);
    let mut mask = Mode::empty();
    for (path, needed) in needs.into_iter().chain(ancestors.map(|path| (path.to_owned(), 0o1))) {
        let Ok(metadata) = path.metadata() else { continue };
        let may_others_read = metadata.mode() & needed == needed;
        let may_group_read = match metadata.gid() == group {
            true => (metadata.mode() >> 3) & needed == needed,
            // The new files belong to another group.
            false => may_others_read,
        };
        mask.set(Mode::RWXO, mask.contains(Mode::RWXO) || !may_others_read);
        mask.set(Mode::RWXG, mask.contains(Mode::RWXG) || !may_group_read);
    }
    umask(umask(Mode::RWXG | Mode::RWXO) | mask);
}
