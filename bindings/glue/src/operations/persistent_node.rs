//! Operations on persistent nodes, which recreate a znode whenever it disappears.

use crate::api::{Default, Kind, Operation, PATH, arg, opt};
use crate::operations::{Entry, HANDLE, Ordering};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "persistent_node_start",
        doc: "Creates a znode, along with any missing parents, and recreates it whenever it is \
              deleted or its session ends. The recipe opens a new session if necessary.{events: \
              The returned {handle} {emits} an event each time the znode appears or disappears.} \
              The recipe never takes over another session's ephemeral znode, and waits for its \
              deletion instead. If a full quota rejects the recreation, the recipe logs a warning \
              and tries again.",
        args: &[
            PATH,
            opt(
                "data",
                Kind::Bytes,
                Default::Empty,
                "The data of the znode, up to 1,000,000 bytes.",
            ),
            opt(
                "mode",
                Kind::CreateMode,
                Default::Variant("ephemeral"),
                "The mode of the znode, which must be `ephemeral`, `ephemeral_sequential` or \
                 `persistent`. A persistent znode remains after the recipe is closed.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain)
    .methods(&["persistent_node"])
    .in_node(&["PersistentNode.start"]),
    Operation {
        name: "persistent_node_kept",
        doc: "Waits until the znode exists, and returns its path and `czxid`.",
        args: &[HANDLE],
        result: "kept_node",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "persistent_node_now",
        doc: "Returns the path and `czxid` of the znode, or {null} if the znode is not known to \
              exist. Does not contact a server.",
        args: &[HANDLE],
        result: "nullable_kept_node",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "persistent_node_set",
        doc: "Waits until the znode exists, then sets its data. The recipe also uses the new data \
              whenever it recreates the znode. Calls that wait for an earlier one share one write \
              of the newest data.",
        args: &[HANDLE, arg("data", Kind::Bytes, "The new data, up to 1,000,000 bytes.")],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "persistent_node_close",
        doc: "Stops maintaining the znode. An ephemeral znode is deleted before the call \
              completes.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .ends_handle(),
];
