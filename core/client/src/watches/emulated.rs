//! Emulates persistent watches on Apache ZooKeeper before 3.6, which has only one-shot watches.
//!
//! The client probes every znode that a persistent watch covers. A probe is a read that also sets a
//! one-shot watch. When that watch fires, the client probes the znode again and reports the
//! difference between the two results.
//!
//! The client sets the next one-shot watch before it reports an event. If the application reads the
//! znode in response to the event, the new watch catches any change after that read. No change is
//! missed or reported twice, but changes in quick succession are merged into one event.
//!
//! This module performs no I/O. It consumes events and responses, and produces probes and notices.
//! All paths include the chroot.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use pinfold_proto::{AddWatchMode, EventType, Stat, path};

use crate::EventKind;

/// The maximum number of znodes that a session's emulated watches may cover. Each znode costs two
/// watches on the server, and two requests on every new connection.
pub(crate) const MAX_NODES: usize = 100_000;
/// The maximum number of probes in flight. The limit leaves room for other requests.
const MAX_PROBES_IN_FLIGHT: usize = 1_000;

/// A read request that also sets a one-shot watch.
pub(crate) struct Probe {
    pub(crate) path: Arc<str>,
    pub(crate) aspect: Aspect,
    root: Root,
    /// Whether this probe is part of the initial load, which must finish before the watch is
    /// active.
    is_initial: bool,
}

/// The part of a znode that a probe reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Aspect {
    /// The existence of the znode, and the zxid of the last change to its data.
    Node,
    Children,
}

/// The result of a probe.
pub(crate) enum ProbeResult {
    Node(Stat),
    Children(Vec<String>, Stat),
    /// The znode does not exist, or the client is not allowed to list its children.
    Missing,
}

/// Identifies an emulated watch by its mode and path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Root {
    pub(crate) mode: AddWatchMode,
    pub(crate) path: Arc<str>,
    /// An ID that distinguishes this watch from earlier watches on the same path. The probes of an
    /// earlier watch can still be in flight.
    id: u64,
}

/// A notification from an emulated watch to the session.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    /// The initial load has finished, so the watch is active.
    Loaded,
    Event(EventKind, Arc<str>),
    /// The watch was dropped because the session's watches cover more than [`MAX_NODES`] znodes.
    TooMany,
}

/// The emulated persistent watches of a connection.
#[derive(Default)]
pub(crate) struct EmulatedWatches {
    /// The watched trees, indexed by mode and then by path.
    trees: [HashMap<Arc<str>, Tree>; 2],
    next_id: u64,
    probes_in_flight: usize,
    out: Output,
}

#[derive(Default)]
struct Output {
    probes: VecDeque<Probe>,
    notices: VecDeque<(Root, Notice)>,
    /// The total number of znodes in all trees.
    count: usize,
    /// The number of trees whose initial load has not finished.
    loading: usize,
}

/// The znodes that one emulated watch covers.
struct Tree {
    root: Root,
    /// The watched znode, which may not exist, and its descendants.
    nodes: BTreeMap<Arc<str>, Node>,
    /// The number of probes from the initial load that are waiting for a response.
    initial_probes: usize,
}

#[derive(Clone, Copy)]
struct Zxids {
    created: i64,
    modified: i64,
}

#[derive(Default)]
struct Node {
    /// Whether the application might have seen this znode. If so, we must report the znode's
    /// deletion.
    is_known: bool,
    /// The `czxid` and `mzxid` from the last probe that found the znode.
    zxids: Option<Zxids>,
    /// The `cversion` from the last probe of the znode's children.
    children: Option<i32>,
    /// Whether a probe is pending, indexed by [`Aspect`]. If an event arrives while a probe is
    /// pending, we don't send another probe. The response to the pending probe will already include
    /// the change.
    probing: [bool; 2],
}

impl EmulatedWatches {
    /// Starts to emulate a watch, and later emits [`Notice::Loaded`] when the watch is active.
    /// Returns `false` if a watch with the same mode and path is already being emulated.
    pub(crate) fn add(&mut self, mode: AddWatchMode, path: &Arc<str>) -> bool {
        if self.trees[mode as usize].contains_key(path) {
            return false;
        }
        self.next_id += 1;
        let root = Root { mode, path: path.clone(), id: self.next_id };
        let mut tree = Tree { root, nodes: BTreeMap::new(), initial_probes: 0 };
        self.out.loading += 1;
        tree.discover(path.clone(), true, &mut self.out);
        self.trees[mode as usize].insert(path.clone(), tree);
        true
    }

    /// Stops emulating a watch whose events are not needed anymore.
    pub(crate) fn remove(&mut self, mode: AddWatchMode, path: &str) {
        if let Some(tree) = self.trees[mode as usize].remove(path) {
            self.out.count -= tree.nodes.len();
            self.out.loading -= usize::from(tree.initial_probes > 0);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.trees.iter().all(HashMap::is_empty)
    }

    /// Returns `true` if any watch has not finished its initial load.
    pub(crate) fn is_loading(&self) -> bool {
        self.out.loading > 0
    }

    /// Returns `true` if any emulated watch tracks the znode at `path`.
    pub(crate) fn covers(&self, path: &str) -> bool {
        let mut trees = self.trees.iter().flat_map(HashMap::values);
        trees.any(|tree| tree.nodes.contains_key(path))
    }

    /// Returns the next probe to send, or `None` if there is none or too many are in flight.
    pub(crate) fn next_probe(&mut self) -> Option<Probe> {
        if self.probes_in_flight >= MAX_PROBES_IN_FLIGHT {
            return None;
        }
        loop {
            let probe = self.out.probes.pop_front()?;
            let tree = self.trees[probe.root.mode as usize].get(&probe.root.path);
            // Skip the probe if its watch was removed after the probe was queued.
            if tree.is_some_and(|tree| tree.root == probe.root) {
                self.probes_in_flight += 1;
                return Some(probe);
            }
        }
    }

    pub(crate) fn next_notice(&mut self) -> Option<(Root, Notice)> {
        self.out.notices.pop_front()
    }

    /// Handles an event from a one-shot watch.
    pub(crate) fn on_event(&mut self, kind: EventType, path: &str) {
        let [persistent, recursive] = &mut self.trees;
        if let Some(tree) = persistent.get_mut(path) {
            tree.on_event(kind, path, &mut self.out);
        }
        if recursive.is_empty() {
            return;
        }
        for ancestor in std::iter::successors(Some(path), |path| path::parent(path)) {
            if let Some(tree) = recursive.get_mut(ancestor) {
                tree.on_event(kind, path, &mut self.out);
            }
        }
    }

    /// Starts to track a znode that the application has read or created.
    ///
    /// The znode could be deleted before a probe discovers it. The application has already seen the
    /// znode, so we must report that deletion anyway.
    pub(crate) fn observe(&mut self, path: &str) {
        let recursive = &mut self.trees[AddWatchMode::PersistentRecursive as usize];
        if recursive.is_empty() {
            return;
        }
        for ancestor in std::iter::successors(path::parent(path), |path| path::parent(path)) {
            if let Some(tree) = recursive.get_mut(ancestor)
                && !tree.nodes.contains_key(path)
            {
                tree.discover(path.into(), false, &mut self.out);
            }
        }
    }

    /// Handles the response to a probe.
    pub(crate) fn on_response(&mut self, probe: &Probe, result: ProbeResult) {
        self.probes_in_flight -= 1;
        let tree = self.trees[probe.root.mode as usize].get_mut(&probe.root.path);
        if let Some(tree) = tree.filter(|tree| tree.root == probe.root) {
            tree.on_response(probe, result, &mut self.out);
        }
        if self.out.count > MAX_NODES {
            self.remove(probe.root.mode, &probe.root.path);
            self.out.notices.push_back((probe.root.clone(), Notice::TooMany));
        }
    }
}

impl Tree {
    fn on_event(&mut self, kind: EventType, path: &str, out: &mut Output) {
        // Ignore the event if we don't track this znode. We will discover the znode when we list
        // its parent's children.
        let Some((path, _)) = self.nodes.get_key_value(path) else { return };
        let path = path.clone();
        if kind == EventType::NodeCreated
            && let Some(node) = self.nodes.get_mut(&path)
        {
            node.is_known = true;
        }
        match kind {
            EventType::NodeDeleted => {
                self.on_deleted(&path, out);
                // If the deleted znode was the root of the watch, probe it again so that we notice
                // when it is recreated.
                self.queue_probe(&path, Aspect::Node, false, out);
            }
            EventType::NodeChildrenChanged => self.queue_probe(&path, Aspect::Children, false, out),
            _ => self.queue_probe(&path, Aspect::Node, false, out),
        }
    }

    fn on_response(&mut self, probe: &Probe, result: ProbeResult, out: &mut Output) {
        if let Some(node) = self.nodes.get_mut(&probe.path) {
            node.probing[probe.aspect as usize] = false;
            match result {
                ProbeResult::Node(stat) => self.on_found(probe, &stat, out),
                ProbeResult::Children(names, stat) => self.on_children(probe, &names, &stat, out),
                ProbeResult::Missing if probe.aspect == Aspect::Node => {
                    self.on_deleted(&probe.path, out)
                }
                ProbeResult::Missing => {}
            }
        }
        if probe.is_initial {
            self.initial_probes -= 1;
            if self.initial_probes == 0 {
                out.loading -= 1;
                out.notices.push_back((self.root.clone(), Notice::Loaded));
            }
        }
    }

    /// Handles a probe that found the znode.
    fn on_found(&mut self, probe: &Probe, stat: &Stat, out: &mut Output) {
        let previous = self.nodes.get(&probe.path).and_then(|node| node.zxids);
        let was_recreated = previous.is_some_and(|zxids| zxids.created != stat.czxid);
        if was_recreated {
            self.clear(&probe.path, out);
        }
        if let Some(node) = self.nodes.get_mut(&probe.path) {
            node.zxids = Some(Zxids { created: stat.czxid, modified: stat.mzxid });
            node.is_known = true;
        }
        match previous.filter(|_| !was_recreated) {
            None => {
                self.emit(EventKind::Created, &probe.path, out);
                self.queue_probe(&probe.path, Aspect::Children, probe.is_initial, out);
            }
            Some(zxids) if zxids.modified != stat.mzxid => {
                self.emit(EventKind::DataChanged, &probe.path, out);
            }
            Some(_) => {}
        }
    }

    /// Handles a probe that listed the znode's children.
    fn on_children(&mut self, probe: &Probe, names: &[String], stat: &Stat, out: &mut Output) {
        let Some(node) = self.nodes.get_mut(&probe.path) else { return };
        let previous = node.children.replace(stat.cversion);
        if self.root.mode == AddWatchMode::Persistent {
            if previous.is_some_and(|previous| previous != stat.cversion) {
                self.emit(EventKind::ChildrenChanged, &probe.path, out);
            }
            return;
        }
        let parent = probe.path.trim_end_matches('/');
        let current: BTreeSet<Arc<str>> =
            names.iter().map(|name| format!("{parent}/{name}").into()).collect();
        let is_child = |path: &&Arc<str>| path::parent(path) == Some(&*probe.path);
        let known: BTreeSet<Arc<str>> =
            self.descendants(&probe.path).filter(is_child).cloned().collect();
        for child in known.difference(&current) {
            self.on_deleted(child, out);
        }
        for child in current.difference(&known) {
            self.discover(child.clone(), probe.is_initial, out);
        }
    }

    /// Starts to track and probe a znode that may exist.
    fn discover(&mut self, path: Arc<str>, is_initial: bool, out: &mut Output) {
        let is_known = path != self.root.path;
        self.nodes.insert(path.clone(), Node { is_known, ..Node::default() });
        out.count += 1;
        self.queue_probe(&path, Aspect::Node, is_initial, out);
        self.queue_probe(&path, Aspect::Children, is_initial, out);
    }

    fn queue_probe(&mut self, path: &Arc<str>, aspect: Aspect, is_initial: bool, out: &mut Output) {
        let Some(node) = self.nodes.get_mut(path) else { return };
        if !std::mem::replace(&mut node.probing[aspect as usize], true) {
            self.initial_probes += usize::from(is_initial);
            out.probes.push_back(Probe {
                path: path.clone(),
                aspect,
                root: self.root.clone(),
                is_initial,
            });
        }
    }

    /// Handles the deletion of a znode. The root of the watch stays tracked.
    fn on_deleted(&mut self, path: &Arc<str>, out: &mut Output) {
        self.clear(path, out);
        if *path != self.root.path && self.nodes.remove(path).is_some() {
            out.count -= 1;
        }
    }

    /// Reports the deletion of a znode's descendants, followed by the deletion of the znode itself.
    fn clear(&mut self, path: &Arc<str>, out: &mut Output) {
        let descendants: Vec<Arc<str>> = self.descendants(path).rev().cloned().collect();
        for child in descendants {
            out.count -= 1;
            self.nodes.remove(&child);
            self.emit(EventKind::Deleted, &child, out);
        }
        let Some(node) = self.nodes.get_mut(path) else { return };
        node.children = None;
        node.zxids = None;
        if std::mem::take(&mut node.is_known) {
            self.emit(EventKind::Deleted, path, out);
        }
    }

    /// Returns the tracked descendants of a znode. Parents come before their children.
    fn descendants(&self, path: &str) -> impl DoubleEndedIterator<Item = &Arc<str>> {
        let prefix = path.trim_end_matches('/');
        // In ASCII, '0' directly follows '/', so this range contains exactly the descendants.
        let from = format!("{prefix}/");
        let to = format!("{prefix}0");
        let range = (Bound::Excluded(from.as_str()), Bound::Excluded(to.as_str()));
        self.nodes.range::<str, _>(range).map(|(path, _)| path)
    }

    /// Emits an event, unless the initial load is still in progress.
    fn emit(&self, kind: EventKind, path: &Arc<str>, out: &mut Output) {
        if self.initial_probes == 0 {
            out.notices.push_back((self.root.clone(), Notice::Event(kind, path.clone())));
        }
    }
}

#[cfg(test)]
mod tests;
