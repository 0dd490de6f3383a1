//! Reads and writes the receipts of the rows of an outbox.
//!
//! A receipt is a znode that is created in the same multi as its row's job, so at most one request
//! for a row succeeds. Its path depends only on the row's ID. That multi also writes the receipt's
//! folder, whose modification time is therefore that of its newest receipt.
//!
//! A receipt is *held* until a relay has deleted the row, and is then *released*. Only then may it
//! be removed early. Another relay may have read the row before that, so every removal starts a new
//! [`Epoch`], and a relay submits a row only in the epoch in which it has read it.

use std::collections::BTreeSet;
use std::iter::successors;

use bytes::Bytes;
use futures::stream::{self, StreamExt, TryStreamExt};
use pinfold_client::ErrorCode::{BadVersion, NoNode};
use pinfold_client::{Client, Error, MultiOp, Stat};

use crate::base::bulk::{read_each, split_into_batches, window};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::znode::{none_if_missing, parent};
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::record::row_id::RowId;

/// The number of folders above a receipt, up to `<root>/outbox`.
const DEPTH: usize = 4;
/// The data of a held receipt. Releasing it frees bytes, which succeeds on a full server.
const HELD: &[u8] = b"held";
/// The maximum number of receipts that one multi releases or deletes.
pub(crate) const MAX_PER_REQUEST: usize = 512;

/// The version of `<root>/outbox`, which changes before any receipt is removed.
#[derive(Clone, Copy, Debug)]
pub struct Epoch(i32);

impl Epoch {
    pub(crate) async fn read(client: &Client, layout: &Layout) -> Result<Epoch, Error> {
        Ok(Epoch(client.exists(&layout.outbox()).await?.map_or(0, |stat| stat.version)))
    }

    /// Returns `true` if a submission has failed because its epoch has ended.
    pub(crate) fn has_ended(layout: &Layout, error: &Error) -> bool {
        error.is(BadVersion) && error.path() == Some(&layout.outbox())
    }
}

/// The state of a row, as its receipt records it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowState {
    Held,
    Released,
    /// The stored receipt does not say whether its row has been deleted.
    Unknown,
}

impl RowState {
    pub(crate) fn of(receipt: &Stat) -> RowState {
        match (receipt.data_length, receipt.version) {
            (0, 0) => RowState::Unknown,
            (0, _) => RowState::Released,
            _ => RowState::Held,
        }
    }
}

/// The receipts that a submission writes. It is empty unless the jobs come from an outbox.
#[derive(Debug, Default)]
pub(crate) struct RowReceipts {
    /// The paths of the receipts of each job.
    paths: Vec<Vec<String>>,
    /// The folders that did not exist when the receipts were looked up.
    missing: BTreeSet<String>,
    /// Those of them that a request creates.
    requested: BTreeSet<String>,
    /// The operation that checks the epoch. Without it, the receipts are not held.
    check: Option<MultiOp>,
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

    /// Holds the receipts, and writes them only in `epoch`.
    pub(crate) fn in_epoch(self, layout: &Layout, epoch: Option<Epoch>) -> RowReceipts {
        let check = epoch.map(|Epoch(version)| MultiOp::Check { path: layout.outbox(), version });
        RowReceipts { check, ..self }
    }

    /// Adds the rows of the next job.
    pub(crate) fn push<'a>(&mut self, layout: &Layout, ids: impl Iterator<Item = &'a RowId>) {
        self.paths.push(ids.map(|id| layout.row_receipt(id)).collect());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    /// Returns the paths of the receipts of the job at `index`.
    pub(crate) fn of(&self, index: usize) -> &[String] {
        self.paths.get(index).map_or(&[], Vec::as_slice)
    }

    /// Returns an estimate of what the job at `index` adds to a request, in bytes. It allows for
    /// one new folder for each receipt.
    pub(crate) fn size_of(&self, creator: &Creator, client: &Client, index: usize) -> usize {
        let size = |path: &String| client.multi_op_size(&creation(creator, path));
        3 * self.of(index).iter().map(size).sum::<usize>()
    }

    /// Returns the operations that create the receipts of the jobs at `indices`.
    ///
    /// The operations also create missing folders, so a rejected request leaves no empty folder.
    pub(crate) fn ops(
        &mut self,
        creator: &Creator,
        client: &Client,
        indices: impl Iterator<Item = usize>,
    ) -> Vec<MultiOp> {
        let RowReceipts { paths, missing, requested, check } = self;
        let paths: Vec<_> = indices.filter_map(|index| paths.get(index)).flatten().collect();
        if paths.is_empty() || is_planted(client, Failpoint::SkipRowReceipts) {
            return Vec::new();
        }
        let folders: BTreeSet<_> = paths.iter().map(|path| parent(path)).collect();
        let ancestors: BTreeSet<_> = paths.iter().flat_map(|path| folders_of(path)).collect();
        let is_new =
            |folder: &&str| missing.contains(*folder) && requested.insert((*folder).to_owned());
        let mut ops: Vec<_> =
            ancestors.into_iter().filter(is_new).map(|path| creation(creator, path)).collect();
        ops.extend(folders.into_iter().map(|folder| MultiOp::set(folder, "", -1)));
        if !is_planted(client, Failpoint::IgnoreReceiptEpoch) {
            ops.extend(check.clone());
        }
        let data = Bytes::from_static(if check.is_some() { HELD } else { b"" });
        ops.extend(paths.into_iter().map(|path| creator.persistent_op(path.clone(), data.clone())));
        ops
    }

    /// Notes that a request has failed, so that the next one creates the folders in its place.
    pub(crate) fn forget_requests(&mut self) {
        self.requested.clear();
    }
}

fn creation(creator: &Creator, path: &str) -> MultiOp {
    creator.persistent_op(path.to_owned(), Bytes::new())
}

fn folders_of(receipt: &str) -> impl Iterator<Item = &str> {
    successors(Some(receipt), |path| Some(parent(path))).skip(1).take(DEPTH)
}

/// Releases the receipts of rows that have been deleted.
pub(crate) async fn release(client: &Client, layout: &Layout, rows: &[RowId]) -> Result<(), Error> {
    let writes = rows.iter().map(|row| MultiOp::set(layout.row_receipt(row), "", -1));
    for batch in split_into_batches(client, writes, MAX_PER_REQUEST) {
        commit_existing(client, batch).await?;
    }
    Ok(())
}

/// Applies those of `ops` whose znode another relay has not deleted.
pub(crate) async fn commit_existing(client: &Client, ops: Vec<MultiOp>) -> Result<(), Error> {
    match client.multi(ops.clone()).await {
        Err(error) if error.is(NoNode) => {
            let commit = async |op| none_if_missing(client.multi(vec![op]).await).map(drop);
            let commits = stream::iter(ops).map(commit);
            commits.buffer_unordered(window(client, MAX_PER_REQUEST)).try_collect().await
        }
        committed => committed.map(drop),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receipt_keeps_its_stored_form() {
        assert_eq!(HELD, b"held");
        let state =
            |data_length, version| RowState::of(&Stat { data_length, version, ..Stat::default() });
        assert_eq!(state(4, 0), RowState::Held);
        assert_eq!(state(0, 1), RowState::Released);
        assert_eq!(state(0, 0), RowState::Unknown);
    }
}
