//! Operations on tree caches.

use crate::api::{Default, Kind, Operation, PATH, opt};
use crate::operations::{Entry, HANDLE, Ordering, WAIT_MS};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "cache_start",
        doc: "Starts caching a znode and its descendants, and waits until the cache is populated. \
              The znode does not need to exist.{events: The returned {handle} {emits} an event for \
              each existing znode, then `initialized`, then an event for each change.} After a \
              lost connection or an expired session, the cache reports the differences that it \
              finds. Rapid changes may be merged into one event.{events: When the cache continues \
              in a new session, the {handle} also {emits} `session_renewed`, which has an empty \
              `path`.}",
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
    }
    .ordered(Ordering::Plain)
    .methods(&["tree_cache"])
    .in_node(&["TreeCache.start"]),
    Operation {
        name: "cache_next",
        doc: "Waits for the next change in a cache that was started with `asked`, and returns it \
              as an event. If an error has stopped the cache, the call fails with that error.",
        args: &[HANDLE, WAIT_MS],
        result: "nullable_recipe_event",
        errors: &["INVALID_HANDLE", "CANCELLED"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "cache_get",
        doc: "Returns the cached data and stat of a znode, or {null} if the znode is not in the \
              cache. Does not contact a server. Fails once an error has stopped the cache.",
        args: &[HANDLE, PATH],
        result: "nullable_data",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "cache_children",
        doc: "Returns the sorted names of a znode's cached children. Does not contact a server. \
              Fails once an error has stopped the cache.",
        args: &[HANDLE, PATH],
        result: "paths",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "cache_stop",
        doc: "Stops the cache.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .methods(&["TreeCache.close"])
    .ends_handle(),
];
