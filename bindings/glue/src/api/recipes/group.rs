//! Operations on groups and caches.

use super::{Default, Kind, Operation, Ordering, PATH, RECIPE, WAIT_MS, arg, opt};

pub(super) static OPERATIONS: &[Operation] = &[
    Operation {
        name: "group_join",
        doc: "Joins a group. The membership lasts until the client leaves or its session ends. If \
              the membership is lost, the returned handle emits a `lost` event. If another member \
              has the same ID, the call waits until that member is gone, even if it belongs to \
              this client.",
        args: &[
            PATH,
            arg("id", Kind::Text, "The ID of this member, which must be unique within the group."),
            opt(
                "data",
                Kind::Bytes,
                Default::Empty,
                "Data that other clients can read about this member.",
            ),
            opt(
                "capacity",
                Kind::U32,
                Default::Number(1),
                "The amount of work that this member can take, relative to the other members.",
            ),
        ],
        result: "hold",
        errors: &["INVALID_ARGUMENT", "CLOSED", "CANCELLED"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "group_update",
        doc: "Replaces the data of this member. Calls that wait for an earlier one share one write \
              of the newest data. Fails with `CLAIM_LOST` if the membership has been lost.",
        args: &[RECIPE, arg("data", Kind::Bytes, "The new data, which other clients can read.")],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "group_leave",
        doc: "Leaves the group. Once the call completes, other clients do not see this client as a \
              member. If the membership has been lost, the first call fails with `CLAIM_LOST`. If \
              another client deletes the member's znode during the call, the call can delete the \
              znode of the next member with that ID.",
        args: &[RECIPE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "group_members",
        doc: "Returns the members of a group, sorted by ID.",
        args: &[PATH],
        result: "members",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "group_watch",
        doc: "Starts watching a group. The returned handle emits `member_joined` for each current \
              member, then `initialized`, and then `member_joined`, `member_updated` or \
              `member_left` for each change. No change is missed, even if the connection is lost. \
              When the watch continues in a new session, the handle emits `session_renewed`. That \
              event and `initialized` have an empty `member`.",
        args: &[PATH],
        result: "recipe",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "group_ignore",
        doc: "Stops watching the group.",
        args: &[RECIPE],
        result: "done",
        errors: &["INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
];

pub(super) static CACHE_OPERATIONS: &[Operation] = &[
    Operation {
        name: "cache_start",
        doc: "Starts caching a znode and its descendants, and waits until the cache is populated. \
              The znode does not need to exist. The returned handle emits an event for each \
              existing znode, then `initialized`, then an event for each change. After a lost \
              connection or an expired session, the cache reports the differences that it finds. \
              Rapid changes may be merged into one event. When the cache continues in a new \
              session, the handle also emits `session_renewed`, which has an empty `path`.",
        args: &[
            PATH,
            opt(
                "max_depth",
                Kind::I32,
                Default::Number(-1),
                "The number of levels to cache below the znode. 0 caches only the znode, 1 adds \
                 its children, and -1 caches the whole subtree.",
            ),
            opt(
                "asked",
                Kind::Bool,
                Default::Bool(false),
                "If true, the handle does not emit changes as events, and the caller fetches them \
                 with `cache_next`. Pending changes are merged into one change per znode.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "NO_AUTH"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "cache_next",
        doc: "Waits for the next change in a cache that was started with `asked`, and returns it \
              as an event. If an error has stopped the cache, the call fails with that error. \
              Returns null if `wait_ms` elapses first.",
        args: &[RECIPE, WAIT_MS],
        result: "nullable_recipe_event",
        errors: &["INVALID_HANDLE", "CANCELLED"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "cache_get",
        doc: "Returns the cached data and stat of a znode, or null if the znode is not in the \
              cache. Does not contact a server. Fails once an error has stopped the cache.",
        args: &[RECIPE, PATH],
        result: "nullable_data",
        errors: &["INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "cache_children",
        doc: "Returns the sorted names of a znode's cached children. Does not contact a server. \
              Fails once an error has stopped the cache.",
        args: &[RECIPE, PATH],
        result: "paths",
        errors: &["INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "cache_stop",
        doc: "Stops the cache.",
        args: &[RECIPE],
        result: "done",
        errors: &["INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
];
