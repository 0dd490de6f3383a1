//! The built-in znodes that exist in every tree.

use std::sync::Arc;

use pinfold_proto::acl::Acl;

use crate::machine::StateMachine;
use crate::node::Node;

/// The path of the root znode.
pub const ROOT: &str = "/";
/// The parent of the znodes that the server manages.
pub const SYSTEM: &str = "/zookeeper";
/// The parent of all quota znodes.
pub const QUOTA: &str = "/zookeeper/quota";
/// The znode that stores the ensemble's membership.
pub const CONFIG: &str = "/zookeeper/config";

/// Returns `true` if `path` is a built-in znode, which cannot be deleted.
pub(crate) fn is_permanent(path: &str) -> bool {
    matches!(path, ROOT | SYSTEM | QUOTA | CONFIG)
}

/// Creates any built-in znodes that are missing.
///
/// As in ZooKeeper, creating a built-in znode does not increment the parent's creation counter.
/// `cversion` is derived from that counter and the number of children. The root of a new tree has a
/// counter of 0 and one child, so it reports a `cversion` of -1.
pub(crate) fn create_builtin_nodes(machine: &mut StateMachine) {
    let open = machine.acls.intern(Acl::open_unsafe());
    let read_only = machine.acls.intern(Acl::read_unsafe());
    let node = |acl: &Arc<_>, aversion| Node {
        data: Some(Arc::from([].as_slice())),
        acl: Arc::clone(acl),
        czxid: 0,
        mzxid: 0,
        pzxid: 0,
        ctime_ms: 0,
        mtime_ms: 0,
        version: 0,
        creations: 0,
        skipped: 0,
        aversion,
        owner: 0,
        children: None,
    };
    if machine.tree.get(ROOT).is_none() {
        machine.tree.insert_unlinked(ROOT.into(), node(&open, 0));
    }
    let descendants =
        [(SYSTEM, ROOT, &open, 0), (QUOTA, SYSTEM, &open, 0), (CONFIG, SYSTEM, &read_only, -1)];
    for (path, parent, acl, aversion) in descendants {
        if machine.tree.get(path).is_none() {
            machine.tree.insert(&path.into(), parent, node(acl, aversion), |_| {});
        }
    }
}
