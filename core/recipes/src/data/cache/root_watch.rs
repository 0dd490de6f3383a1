//! Updates a cache that holds only the data of one znode, or only the names of its children.
//!
//! One request reads that state and sets a one-shot watch on it, so a change costs at most one read
//! on every version of ZooKeeper. A persistent watch would also report the other part of the znode,
//! and its emulation for old servers would list the children a second time.

use std::convert::Infallible;

use pinfold_client::{Client, Error, Stat, Watch};

use super::{CachedNode, Shared};
use crate::base::znode::{none_if_missing, poll_stat};

/// The part of a znode that a cache holds.
#[derive(Clone, Copy)]
pub(super) enum Part {
    Data,
    Names,
}

impl Part {
    /// Returns the zxid of the last change to this part.
    fn zxid(self, stat: &Stat) -> i64 {
        match self {
            Part::Data => stat.mzxid,
            Part::Names => stat.pzxid,
        }
    }

    /// Reads this part into the cache, and watches it.
    async fn load(
        self,
        client: &Client,
        path: &str,
        shared: &Shared,
    ) -> Result<(Stat, Watch), Error> {
        match self {
            Part::Data => {
                let (data, stat, watch) = client.get_watch(path).await?;
                shared.put(path, CachedNode { data, stat });
                Ok((stat, watch))
            }
            Part::Names => {
                let (names, stat, watch) = client.get_children_watch(path).await?;
                shared.put_names(path, names);
                Ok((stat, watch))
            }
        }
    }

    fn clear(self, path: &str, shared: &Shared) {
        match self {
            Part::Data => shared.remove(path),
            Part::Names => shared.put_names(path, Vec::new()),
        }
    }
}

/// Updates the cache until the session ends or a request fails.
pub(super) async fn follow_root(
    client: &Client,
    path: &str,
    part: Part,
    shared: &Shared,
) -> Result<Infallible, Error> {
    loop {
        let (zxid, mut watch) = match none_if_missing(part.load(client, path, shared).await)? {
            Some((stat, watch)) => (Some(part.zxid(&stat)), watch),
            None => {
                let (None, watch) = client.exists_watch(path).await? else { continue };
                part.clear(path, shared);
                (None, watch)
            }
        };
        shared.mark_initialized();
        let has_changed = |stat: Option<Stat>| stat.map(|stat| part.zxid(&stat)) != zxid;
        tokio::select! {
            biased;
            _ = watch.next() => {}
            changed = poll_stat(client, path, has_changed) => changed?,
        }
    }
}
