//! Reads the headers of many records under one parent, without their payloads.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use futures::stream::{self, StreamExt};
use pinfold_client::ErrorCode::{NoAuth, NoNode};
use pinfold_client::internal::{HeadRange, read_head_page};
use pinfold_client::{Client, Error, Stat};

use super::{get, window};
use crate::base::retry::retry_on_disconnect;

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
