//! The znode tree and the indexes derived from it.

mod footprint;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arcstr::ArcStr;
use footprint::Meter;
pub use footprint::{Footprint, Growth};

use crate::children::Children;
use crate::fingerprint::{self, HashedFields};
use crate::node::{Node, Owner};
use crate::queues::QueueCandidates;
use crate::quota::Quotas;
use crate::shards::Shards;

/// An undo log record, which holds the information needed to revert one change.
#[derive(Debug)]
enum Undo {
    /// A znode was inserted at this path.
    Put(ArcStr),
    /// This znode was removed.
    Take(ArcStr, Arc<Node>),
    /// A znode was updated. The record holds the znode's previous fields and any change to its
    /// children.
    Update(ArcStr, Node, Link),
}

/// A change to a znode's set of children.
#[derive(Clone, Debug)]
enum Link {
    Keep,
    Add(ArcStr),
    Remove(ArcStr),
}

impl Link {
    fn inverse(self) -> Link {
        match self {
            Link::Keep => Link::Keep,
            Link::Add(child) => Link::Remove(child),
            Link::Remove(child) => Link::Add(child),
        }
    }

    fn apply(&self, children: &mut Option<Arc<Children>>) {
        match self {
            Link::Keep => {}
            Link::Add(child) => {
                Arc::make_mut(children.get_or_insert_default()).insert(child.clone());
            }
            Link::Remove(child) => {
                if let Some(existing) = children {
                    Arc::make_mut(existing).remove(child);
                }
                children.take_if(|existing| existing.is_empty());
            }
        }
    }
}

/// A removed znode, along with its updated parent.
pub(crate) struct Removed<'a> {
    pub(crate) path: ArcStr,
    pub(crate) node: Arc<Node>,
    pub(crate) parent: Option<(&'a ArcStr, &'a Node)>,
}

/// Records the current state of a znode in the undo log, if a transaction is active.
fn record_update(undo: &mut Option<Vec<Undo>>, path: &ArcStr, node: &Node, link: &Link) {
    if let Some(undo) = undo {
        // Don't store the children in the undo record. The set of children is copy-on-write. If the
        // record held a second reference to the set, every change would have to copy the set.
        undo.push(Undo::Update(
            path.clone(),
            Node { children: None, ..node.clone() },
            link.clone(),
        ));
    }
}

/// All znodes keyed by path, along with indexes and totals that are kept up to date on every
/// change.
#[derive(Debug, Default)]
pub(crate) struct Tree {
    nodes: Shards,
    bytes: u64,
    meter: Meter,
    ephemerals: BTreeMap<i64, BTreeSet<ArcStr>>,
    collectable: BTreeSet<ArcStr>,
    queue_candidates: QueueCandidates,
    quotas: Quotas,
    // The wrapping sum of the hashes of all znodes.
    fingerprint: u64,
    /// The changes made since `begin`, oldest first, or `None` outside a transaction.
    undo: Option<Vec<Undo>>,
}

impl Tree {
    /// Returns a copy-on-write view of all znodes. The view stays the same when the tree is
    /// modified afterwards.
    pub(crate) fn freeze(&self) -> Shards {
        self.nodes.clone()
    }

    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the total size of all paths and data, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn get(&self, path: &str) -> Option<&Node> {
        self.nodes.get(path).map(|(_, node)| &**node)
    }

    pub(crate) fn ephemerals(&self) -> &BTreeMap<i64, BTreeSet<ArcStr>> {
        &self.ephemerals
    }

    /// Returns the paths of all container and TTL znodes.
    pub(crate) fn collectable(&self) -> &BTreeSet<ArcStr> {
        &self.collectable
    }

    pub(crate) fn queue_candidates(&self) -> &QueueCandidates {
        &self.queue_candidates
    }

    /// Returns the wrapping sum of the hashes of all znodes.
    pub(crate) fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Returns the set of paths that have a quota.
    pub(crate) fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    /// Inserts a znode, adds it to its parent's children, and returns the updated parent.
    ///
    /// `change` is applied to the parent and must not modify its data or ACL. The caller must
    /// ensure that the parent exists.
    pub(crate) fn insert(
        &mut self,
        path: &ArcStr,
        parent: &str,
        node: Node,
        change: impl FnOnce(&mut Node),
    ) -> Option<(&ArcStr, &Node)> {
        self.put(path.clone(), Arc::new(node));
        self.update_parent(parent, Link::Add(path.clone()), change)
    }

    /// Inserts a znode without updating its parent, as the root needs.
    pub(crate) fn insert_unlinked(&mut self, path: ArcStr, node: Node) {
        self.put(path, Arc::new(node));
    }

    /// Removes a childless znode from the tree and from its parent's children.
    ///
    /// `change` is applied to the parent and must not modify its data or ACL. The caller must
    /// ensure that the parent exists.
    pub(crate) fn remove(
        &mut self,
        path: &str,
        parent: &str,
        change: impl FnOnce(&mut Node),
    ) -> Option<Removed<'_>> {
        let (path, node) = self.take(path)?;
        let parent = self.update_parent(parent, Link::Remove(path.clone()), change);
        Some(Removed { path, node, parent })
    }

    /// Modifies a znode in place and returns it along with its stored path. Returns `None` if the
    /// znode does not exist. `change` must not modify the owner.
    pub(crate) fn update(
        &mut self,
        path: &str,
        change: impl FnOnce(&mut Node),
    ) -> Option<(&ArcStr, &Node)> {
        let (key, node) = self.nodes.get_mut(path)?;
        record_update(&mut self.undo, key, node, &Link::Keep);
        let bytes = node.data_length() as u64;
        let before = HashedFields::of(node);
        let node = Arc::make_mut(node);
        self.meter.remove(path, node);
        let old_acl = Arc::as_ptr(&node.acl);
        change(node);
        self.meter.add(path, node);
        if old_acl != Arc::as_ptr(&node.acl) {
            self.quotas.remove_acl(old_acl);
            self.quotas.add_acl(path, &node.acl);
        }
        self.bytes = self.bytes + node.data_length() as u64 - bytes;
        let change = fingerprint::node_delta(path, &before, node);
        self.fingerprint = self.fingerprint.wrapping_add(change);
        Some((key, node))
    }

    /// Updates a parent after one of its children is created or deleted.
    fn update_parent(
        &mut self,
        path: &str,
        link: Link,
        change: impl FnOnce(&mut Node),
    ) -> Option<(&ArcStr, &Node)> {
        let (key, node) = self.nodes.get_mut(path)?;
        record_update(&mut self.undo, key, node, &link);
        let before = fingerprint::metadata(node);
        let node = Arc::make_mut(node);
        link.apply(&mut node.children);
        change(node);
        let change = fingerprint::metadata_delta(path, &before, node);
        self.fingerprint = self.fingerprint.wrapping_add(change);
        Some((key, node))
    }

    /// Removes a session from the index of ephemeral znodes, and returns the paths of the session's
    /// ephemeral znodes. The caller must delete those znodes.
    pub(crate) fn take_ephemerals(&mut self, session_id: i64) -> BTreeSet<ArcStr> {
        self.ephemerals.remove(&session_id).unwrap_or_default()
    }

    /// Starts a transaction. All changes are recorded in the undo log until `commit` or `roll_back`
    /// is called. The log starts with room for `changes` changes.
    pub(crate) fn begin(&mut self, changes: usize) {
        self.undo = Some(Vec::with_capacity(changes));
    }

    pub(crate) fn commit(&mut self) {
        self.undo = None;
    }

    /// Reverts all changes made since `begin`.
    pub(crate) fn roll_back(&mut self) {
        for undo in self.undo.take().unwrap_or_default().into_iter().rev() {
            match undo {
                Undo::Put(path) => {
                    self.take(&path);
                }
                Undo::Take(path, node) => self.put(path, node),
                Undo::Update(path, before, link) => {
                    let link = link.inverse();
                    self.update(&path, |node| {
                        link.apply(&mut node.children);
                        *node = Node { children: node.children.take(), ..before };
                    });
                }
            }
        }
    }

    fn put(&mut self, path: ArcStr, node: Arc<Node>) {
        let old = self.nodes.insert(path.clone(), node.clone());
        self.update_indexes(&path, old.as_deref(), Some(&node));
        if let Some(undo) = self.undo.as_mut() {
            undo.push(Undo::Put(path));
        }
    }

    fn take(&mut self, path: &str) -> Option<(ArcStr, Arc<Node>)> {
        let (path, node) = self.nodes.remove(path)?;
        self.update_indexes(&path, Some(&node), None);
        if let Some(undo) = self.undo.as_mut() {
            undo.push(Undo::Take(path.clone(), node.clone()));
        }
        Some((path, node))
    }

    fn update_indexes(&mut self, path: &ArcStr, old: Option<&Node>, new: Option<&Node>) {
        let size = |n: Option<&Node>| n.map_or(0, |n| (path.len() + n.data_length()) as u64);
        self.bytes = self.bytes + size(new) - size(old);
        new.inspect(|node| self.meter.add(path, node));
        old.inspect(|node| self.meter.remove(path, node));
        new.inspect(|node| self.quotas.add_acl(path, &node.acl));
        old.inspect(|node| self.quotas.remove_acl(Arc::as_ptr(&node.acl)));
        let hash = |n: Option<&Node>| n.map_or(0, |n| fingerprint::node(path, n));
        self.fingerprint = self.fingerprint.wrapping_add(hash(new)).wrapping_sub(hash(old));
        if new.is_some() != old.is_some() {
            self.quotas.track(path, new.is_some());
            self.quotas.count_path(path, if new.is_some() { 1 } else { -1 });
            self.queue_candidates.track(path, new.is_some());
        }
        let before = old.map_or(0, |n| n.owner);
        let after = new.map_or(0, |n| n.owner);
        if before == after {
            return;
        }
        match Owner::decode(before) {
            Owner::None => {}
            Owner::Session(id) => {
                if let Some(paths) = self.ephemerals.get_mut(&id) {
                    paths.remove(path);
                    if paths.is_empty() {
                        self.ephemerals.remove(&id);
                    }
                }
            }
            Owner::Container | Owner::Ttl(_) => {
                self.collectable.remove(path);
            }
        }
        match Owner::decode(after) {
            Owner::None => {}
            Owner::Session(id) => {
                self.ephemerals.entry(id).or_default().insert(path.clone());
            }
            Owner::Container | Owner::Ttl(_) => {
                self.collectable.insert(path.clone());
            }
        }
    }
}

/// Builds a tree from znodes that are already linked to their children.
#[derive(Debug, Default)]
pub(crate) struct TreeBuilder {
    /// The indexes and totals of `nodes`.
    tree: Tree,
    nodes: Vec<(ArcStr, Arc<Node>)>,
}

impl TreeBuilder {
    pub(crate) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Adds a znode whose path has not been added before.
    pub(crate) fn push(&mut self, path: ArcStr, node: Node) {
        self.tree.update_indexes(&path, None, Some(&node));
        self.nodes.push((path, Arc::new(node)));
    }

    pub(crate) fn build(self) -> Tree {
        Tree { nodes: self.nodes.into_iter().collect(), ..self.tree }
    }
}
