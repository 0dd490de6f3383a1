//! A local copy of a subtree that stays up to date and reports changes.
//!
//! A single persistent watch covers the subtree. When the watch reports that a znode was created or
//! changed, a background task reads the znode and stores it in the cache. These reads are
//! pipelined, with one in flight for each znode. If the znode changes in the meantime, the task
//! stores the reply and reads the znode again.
//!
//! A persistent watch does not report changes made while the client is disconnected. After each
//! reconnect or session expiry, the task therefore reloads the subtree, compares every znode with
//! the cache and reports the differences as ordinary events.
//!
//! The events always lead to the current state, but they can skip intermediate states. A znode that
//! is created and deleted during a disconnect is not reported, and changes that arrive faster than
//! the application consumes them are merged into one event.

mod activity;
mod updater;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use activity::Activity;
use bytes::Bytes;
use pinfold_client::{Client, Error, SessionState, Stat};
use pinfold_system::internal::lock;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use updater::Updater;

use crate::base::retry::Backoff;
use crate::base::session::{invalid_argument, log_stopped};
use crate::base::znode::poll_stat;

/// The number of extra pending events that the cache allows before pruning obsolete events.
const PRUNE_SLACK: usize = 64;

/// The state of a znode when the cache last read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CachedNode {
    /// The data of the znode.
    pub data: Bytes,
    /// The metadata of the znode. The child count may be stale, so use [`TreeCache::children`]
    /// instead.
    pub stat: Stat,
}

/// The czxid, mzxid and mtime of a znode, which identify its data. The time distinguishes the zxids
/// of an ensemble that has started again without its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct DataVersion {
    czxid: i64,
    mzxid: i64,
    mtime: i64,
}

fn version(stat: &Stat) -> DataVersion {
    DataVersion { czxid: stat.czxid, mzxid: stat.mzxid, mtime: stat.mtime }
}

/// A change reported by a [`TreeCache`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CacheEvent {
    /// A znode was created, or was deleted and recreated.
    Added {
        /// The path of the znode.
        path: String,
        /// The data and metadata of the znode.
        node: CachedNode,
    },
    /// The data of a znode was written.
    Changed {
        /// The path of the znode.
        path: String,
        /// The new data and metadata of the znode.
        node: CachedNode,
    },
    /// A znode was deleted.
    Removed {
        /// The path of the znode.
        path: String,
    },
    /// The initial load is complete, and all znodes that it found have been reported.
    Initialized,
}

/// A local, automatically updated copy of a znode and its descendants.
#[derive(Debug)]
pub struct TreeCache {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
    activity: Arc<Activity>,
}

impl TreeCache {
    /// Starts caching the subtree at `path`, which does not have to exist.
    ///
    /// `max_depth` limits the depth of the subtree. `Some(0)` caches only the znode itself,
    /// `Some(1)` adds its children, and `None` caches all descendants.
    ///
    /// The cache survives session expiry, and runs until it is dropped or the client is closed.
    /// This function must be called from within a Tokio runtime.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if `path` is not a valid znode path.
    pub fn start(client: Client, path: &str, max_depth: Option<usize>) -> Result<TreeCache, Error> {
        pinfold_client::path::validate(path)
            .map_err(|error| invalid_argument(format!("cannot cache {path:?}: {error}")))?;
        let shared = Arc::new(Shared::default());
        let update = keep_current(client.living(), path.to_owned(), max_depth, Arc::clone(&shared));
        let activity = Arc::new(Activity::default());
        let task = tokio::spawn(Arc::clone(&activity).track(Box::pin(update)));
        Ok(TreeCache { shared, task, activity })
    }

    /// Waits for the next change. The first events report the znodes that already exist.
    ///
    /// Returns `None` once the cache has stopped with [`TreeCache::error`]. This method is cancel
    /// safe.
    pub async fn next(&self) -> Option<CacheEvent> {
        self.shared.wait_for(State::next_event).await.ok()
    }

    /// Returns the error that stopped the cache, or `None` while it is running.
    ///
    /// A cache stops if the client is closed, or if the server rejects its watch or a read of its
    /// root. It omits unreadable descendants, and logs a warning.
    pub fn error(&self) -> Option<Error> {
        self.shared.state().error.clone()
    }

    /// Waits until the initial load is complete and the cache is ready for lookups.
    ///
    /// Returns `false` if the cache stopped before the load completed. This method is cancel safe.
    pub async fn filled(&self) -> bool {
        let mut filled = self.shared.filled.subscribe();
        // `self` keeps the sender alive, so the channel cannot close.
        filled.wait_for(|filled| filled.is_some()).await.is_ok_and(|filled| *filled == Some(true))
    }

    /// Waits until the cache switches to a new session. Returns immediately if it has switched
    /// since the last call. This method is cancel safe.
    pub async fn renewed(&self) {
        self.shared.renewed.notified().await;
    }

    /// Returns the cached znode at `path`, if there is one.
    pub fn get(&self, path: &str) -> Option<CachedNode> {
        self.shared.state().nodes.get(path).cloned()
    }

    /// Returns the sorted names of the cached children of `path`.
    pub fn children(&self, path: &str) -> Vec<String> {
        self.shared.state().children_of(path)
    }
}

impl Drop for TreeCache {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Waits for the initial load of a cache that was started with `client`.
///
/// # Errors
/// Returns the error that stopped the cache, or `NOT_CONNECTED` if the session reaches no server.
pub async fn wait_until_loaded(cache: &TreeCache, client: &Client) -> Result<(), Error> {
    let session = client.living();
    let is_connecting = session.state() == SessionState::Connecting;
    tokio::select! {
        _ = cache.filled() => cache.error().map_or(Ok(()), Err),
        Err(error) = session.connected(), if is_connecting => Err(error),
    }
}

/// Returns `true` if `cache` has processed every event and reply that its session has received.
pub fn is_cache_idle(cache: &TreeCache) -> bool {
    cache.activity.is_idle()
}

/// Updates a cache in one session after another, until an error stops it.
async fn keep_current(
    mut client: Client,
    root: String,
    max_depth: Option<usize>,
    shared: Arc<Shared>,
) {
    let mut backoff = Backoff::with_max_delay(Duration::from_millis(400));
    let error = loop {
        let updater = Updater::new(client.clone(), &root, max_depth, Arc::clone(&shared));
        let Err(error) = tokio::select! {
            biased;
            failed = updater.run() => failed,
            Err(denied) = poll_stat(&client, &root, |_| false) => Err(denied),
        };
        match backoff.retry_across_sessions(&mut client, error).await {
            Ok(false) => {}
            Ok(true) => shared.renewed.notify_one(),
            Err(error) => break error,
        }
    };
    log_stopped("the cache", &root, &error);
    shared.close(error);
}

/// A local, automatically updated copy of a single znode.
#[derive(Debug)]
pub struct NodeCache {
    tree: TreeCache,
    path: String,
}

impl NodeCache {
    /// Starts caching the znode at `path`, which does not have to exist. See [`TreeCache::start`]
    /// for details.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if `path` is not a valid znode path.
    pub fn start(client: Client, path: &str) -> Result<NodeCache, Error> {
        Ok(NodeCache { tree: TreeCache::start(client, path, Some(0))?, path: path.to_owned() })
    }

    /// Waits for the next change. The first call returns the initial state.
    ///
    /// Returns `Some(None)` if the znode does not exist, and `None` once the cache has stopped with
    /// [`NodeCache::error`]. This method is cancel safe.
    pub async fn next(&self) -> Option<Option<CachedNode>> {
        loop {
            match self.tree.next().await? {
                CacheEvent::Added { node, .. } | CacheEvent::Changed { node, .. } => {
                    return Some(Some(node));
                }
                CacheEvent::Removed { .. } => return Some(None),
                // The initial load is complete. If the znode exists, an `Added` event has already
                // reported it, so we only need to report a missing znode.
                CacheEvent::Initialized if self.get().is_none() => return Some(None),
                CacheEvent::Initialized => {}
            }
        }
    }

    /// Returns the error that stopped the cache, or `None` while it is running.
    pub fn error(&self) -> Option<Error> {
        self.tree.error()
    }

    /// Returns the cached znode, or `None` if it does not exist or has not been read yet.
    pub fn get(&self) -> Option<CachedNode> {
        self.tree.get(&self.path)
    }
}

/// The cached znodes and the undelivered events, shared between the handle and the background task.
#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    changed: Notify,
    /// The outcome of the initial load, or `None` while it is in progress.
    filled: watch::Sender<Option<bool>>,
    /// Notified when the cache switches to a new session.
    renewed: Notify,
}

#[derive(Debug, Default)]
struct State {
    nodes: BTreeMap<String, CachedNode>,
    children: BTreeMap<String, BTreeSet<String>>,
    /// The version that was last reported for each znode.
    reported: BTreeMap<String, DataVersion>,
    /// Changes that may produce an event, oldest first. Each path appears at most once.
    pending: VecDeque<PendingEvent>,
    queued: BTreeSet<String>,
    initialized: bool,
    /// The error that stopped the cache.
    error: Option<Error>,
}

#[derive(Debug)]
enum PendingEvent {
    Path(String),
    Initialized,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    fn put(&self, path: &str, node: CachedNode) {
        let mut state = self.state();
        let current = version(&node.stat);
        let previous = state.nodes.insert(path.to_owned(), node);
        if previous.is_some_and(|previous| version(&previous.stat) == current) {
            return;
        }
        if let Some((parent, name)) = split(path) {
            state.children.entry(parent.to_owned()).or_default().insert(name.to_owned());
        }
        state.enqueue(path);
        drop(state);
        self.changed.notify_one();
    }

    /// Applies a delete event with the given zxid.
    ///
    /// A reload may already have found a newer znode at the same path. In that case, the event is
    /// stale and is ignored.
    fn apply_delete(&self, path: &str, zxid: i64) {
        let czxid = self.state().nodes.get(path).map(|node| node.stat.czxid);
        // Apache ZooKeeper does not include the zxid in watch events before version 3.9.
        if zxid <= 0 || czxid.is_none_or(|czxid| czxid < zxid) {
            self.remove(path);
        }
    }

    fn remove(&self, path: &str) {
        let mut state = self.state();
        if state.nodes.remove(path).is_none() {
            return;
        }
        if let Some((parent, name)) = split(path)
            && let Some(names) = state.children.get_mut(parent)
        {
            names.remove(name);
            if names.is_empty() {
                state.children.remove(parent);
            }
        }
        state.enqueue(path);
        drop(state);
        self.changed.notify_one();
    }

    /// Removes the znodes that a full reload did not find, children first.
    fn retain(&self, found: &BTreeSet<String>) {
        let state = self.state();
        let mut missing: Vec<String> =
            state.nodes.keys().filter(|path| !found.contains(*path)).cloned().collect();
        drop(state);
        missing.sort_unstable_by(|a, b| b.cmp(a));
        for path in &missing {
            self.remove(path);
        }
    }

    fn mark_initialized(&self) {
        let mut state = self.state();
        if !state.initialized {
            state.initialized = true;
            state.pending.push_back(PendingEvent::Initialized);
        }
        drop(state);
        self.filled.send_replace(Some(true));
        self.changed.notify_one();
    }

    fn close(&self, error: Error) {
        self.state().error = Some(error);
        self.filled.send_modify(|filled| *filled = filled.or(Some(false)));
        self.changed.notify_one();
    }

    /// Waits until `take` returns a value. Fails if it has none and the cache has stopped.
    async fn wait_for<T>(&self, take: impl Fn(&mut State) -> Option<T>) -> Result<T, Error> {
        loop {
            let changed = self.changed.notified();
            {
                let mut state = self.state();
                if let Some(outcome) = take(&mut state).map(Ok).or(state.error.clone().map(Err)) {
                    // `notify_one` stores at most one permit, so pass the wakeup on to the next
                    // consumer.
                    self.changed.notify_one();
                    return outcome;
                }
            }
            changed.await;
        }
    }
}

impl State {
    fn children_of(&self, path: &str) -> Vec<String> {
        self.children.get(path).into_iter().flatten().cloned().collect()
    }

    fn enqueue(&mut self, path: &str) {
        if self.queued.insert(path.to_owned()) {
            self.pending.push_back(PendingEvent::Path(path.to_owned()));
        }
        if self.pending.len() > 2 * (self.nodes.len() + self.reported.len()) + PRUNE_SLACK {
            self.prune_pending();
        }
    }

    /// Discards the pending events for znodes that were created and then deleted before the
    /// application was notified.
    ///
    /// Without pruning, the queue would grow without bound if the application never reads events.
    fn prune_pending(&mut self) {
        let State { nodes, reported, pending, queued, .. } = self;
        queued.retain(|path| nodes.contains_key(path) || reported.contains_key(path));
        pending.retain(|event| match event {
            PendingEvent::Path(path) => queued.contains(path),
            PendingEvent::Initialized => true,
        });
    }

    /// Returns the next event, skipping znodes whose state matches the last reported state.
    fn next_event(&mut self) -> Option<CacheEvent> {
        while let Some(event) = self.pending.pop_front() {
            let PendingEvent::Path(path) = event else { return Some(CacheEvent::Initialized) };
            self.queued.remove(&path);
            let reported = self.reported.get(&path).copied();
            let Some(node) = self.nodes.get(&path).cloned() else {
                if self.reported.remove(&path).is_some() {
                    return Some(CacheEvent::Removed { path });
                }
                continue;
            };
            let version = version(&node.stat);
            if reported == Some(version) {
                continue;
            }
            self.reported.insert(path.clone(), version);
            return Some(match reported {
                Some(reported) if reported.czxid == version.czxid => {
                    CacheEvent::Changed { path, node }
                }
                _ => CacheEvent::Added { path, node },
            });
        }
        None
    }
}

/// Splits a path into its parent and its last component. Returns `None` for the root.
fn split(path: &str) -> Option<(&str, &str)> {
    let (parent, name) = path.rsplit_once('/')?;
    if name.is_empty() {
        return None;
    }
    Some((if parent.is_empty() { "/" } else { parent }, name))
}

#[cfg(test)]
mod tests;
