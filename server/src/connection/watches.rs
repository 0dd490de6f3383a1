//! The table of watches registered on this server.

mod missed;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

pub(super) use missed::MissedChanges;
use pinfold_proto::internal::EventData;
use pinfold_proto::{AddWatchMode, WatcherType};
use pinfold_state::{TreeEvent, TreeEventKind};
use smallvec::SmallVec;

/// The flag for a one-shot watch.
const STANDARD: u8 = 1;
/// The flag for a persistent watch on a znode and its list of children.
const PERSISTENT: u8 = 2;
/// The flag for a persistent watch on a znode and all of its descendants.
const RECURSIVE: u8 = 4;
/// The flag that asks for the data of each created znode. It modifies the other flags.
const WITH_DATA: u8 = 8;
/// The flag that asks for the data of sequential znodes only.
const WITH_SEQUENTIAL_DATA: u8 = 16;
/// The number of path bytes covered by one slot. Most paths are shorter than this.
const BYTES_PER_SLOT: usize = 256;
/// The memory for the index entries of a watched path, in bytes, without the path itself.
const PATH_BYTES: usize = 192;
/// The memory for each connection that watches a path, in bytes.
const WATCHER_BYTES: usize = 64;
const ANY: u8 = STANDARD | PERSISTENT | RECURSIVE;

/// The ID of the connection that owns a watch.
pub(crate) type Watcher = u64;

/// An index of watches by path and by connection. A connection can have every kind of watch on the
/// same path at once.
#[derive(Debug, Default)]
pub(crate) struct WatchTable {
    data: WatchIndex,
    child: WatchIndex,
    /// The limit on the memory of all watches in bytes (`pinfold.watchBytes`), or 0 for none.
    memory_limit: usize,
}

/// The connections to notify of an event, each with the data that it has asked for.
pub(crate) type Notified = SmallVec<[(Watcher, Option<EventData>); 4]>;

#[derive(Debug, Default)]
struct WatchIndex {
    by_path: HashMap<Arc<str>, BTreeMap<Watcher, u8>>,
    by_watcher: HashMap<Watcher, WatchedPaths>,
    recursive: usize,
    /// The estimated memory of the index, in which each path counts once.
    bytes: usize,
}

/// The paths that one connection is watching.
#[derive(Debug, Default)]
struct WatchedPaths {
    paths: HashSet<Arc<str>>,
    usage: Usage,
}

/// The usage that counts against the watch limits of one connection.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    /// The number of watches, in which one on a long path counts several times.
    slots: usize,
    /// The memory that the watches need if no other connection watches the same paths.
    bytes: usize,
}

impl Usage {
    fn of(path: &str) -> Usage {
        Usage { slots: 1 + path.len() / BYTES_PER_SLOT, bytes: path_bytes(path) + WATCHER_BYTES }
    }

    fn plus(self, other: Usage) -> Usage {
        Usage { slots: self.slots + other.slots, bytes: self.bytes + other.bytes }
    }

    fn minus(self, other: Usage) -> Usage {
        Usage { slots: self.slots - other.slots, bytes: self.bytes - other.bytes }
    }
}

fn path_bytes(path: &str) -> usize {
    PATH_BYTES + path.len()
}

/// The kind of a one-shot watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OneShot {
    /// A watch on a znode's data and existence.
    Data,
    /// A watch on a znode's list of children.
    Child,
}

impl WatchTable {
    /// Creates a table whose watches may use `memory_limit` bytes. A limit of 0 means unlimited.
    pub(crate) fn new(memory_limit: usize) -> WatchTable {
        WatchTable { memory_limit, ..WatchTable::default() }
    }

    /// Returns the estimated memory of all watches, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.data.bytes + self.child.bytes
    }

    /// Returns the limit on [`bytes`](Self::bytes), or 0 if there is none.
    pub(crate) fn memory_limit(&self) -> usize {
        self.memory_limit
    }

    /// Returns the name of the setting whose limit the connection would exceed with these watches.
    ///
    /// `limit` is the maximum number of slots of a connection, and 0 means unlimited. Paths that
    /// the connection already watches are free. Watches that a client restores after a reconnect
    /// (`is_restored`) may use the reserve.
    pub(crate) fn exceeded_limit<'a>(
        &self,
        watcher: Watcher,
        limit: usize,
        is_restored: bool,
        data: impl Iterator<Item = &'a str>,
        child: impl Iterator<Item = &'a str>,
    ) -> Option<&'static str> {
        let data = data.filter(|path| !self.data.has(path, watcher, ANY));
        let child = child.filter(|path| !self.child.has(path, watcher, ANY));
        let new = data.chain(child).map(Usage::of).reduce(Usage::plus)?;
        let own = self.data.usage(watcher).plus(self.child.usage(watcher)).plus(new);
        if limit != 0 && own.slots > limit {
            return Some("pinfold.watchesPerConnection");
        }
        let total = self.bytes() + new.bytes;
        (!self.has_memory(own.bytes, total, is_restored)).then_some("pinfold.watchBytes")
    }

    /// Returns `true` if one connection may have `own` bytes of watches, and all of them `total`.
    ///
    /// The last quarter is reserved for connections that use at most 1/1024 of the limit, so that
    /// locks and elections keep working when a client with several connections has used up the
    /// rest. It also takes the watches of clients that move here from a failed server.
    fn has_memory(&self, own: usize, total: usize, is_restored: bool) -> bool {
        let limit = self.memory_limit;
        let ceiling = if is_restored || own <= limit / 1024 { limit } else { limit / 4 * 3 };
        limit == 0 || own <= limit / 2 && total <= ceiling
    }

    /// Registers a one-shot watch.
    pub(crate) fn arm(&mut self, kind: OneShot, path: &str, watcher: Watcher) {
        match kind {
            OneShot::Data => self.data.add(path, watcher, STANDARD),
            OneShot::Child => self.child.add(path, watcher, STANDARD),
        }
    }

    pub(crate) fn add(&mut self, path: &str, watcher: Watcher, mode: AddWatchMode) {
        match mode {
            AddWatchMode::Persistent => {
                self.data.add(path, watcher, PERSISTENT);
                self.child.add(path, watcher, PERSISTENT);
            }
            AddWatchMode::PersistentRecursive => self.data.add(path, watcher, RECURSIVE),
        }
    }

    /// Notes that the connection's watches on `path` ask for the data of created znodes.
    pub(crate) fn request_data(&mut self, path: &str, watcher: Watcher, data: EventData) {
        if let Some(modes) =
            self.data.by_path.get_mut(path).and_then(|watchers| watchers.get_mut(&watcher))
        {
            *modes |= match data {
                EventData::All => WITH_DATA,
                EventData::Sequential => WITH_SEQUENTIAL_DATA,
            };
        }
    }

    pub(crate) fn contains(&self, path: &str, watcher: Watcher, kind: WatcherType) -> bool {
        match kind {
            WatcherType::Children => self.child.has(path, watcher, STANDARD),
            WatcherType::Data => self.data.has(path, watcher, STANDARD),
            WatcherType::Persistent => self.data.has(path, watcher, PERSISTENT),
            WatcherType::PersistentRecursive => self.data.has(path, watcher, RECURSIVE),
            WatcherType::Any => {
                self.data.has(path, watcher, ANY) || self.child.has(path, watcher, ANY)
            }
        }
    }

    /// Removes a watch. Returns `true` if it existed.
    pub(crate) fn remove(&mut self, path: &str, watcher: Watcher, kind: WatcherType) -> bool {
        let (data, child) = match kind {
            WatcherType::Children => (0, STANDARD),
            WatcherType::Data => (STANDARD, 0),
            WatcherType::Persistent => (PERSISTENT, PERSISTENT),
            WatcherType::PersistentRecursive => (RECURSIVE, 0),
            WatcherType::Any => (ANY, ANY),
        };
        let data = self.data.remove(path, watcher, data);
        self.child.remove(path, watcher, child) || data
    }

    /// Removes all watches of a closed connection.
    pub(crate) fn forget(&mut self, watcher: Watcher) {
        self.data.forget(watcher);
        self.child.forget(watcher);
    }

    /// Returns the connections to notify of `event`. This method also removes the one-shot watches
    /// that the event triggers.
    pub(crate) fn trigger(&mut self, event: &TreeEvent) -> Notified {
        let mut notified = Notified::new();
        match event.kind {
            TreeEventKind::ChildrenChanged => self.child.fire(&event.path, &mut notified),
            TreeEventKind::Created | TreeEventKind::DataChanged => {
                self.data.fire_with_parents(&event.path, &mut notified);
            }
            TreeEventKind::Deleted => {
                self.data.fire_with_parents(&event.path, &mut notified);
                self.child.fire(&event.path, &mut notified);
            }
        }
        // A connection receives one event, with the most data that any of its watches asks for.
        notified.sort_unstable_by_key(|(watcher, data)| (*watcher, Reverse(*data)));
        notified.dedup_by_key(|(watcher, _)| *watcher);
        notified
    }

    /// Returns the number of watching connections, watched paths and watches.
    pub(crate) fn totals(&self) -> (usize, usize, usize) {
        let watchers: BTreeSet<_> =
            self.data.by_watcher.keys().chain(self.child.by_watcher.keys()).collect();
        let paths = self.data.by_path.len() + self.child.by_path.len();
        let pairs = self.data.by_watcher.values().chain(self.child.by_watcher.values());
        (watchers.len(), paths, pairs.map(|watched| watched.paths.len()).sum())
    }

    /// Returns the same counts as `totals`, but without child watches. This matches ZooKeeper's
    /// `wchs`.
    pub(crate) fn data_totals(&self) -> (usize, usize, usize) {
        let pairs = self.data.by_watcher.values().map(|watched| watched.paths.len()).sum();
        (self.data.by_watcher.len(), self.data.by_path.len(), pairs)
    }

    /// Returns the sorted paths that each connection watches, ignoring child watches.
    pub(crate) fn by_watcher(&self) -> BTreeMap<Watcher, BTreeSet<Arc<str>>> {
        let sorted = |watched: &WatchedPaths| watched.paths.iter().cloned().collect();
        self.data.by_watcher.iter().map(|(watcher, watched)| (*watcher, sorted(watched))).collect()
    }
}

impl WatchIndex {
    fn add(&mut self, path: &str, watcher: Watcher, mode: u8) {
        let key = match self.by_path.get_key_value(path) {
            Some((key, _)) => key.clone(),
            None => {
                self.bytes += path_bytes(path);
                Arc::from(path)
            }
        };
        let modes = self.by_path.entry(key.clone()).or_default().entry(watcher).or_default();
        if mode == RECURSIVE && *modes & RECURSIVE == 0 {
            self.recursive += 1;
        }
        *modes |= mode;
        let watched = self.by_watcher.entry(watcher).or_default();
        if watched.paths.insert(key) {
            watched.usage = watched.usage.plus(Usage::of(path));
            self.bytes += WATCHER_BYTES;
        }
    }

    fn usage(&self, watcher: Watcher) -> Usage {
        self.by_watcher.get(&watcher).map(|watched| watched.usage).unwrap_or_default()
    }

    fn has(&self, path: &str, watcher: Watcher, modes: u8) -> bool {
        self.by_path.get(path).and_then(|w| w.get(&watcher)).is_some_and(|m| m & modes != 0)
    }

    fn remove(&mut self, path: &str, watcher: Watcher, modes: u8) -> bool {
        let Some(watchers) = self.by_path.get_mut(path) else { return false };
        let Some(flags) = watchers.get_mut(&watcher) else { return false };
        let found = *flags & modes != 0;
        if *flags & modes & RECURSIVE != 0 {
            self.recursive -= 1;
        }
        *flags &= !modes;
        if *flags & ANY == 0 {
            watchers.remove(&watcher);
            if watchers.is_empty() {
                self.remove_path(path);
            }
            self.unindex(path, watcher);
        }
        found
    }

    /// Removes a path that no connection watches any more.
    fn remove_path(&mut self, path: &str) {
        self.by_path.remove(path);
        self.bytes -= path_bytes(path);
    }

    fn unindex(&mut self, path: &str, watcher: Watcher) {
        if let Some(watched) = self.by_watcher.get_mut(&watcher) {
            if watched.paths.remove(path) {
                watched.usage = watched.usage.minus(Usage::of(path));
                self.bytes -= WATCHER_BYTES;
            }
            if watched.paths.is_empty() {
                self.by_watcher.remove(&watcher);
            }
        }
    }

    fn forget(&mut self, watcher: Watcher) {
        for path in self.by_watcher.remove(&watcher).unwrap_or_default().paths {
            self.bytes -= WATCHER_BYTES;
            let Some(watchers) = self.by_path.get_mut(&path) else { continue };
            if watchers.remove(&watcher).is_some_and(|modes| modes & RECURSIVE != 0) {
                self.recursive -= 1;
            }
            if watchers.is_empty() {
                self.remove_path(&path);
            }
        }
    }

    fn fire(&mut self, path: &str, notified: &mut Notified) {
        let Some(watchers) = self.by_path.get_mut(path) else { return };
        let mut exhausted = Vec::new();
        watchers.retain(|watcher, modes| {
            notified.push((*watcher, wanted_data(*modes)));
            *modes &= !STANDARD;
            if *modes & ANY == 0 {
                exhausted.push(*watcher);
            }
            *modes & ANY != 0
        });
        if watchers.is_empty() {
            self.remove_path(path);
        }
        for watcher in exhausted {
            self.unindex(path, watcher);
        }
    }

    fn fire_with_parents(&mut self, path: &str, notified: &mut Notified) {
        self.fire(path, notified);
        let mut at = path;
        while self.recursive > 0
            && let Some(parent) = pinfold_proto::path::parent(at)
        {
            at = parent;
            let watchers = self.by_path.get(at).into_iter().flatten();
            for (watcher, modes) in watchers.filter(|(_, modes)| **modes & RECURSIVE != 0) {
                notified.push((*watcher, wanted_data(*modes)));
            }
        }
    }
}

/// Returns the data that watches with these flags ask for.
fn wanted_data(modes: u8) -> Option<EventData> {
    if modes & WITH_DATA != 0 {
        Some(EventData::All)
    } else if modes & WITH_SEQUENTIAL_DATA != 0 {
        Some(EventData::Sequential)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use AddWatchMode::{Persistent, PersistentRecursive};
    use TreeEventKind::{ChildrenChanged, Created, DataChanged, Deleted};

    use super::*;

    fn fire(table: &mut WatchTable, kind: TreeEventKind, path: &str) -> Vec<Watcher> {
        let event = TreeEvent { kind, path: path.into(), zxid: 1, acl: Arc::default() };
        table.trigger(&event).into_iter().map(|(watcher, _)| watcher).collect()
    }

    #[test]
    fn request_for_data_ends_with_its_watch() {
        let mut table = WatchTable::default();
        let event = TreeEvent { kind: Created, path: "/a".into(), zxid: 1, acl: Arc::default() };
        for watcher in 1..=3 {
            table.arm(OneShot::Data, "/a", watcher);
        }
        table.request_data("/a", 2, EventData::All);
        table.request_data("/a", 3, EventData::All);
        assert!(table.remove("/a", 3, WatcherType::Data));
        assert_eq!(
            table.trigger(&event),
            Notified::from_iter([(1, None), (2, Some(EventData::All))])
        );
        assert_eq!(table.totals(), (0, 0, 0));
    }

    #[test]
    fn one_shot_watches_fire_once_per_connection() {
        let mut table = WatchTable::default();
        table.arm(OneShot::Data, "/a", 1);
        table.arm(OneShot::Data, "/a", 1);
        table.arm(OneShot::Child, "/a", 1);
        table.arm(OneShot::Child, "/a", 2);
        assert_eq!(table.totals(), (2, 2, 3));
        assert_eq!(fire(&mut table, Deleted, "/a"), [1, 2]);
        assert!(fire(&mut table, Deleted, "/a").is_empty());
        assert_eq!((table.totals(), table.bytes()), ((0, 0, 0), 0));
    }

    #[test]
    fn persistent_watches_fire_repeatedly_and_recursive_ones_cover_descendants() {
        let mut table = WatchTable::default();
        table.add("/a", 1, Persistent);
        table.add("/a", 2, PersistentRecursive);
        table.add("/", 3, PersistentRecursive);
        assert_eq!(fire(&mut table, Created, "/a/b"), [2, 3]);
        assert_eq!(fire(&mut table, ChildrenChanged, "/a"), [1]);
        assert_eq!(fire(&mut table, DataChanged, "/a"), [1, 2, 3]);
        assert_eq!(fire(&mut table, Deleted, "/a"), [1, 2, 3]);
        assert_eq!(fire(&mut table, Created, "/ab"), [3]);
    }

    #[test]
    fn remove_only_affects_the_requested_watch_type() {
        let mut table = WatchTable::default();
        table.arm(OneShot::Child, "/a", 1);
        table.add("/a", 1, Persistent);
        assert!(!table.remove("/a", 1, WatcherType::Data));
        assert!(table.remove("/a", 1, WatcherType::Children));
        assert!(table.contains("/a", 1, WatcherType::Persistent));
        assert!(table.remove("/a", 1, WatcherType::Any));
        assert!(!table.remove("/a", 1, WatcherType::Any));
        table.add("/a", 1, PersistentRecursive);
        table.forget(1);
        assert_eq!(table.totals(), (0, 0, 0));
        assert_eq!((table.data.recursive, table.bytes()), (0, 0));
    }
}
