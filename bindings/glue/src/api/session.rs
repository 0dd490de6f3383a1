//! The operations of a session, with their arguments, defaults and documentation.

use super::{Arg, Default, Kind, Operation, arg, opt};

pub(crate) const PATH: Arg = arg(
    "path",
    Kind::Path,
    "The absolute path of the znode. The client prepends its chroot, if it has one.",
);
const ANY_VERSION: Arg = opt(
    "version",
    Kind::I32,
    Default::Number(-1),
    "The expected data version of the znode. {any_version:-1} matches any version.",
);
const WATCH: Arg = opt(
    "watch",
    Kind::Bool,
    Default::Bool(false),
    "Sets a one-shot watch in the same request, so that no change after the read is missed.",
);

const WATCH_TYPE: Arg =
    opt("watch_type", Kind::WatchType, Default::Variant("any"), "The type of watch to match.");

pub(crate) static SESSION_OPERATIONS: &[Operation] = &[
    Operation {
        name: "create",
        doc: "Creates a znode and returns its path and stat. The path of a sequential znode \
              includes its sequence number.",
        args: &[
            PATH,
            opt(
                "data",
                Kind::NullableBytes,
                Default::Empty,
                "The initial data, up to about 1 MiB by default.",
            ),
            opt(
                "mode",
                Kind::CreateMode,
                Default::Variant("persistent"),
                "The lifetime of the znode, and whether it is sequential.",
            ),
            opt(
                "acl",
                Kind::AclList,
                Default::ClientAcl,
                "The ACL that controls access to the znode. Defaults to the client's \
                 `default_acl`.",
            ),
            opt(
                "ttl_ms",
                Kind::I64,
                Default::Number(0),
                "The TTL of the znode, in milliseconds. The server deletes the znode once it has \
                 no children and its data has not been set for this long. Must be between 1 and \
                 2^40 - 1 for the two TTL modes, and 0 for all other modes.",
            ),
        ],
        result: "created",
        errors: &[
            "NO_NODE",
            "NODE_EXISTS",
            "NO_AUTH",
            "INVALID_ACL",
            "NO_CHILDREN_FOR_EPHEMERALS",
            "QUOTA_EXCEEDED",
            "UNIMPLEMENTED",
        ],
    },
    Operation {
        name: "delete",
        doc: "Deletes a znode. The znode must not have children.",
        args: &[PATH, ANY_VERSION],
        result: "done",
        errors: &["NO_NODE", "NOT_EMPTY", "BAD_VERSION", "NO_AUTH"],
    },
    Operation {
        name: "exists",
        doc: "Returns the stat of a znode, or {null} if the znode does not exist. If a watch is \
              requested, it is set in both cases.",
        args: &[PATH, WATCH],
        result: "nullable_stat",
        errors: &["NO_AUTH"],
    },
    Operation {
        name: "get",
        doc: "Returns the data and stat of a znode.",
        args: &[PATH, WATCH],
        result: "data",
        errors: &["NO_NODE", "NO_AUTH"],
    },
    Operation {
        name: "set",
        doc: "Replaces the data of a znode and returns its new stat.",
        args: &[
            PATH,
            arg("data", Kind::NullableBytes, "The new data, up to about 1 MiB."),
            ANY_VERSION,
        ],
        result: "stat",
        errors: &["NO_NODE", "BAD_VERSION", "NO_AUTH", "QUOTA_EXCEEDED"],
    },
    Operation {
        name: "get_children",
        doc: "Returns the names of a znode's children, along with the znode's stat.",
        args: &[PATH, WATCH],
        result: "children",
        errors: &["NO_NODE", "NO_AUTH"],
    },
    Operation {
        name: "get_acl",
        doc: "Returns the ACL and stat of a znode.",
        args: &[PATH],
        result: "acl_result",
        errors: &["NO_NODE", "NO_AUTH"],
    },
    Operation {
        name: "set_acl",
        doc: "Replaces the ACL of a znode and returns its new stat.",
        args: &[
            PATH,
            arg("acl", Kind::AclList, "The new ACL."),
            opt(
                "version",
                Kind::I32,
                Default::Number(-1),
                "The expected ACL version (`aversion`) of the znode. {any_version:-1} matches any \
                 version.",
            ),
        ],
        result: "stat",
        errors: &["NO_NODE", "BAD_VERSION", "NO_AUTH", "INVALID_ACL"],
    },
    Operation {
        name: "sync",
        doc: "Waits for the connected server to catch up with the leader. A read issued after this \
              call sees every write that was acknowledged before the call.",
        args: &[PATH],
        result: "done",
        errors: &[],
    },
    Operation {
        name: "multi",
        doc: "Applies a list of create, delete, set and check operations atomically. If one \
              operation fails, none is applied, and the error contains the index of the failed \
              operation.",
        args: &[arg("ops", Kind::MultiOps, "The operations to apply, in order.")],
        result: "multi_results",
        errors: &["NO_NODE", "NODE_EXISTS", "BAD_VERSION", "NOT_EMPTY", "NO_AUTH"],
    },
    Operation {
        name: "multi_read",
        doc: "Reads the data or children of several znodes in one request. All reads see the same \
              state of the tree. Each read succeeds or fails independently and has its own result.",
        args: &[arg("ops", Kind::ReadOps, "The reads to perform, in order.")],
        result: "read_results",
        errors: &[],
    },
    Operation {
        name: "get_ephemerals",
        doc: "Returns the sorted paths of this session's ephemeral znodes that start with a \
              prefix.",
        args: &[arg(
            "prefix",
            Kind::Path,
            "The prefix to match. Paths are compared as strings, so `/a` also matches `/ab`, and \
             `/` matches every path.",
        )],
        result: "paths",
        errors: &[],
    },
    Operation {
        name: "get_all_children_number",
        doc: "Returns the number of descendants of a znode, at any depth.",
        args: &[PATH],
        result: "count",
        errors: &["NO_NODE", "NO_AUTH"],
    },
    Operation {
        name: "who_am_i",
        doc: "Returns the identities that the server has authenticated for this connection.",
        args: &[],
        result: "identities",
        errors: &[],
    },
    Operation {
        name: "add_auth",
        doc: "Adds credentials to the session. The client sends them again each time it \
              reconnects.",
        args: &[
            arg("scheme", Kind::Text, "The authentication scheme, such as `digest`."),
            arg(
                "auth",
                Kind::Bytes,
                "The credentials. The `digest` scheme expects `user:password`.",
            ),
        ],
        result: "done",
        errors: &["AUTH_FAILED"],
    },
    Operation {
        name: "add_watch",
        doc: "Sets a persistent watch, which stays active until it is removed or the client is \
              closed. The znode does not need to exist.",
        args: &[
            PATH,
            opt(
                "mode",
                Kind::WatchMode,
                Default::Variant("persistent"),
                "Whether the watch also covers the znode's descendants.",
            ),
        ],
        result: "done",
        errors: &[],
    },
    Operation {
        name: "remove_watches",
        doc: "Removes a watch. The watch delivers no events after this call completes.",
        args: &[arg("watch", Kind::Watch, "The ticket of the operation that set the watch.")],
        result: "done",
        errors: &["NO_WATCHER"],
    },
    Operation {
        name: "remove_all_watches",
        doc: "Removes all of this client's watches of the given type from a znode, including \
              watches set by recipes. Each watch delivers a final removal event before the call \
              completes.",
        args: &[PATH, WATCH_TYPE],
        result: "done",
        errors: &["NO_WATCHER"],
    },
    Operation {
        name: "check_watches",
        doc: "Asks the server whether this connection has a watch of the given type on a znode. \
              Fails with `NO_WATCHER` if there is no such watch.",
        args: &[PATH, WATCH_TYPE],
        result: "done",
        errors: &["NO_WATCHER"],
    },
];
