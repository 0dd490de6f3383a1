//! Reads, writes and expires the receipts of the rows of an outbox.
//!
//! A receipt is an empty znode that is created in the same multi as its row's task, so at most one
//! request for a row succeeds. Its path depends only on the row's ID. That multi also writes the
//! receipt's folder, whose modification time is therefore that of its newest receipt.

use std::collections::BTreeSet;
use std::iter::successors;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, StreamExt, TryStreamExt};
use pinfold_client::ErrorCode::{NoNode, NotEmpty};
use pinfold_client::{Client, Error, MultiOp};

use crate::base::bulk::{read_each, split_into_batches, window};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::znode::{create_persistent_op, none_if_missing, parent};
use crate::tasks::layout::Layout;
use crate::tasks::layout::listing::FULL_PAGE;
use crate::tasks::model::options::millis;
use crate::tasks::operations::call_receipts::MAX_DELETIONS;
use crate::tasks::record::row_id::RowId;

/// The number of folders above a receipt, up to `<root>/outbox`.
const DEPTH: usize = 4;
/// The maximum number of folders that are emptied concurrently.
const MAX_FOLDERS_IN_FLIGHT: usize = 8;

/// The receipts that a submission writes. It is empty unless the tasks come from an outbox.
#[derive(Debug, Default)]
pub(crate) struct RowReceipts {
    /// The paths of the receipts of each task.
    paths: Vec<Vec<String>>,
    /// The folders that did not exist when the receipts were looked up.
    missing: BTreeSet<String>,
    /// Those of them that a request creates.
    requested: BTreeSet<String>,
}

impl RowReceipts {
    /// Returns whether each row has a receipt, and a value to which the others can be added.
    pub(crate) async fn look_up(
        client: &Client,
        layout: &Layout,
        ids: impl Iterator<Item = &RowId>,
    ) -> Result<(Vec<bool>, RowReceipts), Error> {
        let paths: Vec<_> = ids.map(|id| layout.row_receipt(id)).collect();
        let folders: BTreeSet<_> = paths.iter().flat_map(|path| folders_of(path)).collect();
        let all = folders.iter().map(ToString::to_string).chain(paths.iter().cloned());
        let stats = read_each(client, all.collect(), Client::exists).await?;
        let mut exists = stats.into_iter().map(|stat| stat.flatten().is_some());
        let missing = folders.into_iter().zip(&mut exists).filter(|(_, exists)| !exists);
        let missing = missing.map(|(folder, _)| folder.to_owned()).collect();
        Ok((exists.collect(), RowReceipts { missing, ..RowReceipts::default() }))
    }

    /// Adds the rows of the next task.
    pub(crate) fn push<'a>(&mut self, layout: &Layout, ids: impl Iterator<Item = &'a RowId>) {
        self.paths.push(ids.map(|id| layout.row_receipt(id)).collect());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    /// Returns the paths of the receipts of the task at `index`.
    pub(crate) fn of(&self, index: usize) -> &[String] {
        self.paths.get(index).map_or(&[], Vec::as_slice)
    }

    /// Returns an estimate of what the task at `index` adds to a request, in bytes. It allows for
    /// one new folder for each receipt.
    pub(crate) fn size_of(&self, client: &Client, index: usize) -> usize {
        let size = |path: &String| client.multi_op_size(&creation(path));
        3 * self.of(index).iter().map(size).sum::<usize>()
    }

    /// Returns the operations that create the receipts of the tasks at `indices`.
    ///
    /// The operations also create missing folders, so a rejected request leaves no empty folder.
    pub(crate) fn ops(
        &mut self,
        client: &Client,
        indices: impl Iterator<Item = usize>,
    ) -> Vec<MultiOp> {
        let RowReceipts { paths, missing, requested } = self;
        let paths: Vec<_> = indices.filter_map(|index| paths.get(index)).flatten().collect();
        if paths.is_empty() || is_planted(client, Failpoint::SkipRowReceipts) {
            return Vec::new();
        }
        let folders: BTreeSet<_> = paths.iter().map(|path| parent(path)).collect();
        let ancestors: BTreeSet<_> = paths.iter().flat_map(|path| folders_of(path)).collect();
        let is_new = |it: &&str| missing.contains(*it) && requested.insert((*it).to_owned());
        let mut ops: Vec<_> = ancestors.into_iter().filter(is_new).map(creation).collect();
        ops.extend(folders.into_iter().map(|folder| MultiOp::set(folder, "", -1)));
        ops.extend(paths.into_iter().map(|path| creation(path)));
        ops
    }

    /// Notes that a request has failed, so that the next one creates the folders in its place.
    pub(crate) fn forget_requests(&mut self) {
        self.requested.clear();
    }
}

fn creation(path: &str) -> MultiOp {
    create_persistent_op(path.to_owned(), Bytes::new())
}

fn folders_of(receipt: &str) -> impl Iterator<Item = &str> {
    successors(Some(receipt), |path| Some(parent(path))).skip(1).take(DEPTH)
}

/// Deletes the folders of receipts that have not been written for `lifetime`.
///
/// Apart from those, it only reads the folders of periods that began at least that long ago.
pub(crate) async fn expire(
    client: &Client,
    layout: &Layout,
    lifetime: Duration,
) -> Result<(), Error> {
    let top = layout.row_receipts();
    // This write reveals the servers' time, and succeeds in a full queue.
    let Some(stat) = none_if_missing(client.set(&top, "", -1).await)? else { return Ok(()) };
    let cutoff_ms = stat.mtime.saturating_sub_unsigned(millis(lifetime));
    for period in children_before(client, &top, cutoff_ms).await? {
        let folders = children_before(client, &period, cutoff_ms).await?;
        let deletions = stream::iter(folders).map(|it| delete_folder(client, it, cutoff_ms));
        let deletions = deletions.buffer_unordered(window(client, MAX_FOLDERS_IN_FLIGHT));
        deletions.try_collect::<()>().await?;
        delete_if_empty(client, &period).await?;
    }
    Ok(())
}

/// Returns the paths of the children of `folder` that were last written before `cutoff_ms`.
async fn children_before(
    client: &Client,
    folder: &str,
    cutoff_ms: i64,
) -> Result<Vec<String>, Error> {
    let (names, _) = none_if_missing(client.get_children(folder).await)?.unwrap_or_default();
    let paths: Vec<_> = names.iter().map(|name| format!("{folder}/{name}")).collect();
    let stats = read_each(client, paths.clone(), Client::exists).await?;
    let old = paths.into_iter().zip(stats);
    Ok(old.filter_map(|(path, stat)| (stat??.mtime < cutoff_ms).then_some(path)).collect())
}

/// Deletes a folder and its receipts, but stops if a receipt is added or another relay deletes one.
async fn delete_folder(client: &Client, folder: String, cutoff_ms: i64) -> Result<(), Error> {
    loop {
        let listed = none_if_missing(client.get_children_after(&folder, "", FULL_PAGE).await)?;
        let Some((names, stat)) = listed.filter(|(_, stat)| stat.mtime < cutoff_ms) else {
            return Ok(());
        };
        let deletions = names.iter().map(|name| MultiOp::delete(format!("{folder}/{name}"), -1));
        for batch in split_into_batches(client, deletions, MAX_DELETIONS) {
            if none_if_missing(client.multi(batch).await)?.is_none() {
                return Ok(());
            }
        }
        if names.len() >= stat.num_children.unsigned_abs() as usize {
            return delete_if_empty(client, &folder).await;
        }
    }
}

async fn delete_if_empty(client: &Client, folder: &str) -> Result<(), Error> {
    match client.delete(folder, -1).await {
        Err(error) if error.is(NotEmpty) || error.is(NoNode) => Ok(()),
        deleted => deleted,
    }
}
