//! Reads the headers of records without their payloads.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use futures::stream::{self, StreamExt};
use pinfold_client::ErrorCode::{NoAuth, NoNode};
use pinfold_client::internal::{HeadRange, read_head_page};
use pinfold_client::{Client, Error, Stat};
use tokio::sync::OnceCell;

use super::{get, window};
use crate::base::retry::retry_on_disconnect;
use crate::base::session::{ErrorClass, classify};
use crate::base::znode::{none_if_missing, parent};

/// The maximum number of plain reads in flight.
const MAX_IN_FLIGHT: usize = 256;

/// Uses the server's pages of headers, or else reads each record.
#[derive(Debug, Default)]
pub(crate) struct HeadReader {
    lacks_pages: AtomicBool,
}

impl HeadReader {
    /// Returns `true` once a server has turned out to have no pages, so that payloads are read too.
    pub(crate) fn reads_payloads(&self) -> bool {
        self.lacks_pages.load(Relaxed)
    }

    /// Returns the first line and the stat of each child, or the error of a plain read. It retries
    /// after a disconnect.
    ///
    /// The children between these `names` are transferred too, so they should come from a listing.
    pub(crate) async fn read(
        &self,
        client: &Client,
        parent: &str,
        names: &[&str],
    ) -> Vec<Result<(Bytes, Stat), Error>> {
        let path = |index: usize| format!("{parent}/{}", names[index]);
        let mut unread: Vec<_> = (0..names.len()).collect();
        unread.sort_unstable_by_key(|index| names[*index]);
        let mut unread = &unread[..];
        let mut reads = Vec::with_capacity(names.len());
        while let Some((first, last)) = unread.first().zip(unread.last())
            && !self.reads_payloads()
        {
            let range = HeadRange::new(names[*first], names[*last], 0);
            let read = || read_head_page(client, parent, range.clone());
            // A child can be readable although its parent is not.
            let Ok(page) = retry_on_disconnect(client, read).await else { break };
            self.lacks_pages.store(page.is_none(), Relaxed);
            let Some(mut page) = page else { break };
            let covered;
            (covered, unread) =
                unread.split_at(unread.partition_point(|index| page.covers(names[*index])));
            for &index in covered {
                let found = page.take(names[index]).ok_or(NoNode);
                let found = found.and_then(|child| child.ok_or(NoAuth));
                let found = found.map_err(|code| Error::protocol(code).with_path(path(index)));
                reads.push((index, found));
            }
        }
        let read = async |index: usize| {
            let path = path(index);
            let read = retry_on_disconnect(client, || get(client, &path)).await;
            let head =
                |data: &[u8]| Bytes::copy_from_slice(HeadRange::new("", "", 0).head_of(data));
            (index, read.map(|(data, stat)| (head(&data), stat)))
        };
        let plain = stream::iter(unread.to_vec()).map(read).buffered(window(client, MAX_IN_FLIGHT));
        reads.extend(plain.collect::<Vec<_>>().await);
        reads.sort_unstable_by_key(|(index, _)| *index);
        reads.into_iter().map(|(_, read)| read).collect()
    }
}

/// Whether the servers of a session have pages of headers.
#[derive(Default)]
struct HasPages(OnceCell<bool>);

/// Returns `true` if [`get_head`] can be used. The first call in a session asks the server.
///
/// Apache ZooKeeper replies with a listing, so `probe` must be a znode with few children.
pub(crate) async fn has_head_pages(client: &Client, probe: &str) -> Result<bool, Error> {
    let ask = async || match read_head_page(client, probe, HeadRange::new("", "", 0)).await {
        Err(error) if classify(&error) == ErrorClass::Rejected => Ok(false),
        page => page.map(|page| page.is_some()),
    };
    client.session_local::<HasPages>().0.get_or_try_init(ask).await.copied()
}

/// Reads the stat and at least the first line of a record, or returns `None` if it is missing. The
/// request is sent before this function returns.
pub(crate) fn get_head(
    client: &Client,
    path: String,
) -> impl Future<Output = Result<Option<(Bytes, Stat)>, Error>> {
    let name = path.rsplit('/').next().unwrap_or_default().to_owned();
    let page = read_head_page(client, parent(&path), HeadRange::new(&name, &name, 0));
    async move {
        match page.await {
            Ok(Some(mut page)) => {
                let unreadable = || Error::protocol(NoAuth).with_path(&path);
                page.take(&name).map(|child| child.ok_or_else(unreadable)).transpose()
            }
            Err(error) if !error.is(NoAuth) => none_if_missing(Err(error)),
            // A child can be readable although its parent is not.
            _ => none_if_missing(get(client, &path).await),
        }
    }
}
