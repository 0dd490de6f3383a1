//! The watch table of a session.
//!
//! The table records which watches are set on which paths. It routes each event to the matching
//! watches, and builds the requests that restore the watches after a reconnection. Paths in this
//! module include the chroot.

use std::sync::Arc;

use pinfold_proto::records::SetWatches2;
use pinfold_proto::{AddWatchMode, EventType, WatcherType, path};
use rustc_hash::FxHashMap;

use crate::shared::Config;
use crate::{EventKind, Sink, WatchEvent, hosts};

mod active;
pub(crate) mod channel;
pub(crate) mod emulated;
pub(crate) mod merged;
pub(crate) mod watcher;

use active::ActiveWatches;
use channel::{EventSender, NodeData};
use merged::MergedWatches;
use watcher::Watcher;

/// The maximum total size of the paths in one `SetWatches` request, in bytes. ZooKeeper's clients
/// use the same limit to keep the request below `jute.maxbuffer` (ZOOKEEPER-706).
const MAX_RESTORE_BATCH: usize = 128 * 1024;

/// A change that the server has reported. Each watch that it matches gets its own [`WatchEvent`].
#[derive(Clone, Copy)]
pub(crate) struct Change<'a> {
    pub(crate) kind: EventKind,
    /// The path without the chroot.
    pub(crate) path: &'a str,
    pub(crate) zxid: i64,
    pub(crate) data: Option<&'a NodeData>,
}

impl Change<'_> {
    fn to_event(self) -> WatchEvent {
        WatchEvent { kind: self.kind, path: self.path.to_owned(), zxid: self.zxid }
    }
}

/// The receiver of a watch's events.
#[derive(Clone)]
pub(crate) enum Target {
    /// The client's sink, together with the ticket of the request that set the watch.
    Sink { ticket: u64, sink: Arc<dyn Sink>, watcher: Option<Box<Watcher>> },
    /// The channel of a [`crate::Watch`], together with the ID that the client assigned to it.
    Channel(u64, EventSender),
}

/// Identifies a watch, so that it can be removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum WatchKey {
    Ticket(u64),
    Channel(u64),
}

impl Target {
    pub(crate) fn key(&self) -> WatchKey {
        match self {
            Target::Sink { ticket, .. } => WatchKey::Ticket(*ticket),
            Target::Channel(id, _) => WatchKey::Channel(*id),
        }
    }

    fn watcher(&self) -> Option<&Watcher> {
        match self {
            Target::Sink { watcher, .. } => watcher.as_deref(),
            Target::Channel(..) => None,
        }
    }

    /// Tells the binding that this watch stands in for `replaced`, which receives no event.
    fn record_replacement(&self, replaced: WatchKey) {
        if let Target::Sink { ticket, watcher: Some(watcher), .. } = self
            && let WatchKey::Ticket(replaced) = replaced
        {
            watcher.replaced.record(*ticket, replaced);
        }
    }

    /// Returns `true` if the receiver of the events has been dropped.
    fn is_dropped(&self) -> bool {
        match self {
            Target::Sink { .. } => false,
            Target::Channel(_, sender) => sender.is_closed(),
        }
    }

    /// Returns `true` if the watch ends with its session, even if `renew_session` is set.
    fn is_bound(&self) -> bool {
        matches!(self, Target::Channel(_, sender) if !sender.outlives_session)
    }

    fn deliver(&self, event: WatchEvent, data: Option<&NodeData>) {
        match self {
            Target::Sink { ticket, sink, .. } => sink.event(*ticket, event),
            Target::Channel(_, sender) => sender.send(event, data),
        }
    }

    /// Returns the total weight of the events that the application has not read.
    fn unread(&self) -> usize {
        match self {
            Target::Sink { sink, .. } => sink.unread_events(),
            Target::Channel(_, sender) => sender.unread(),
        }
    }
}

/// The kinds of watch that the client tracks separately.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WatchKind {
    Data,
    Exist,
    Child,
    Persistent,
    Recursive,
}

const KINDS: [WatchKind; 5] = [
    WatchKind::Data,
    WatchKind::Exist,
    WatchKind::Child,
    WatchKind::Persistent,
    WatchKind::Recursive,
];

impl WatchKind {
    pub(crate) fn of(mode: AddWatchMode) -> WatchKind {
        match mode {
            AddWatchMode::Persistent => WatchKind::Persistent,
            AddWatchMode::PersistentRecursive => WatchKind::Recursive,
        }
    }

    /// Returns the mode of a persistent watch, or `None` for a one-shot watch.
    pub(crate) fn mode(self) -> Option<AddWatchMode> {
        match self {
            WatchKind::Data | WatchKind::Exist | WatchKind::Child => None,
            WatchKind::Persistent => Some(AddWatchMode::Persistent),
            WatchKind::Recursive => Some(AddWatchMode::PersistentRecursive),
        }
    }

    /// Returns the type to use in a `RemoveWatches` request. The protocol uses the same type for
    /// data watches and existence watches.
    pub(crate) fn watcher_type(self) -> WatcherType {
        match self {
            WatchKind::Data | WatchKind::Exist => WatcherType::Data,
            WatchKind::Child => WatcherType::Children,
            WatchKind::Persistent => WatcherType::Persistent,
            WatchKind::Recursive => WatcherType::PersistentRecursive,
        }
    }

    /// Returns the final event for a watch of this kind that is removed by `remove_all_watches`.
    fn removal_event(self) -> EventKind {
        match self {
            WatchKind::Data | WatchKind::Exist => EventKind::DataWatchRemoved,
            WatchKind::Child => EventKind::ChildWatchRemoved,
            WatchKind::Persistent | WatchKind::Recursive => EventKind::PersistentWatchRemoved,
        }
    }
}

/// The watch table of a session.
pub(crate) struct Watches {
    /// The watches that the server has confirmed, indexed by kind and then by path.
    tables: [FxHashMap<Arc<str>, Vec<Target>>; 5],
    /// The watches that will be set once all requests in flight have completed. Unlike the
    /// confirmed watches, these are updated as soon as the client sends a request to set or remove
    /// a watch.
    active: ActiveWatches,
    /// The merged persistent watches. This is only used if the server keeps a single watch per
    /// path, and is empty otherwise.
    pub(crate) merged: MergedWatches,
    chroot: String,
    unread_event_limit: usize,
    /// The watches that have overflowed, and that the session has yet to remove from the server.
    pub(crate) overflowed: Vec<WatchKey>,
}

impl Watches {
    pub(crate) fn new(config: &Config) -> Watches {
        Watches {
            tables: Default::default(),
            active: ActiveWatches::default(),
            merged: MergedWatches::default(),
            chroot: config.hosts.chroot.clone(),
            unread_event_limit: config.options.unread_event_limit,
            overflowed: Vec::new(),
        }
    }

    fn table(&mut self, kind: WatchKind) -> &mut FxHashMap<Arc<str>, Vec<Target>> {
        &mut self.tables[kind as usize]
    }

    /// Records that a request to set a watch is being sent. Returns the interned path to pass to
    /// [`Watches::add`].
    pub(crate) fn begin_add(&mut self, kind: WatchKind, path: &str, key: WatchKey) -> Arc<str> {
        let path = self.active.intern(path);
        self.active.add(key, kind.watcher_type(), &path);
        path
    }

    /// Records that a watch could not be set. Returns `false` if the client had already sent a
    /// request to remove the watch.
    pub(crate) fn cancel(&mut self, key: WatchKey) -> bool {
        self.active.remove(key).is_some()
    }

    /// Adds a watch after the server has confirmed it. It takes the place of an equal watcher.
    pub(crate) fn add(&mut self, kind: WatchKind, path: Arc<str>, target: Target) {
        if let Some(watcher) = target.watcher()
            && let Some(previous) = self.active.replace(target.key(), watcher.id)
        {
            target.record_replacement(previous);
            let mut targets = self.table(kind).get_mut(&path).into_iter().flatten();
            if let Some(place) = targets.find(|other| other.key() == previous) {
                *place = target;
                return;
            }
            // The node was created or deleted without an event, as an ACL can cause.
            self.remove(previous, kind.watcher_type(), &path);
        }
        self.table(kind).entry(path).or_default().push(target);
    }

    /// Records that a request to remove a watch is being sent.
    ///
    /// Returns the type and path of the watch, or `None` if the watch is not active. A watch
    /// becomes active as soon as the client sends the request to set it, without waiting for the
    /// response. The watch stays active until the client sends the request to remove it.
    pub(crate) fn begin_remove(&mut self, key: WatchKey) -> Option<(WatcherType, Arc<str>)> {
        self.active.remove(key)
    }

    /// Returns `true` if a watch of type `kind` is set or being set on `path`. `Any` matches all
    /// types.
    pub(crate) fn is_active(&self, kind: WatcherType, path: &str) -> bool {
        self.active.contains(kind, path)
    }

    /// Records that the client is sending a removal request. The request removes all watches of
    /// type `kind` from `path`. `unconfirmed` lists the affected watches that the server has not
    /// confirmed yet.
    pub(crate) fn begin_remove_all(
        &mut self,
        kind: WatcherType,
        path: &str,
        unconfirmed: impl Iterator<Item = WatchKey>,
    ) {
        let targets = kinds_of(kind).filter_map(|kind| self.tables[kind as usize].get(path));
        for key in unconfirmed.chain(targets.flatten().map(Target::key)) {
            self.active.remove(key);
        }
    }

    /// Removes a watch after its removal has been confirmed.
    pub(crate) fn remove(&mut self, key: WatchKey, kind: WatcherType, path: &str) {
        for kind in kinds_of(kind) {
            let table = self.table(kind);
            let Some(targets) = table.get_mut(path) else { continue };
            targets.retain(|target| target.key() != key);
            if targets.is_empty() {
                table.remove(path);
            }
        }
    }

    /// Removes all watches of type `kind` from `path`, and sends each of them a final removal
    /// event. Returns `true` if any watch was removed.
    pub(crate) fn remove_all(&mut self, kind: WatcherType, path: &str, caller_path: &str) -> bool {
        let mut found = false;
        for kind in kinds_of(kind) {
            for target in self.table(kind).remove(path).unwrap_or_default() {
                found = true;
                self.active.remove(target.key());
                let path = caller_path.to_owned();
                target.deliver(WatchEvent { kind: kind.removal_event(), path, zxid: -1 }, None);
            }
        }
        found
    }

    /// Delivers an event to all matching watches, and removes the one-shot watches that fired.
    pub(crate) fn deliver(&mut self, kind: EventType, server_path: &str, change: Change<'_>) {
        self.deliver_one_shot(kind, server_path, change);
        self.deliver_persistent(kind, server_path, change);
        if matches!(kind, EventType::NodeCreated | EventType::NodeDeleted)
            && let Some(parent) = path::parent(server_path)
            && self.merged.is_recursive(parent)
            && let Some(path) = path::parent(change.path)
        {
            let change = Change { kind: EventKind::ChildrenChanged, path, data: None, ..change };
            self.deliver(EventType::NodeChildrenChanged, parent, change);
        }
    }

    /// Delivers an event to the matching one-shot watches, and removes them.
    pub(crate) fn deliver_one_shot(
        &mut self,
        kind: EventType,
        server_path: &str,
        change: Change<'_>,
    ) {
        let one_shot: &[WatchKind] = match kind {
            EventType::NodeCreated | EventType::NodeDataChanged => {
                &[WatchKind::Data, WatchKind::Exist]
            }
            EventType::NodeDeleted => &[WatchKind::Data, WatchKind::Exist, WatchKind::Child],
            EventType::NodeChildrenChanged => &[WatchKind::Child],
            EventType::None => &[],
        };

        let mut fired = Vec::new();
        for kind in one_shot {
            fired.extend(self.table(*kind).remove(server_path).unwrap_or_default());
        }
        for target in &fired {
            self.active.remove(target.key());
        }
        if kind == EventType::NodeDeleted {
            merge_equal_watchers(&mut fired);
        }
        for target in fired {
            target.deliver(change.to_event(), change.data);
        }
    }

    fn deliver_persistent(&mut self, kind: EventType, server_path: &str, change: Change<'_>) {
        self.notify(WatchKind::Persistent, server_path, change);
        if kind == EventType::NodeChildrenChanged || self.table(WatchKind::Recursive).is_empty() {
            return;
        }
        let mut next = Some(server_path);
        while let Some(ancestor) = next {
            self.notify(WatchKind::Recursive, ancestor, change);
            next = path::parent(ancestor);
        }
    }

    /// Delivers an event to the persistent watches of the given kind on `server_path`. A watch that
    /// has too many unread events receives the overflow event instead, and ends.
    pub(crate) fn notify(&mut self, kind: WatchKind, server_path: &str, change: Change<'_>) {
        let table = &mut self.tables[kind as usize];
        let limit = self.unread_event_limit;
        let Some(targets) = table.get_mut(server_path) else { return };
        targets.retain(|target| {
            if target.unread() < limit {
                target.deliver(change.to_event(), change.data);
                return true;
            }
            let path = hosts::to_caller(&self.chroot, server_path.to_owned());
            tracing::warn!(path, limit, "removed a watch that reached unread_event_limit");
            target.deliver(WatchEvent::overflow(path), None);
            self.overflowed.push(target.key());
            false
        });
        if targets.is_empty() {
            table.remove(server_path);
        }
    }

    /// Returns the requests that restore all watches, split into batches that any server accepts.
    pub(crate) fn restore_requests(&mut self, relative_zxid: i64) -> Vec<SetWatches2> {
        // Dropping a receiver queues a removal request, but that request might still be unsent or
        // might have been lost with the connection.
        self.end_matching(Target::is_dropped);

        let mut batches = Vec::new();
        let empty = || SetWatches2 { relative_zxid, ..SetWatches2::default() };
        let mut batch = empty();
        let mut size = 0;
        for (kind, table) in KINDS.into_iter().zip(&self.tables) {
            // Sort the paths to keep the requests deterministic.
            let mut paths: Vec<_> = table.keys().collect();
            paths.sort_unstable();
            for path in paths {
                if size > 0 && size + path.len() > MAX_RESTORE_BATCH {
                    batches.push(std::mem::replace(&mut batch, empty()));
                    size = 0;
                }
                // Each path is preceded by its length.
                size += path.len() + 4;
                match kind {
                    WatchKind::Data => batch.data.push(path.to_string()),
                    WatchKind::Exist => batch.exist.push(path.to_string()),
                    WatchKind::Child => batch.child.push(path.to_string()),
                    WatchKind::Persistent => batch.persistent.push(path.to_string()),
                    WatchKind::Recursive => batch.persistent_recursive.push(path.to_string()),
                }
            }
        }
        if size > 0 {
            batches.push(batch);
        }
        batches
    }

    /// Ends all watches. No further events are delivered.
    pub(crate) fn clear(&mut self) {
        self.end_matching(|_| true);
        self.active = ActiveWatches::default();
        self.merged = MergedWatches::default();
    }

    /// Ends the watches that must not move to the next session.
    pub(crate) fn end_bound(&mut self) {
        self.end_matching(Target::is_bound);
    }

    /// Ends the watches that match `predicate`, in the order in which they were created.
    fn end_matching(&mut self, predicate: fn(&Target) -> bool) {
        let mut ended = Vec::new();
        for table in &mut self.tables {
            table.retain(|_, targets| {
                ended.extend(targets.extract_if(.., |target| predicate(target)));
                !targets.is_empty()
            });
        }
        ended.sort_unstable_by_key(Target::key);
        for target in ended {
            self.active.remove(target.key());
        }
    }
}

/// Keeps only the last target of each watcher. A deletion fires the watches of both the data and
/// the children, but is only one change.
fn merge_equal_watchers(targets: &mut Vec<Target>) {
    let last_targets: FxHashMap<_, _> =
        targets.iter().filter_map(|target| Some((target.watcher()?.id, target.clone()))).collect();
    targets.retain(|target| {
        let Some(watcher) = target.watcher() else { return true };
        let last = &last_targets[&watcher.id];
        let is_last = last.key() == target.key();
        if !is_last {
            last.record_replacement(target.key());
        }
        is_last
    });
}

/// Returns the client's watch kinds that correspond to the protocol's watcher type `wanted`.
fn kinds_of(wanted: WatcherType) -> impl Iterator<Item = WatchKind> {
    let is_wanted =
        move |kind: &WatchKind| wanted == WatcherType::Any || kind.watcher_type() == wanted;
    KINDS.into_iter().filter(is_wanted)
}

#[cfg(test)]
mod tests {
    use channel::{EventReceiver as Receiver, event_channel};

    use super::*;
    use crate::{EventKind, Options};

    fn watches() -> Watches {
        Watches::new(&Config::load(Options::new("a")).unwrap())
    }

    fn channel(watches: &mut Watches, kind: WatchKind, path: &str, id: u64) -> Receiver {
        let (sender, receiver) = event_channel(None, false);
        let path = watches.begin_add(kind, path, WatchKey::Channel(id));
        watches.add(kind, path, Target::Channel(id, sender));
        receiver
    }

    fn deliver(watches: &mut Watches, kind: EventType, path: &str) {
        watches.deliver(kind, path, Change { kind: EventKind::Created, path, zxid: 1, data: None });
    }

    #[test]
    fn one_shot_watches_fire_once_and_persistent_watches_keep_firing() {
        let mut watches = watches();
        let mut data = channel(&mut watches, WatchKind::Data, "/a/b", 1);
        let mut child = channel(&mut watches, WatchKind::Child, "/a/b", 2);
        let mut persistent = channel(&mut watches, WatchKind::Persistent, "/a/b", 3);
        let mut recursive = channel(&mut watches, WatchKind::Recursive, "/", 4);
        for _ in 0..2 {
            deliver(&mut watches, EventType::NodeDataChanged, "/a/b");
        }
        deliver(&mut watches, EventType::NodeChildrenChanged, "/a/b");
        let count = |receiver: &mut Receiver| {
            let mut count = 0;
            while receiver.try_recv().is_some() {
                count += 1;
            }
            count
        };
        assert_eq!(count(&mut data), 1);
        assert_eq!(count(&mut child), 1);
        assert_eq!(count(&mut persistent), 3);
        assert_eq!(count(&mut recursive), 2);
    }

    #[test]
    fn removing_a_watch_keeps_other_watches_on_the_path() {
        let mut watches = watches();
        let mut data = channel(&mut watches, WatchKind::Data, "/a", 1);
        let _exist = channel(&mut watches, WatchKind::Exist, "/a", 2);
        // The server has not confirmed this watch yet.
        watches.begin_add(WatchKind::Data, "/a", WatchKey::Channel(3));
        let _other = channel(&mut watches, WatchKind::Persistent, "/a", 4);
        // Returns the watch's type and path, and whether other watches of that type remain.
        let remove = |watches: &mut Watches, id| {
            let (kind, path) = watches.begin_remove(WatchKey::Channel(id))?;
            Some((kind, path.to_string(), watches.is_active(kind, &path)))
        };
        let expected = |shared| Some((WatcherType::Data, "/a".to_owned(), shared));
        assert_eq!(remove(&mut watches, 1), expected(true));
        assert_eq!(remove(&mut watches, 1), None);
        assert_eq!(remove(&mut watches, 2), expected(true));
        watches.cancel(WatchKey::Channel(3));
        assert_eq!(remove(&mut watches, 3), None);
        watches.remove(WatchKey::Channel(1), WatcherType::Data, "/a");
        deliver(&mut watches, EventType::NodeCreated, "/a");
        assert!(data.try_recv().is_none());
        assert_eq!(
            remove(&mut watches, 4),
            Some((WatcherType::Persistent, "/a".to_owned(), false))
        );
    }

    #[test]
    fn remove_all_sends_each_watch_a_removal_event() {
        let mut watches = watches();
        let kinds = [WatchKind::Exist, WatchKind::Child, WatchKind::Persistent];
        let mut receivers: Vec<_> =
            (1..).zip(kinds).map(|(n, kind)| channel(&mut watches, kind, "/a", n)).collect();
        watches.begin_remove_all(WatcherType::Children, "/a", std::iter::empty());
        assert!(watches.begin_remove(WatchKey::Channel(2)).is_none());
        assert!(watches.remove_all(WatcherType::Children, "/a", "/b"));
        assert!(!watches.remove_all(WatcherType::Children, "/a", "/b"));
        watches.begin_remove_all(WatcherType::Any, "/a", [WatchKey::Channel(9)].into_iter());
        assert!(watches.remove_all(WatcherType::Any, "/a", "/b"));
        let kinds_received: Vec<_> =
            receivers.iter_mut().map(|receiver| receiver.try_recv().unwrap().0.kind).collect();
        let removed = [
            EventKind::DataWatchRemoved,
            EventKind::ChildWatchRemoved,
            EventKind::PersistentWatchRemoved,
        ];
        assert_eq!(kinds_received, removed);
    }

    #[test]
    fn watches_are_restored_in_batches() {
        let mut watches = watches();
        let long = "x".repeat(1000);
        let receivers: Vec<_> = (0..300)
            .map(|i| channel(&mut watches, WatchKind::Data, &format!("/{i}{long}"), i))
            .collect();
        let batches = watches.restore_requests(7);
        assert_eq!(batches.iter().map(|batch| batch.data.len()).sum::<usize>(), receivers.len());
        assert!(batches.len() > 1);
        for batch in batches {
            assert!(batch.data.iter().map(String::len).sum::<usize>() <= MAX_RESTORE_BATCH);
            assert_eq!(batch.relative_zxid, 7);
        }
    }
}
