//! Loads a subtree into a cache, and applies the watch events to it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use pinfold_client::ErrorCode::NoAuth;
use pinfold_client::{
    AddWatchMode, Client, Error, ErrorCode, EventKind, SessionState, Stat, Watch, WatchEvent,
};
use tokio::sync::watch;

use super::{CachedNode, PRUNE_SLACK, Shared, version};
use crate::base::bulk::{Reads, ReplySize};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::retry::retry_on_disconnect;
use crate::base::session::{session_ended_error, wait_for_connection};
use crate::base::znode::none_if_missing;

/// The progress of updating a znode after a watch event.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Update {
    /// The read has not begun.
    Unsent,
    /// The read has begun. It takes two requests if the stat is read first.
    Sent,
    /// The read has begun, and the znode has changed since then.
    Changed,
    /// The read has begun, and the znode has been deleted since then. It may have been created
    /// again.
    Deleted,
}

/// The reply to one request for a znode.
enum Loaded {
    /// The stat, and the names of the children that the cache covers.
    Outline(Vec<String>, Stat),
    Node(CachedNode),
}

/// A request that has been sent. Its result is `None` if the znode does not exist.
type NodeRead = BoxFuture<'static, Result<Option<Loaded>, Error>>;

impl ReplySize for Loaded {
    fn bytes(&self) -> usize {
        match self {
            Loaded::Outline(names, _) => names.iter().map(String::len).sum(),
            Loaded::Node(node) => node.data.len(),
        }
    }
}

/// Keeps the cache of a subtree up to date within one session.
pub(super) struct Updater {
    client: Client,
    states: watch::Receiver<SessionState>,
    root: String,
    max_depth: Option<usize>,
    shared: Arc<Shared>,
    /// The znodes that have changed since the cache last read them.
    outdated: BTreeMap<String, Update>,
    /// The paths to read next. A path is skipped unless its update is still [`Update::Unsent`].
    unsent_reads: VecDeque<String>,
}

impl Updater {
    pub(super) fn new(
        client: Client,
        root: &str,
        max_depth: Option<usize>,
        shared: Arc<Shared>,
    ) -> Updater {
        Updater {
            states: client.states(),
            client,
            root: root.to_owned(),
            max_depth,
            shared,
            outdated: BTreeMap::new(),
            unsent_reads: VecDeque::new(),
        }
    }

    /// Updates the cache until the session ends or a request fails. Reloads the subtree after every
    /// reconnect.
    pub(super) async fn run(mut self) -> Result<Infallible, Error> {
        let mode = match self.max_depth {
            Some(0) => AddWatchMode::Persistent,
            _ => AddWatchMode::PersistentRecursive,
        };
        let mut watch =
            retry_on_disconnect(&self.client, || self.client.add_watch(&self.root, mode)).await?;
        loop {
            self.states.mark_unchanged();
            // Discard the queued watch events, because the reload includes their changes. Events
            // that arrive later are applied after the reload.
            while watch.try_next().is_some() {}
            self.reload().await?;
            self.shared.mark_initialized();
            self.process_events(&mut watch).await?;
            wait_for_connection(&self.client).await?;
        }
    }

    /// Processes watch events and the reads that they trigger, until the connection state changes.
    async fn process_events(&mut self, watch: &mut Watch) -> Result<(), Error> {
        self.outdated.clear();
        self.unsent_reads.clear();
        let mut reads = Reads::new(&self.client);
        // The znodes whose stat has been read, each with the size of its data.
        let mut measured = VecDeque::<(String, usize)>::new();
        loop {
            while reads.has_room() {
                let (read, path, bytes) = if let Some((path, bytes)) = measured.pop_front() {
                    (self.read_node(&path), path, Some(bytes))
                } else if let Some(path) = self.begin_next_read() {
                    // Any of the znodes may have become large. While another read is in flight, the
                    // stat is therefore read first.
                    if reads.is_empty() {
                        (self.read_node(&path), path, None)
                    } else {
                        (self.read_stat(&path), path, Some(0))
                    }
                } else {
                    break;
                };
                reads.push_sized(read.map(|read| (path, read)), bytes);
            }
            let mut read = None;
            tokio::select! {
                biased;
                changed = self.states.changed() => {
                    return changed.map_err(|_| closed_error());
                }
                event = watch.next() => match event {
                    Some(event) => self.handle_event(&event),
                    None => {
                        wait_for_connection(&self.client).await?;
                        // The watch was removed. Return a retryable error, so that the caller adds
                        // the watch again.
                        return Err(Error::protocol(ErrorCode::ConnectionLoss));
                    }
                },
                Some(completed) = reads.next() => read = Some(completed),
            }
            // Apply the queued watch events first, as the server sent them before this response.
            while let Some(event) = watch.try_next() {
                self.handle_event(&event);
            }
            let Some((path, outcome)) = read else { continue };
            match self.skip_unreadable(&path, outcome)? {
                Some(Loaded::Outline(_, stat)) => measured.push_back((path, data_bytes(&stat))),
                Some(Loaded::Node(node)) => self.finish_read(&path, Some(node)),
                None => self.finish_read(&path, None),
            }
        }
    }

    /// Returns the next outdated path whose read has not begun, and marks the read as begun.
    fn begin_next_read(&mut self) -> Option<String> {
        loop {
            let path = self.unsent_reads.pop_front()?;
            if let Some(update @ Update::Unsent) = self.outdated.get_mut(&path) {
                *update = Update::Sent;
                return Some(path);
            }
        }
    }

    fn handle_event(&mut self, event: &WatchEvent) {
        if !self.covers(&event.path) {
            return;
        }
        let update = self.outdated.get_mut(&event.path);
        match (event.kind, update) {
            (EventKind::Deleted, None | Some(Update::Unsent)) => {
                self.outdated.remove(&event.path);
            }
            (EventKind::Deleted, Some(update)) => *update = Update::Deleted,
            (EventKind::Created | EventKind::DataChanged, None) => self.queue_read(&event.path),
            (EventKind::Created | EventKind::DataChanged, Some(update @ Update::Sent)) => {
                *update = Update::Changed;
            }
            _ => {}
        }
        if event.kind == EventKind::Deleted {
            self.shared.apply_delete(&event.path, event.zxid);
        }
        if self.unsent_reads.len() > 2 * self.outdated.len() + PRUNE_SLACK {
            let mut kept = BTreeSet::new();
            self.unsent_reads.retain(|path| {
                self.outdated.get(path) == Some(&Update::Unsent) && kept.insert(path.clone())
            });
        }
    }

    fn queue_read(&mut self, path: &str) {
        self.outdated.insert(path.to_owned(), Update::Unsent);
        self.unsent_reads.push_back(path.to_owned());
    }

    fn finish_read(&mut self, path: &str, found: Option<CachedNode>) {
        let update = self.outdated.remove(path);
        let is_discarded = update == Some(Update::Deleted)
            || (update == Some(Update::Changed)
                && is_planted(&self.client, Failpoint::DiscardOvertakenReads));
        // If the znode no longer exists, its delete event has arrived or will follow.
        if let Some(node) = found.filter(|_| !is_discarded) {
            self.shared.put(path, node);
        }
        if update != Some(Update::Sent) {
            self.queue_read(path);
        }
    }

    /// Returns `true` if `path` is in the cached subtree and within the depth limit.
    fn covers(&self, path: &str) -> bool {
        let relative = match path.strip_prefix(self.root.as_str()) {
            Some("") => return true,
            Some(relative) if self.root == "/" => relative,
            Some(relative) => match relative.strip_prefix('/') {
                Some(relative) => relative,
                None => return false,
            },
            None => return false,
        };
        self.max_depth.is_none_or(|depth| relative.split('/').count() <= depth)
    }

    /// Reads the whole subtree and updates the cache to match.
    ///
    /// The stat of each znode is read first. It shows whether the cached data is still valid, and
    /// otherwise how large the reply with the data will be.
    async fn reload(&mut self) -> Result<(), Error> {
        let mut found = BTreeSet::new();
        // Each path has the size of its data once its stat has been read.
        let mut todo = VecDeque::from([(self.root.clone(), None)]);
        let mut reads = Reads::new(&self.client);
        loop {
            while reads.has_room()
                && let Some((path, bytes)) = todo.pop_front()
            {
                let read = match bytes {
                    Some(_) => self.read_node(&path),
                    None if self.covers_children_of(&path) => self.read_children(&path),
                    None => self.read_stat(&path),
                };
                reads.push_sized(read.map(|read| (path, read)), bytes);
            }
            let Some((path, loaded)) = reads.next().await else { break };
            let node = match self.skip_unreadable(&path, loaded)? {
                None => None,
                Some(Loaded::Node(node)) => Some(node),
                Some(Loaded::Outline(names, stat)) => {
                    let data = self.known_data(&path, &stat);
                    if data.is_none() {
                        todo.push_back((path.clone(), Some(data_bytes(&stat))));
                    }
                    let parent = if path == "/" { "" } else { &path };
                    todo.extend(names.iter().map(|name| (format!("{parent}/{name}"), None)));
                    data.map(|data| CachedNode { data, stat })
                }
            };
            if let Some(node) = node {
                self.shared.put(&path, node);
                found.insert(path);
            }
        }
        self.shared.retain(&found);
        Ok(())
    }

    fn read_node(&self, path: &str) -> NodeRead {
        let node = |(data, stat)| Loaded::Node(CachedNode { data, stat });
        self.client.get(path).map(move |read| none_if_missing(read.map(node))).boxed()
    }

    fn read_children(&self, path: &str) -> NodeRead {
        let outline = |(names, stat)| Loaded::Outline(names, stat);
        self.client.get_children(path).map(move |read| none_if_missing(read.map(outline))).boxed()
    }

    fn read_stat(&self, path: &str) -> NodeRead {
        let outline = |stat| Loaded::Outline(Vec::new(), stat);
        self.client.exists(path).map(move |read| Ok(read?.map(outline))).boxed()
    }

    /// Returns the data of the znode that has `stat`, unless it has to be read.
    fn known_data(&self, path: &str, stat: &Stat) -> Option<Bytes> {
        if stat.data_length == 0 {
            return Some(Bytes::new());
        }
        let state = self.shared.state();
        let cached = state.nodes.get(path).filter(|node| version(&node.stat) == version(stat));
        cached.map(|node| node.data.clone())
    }

    fn covers_children_of(&self, path: &str) -> bool {
        self.max_depth != Some(0) && self.covers(&format!("{}/x", path.trim_end_matches('/')))
    }

    /// Treats a descendant that this session cannot read as missing, and logs a warning.
    fn skip_unreadable<T>(
        &self,
        path: &str,
        outcome: Result<Option<T>, Error>,
    ) -> Result<Option<T>, Error> {
        match outcome {
            Err(error) if error.is(NoAuth) && path != self.root => {
                tracing::warn!(%error, path, "omitting an unreadable znode from the cache");
                Ok(None)
            }
            outcome => outcome,
        }
    }
}

fn data_bytes(stat: &Stat) -> usize {
    usize::try_from(stat.data_length).unwrap_or(0)
}

/// Returns the error for a client that has been dropped, which closes its session.
fn closed_error() -> Error {
    session_ended_error(SessionState::Closed)
}
