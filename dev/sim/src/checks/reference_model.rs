//! A fault-free replica that defines the expected state.
//!
//! The model applies each entry as soon as the first server does. It keeps every version of every
//! znode, so that a reply can be compared with the state as of the reply's zxid.

use std::collections::BTreeMap;
use std::sync::Arc;

use pinfold_proto::{EventType, Id, Perms, Stat};
use pinfold_state::acl::{self, SUPER_SCHEME};
use pinfold_state::{Applied, Entry, StateMachine, TreeEvent, TreeEventKind};

/// The path of the znode that holds the ensemble's configuration.
pub(crate) const CONFIG: &str = "/zookeeper/config";

/// The contents of a znode.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) data: Option<Vec<u8>>,
    pub(crate) stat: Stat,
    pub(crate) children: Vec<String>,
    /// Whether the ACL hides the data from a client without identities.
    pub(crate) is_private: bool,
}

/// The state of a path as of `zxid`. `node` is `None` if the znode did not exist.
#[derive(Clone, Debug)]
struct Version {
    zxid: i64,
    node: Option<Node>,
}

/// A change that triggers watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WatchEvent {
    pub(crate) zxid: i64,
    pub(crate) path: String,
    pub(crate) kind: EventType,
    /// Whether the ACL hides the change from a client without identities.
    pub(crate) is_private: bool,
}

/// The reference replica and its complete history.
pub(crate) struct ReferenceModel {
    state: StateMachine,
    versions: BTreeMap<String, Vec<Version>>,
    /// The zxids of the changes that trigger one-shot watches. The key is the watched path and a
    /// flag that is `true` for child watches.
    changes: BTreeMap<(String, bool), Vec<i64>>,
    /// All changes that trigger watches, in log order.
    pub(crate) events: Vec<WatchEvent>,
}

impl Default for ReferenceModel {
    fn default() -> ReferenceModel {
        let mut model = ReferenceModel {
            state: StateMachine::new(),
            versions: BTreeMap::new(),
            changes: BTreeMap::new(),
            events: Vec::new(),
        };
        model.record_version("/", 0);
        model.record_version(CONFIG, 0);
        model
    }
}

impl ReferenceModel {
    /// Creates a model whose history starts with `state`.
    pub(crate) fn restored(state: StateMachine) -> ReferenceModel {
        let mut model = ReferenceModel { state, ..ReferenceModel::default() };
        let mut paths = vec!["/".to_owned()];
        while let Some(path) = paths.pop() {
            model.record_version(&path, 0);
            let children = model.node(&path, 0).into_iter().flat_map(|node| &node.children);
            paths.extend(children.map(|name| format!("{}/{name}", path.trim_end_matches('/'))));
        }
        model
    }

    /// Returns the state after the most recent entry.
    pub(crate) fn state(&self) -> &StateMachine {
        &self.state
    }

    /// Returns whether `server` is a member of the ensemble, or `None` if no configuration has been
    /// committed yet.
    pub(crate) fn is_member(&self, server: u64) -> Option<bool> {
        let members = self.state.configuration().members;
        (!members.is_empty()).then(|| members.contains_key(&server))
    }

    /// Applies an entry. The caller must pass each resulting event to
    /// [`ReferenceModel::record_change`].
    pub(crate) fn apply(&mut self, entry: &Entry) -> Applied {
        self.state.apply(entry)
    }

    /// Records `event` and the new version of the znode that it affects.
    pub(crate) fn record_change(&mut self, event: &TreeEvent, zxid: i64) {
        let is_child = event.kind == TreeEventKind::ChildrenChanged;
        let path = event.path.to_string();
        let (kind, is_private) =
            (event_type(event.kind), !acl::allows(&event.acl, Perms::READ, &[]));
        self.events.push(WatchEvent { zxid, path: path.clone(), kind, is_private });
        self.record_version(&path, zxid);
        // The usage of a quota changes without an event.
        for owner in Vec::from_iter(self.state.quotas().map(|quota| quota.path)) {
            self.record_version(&format!("/zookeeper/quota{owner}/zookeeper_stats"), zxid);
        }
        self.changes.entry((path.clone(), is_child)).or_default().push(zxid);
        if event.kind == TreeEventKind::Deleted {
            self.changes.entry((path, true)).or_default().push(zxid);
        }
    }

    /// Records the initial configuration. Bootstrapping consumes no zxid and triggers no watches.
    pub(crate) fn record_bootstrap(&mut self) {
        self.record_version(CONFIG, 0);
    }

    fn record_version(&mut self, path: &str, zxid: i64) {
        let node = read(&self.state, path).map(|(data, stat)| {
            let names = self.state.get_children(path, &superuser()).map(|(names, _)| names);
            let children = names.unwrap_or_default().into_iter().map(str::to_owned).collect();
            let is_private = self.state.get_data(path, &[]).is_err();
            Node { data: data.map(|data| data.to_vec()), stat, children, is_private }
        });
        let versions = self.versions.entry(path.to_owned()).or_default();
        if versions.last().is_some_and(|version| version.zxid == zxid) {
            versions.pop();
        }
        versions.push(Version { zxid, node });
    }

    /// Returns the session that currently owns the znode at `path`, if that znode is ephemeral.
    pub(crate) fn owner(&self, path: &str) -> Option<i64> {
        let node = self.versions.get(path)?.last()?.node.as_ref()?;
        (node.stat.ephemeral_owner != 0).then_some(node.stat.ephemeral_owner)
    }

    /// Returns the path of any ephemeral znode that `session` currently owns.
    pub(crate) fn ephemeral_of(&self, session: i64) -> Option<&String> {
        self.versions.keys().find(|path| self.owner(path) == Some(session))
    }

    /// Returns the znode at `path` as of `zxid`, or `None` if it did not exist.
    pub(crate) fn node(&self, path: &str, zxid: i64) -> Option<&Node> {
        let versions = self.versions.get(path)?;
        let after = versions.partition_point(|version| version.zxid <= zxid);
        versions.get(after.checked_sub(1)?)?.node.as_ref()
    }

    /// Returns the zxid of the change that must trigger a one-shot watch on `path`. Only changes
    /// after the zxid `since` are considered.
    pub(crate) fn first_change(&self, path: &str, is_child: bool, since: i64) -> Option<i64> {
        let changes = self.changes.get(&(path.to_owned(), is_child))?;
        changes.get(changes.partition_point(|zxid| *zxid <= since)).copied()
    }

    /// Returns `true` if a watch has missed a change. Such a watch must fire immediately when the
    /// client restores it at `zxid`.
    ///
    /// `since` is the last zxid that the client saw. Pass `None` if the watched znode did not exist
    /// when the watch was set.
    pub(crate) fn has_changed(
        &self,
        path: &str,
        is_child: bool,
        since: Option<i64>,
        zxid: i64,
    ) -> bool {
        match (self.node(path, zxid), since) {
            (Some(_), None) => true,
            (None, since) => since.is_some(),
            (Some(node), Some(since)) if is_child => node.stat.pzxid > since,
            (Some(node), Some(since)) => node.stat.mzxid > since,
        }
    }
}

fn event_type(kind: TreeEventKind) -> EventType {
    match kind {
        TreeEventKind::Created => EventType::NodeCreated,
        TreeEventKind::Deleted => EventType::NodeDeleted,
        TreeEventKind::DataChanged => EventType::NodeDataChanged,
        TreeEventKind::ChildrenChanged => EventType::NodeChildrenChanged,
    }
}

/// Returns the data and stat of a znode, whatever its ACL.
pub(crate) fn read(state: &StateMachine, path: &str) -> Option<(Option<Arc<[u8]>>, Stat)> {
    state.get_data(path, &superuser()).ok()
}

fn superuser() -> [Id; 1] {
    [Id::new(SUPER_SCHEME, "")]
}
