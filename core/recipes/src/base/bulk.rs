//! Fits bulk work into a client's limits: `max_request` for multis, `in_flight_limit` and the
//! speed of the connection for reads.

mod reads;

use bytes::Bytes;
use futures::future::{Either, FutureExt, ready};
use pinfold_client::ErrorCode::QuotaExceeded;
use pinfold_client::{Client, Error, MultiOp, Pending, ReadOp, ReadResult, Stat};

use crate::base::session::{ErrorClass, classify};
use crate::base::znode::none_if_missing;
pub(crate) use reads::{Reads, ReplySize};

/// The preferred number of concurrent reads in a [`Reads`].
const MAX_READS_IN_FLIGHT: usize = 256;
/// The maximum number of znodes that one request reads, and their preferred total size in bytes.
const MAX_READ_BATCH_LEN: usize = 32;
const READ_BATCH_BYTES: usize = 256 << 10;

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
    let (mut results, mut reads) = (Vec::with_capacity(paths.len()), Reads::new(client));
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
    let (mut batches, mut bytes) = (Vec::<Vec<MultiOp>>::new(), 0);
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

/// Returns how many znodes of about `expected_bytes` one call of [`get_batch`] should read.
///
/// The fallback of that function sends a request for each znode, so a client with a low
/// `in_flight_limit` reads fewer.
pub(crate) fn read_batch_len(client: &Client, expected_bytes: usize) -> usize {
    let by_requests = client.options().in_flight_limit / (4 * MAX_READS_IN_FLIGHT);
    (READ_BATCH_BYTES / expected_bytes.max(1)).min(by_requests).clamp(1, MAX_READ_BATCH_LEN)
}

/// Reads the data of several znodes with one request, which is sent before this function returns.
///
/// The znodes that this request cannot return are read one at a time. That happens if the server
/// predates `multiRead`, or if the response would be too large.
pub(crate) fn get_batch(
    client: &Client,
    paths: Vec<String>,
) -> impl Future<Output = Vec<Result<(Bytes, Stat), Error>>> + use<> {
    if let [path] = &paths[..] {
        return Either::Left(client.get(path).map(|outcome| vec![outcome]));
    }
    let ops = paths.iter().map(|path| ReadOp::GetData { path: path.clone() });
    let (pending, client) = (client.multi_read(ops.collect()), client.clone());
    Either::Right(async move {
        let mut results = match pending.await {
            Ok(results) => results.into_iter(),
            Err(error) if classify(&error) == ErrorClass::Rejected => Vec::new().into_iter(),
            Err(error) => return vec![Err(error); paths.len()],
        };
        let reads = paths.iter().map(|path| match results.next() {
            Some(Ok(ReadResult::Data { data, stat })) => {
                Either::Left(ready(Ok((data.unwrap_or_default(), stat))))
            }
            Some(Err(error)) if !error.is(QuotaExceeded) => Either::Left(ready(Err(error))),
            _ => Either::Right(client.get(path)),
        });
        let reads: Vec<_> = reads.collect();
        let mut outcomes = Vec::with_capacity(reads.len());
        for read in reads {
            outcomes.push(read.await);
        }
        outcomes
    })
}
