//! Fits bulk work into a client's limits: `max_request` for multis, `in_flight_limit` and the
//! speed of the connection for reads and large writes.

mod batches;
mod byte_window;
mod heads;
mod reads;
mod transfers;

pub(crate) use batches::{Batcher, Batches, batch_limit};
use futures::future::{FutureExt, join_all};
pub(crate) use heads::{HeadReader, get_head, has_head_pages};
use pinfold_client::ErrorCode::QuotaExceeded;
use pinfold_client::{Client, Error, MultiOp, Pending, ReadOp, ReadResult, Stat};
pub(crate) use reads::{Reads, ReplySize};
pub(crate) use transfers::{
    PendingWrite, get, get_estimated, get_sized, has_unsent_in_order, is_paced, multi,
    multi_in_order, paced_batch_limit, reply_bytes, small_writes_in_order,
};

use crate::base::session::{ErrorClass, classify};
use crate::base::znode::none_if_missing;

/// The preferred number of concurrent reads in a [`Reads`].
const MAX_READS_IN_FLIGHT: usize = 256;
/// That number for stats. Their size is known, so the window of bytes paces them exactly.
const MAX_STATS_IN_FLIGHT: usize = 2_048;

/// Returns how many steps of a bulk operation may run at once, which is at most `preferred`.
///
/// The window is at most a quarter of the client's `in_flight_limit`, because a step may send two
/// requests and the application needs room for its own.
pub(crate) fn window(client: &Client, preferred: usize) -> usize {
    preferred.min(client.options().in_flight_limit / 4).max(1)
}

/// Calls `read` for each path, paced by a [`Reads`]. Returns the results in the order of `paths`,
/// with `None` for a missing znode.
pub(crate) async fn read_each<T: ReplySize>(
    client: &Client,
    paths: Vec<String>,
    read: fn(&Client, &str) -> Pending<T>,
) -> Result<Vec<Option<T>>, Error> {
    read_all(client, paths, |path| read(client, &path).map(none_if_missing)).await
}

/// Runs `read` for each path, paced by a [`Reads`]. Returns the results in the order of `paths`.
pub(crate) async fn read_all<T: ReplySize, F: Future<Output = Result<T, Error>>>(
    client: &Client,
    paths: Vec<String>,
    read: impl Fn(String) -> F,
) -> Result<Vec<T>, Error> {
    read_through(Reads::new(client), paths, read).await
}

/// Returns the stat of each path like [`read_all`], but with more requests in flight.
pub(crate) async fn stat_all(
    client: &Client,
    paths: Vec<String>,
) -> Result<Vec<Option<Stat>>, Error> {
    let reads = Reads::with_max_len(client, MAX_STATS_IN_FLIGHT);
    read_through(reads, paths, |path| client.exists(&path)).await
}

async fn read_through<T: ReplySize, F: Future<Output = Result<T, Error>>>(
    mut reads: Reads<F>,
    paths: Vec<String>,
    read: impl Fn(String) -> F,
) -> Result<Vec<T>, Error> {
    let mut results = Vec::with_capacity(paths.len());
    let mut paths = paths.into_iter();
    loop {
        while reads.has_room()
            && let Some(path) = paths.next()
        {
            reads.push(read(path));
        }
        let Some(result) = reads.next().await else { return Ok(results) };
        results.push(result?);
    }
}

/// Lists the children of each path, with one request for many paths if the server allows it.
/// Returns the outcomes in the order of `paths`.
pub(crate) async fn list_each(
    client: &Client,
    paths: &[String],
) -> Result<Vec<Result<Vec<String>, Error>>, Error> {
    let mut lists = Vec::with_capacity(paths.len());
    for paths in paths.chunks(window(client, MAX_READS_IN_FLIGHT)) {
        let ops = paths.iter().map(|path| ReadOp::GetChildren { path: path.clone() });
        let mut results = match client.multi_read(ops.collect()).await {
            Err(error) if classify(&error) == ErrorClass::Rejected => Vec::new().into_iter(),
            results => results?.into_iter(),
        };
        let list = async |path: &str, result: Option<Result<ReadResult, Error>>| match result {
            Some(Ok(ReadResult::Children { names })) => Ok(names),
            Some(Err(error)) if !error.is(QuotaExceeded) => Err(error),
            _ => Ok(client.get_children(path).await?.0),
        };
        let pending: Vec<_> = paths.iter().map(|path| list(path, results.next())).collect();
        lists.extend(join_all(pending).await);
    }
    Ok(lists)
}

/// Returns the maximum total size of the operations in one batch, in bytes.
///
/// An eighth of `max_request` stays free for an operation that guards the batch, and for
/// ZooKeeper's log record, which can be larger than the request.
pub(crate) fn max_batch_bytes(client: &Client) -> usize {
    let max_request = client.options().max_request;
    max_request - max_request / 8
}

/// Splits `ops` into multis of at most `max_len` operations and [`max_batch_bytes`] bytes, in
/// order. An operation that exceeds the size limit forms a multi of its own.
pub(crate) fn split_into_batches(
    client: &Client,
    ops: impl IntoIterator<Item = MultiOp>,
    max_len: usize,
) -> Vec<Vec<MultiOp>> {
    let mut batches = Vec::<Vec<MultiOp>>::new();
    let mut bytes = 0;
    for op in ops {
        let size = client.multi_op_size(&op);
        bytes += size;
        match batches.last_mut() {
            Some(batch) if batch.len() < max_len && bytes <= max_batch_bytes(client) => {
                batch.push(op);
            }
            _ => {
                bytes = size;
                batches.push(vec![op]);
            }
        }
    }
    batches
}
