//! Removes the receipts of an outbox that are too old or too many.
//!
//! The data of `<root>/outbox/receipts` is the time at which the newest removed receipt was
//! written.

use std::collections::HashMap;
use std::mem::take;
use std::time::Duration;

use futures::stream::{self, StreamExt, TryStreamExt};
use pinfold_client::ErrorCode::{NoNode, NotEmpty, QuotaExceeded};
use pinfold_client::{Client, Error, MultiOp, Stat};

use crate::base::bulk::{read_each, split_into_batches, window};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Layout;
use crate::jobs::model::options::millis;
use crate::jobs::read::clock::now;
use crate::jobs::submit::row_receipts::{MAX_PER_REQUEST, RowState, commit_existing};

/// How much longer than the others a held receipt is kept. A relay that is killed between deleting
/// a row and releasing its receipt leaves one behind.
const HELD_LIFETIME: Duration = Duration::from_secs(29 * 24 * 3_600);
/// The number of znodes that are collected before they are removed in one epoch.
const MAX_COLLECTED: usize = 16_384;
/// The maximum number of folders that are read concurrently.
const MAX_FOLDERS_IN_FLIGHT: usize = 8;

/// Znodes with their stats.
type Children = Vec<(String, Stat)>;

/// Receipts that are about to be removed, and the folders that this may leave empty.
struct Removal<'a> {
    client: &'a Client,
    layout: &'a Layout,
    receipts: Children,
    folders: Vec<String>,
}

impl<'a> Removal<'a> {
    fn new(client: &'a Client, layout: &'a Layout) -> Removal<'a> {
        Removal { client, layout, receipts: Vec::new(), folders: Vec::new() }
    }

    async fn add(&mut self, folder: String, receipts: Children) -> Result<(), Error> {
        self.receipts.extend(receipts);
        self.folders.push(folder);
        if self.receipts.len() + self.folders.len() < MAX_COLLECTED {
            Ok(())
        } else {
            self.flush().await
        }
    }

    /// Removes what has been collected, and then the period if that has left it empty.
    async fn finish_period(&mut self, period: &str) -> Result<(), Error> {
        self.flush().await?;
        delete_if_empty(self.client, period).await
    }

    async fn flush(&mut self) -> Result<(), Error> {
        let client = self.client;
        let layout = self.layout;
        let receipts = take(&mut self.receipts);
        if let Some(newest_ms) = receipts.iter().map(|(_, stat)| stat.ctime).max() {
            client.set(&layout.outbox(), "", -1).await?;
            let deletions = receipts.into_iter().map(|(path, _)| MultiOp::delete(path, -1));
            for batch in split_into_batches(client, deletions, MAX_PER_REQUEST) {
                commit_existing(client, batch).await?;
            }
            let horizon_ms = read_horizon(client, layout).await?.max(Some(newest_ms)).unwrap_or(0);
            match client.set(&layout.row_receipts(), horizon_ms.to_string(), -1).await {
                Err(error) if !error.is(QuotaExceeded) => return Err(error),
                _ => {}
            }
        }
        let delete = async |folder: String| delete_if_empty(client, &folder).await;
        let deletions = stream::iter(take(&mut self.folders)).map(delete);
        deletions.buffer_unordered(window(client, MAX_PER_REQUEST)).try_collect().await
    }
}

/// Removes the receipts in the folders that have not been written for `lifetime`.
///
/// Apart from those, it only reads the folders of periods that began at least that long ago.
pub(crate) async fn expire(
    client: &Client,
    layout: &Layout,
    lifetime: Duration,
) -> Result<(), Error> {
    let top = layout.row_receipts();
    let Some((data, _)) = none_if_missing(client.get(&top).await)? else { return Ok(()) };
    // This write reveals the servers' time, and succeeds in a full queue.
    let now_ms = client.set(&top, data, -1).await?.mtime;
    let cutoff_ms = now_ms.saturating_sub_unsigned(millis(lifetime));
    let held_cutoff_ms = cutoff_ms.saturating_sub_unsigned(millis(HELD_LIFETIME));
    let old_children = async |parent: &str| {
        let children = read_children(client, parent).await?.into_iter();
        let old = children.filter(|(_, stat)| stat.mtime < cutoff_ms);
        Ok::<_, Error>(Vec::from_iter(old.map(|(path, _)| path)))
    };
    let mut removal = Removal::new(client, layout);
    for period in old_children(&top).await? {
        let folders =
            stream::iter(old_children(&period).await?).map(|folder| read_folder(client, folder));
        let mut folders = folders.buffered(window(client, MAX_FOLDERS_IN_FLIGHT));
        while let Some((folder, mut receipts)) = folders.try_next().await? {
            receipts.retain(|(_, stat)| match RowState::of(stat) {
                RowState::Held => stat.ctime < held_cutoff_ms,
                _ => stat.ctime < cutoff_ms,
            });
            removal.add(folder, receipts).await?;
        }
        removal.finish_period(&period).await?;
    }
    Ok(())
}

/// Removes the oldest receipts ahead of their time.
#[derive(Debug, Default)]
pub struct Trimmer {
    /// The number of receipts in each folder whose receipts are all in an unknown state. They can
    /// only expire, and after an upgrade there can be millions, so each is read once.
    unknown: HashMap<String, u64>,
}

impl Trimmer {
    /// Removes the released receipts among the oldest `excess` znodes.
    pub(crate) async fn trim(
        &mut self,
        client: &Client,
        layout: &Layout,
        excess: u64,
    ) -> Result<(), Error> {
        self.trim_older_than(client, layout, excess, Duration::ZERO).await.map(drop)
    }

    /// Trims like [`Trimmer::trim`], but keeps the receipts that were written within `min_age`.
    /// Returns the number of removed receipts.
    pub(crate) async fn trim_older_than(
        &mut self,
        client: &Client,
        layout: &Layout,
        mut excess: u64,
        min_age: Duration,
    ) -> Result<usize, Error> {
        let mut removed = 0;
        // After the servers' clock has been set back, old receipts can lie in the future.
        let is_old = |receipt: &Stat| now(client).abs_diff(receipt.ctime) >= millis(min_age);
        let mut removal = Removal::new(client, layout);
        let known = take(&mut self.unknown);
        let ignores_holds = is_planted(client, Failpoint::TrimHeldReceipts);

        for period in list(client, &layout.row_receipts()).await? {
            for folder in list(client, &period).await? {
                // Receipts in an unknown state are never trimmed, so a folder that has no others
                // is not read again.
                if let Some(&count) = known.get(&folder) {
                    excess = excess.saturating_sub(count + 1);
                    self.unknown.insert(folder, count);
                } else {
                    let (folder, mut receipts) = read_folder(client, folder).await?;
                    let count = receipts.len() as u64;
                    let is_unknown =
                        |(_, stat): &(_, Stat)| RowState::of(stat) == RowState::Unknown;
                    if count > 0 && receipts.iter().all(is_unknown) {
                        self.unknown.insert(folder.clone(), count);
                    }

                    receipts.sort_unstable_by_key(|(_, stat)| stat.czxid);
                    receipts.truncate(excess.min(count) as usize);
                    receipts.retain(|(_, stat)| is_old(stat));
                    receipts.retain(|(_, stat)| {
                        ignores_holds || RowState::of(stat) == RowState::Released
                    });
                    excess = excess.saturating_sub(count + 1);
                    removed += receipts.len();
                    removal.add(folder, receipts).await?;
                }

                if excess == 0 {
                    removal.finish_period(&period).await?;
                    return Ok(removed);
                }
            }
            removal.finish_period(&period).await?;
        }
        Ok(removed)
    }
}

/// Returns the number of receipts and of their folders.
pub(crate) async fn count(client: &Client, layout: &Layout) -> Result<u64, Error> {
    let count = none_if_missing(client.get_all_children_number(&layout.row_receipts()).await)?;
    Ok(count.unwrap_or(0).unsigned_abs().into())
}

/// Returns the time for which every relayed row still has its receipt, if any row was relayed.
pub(crate) async fn reach(client: &Client, layout: &Layout) -> Result<Option<Duration>, Error> {
    let since = |ms: i64| Duration::from_millis((now(client) - ms).try_into().unwrap_or(0));
    Ok(read_horizon(client, layout).await?.map(since))
}

/// Returns the time since which no written receipt has been removed.
async fn read_horizon(client: &Client, layout: &Layout) -> Result<Option<i64>, Error> {
    let found = none_if_missing(client.get(&layout.row_receipts()).await)?;
    Ok(found.map(|(data, stat)| String::from_utf8_lossy(&data).parse().unwrap_or(stat.ctime)))
}

/// Returns the sorted paths of a znode's children.
async fn list(client: &Client, parent: &str) -> Result<Vec<String>, Error> {
    let (mut names, _) = none_if_missing(client.get_children(parent).await)?.unwrap_or_default();
    names.sort_unstable();
    Ok(names.iter().map(|name| format!("{parent}/{name}")).collect())
}

async fn read_children(client: &Client, parent: &str) -> Result<Children, Error> {
    let paths = list(client, parent).await?;
    let stats = read_each(client, paths.clone(), Client::exists).await?;
    Ok(paths.into_iter().zip(stats).filter_map(|(path, stat)| Some((path, stat??))).collect())
}

async fn read_folder(client: &Client, folder: String) -> Result<(String, Children), Error> {
    read_children(client, &folder).await.map(|receipts| (folder, receipts))
}

async fn delete_if_empty(client: &Client, folder: &str) -> Result<(), Error> {
    match client.delete(folder, -1).await {
        Err(error) if error.is(NotEmpty) || error.is(NoNode) => Ok(()),
        deleted => deleted,
    }
}
