//! Reads the znodes that have changed on the source.

use std::collections::BTreeSet;

use pinfold_client::{Client, ErrorCode, EventKind, Perms, WatchEvent};

use crate::commands::Failure;
use crate::commands::znodes::copy::{
    Access, Found, FoundTree, Tree, Znode, descendants, is_system, parent, read_paths,
};
use crate::commands::znodes::{BATCH_SIZE, child};

/// Returns the paths of the znodes that `events` have changed. Creating or deleting a znode
/// also changes the counter of its parent.
pub(super) fn affected_paths(source: &Client, events: Vec<WatchEvent>) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for event in events.into_iter().filter(|event| !is_system(source, &event.path)) {
        if event.kind != EventKind::DataChanged {
            paths.insert(parent(&event.path).to_owned());
        }
        paths.insert(event.path);
    }
    paths
}

/// Returns `true` if the children of a copy can no longer change once it has its ACL.
pub(super) fn is_final(access: &Access, found: &Found) -> bool {
    let permits = |wanted| access.permits(&found.znode.acl, wanted);
    !permits(Perms::ADMIN) && !permits(Perms::CREATE | Perms::DELETE)
}

/// Reads the znodes at `unread` into `found`, along with those that must be written together with
/// them. `known` is the tree that these reads update. Returns all paths that were read.
pub(super) async fn read_changes(
    source: &Client,
    access: &Access,
    known: &Tree,
    found: &mut FoundTree,
    mut unread: BTreeSet<String>,
) -> Result<BTreeSet<String>, Failure> {
    let mut read = BTreeSet::new();
    while !unread.is_empty() {
        let size = |path: &String| (path.clone(), known.get(path).map_or(0, Znode::size));
        let mut batch = read_paths(source, &Vec::from_iter(unread.iter().map(size)), None).await?;
        found.retain(|path, _| !unread.contains(path));
        found.append(&mut batch);
        read.extend(unread.iter().cloned());

        // The ACL of a parent determines how its children can be created and deleted.
        let moved =
            unread.iter().filter(|path| found.contains_key(*path) != known.contains_key(*path));
        let parents = moved.map(|path| parent(path).to_owned());
        let mut next: BTreeSet<_> =
            parents.filter(|path| !read.contains(path) && !found.contains_key(path)).collect();

        // The watch may report the children of a final znode only when it is too late.
        unread.retain(|path| found.get(path).is_some_and(|found| is_final(access, found)));
        let exists = |path: &String| {
            found.contains_key(path) || known.contains_key(path) && !read.contains(path)
        };
        for (path, children) in list_children(source, &unread).await? {
            let earlier = descendants(known, path).chain(descendants(found, path));
            let gone = earlier.filter(|old| parent(old) == path && !children.contains(*old));
            next.extend(gone.filter(|path| exists(path)).cloned());
            next.extend(children.into_iter().filter(|new| !exists(new) && !is_system(source, new)));
        }
        unread = next;
    }
    Ok(read)
}

/// Returns the paths of the children of `parents`, skipping any parent that has been deleted.
async fn list_children<'a>(
    client: &Client,
    parents: &'a BTreeSet<String>,
) -> Result<Vec<(&'a str, BTreeSet<String>)>, Failure> {
    let mut lists = Vec::new();
    for batch in Vec::from_iter(parents).chunks(BATCH_SIZE) {
        let pending: Vec<_> = batch.iter().map(|path| client.get_children(path)).collect();
        for (path, listed) in batch.iter().zip(pending) {
            match listed.await {
                Ok((names, _)) => {
                    lists.push((
                        path.as_str(),
                        names.iter().map(|name| child(path, name)).collect(),
                    ));
                }
                Err(error) if error.is(ErrorCode::NoNode) => {}
                Err(error) => return Err(Failure::AtPath((*path).clone(), error)),
            }
        }
    }
    Ok(lists)
}
