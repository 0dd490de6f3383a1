//! Tracks the watches that will be set once the server has processed all requests in flight.
//!
//! Several client watches can share one watch on the server, so this module also counts the client
//! watches for each path and type.

use std::collections::HashMap;
use std::sync::Arc;

use pinfold_proto::WatcherType;

use super::WatchKey;
use super::watcher::WatcherId;

/// The number of watch types that the server distinguishes. `slot` maps each type to an index.
const SLOTS: usize = 4;

#[derive(Default)]
pub(super) struct ActiveWatches {
    by_key: HashMap<WatchKey, Entry>,
    /// The confirmed watch of each watcher.
    by_watcher: HashMap<WatcherKey, WatchKey>,
    /// The number of watches on each path, indexed by `slot`.
    counts: HashMap<Arc<str>, [u32; SLOTS]>,
}

struct Entry {
    kind: WatcherType,
    path: Arc<str>,
    /// The watcher under which `by_watcher` lists this watch, if it does.
    watcher: Option<WatcherId>,
}

#[derive(PartialEq, Eq, Hash)]
struct WatcherKey {
    slot: usize,
    path: Arc<str>,
    watcher: WatcherId,
}

impl Entry {
    fn watcher_key(&self) -> Option<WatcherKey> {
        Some(WatcherKey { watcher: self.watcher?, slot: slot(self.kind)?, path: self.path.clone() })
    }
}

fn slot(kind: WatcherType) -> Option<usize> {
    match kind {
        WatcherType::Children => Some(0),
        WatcherType::Data => Some(1),
        WatcherType::Persistent => Some(2),
        WatcherType::PersistentRecursive => Some(3),
        WatcherType::Any => None,
    }
}

impl ActiveWatches {
    /// Returns the stored copy of `path` if there is one, so that each path is allocated only once.
    pub(super) fn intern(&self, path: &str) -> Arc<str> {
        match self.counts.get_key_value(path) {
            Some((path, _)) => path.clone(),
            None => path.into(),
        }
    }

    pub(super) fn add(&mut self, key: WatchKey, kind: WatcherType, path: &Arc<str>) {
        self.remove(key);
        if let Some(slot) = slot(kind) {
            self.counts.entry(path.clone()).or_default()[slot] += 1;
            self.by_key.insert(key, Entry { kind, path: path.clone(), watcher: None });
        }
    }

    /// Makes `key` the only watch of `watcher` for its path and type, and returns the previous one.
    pub(super) fn replace(&mut self, key: WatchKey, watcher: WatcherId) -> Option<WatchKey> {
        let entry = self.by_key.get_mut(&key)?;
        entry.watcher = Some(watcher);
        let watcher_key = entry.watcher_key()?;
        let previous = self.by_watcher.get(&watcher_key).copied();
        if let Some(previous) = previous {
            self.remove(previous);
        }
        self.by_watcher.insert(watcher_key, key);
        previous
    }

    /// Removes a watch, and returns its type and path.
    pub(super) fn remove(&mut self, key: WatchKey) -> Option<(WatcherType, Arc<str>)> {
        let entry = self.by_key.remove(&key)?;
        if let Some(watcher_key) = entry.watcher_key() {
            self.by_watcher.remove(&watcher_key);
        }
        let Entry { kind, path, .. } = entry;
        if let Some(counts) = self.counts.get_mut(&path)
            && let Some(slot) = slot(kind)
        {
            counts[slot] = counts[slot].saturating_sub(1);
            if *counts == [0; SLOTS] {
                self.counts.remove(&path);
            }
        }
        Some((kind, path))
    }

    /// Returns `true` if there is a watch of type `kind` on `path`.
    pub(super) fn contains(&self, kind: WatcherType, path: &str) -> bool {
        let Some(counts) = self.counts.get(path) else { return false };
        slot(kind).is_none_or(|slot| counts[slot] > 0)
    }
}
