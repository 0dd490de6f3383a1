//! Tracks the znodes of `pinfold watch`, so that it can derive the events that it has missed.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use pinfold_client::{Client, Error, ErrorCode, EventKind, Stat, WatchEvent};

use crate::commands::znodes::{BATCH_SIZE, child};

/// The zxid of a change that we have not seen, or whose event had none, as before ZooKeeper 3.9.
const UNKNOWN: i64 = -1;

/// The zxids of the latest known changes of a znode.
///
/// One zxid for all znodes would not do, because the events of a new connection can arrive before
/// the older changes have been found.
#[derive(Clone, Copy)]
struct Zxids {
    created: i64,
    data: i64,
    children: i64,
}

impl Zxids {
    fn of(stat: &Stat) -> Zxids {
        Zxids { created: stat.czxid, data: stat.mzxid, children: stat.pzxid }
    }

    fn created_at(zxid: i64) -> Zxids {
        Zxids { created: zxid, data: zxid, children: zxid }
    }
}

/// The znodes that a watch covers.
pub(super) struct KnownZnodes<'a> {
    root: &'a str,
    is_recursive: bool,
    znodes: BTreeMap<String, Zxids>,
}

impl<'a> KnownZnodes<'a> {
    /// Reads the znode `root`, which need not exist, and its descendants if `is_recursive`.
    pub(super) async fn read(
        client: &Client,
        root: &'a str,
        is_recursive: bool,
    ) -> Result<KnownZnodes<'a>, Error> {
        let mut known = KnownZnodes { root, is_recursive, znodes: BTreeMap::new() };
        known.znodes = known.read_current(client).await?;
        Ok(known)
    }

    /// Records an event of the watch.
    pub(super) fn record(&mut self, event: &WatchEvent) {
        let WatchEvent { kind, path, zxid } = event;
        let zxids = self.znodes.entry(path.clone()).or_insert(Zxids::created_at(UNKNOWN));
        match kind {
            EventKind::Created => *zxids = Zxids::created_at(*zxid),
            EventKind::DataChanged => zxids.data = zxids.data.max(*zxid),
            EventKind::ChildrenChanged => zxids.children = zxids.children.max(*zxid),
            _ => _ = self.znodes.remove(path),
        }
    }

    /// Reads the znodes again, and returns an event for each difference. Deletions come first, with
    /// children before their parents. In the other events, parents come first.
    pub(super) async fn catch_up(&mut self, client: &Client) -> Result<Vec<WatchEvent>, Error> {
        // The new server may lag behind the events of the old one.
        client.repeat_freely(|| client.sync(self.root)).await?;
        let current = self.read_current(client).await?;

        let mut events = Vec::new();
        let mut report = |kind, path: &str, zxid| {
            events.push(WatchEvent { kind, path: path.to_owned(), zxid });
        };
        for (path, old) in self.znodes.iter().rev() {
            let is_replaced = |new: &Zxids| old.created != UNKNOWN && new.created != old.created;
            if current.get(path).is_none_or(is_replaced) {
                report(EventKind::Deleted, path, UNKNOWN);
            }
        }
        for (path, new) in &current {
            let old = self.znodes.get(path).copied().filter(|old| old.created == new.created);
            if old.is_none() {
                report(EventKind::Created, path, new.created);
            }
            let old = old.unwrap_or(Zxids::created_at(new.created));
            if new.data > old.data {
                report(EventKind::DataChanged, path, new.data);
            }
            // A recursive watch reports the children themselves instead.
            if new.children > old.children && !self.is_recursive {
                report(EventKind::ChildrenChanged, path, new.children);
            }
        }

        self.znodes = current;
        Ok(events)
    }

    /// Returns the znodes that exist now. One that has become unreadable keeps its known zxids.
    async fn read_current(&self, client: &Client) -> Result<BTreeMap<String, Zxids>, Error> {
        let mut current = BTreeMap::new();
        // Each known znode is read by its path, because its parent may be unreadable.
        let mut unread: BTreeSet<String> = self.znodes.keys().cloned().collect();
        unread.insert(self.root.to_owned());

        while !unread.is_empty() {
            let batch: Vec<_> =
                std::iter::from_fn(|| unread.pop_first()).take(BATCH_SIZE).collect();
            let replies = join_all(batch.iter().map(|path| self.read_znode(client, path))).await;
            for (path, reply) in batch.into_iter().zip(replies) {
                let zxids = match reply {
                    Ok((names, stat)) => {
                        let children = names.iter().map(|name| child(&path, name));
                        unread.extend(children.filter(|path| !self.znodes.contains_key(path)));
                        stat.as_ref().map(Zxids::of)
                    }
                    Err(error) if error.is(ErrorCode::NoNode) => None,
                    Err(error) if error.is(ErrorCode::NoAuth) => self.znodes.get(&path).copied(),
                    Err(error) => return Err(error),
                };
                current.extend(zxids.map(|zxids| (path, zxids)));
            }
        }
        Ok(current)
    }

    /// Returns the names of the children that the watch covers, and the znode's stat.
    async fn read_znode(
        &self,
        client: &Client,
        path: &str,
    ) -> Result<(Vec<String>, Option<Stat>), Error> {
        if self.is_recursive {
            let (names, stat) = client.repeat(|| client.get_children(path)).await?;
            Ok((names, Some(stat)))
        } else {
            Ok((Vec::new(), client.repeat(|| client.exists(path)).await?))
        }
    }
}
