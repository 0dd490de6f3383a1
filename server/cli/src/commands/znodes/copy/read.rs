//! Reads many znodes with pipelined requests.

use std::collections::{BTreeMap, BTreeSet};

use pinfold_client::{Client, Error, ErrorCode, Stat};
use pinfold_recipes::next_sequence;

use super::counters::counter;
use super::{Znode, batches, is_system, parent, reject_unreachable};
use crate::commands::Failure;
use crate::commands::znodes::{list_with_stats, reject_masked_acl};
use crate::output::Progress;

/// A znode as a server has returned it.
#[derive(Clone, Debug)]
pub(in crate::commands) struct Found {
    pub(in crate::commands) znode: Znode,
    pub(in crate::commands) stat: Stat,
    /// `true` if the children changed between the listing of the tree and the read of the znode.
    pub(in crate::commands) has_stale_listing: bool,
}

/// Znodes that were read, by their path.
pub(in crate::commands) type FoundTree = BTreeMap<String, Found>;

/// Lists `root` and its descendants, parents first. The servers' own subtree is only included if
/// `root` is in it. The result has all writes that were acknowledged before the call, even if the
/// client's server lags.
pub(in crate::commands) async fn list_tree(
    client: &Client,
    root: &str,
    progress: &Progress,
) -> Result<Vec<(String, Stat)>, Failure> {
    client.sync(root).await?;
    list_with_stats(client, root, |path| root != "/" || !is_system(client, path), progress).await
}

/// Reads the whole tree of `client`, including ephemeral znodes.
pub(in crate::commands) async fn read_tree(
    client: &Client,
    progress: &Progress,
) -> Result<FoundTree, Failure> {
    let listed = match list_tree(client, "/", progress).await {
        Err(Failure::AtPath(_, error)) if error.is(ErrorCode::NoNode) => Vec::new(),
        listed => listed?,
    };
    let mut tree = FoundTree::new();
    for batch in batches(&listed, |(_, stat)| stat.data_length.unsigned_abs() as usize) {
        let found = batch.iter().zip(read_listed(client, batch).await?);
        tree.extend(found.filter_map(|((path, _), found)| Some((path.clone(), found?))));
        progress.add(batch.len());
    }
    if !tree.contains_key("/") {
        let hosts = &client.options().hosts;
        return Err(Failure::System(format!("{hosts}: the chroot does not exist")));
    }
    Ok(tree)
}

/// Reads one batch of the result of [`list_tree`]. The result for a deleted znode is `None`.
pub(in crate::commands) async fn read_listed(
    client: &Client,
    batch: &[(String, Stat)],
) -> Result<Vec<Option<Found>>, Failure> {
    let mut znodes = read_batch(client, batch).await?;
    for ((path, listed), found) in batch.iter().zip(&mut znodes) {
        let Some(found) = found else { continue };
        if listed.pzxid == found.stat.pzxid {
            // Only the stat of a listing includes the numbers that a restore has skipped.
            found.znode.skipped = next_sequence(listed).saturating_sub(next_sequence(&found.stat));
            continue;
        }
        found.has_stale_listing = true;
        // A later counter includes children that the listing lacks. Creating those afterwards would
        // move the counter of a copy too far.
        let is_same = listed.czxid == found.stat.czxid;
        found.znode.sequence = if is_same { counter(path, listed) } else { 0 };
    }
    Ok(znodes)
}

/// Reads the znodes that exist among `paths`. Each path comes with the expected size of its data.
pub(in crate::commands) async fn read_paths(
    client: &Client,
    paths: &[(String, usize)],
    progress: Option<&Progress>,
) -> Result<FoundTree, Failure> {
    let mut tree = FoundTree::new();
    for batch in batches(paths, |(_, size)| *size) {
        let found = batch.iter().zip(read_batch(client, batch).await?);
        tree.extend(found.filter_map(|((path, _), found)| Some((path.clone(), found?))));
        progress.inspect(|progress| progress.add(batch.len()));
    }
    Ok(tree)
}

async fn read_batch<T>(
    client: &Client,
    batch: &[(String, T)],
) -> Result<Vec<Option<Found>>, Failure> {
    batch.iter().try_for_each(|(path, _)| reject_unreachable(client, path))?;
    let pending: Vec<_> = batch.iter().map(|(path, _)| read_znode(client, path)).collect();
    let mut znodes = Vec::with_capacity(batch.len());
    for ((path, _), found) in batch.iter().zip(pending) {
        znodes.push(match found.await {
            Ok(found) => Some(found),
            Err(error) if error.is(ErrorCode::NoNode) => None,
            Err(error) => return Err(Failure::AtPath(path.clone(), error)),
        });
    }
    Ok(znodes)
}

/// Reads data together with the ACL that protects it. The requests are sent before this returns.
fn read_znode(client: &Client, path: &str) -> impl Future<Output = Result<Found, Error>> {
    let request = move || (client.get_acl(path), client.get_nullable(path));
    let mut pending = request();
    async move {
        loop {
            let (acl, earlier) = pending.0.await?;
            let (data, stat) = pending.1.await?;
            if (earlier.czxid, earlier.aversion) == (stat.czxid, stat.aversion) {
                let znode = Znode { data, acl, sequence: counter(path, &stat), skipped: 0 };
                return Ok(Found { znode, stat, has_stale_listing: false });
            }
            pending = request();
        }
    }
}

/// Removes the znodes of a source that are not copied: ephemeral znodes, and those whose parent was
/// deleted during the read. `is_kept` reports whether a parent outside `tree` exists.
///
/// Fails if the server has hidden a part of an ACL.
pub(in crate::commands) fn keep_copyable(
    tree: &mut FoundTree,
    is_kept: impl Fn(&str) -> bool,
) -> Result<(), Failure> {
    let mut removed = BTreeSet::new();
    for (path, found) in tree.iter() {
        let parent = parent(path);
        let has_parent =
            !removed.contains(parent) && (tree.contains_key(parent) || is_kept(parent));
        if has_parent && !found.stat.is_ephemeral() {
            reject_masked_acl(path, &found.znode.acl)?;
        } else {
            removed.insert(path.clone());
        }
    }
    tree.retain(|path, _| !removed.contains(path));
    Ok(())
}
