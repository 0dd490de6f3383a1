//! The private operations behind `watch_data`, `watch_children` and `watch_owners`.

use crate::api::{Operation, PATH};
use crate::operations::{Entry, HANDLE, Ordering};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "cache_watch_data",
        doc: "Starts following a znode's data, and waits until it has been read.",
        args: &[PATH],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "NO_AUTH"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "cache_watch_children",
        doc: "Starts following the names of a znode's children, and waits until they are listed.",
        args: &[PATH],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "NO_AUTH"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "cache_watch_owners",
        doc: "Starts following the owners of a partitioner's items, and waits until they are read. \
              A state has a record for each owned item, with `item`, `id`, `data` and `token`. \
              `data` is null if an earlier record has the same `id`, so that it is copied once.",
        args: &[PATH],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "NO_AUTH"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "cache_next_state",
        doc: "Waits for a new state of a watch. Data and children are returned as by `cache_get` \
              and `cache_children`. If the watch cannot continue, it ends, and the call fails.",
        args: &[HANDLE],
        result: "nullable_data",
        errors: &["INVALID_HANDLE", "NO_AUTH"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "cache_unwatch",
        doc: "Stops a watch of data, children or owners.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
];
