//! The steps that `export`, `import` and `follow` share: reading znodes, planning the writes that
//! make a target match them, and applying those writes.

mod access;
mod counters;
mod jobs;
mod plan;
mod read;
mod write;

use std::collections::BTreeMap;

pub(in crate::commands) use access::{Access, check_acls};
use bytes::Bytes;
pub(in crate::commands) use counters::{MAX_SEQUENCE, include_skips, too_large_counter};
pub(in crate::commands) use jobs::{ChangedJobs, keep_due_times};
use pinfold_client::{Acl, Client};
pub(in crate::commands) use plan::{Plan, ZnodeWrite};
pub(in crate::commands) use read::{
    Found, FoundTree, keep_copyable, list_tree, read_listed, read_paths, read_tree,
};
pub(in crate::commands) use write::write_all;

use super::{BATCH_SIZE, text};
use crate::commands::Failure;

/// The amount of data after which a batch of requests ends, in bytes.
const BATCH_BYTES: usize = 4 << 20;
/// The root of the subtree that belongs to the servers.
const SYSTEM: &str = "/zookeeper";

/// Znodes by their path. A parent sorts before its descendants.
pub(in crate::commands) type Tree = BTreeMap<String, Znode>;

/// The parts of a znode that are copied.
#[derive(Clone, Debug)]
pub(in crate::commands) struct Znode {
    /// The data. `None` is null data, which clients can tell from empty data.
    pub(in crate::commands) data: Option<Bytes>,
    pub(in crate::commands) acl: Vec<Acl>,
    /// The number of the next sequential child, according to the znode's `Stat`.
    pub(in crate::commands) sequence: u64,
    /// The numbers after `sequence` that a restore has skipped, which the `Stat` does not show.
    pub(in crate::commands) skipped: u32,
}

impl Znode {
    /// Returns the length of the data in bytes.
    pub(in crate::commands) fn size(&self) -> usize {
        self.data.as_ref().map_or(0, Bytes::len)
    }
}

/// Returns `true` if both ACLs have the same entries. A server drops duplicate entries.
pub(in crate::commands) fn is_same_acl(one: &[Acl], other: &[Acl]) -> bool {
    one == other
        || one.iter().all(|entry| other.contains(entry))
            && other.iter().all(|entry| one.contains(entry))
}

/// Splits `items` into batches that are limited both in number and in their total `size`.
pub(in crate::commands) fn batches<T>(
    mut items: &[T],
    size: impl Fn(&T) -> usize,
) -> impl Iterator<Item = &[T]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let has_room = |item: &&T| {
            let has_room = bytes < BATCH_BYTES;
            bytes += size(item);
            has_room
        };
        let count = items.iter().take(BATCH_SIZE).take_while(has_room).count();
        items.split_off(..count).filter(|batch| !batch.is_empty())
    })
}

/// Returns the parent of an absolute path. The root is its own parent.
pub(in crate::commands) fn parent(path: &str) -> &str {
    pinfold_client::path::parent(path).unwrap_or("/")
}

/// Returns the entries of `tree` that are descendants of `path`.
pub(in crate::commands) fn descendants<'a, T>(
    tree: &'a BTreeMap<String, T>,
    path: &str,
) -> impl Iterator<Item = &'a String> + use<'a, T> {
    // The character `0` follows `/`, so this range holds the paths that start with `{path}/`.
    let path = path.trim_end_matches('/');
    tree.range(format!("{path}/")..format!("{path}0"))
        .map(|(path, _)| path)
        .filter(|path| *path != "/")
}

/// Returns the chroot of `client`, or an empty string if it has none.
pub(in crate::commands) fn chroot(client: &Client) -> &str {
    let hosts = &client.options().hosts;
    hosts.find('/').map_or("", |slash| hosts[slash..].trim_end().trim_end_matches('/'))
}

/// Returns `true` if `path` is in the subtree that belongs to the servers. Under a chroot, a znode
/// named `zookeeper` is the user's.
pub(in crate::commands) fn is_system(client: &Client, path: &str) -> bool {
    path.strip_prefix(SYSTEM).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        && chroot(client).is_empty()
}

/// Fails if `path` does not name the user's znode, because clients exempt it from their chroot.
fn reject_unreachable(client: &Client, path: &str) -> Result<(), Failure> {
    if path != "/zookeeper/config" || chroot(client).is_empty() {
        return Ok(());
    }
    let reason = format!(
        "under a chroot, this path names the servers' configuration; remove the chroot from the \
         hosts, and export or import the path {}",
        chroot(client)
    );
    Err(failure_at(path, &reason))
}

/// Returns an error about the znode at `path`.
pub(in crate::commands) fn failure_at(path: &str, reason: &str) -> Failure {
    Failure::System(format!("{}: {reason}", text::line(path)))
}
