//! Reads the receipts of a job, which name its parts.

use bytes::Bytes;
use futures::stream::{self, StreamExt, TryStreamExt};
use pinfold_client::{Client, Error, Stat};

use crate::base::bulk::{HeadReader, read_all, window};
use crate::base::retry::retry_on_disconnect;
use crate::base::znode::none_if_unreadable;
use crate::jobs::layout::Layout;
use crate::jobs::layout::listing::FULL_PAGE;
use crate::jobs::record::call_receipt::job_in_receipt;
use crate::jobs::record::compact::CompactId;

/// The maximum number of jobs whose receipts are read concurrently.
const MAX_IN_FLIGHT: usize = 8;

/// The receipt of one submit of a handler.
pub(crate) struct Receipt {
    /// The name, which starts with the ID of the handler's job.
    pub(crate) name: String,
    /// The job, or `None` if its ID has not been added to the receipt yet.
    pub(crate) job: Option<CompactId>,
    pub(crate) czxid: i64,
}

pub(crate) type ReceiptsByHandler = Vec<(CompactId, Vec<Receipt>)>;

impl Receipt {
    fn new(name: String, (data, stat): (Bytes, Stat)) -> Receipt {
        let job = job_in_receipt(&data).as_ref().and_then(CompactId::of);
        Receipt { name, job, czxid: stat.czxid }
    }
}

/// Returns `true` if any job of the queue has a znode for its receipts.
pub(crate) async fn has_receipts(client: &Client, layout: &Layout) -> Result<bool, Error> {
    let read = retry_on_disconnect(client, || client.exists(&layout.receipts())).await;
    Ok(none_if_unreadable(read)?.flatten().is_some_and(|stat| stat.num_children > 0))
}

/// Returns the receipts of those `handlers` that have any. Retries after a disconnect.
pub(crate) async fn list_receipts(
    client: &Client,
    layout: &Layout,
    handlers: Vec<CompactId>,
) -> Result<ReceiptsByHandler, Error> {
    let paths = || handlers.iter().map(|job| layout.receipts_of(&job.expand())).collect();
    let stat = |path: String| {
        let read = client.exists(&path);
        async { none_if_unreadable(read.await).map(Option::flatten) }
    };
    let stats = retry_on_disconnect(client, || read_all(client, paths(), stat)).await?;

    let mut lists = Vec::new();
    for (handler, stat) in handlers.iter().copied().zip(stats) {
        if stat.is_some_and(|stat| stat.num_children > 0) {
            lists.push(list_one(client, layout, handler));
        }
    }
    stream::iter(lists).buffered(window(client, MAX_IN_FLIGHT)).try_collect().await
}

async fn list_one(
    client: &Client,
    layout: &Layout,
    handler: CompactId,
) -> Result<(CompactId, Vec<Receipt>), Error> {
    let job = handler.expand();
    let folder = layout.receipts_of(&job);
    let heads = HeadReader::default();
    let mut receipts = Vec::new();
    let mut after = String::new();
    loop {
        let list = || client.get_children_after(&folder, &after, FULL_PAGE);
        let listed = none_if_unreadable(retry_on_disconnect(client, list).await)?;
        let (names, stat) = listed.unwrap_or_default();
        let children: Vec<_> = names.iter().map(String::as_str).collect();
        for (name, read) in names.iter().zip(heads.read(client, &folder, &children).await) {
            let record = none_if_unreadable(read)?;
            receipts.extend(record.map(|record| Receipt::new(format!("{job}/{name}"), record)));
        }

        // Apache ZooKeeper returns all children at once.
        let is_complete = i32::try_from(names.len()) == Ok(stat.num_children);
        match names.last() {
            Some(last) if !is_complete => after.clone_from(last),
            _ => return Ok((handler, receipts)),
        }
    }
}

/// Reads the receipts with these `names`, and returns `None` for each one that does not exist.
pub(crate) async fn read_receipts(
    client: &Client,
    layout: &Layout,
    names: &[String],
) -> Result<Vec<Option<Receipt>>, Error> {
    let paths = names.iter().map(|name| layout.receipt(name)).collect();
    let get = |path: String| {
        let read = client.get(&path);
        async { none_if_unreadable(read.await) }
    };
    let records = names.iter().zip(read_all(client, paths, get).await?);
    Ok(records.map(|(name, record)| Some(Receipt::new(name.clone(), record?))).collect())
}

/// Returns the jobs that `receipts` name.
pub(crate) fn parts_in(receipts: &[Receipt]) -> Vec<CompactId> {
    receipts.iter().filter_map(|receipt| receipt.job).collect()
}
