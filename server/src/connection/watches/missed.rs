//! Finds the events that a client missed while it was disconnected.
//!
//! As in ZooKeeper, a one-shot watch fires if its znode has a higher zxid than the client has seen,
//! and a persistent watch reports nothing. A restore can move a znode back to a lower zxid, so
//! watches of every kind also fire for the znodes that a restore has changed.

use std::collections::HashSet;

use pinfold_proto::records::SetWatches2;
use pinfold_proto::{EventType, Id, Perms};
use pinfold_state::{NodeChange, RestoreImpact, StateMachine, acl};

use super::OneShot;

/// The maximum size of the events for the descendants of recursive watches, in bytes per request.
const MAX_RECURSIVE_BYTES: usize = 16 << 20;
/// The size of an event without its path, in bytes.
const EVENT_BYTES: usize = 32;

/// An event and the path of its znode.
pub(crate) type MissedEvent<'a> = (EventType, &'a str);

/// The changes since the last zxid that a client has seen.
pub(crate) struct MissedChanges<'a> {
    state: &'a StateMachine,
    ids: &'a [Id],
    since: i64,
    impact: RestoreImpact<'a>,
}

impl<'a> MissedChanges<'a> {
    /// Returns the changes after `since`, for a client with the identities `ids`.
    pub(crate) fn new(state: &'a StateMachine, ids: &'a [Id], since: i64) -> MissedChanges<'a> {
        MissedChanges { state, ids, since, impact: state.restored_since(since) }
    }

    /// Returns the event for a one-shot watch on a znode that existed when the watch was set.
    pub(crate) fn one_shot(&self, kind: OneShot, path: &str) -> Option<EventType> {
        let Some(node) = self.state.node_at(path) else { return Some(EventType::NodeDeleted) };
        let (data, children) = match self.impact {
            RestoreImpact::None => (false, false),
            RestoreImpact::Unknown => (true, true),
            RestoreImpact::Known(changes) => changes
                .get(path)
                .map_or((false, false), |change| (change.has_new_data, change.has_new_children)),
        };
        match kind {
            OneShot::Data => {
                (data || node.mzxid > self.since).then_some(EventType::NodeDataChanged)
            }
            OneShot::Child => {
                (children || node.pzxid > self.since).then_some(EventType::NodeChildrenChanged)
            }
        }
    }

    /// Returns `true` if the znode exists and the client may not read it. Its one-shot watches are
    /// then used up without an event, like those of a connected client.
    pub(crate) fn is_hidden(&self, path: &str) -> bool {
        self.state.node_at(path).is_some_and(|node| !acl::allows(&node.acl, Perms::READ, self.ids))
    }

    /// Returns the events for the persistent and recursive watches in `request`. Deletions come
    /// first, with children before their parents.
    ///
    /// If the events below a recursive watch would fill half of `unread_bytes`, the watch gets one
    /// `NodeDataChanged` event for its own path instead. Otherwise the server would disconnect the
    /// client each time it restored its watches.
    pub(crate) fn persistent(
        &self,
        request: &'a SetWatches2,
        unread_bytes: usize,
    ) -> Vec<MissedEvent<'a>> {
        let mut events = HashSet::new();
        for path in &request.persistent {
            events.extend(self.events_at(path));
        }
        let mut budget = MAX_RECURSIVE_BYTES.min(unread_bytes / 2);
        for root in &request.persistent_recursive {
            let Some(descendants) = self.changed_descendants(root, &mut budget) else {
                events.insert((EventType::NodeDataChanged, root.as_str()));
                continue;
            };
            let paths = descendants.into_iter().chain([root.as_str()]);
            let all = paths.flat_map(|path| self.events_at(path));
            events.extend(all.filter(|(kind, _)| *kind != EventType::NodeChildrenChanged));
        }
        let (mut deletions, mut others): (Vec<_>, Vec<_>) =
            events.into_iter().partition(|(kind, _)| *kind == EventType::NodeDeleted);
        deletions.sort_unstable_by_key(|(_, path)| std::cmp::Reverse(*path));
        others.sort_unstable_by_key(|(kind, path)| (*path, *kind as i32));
        deletions.append(&mut others);
        deletions
    }

    /// Returns the descendants of `root` that a restore may have changed, and subtracts the size of
    /// their events from `budget`. Returns `None` if the budget is too small.
    fn changed_descendants(&self, root: &str, budget: &mut usize) -> Option<Vec<&'a str>> {
        let mut found = Vec::new();
        let mut add = |path: &'a str| {
            *budget = budget.saturating_sub(EVENT_BYTES + path.len());
            (*budget > 0).then(|| found.push(path))
        };
        match self.impact {
            RestoreImpact::None => {}
            RestoreImpact::Known(changes) => {
                changes.below(root).try_for_each(|(path, _)| add(path))?;
            }
            RestoreImpact::Unknown => {
                let mut stack = Vec::from_iter(self.state.node_at(root));
                while let Some(node) = stack.pop() {
                    for child in node.children() {
                        add(child)?;
                        stack.extend(self.state.node_at(child));
                    }
                }
            }
        }
        Some(found)
    }

    /// Returns the events that a persistent watch on `path` reports for a restore.
    ///
    /// The znode may have changed again since the restore. The events always lead to its current
    /// state, so that a cache does not drop a znode that exists.
    fn events_at(&self, path: &'a str) -> impl Iterator<Item = MissedEvent<'a>> + use<'a> {
        use EventType::{NodeChildrenChanged, NodeCreated, NodeDataChanged, NodeDeleted};
        let node = self.state.node_at(path);
        let change = match self.impact {
            RestoreImpact::Known(changes) => changes.get(path),
            RestoreImpact::None | RestoreImpact::Unknown => None,
        };
        let is_unknown = matches!(self.impact, RestoreImpact::Unknown);
        let kinds: &[EventType] = match (change, node) {
            (None, _) if !is_unknown => &[],
            (_, None) => &[NodeDeleted],
            (Some(NodeChange { is_deleted: true, .. }), _) => &[NodeDeleted, NodeCreated],
            (Some(NodeChange { is_created: true, .. }), _) => &[NodeCreated],
            (Some(NodeChange { has_new_children: false, .. }), _) => &[NodeDataChanged],
            (Some(NodeChange { has_new_data: false, .. }), _) => &[NodeChildrenChanged],
            _ => &[NodeDataChanged, NodeChildrenChanged],
        };
        // A watch must not leak information to a client that is not allowed to read the znode.
        let list = node.map(|node| &node.acl).or(change.map(|change| &change.acl));
        let is_readable = list.is_none_or(|list| acl::allows(list, Perms::READ, self.ids));
        kinds.iter().filter(move |_| is_readable).map(move |kind| (*kind, path))
    }
}
