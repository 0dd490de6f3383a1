//! Reads the data or the children of a znode, and sets a one-shot watch on them.
//!
//! Usually, one request does both. The size of its reply is unknown, so a session sends only a few
//! such requests at once. Further listings wait for their turn. Further reads of data fetch the
//! stat first, and then wait until the connection has room. The replies would otherwise delay the
//! session's heartbeats.

use bytes::Bytes;
use pinfold_client::{Client, Error, Stat, Watch};
use tokio::sync::Semaphore;

use crate::base::bulk;
use crate::base::znode::none_if_missing;

/// The expected bytes that a session has in flight for direct reads, and for listings.
const BUDGET_BYTES: u32 = 512 << 10;
/// The least size to expect of a direct read, because the znode may have grown.
const MIN_DIRECT_BYTES: usize = 64 << 10;
/// The least size to expect of a listing, which grows more gradually than data.
const MIN_LISTING_BYTES: usize = 4 << 10;

/// The room for the reads of a session's views. A permit stands for one byte.
struct Budgets {
    direct: Semaphore,
    listings: Semaphore,
}

impl Default for Budgets {
    fn default() -> Budgets {
        let budget = || Semaphore::new(BUDGET_BYTES as usize);
        Budgets { direct: budget(), listings: budget() }
    }
}

/// Returns the number of permits that a reply needs. A reply larger than the budget takes all of
/// them, so that it is read alone instead of waiting forever.
fn permits(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX).min(BUDGET_BYTES)
}

/// The part of a znode that a view follows.
#[derive(Clone, Copy, Debug)]
pub(super) enum Part {
    Data,
    Names,
}

/// Identifies a state of one part. The creation time distinguishes the zxids of an ensemble that
/// has started again without its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Version {
    zxid: i64,
    ctime: i64,
}

/// One part of an existing znode. The other part is empty.
#[derive(Debug)]
pub(super) struct Content {
    pub(super) data: Bytes,
    pub(super) names: Vec<String>,
    pub(super) stat: Stat,
    /// The size of the reply.
    pub(super) bytes: usize,
}

impl Content {
    fn of_data(data: Bytes, stat: Stat) -> Content {
        Content { bytes: data.len(), data, names: Vec::new(), stat }
    }

    fn of_names(mut names: Vec<String>, stat: Stat) -> Content {
        names.sort_unstable();
        let bytes = names.iter().map(String::len).sum();
        Content { bytes, data: Bytes::new(), names, stat }
    }
}

/// The state of a znode, and a watch that fires at its next change.
pub(super) struct Reading {
    /// `None` if the znode does not exist.
    pub(super) content: Option<Content>,
    pub(super) watch: Watch,
}

impl Part {
    pub(super) fn version(self, stat: &Stat) -> Version {
        let zxid = match self {
            Part::Data => stat.mzxid,
            Part::Names => stat.pzxid,
        };
        Version { zxid, ctime: stat.ctime }
    }

    /// Reads and watches this part, which had `previous_bytes` at the last read.
    pub(super) async fn read(
        self,
        client: &Client,
        path: &str,
        previous_bytes: usize,
    ) -> Result<Reading, Error> {
        match self {
            Part::Data => Part::read_data(client, path, previous_bytes).await,
            Part::Names => Part::read_names(client, path, previous_bytes).await,
        }
    }

    async fn read_data(
        client: &Client,
        path: &str,
        previous_bytes: usize,
    ) -> Result<Reading, Error> {
        let budgets = client.session_local::<Budgets>();
        let expected = permits(previous_bytes.max(MIN_DIRECT_BYTES));
        if let Ok(_room) = budgets.direct.try_acquire_many(expected)
            && let Some(reading) = none_if_missing(Part::Data.read_directly(client, path).await)?
        {
            return Ok(reading);
        }
        loop {
            let (stat, watch) = client.exists_watch(path).await?;
            let Some(stat) = stat else { return Ok(Reading { content: None, watch }) };
            let read = bulk::get_sized(client, path, &stat).await;
            if let Some((data, stat)) = none_if_missing(read)? {
                return Ok(Reading { content: Some(Content::of_data(data, stat)), watch });
            }
        }
    }

    async fn read_names(
        client: &Client,
        path: &str,
        previous_bytes: usize,
    ) -> Result<Reading, Error> {
        let budgets = client.session_local::<Budgets>();
        let expected = permits(previous_bytes.max(MIN_LISTING_BYTES));
        let _room = budgets.listings.acquire_many(expected).await;
        loop {
            if let Some(reading) = none_if_missing(Part::Names.read_directly(client, path).await)? {
                return Ok(reading);
            }
            if let (None, watch) = client.exists_watch(path).await? {
                return Ok(Reading { content: None, watch });
            }
        }
    }

    async fn read_directly(self, client: &Client, path: &str) -> Result<Reading, Error> {
        match self {
            Part::Data => {
                let (data, stat, watch) = client.get_watch(path).await?;
                Ok(Reading { content: Some(Content::of_data(data, stat)), watch })
            }
            Part::Names => {
                let (names, stat, watch) = client.get_children_watch(path).await?;
                Ok(Reading { content: Some(Content::of_names(names, stat)), watch })
            }
        }
    }
}
