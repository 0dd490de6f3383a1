//! Operations on locks, read-write locks and semaphores.

use crate::api::{Arg, Default, Kind, Operation, PATH, arg, opt};
use crate::operations::{Entry, HANDLE, Ordering, PARTICIPANT_DATA, WAIT_MS};

const LAYOUT: Arg = opt(
    "layout",
    Kind::LockLayout,
    Default::Variant("pinfold"),
    "The naming scheme for the lock's znodes. Use another library's layout to share the lock with \
     clients of that library.",
);
const REMOVE_WHEN_EMPTY: Arg = opt(
    "remove_when_empty",
    Kind::Bool,
    Default::Bool(false),
    "Whether to delete the znode at `path` when its last holder or waiting client leaves. Fencing \
     tokens keep growing.",
);
const PERMITS: Arg = arg(
    "permits",
    Kind::U32,
    "The number of permits that can be held at the same time. Must be at least 1, and all clients \
     must use the same value.",
);

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "lock_acquire",
        doc: "Acquires an exclusive lock. Waiting clients acquire the lock in request order, and \
              the lock is not reentrant. Cancelling the call removes this client from the \
              queue.{events: If the lock is lost, the {loss:returned handle emits a `lost` event} \
              before the server can expire the session.}",
        args: &[PATH, PARTICIPANT_DATA, LAYOUT, WAIT_MS, REMOVE_WHEN_EMPTY],
        result: "nullable_hold",
        errors: &["CLOSED", "CANCELLED"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "lock_participants",
        doc: "Returns the lock holder, followed by the waiting clients in order.",
        args: &[PATH, LAYOUT],
        result: "participants",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "read_write_lock_acquire",
        doc: "Acquires a read-write lock for reading or writing. A reader waits for the writers \
              ahead of it in the queue. A writer waits for all readers and writers ahead of it.",
        args: &[
            PATH,
            arg(
                "mode",
                Kind::LockMode,
                "Whether to acquire shared (read) or exclusive (write) access.",
            ),
            PARTICIPANT_DATA,
            LAYOUT,
            WAIT_MS,
            REMOVE_WHEN_EMPTY,
        ],
        result: "nullable_hold",
        errors: &["CLOSED", "CANCELLED"],
    }
    .ordered(Ordering::Plain)
    .methods(&["ReadWriteLock.acquire_read", "ReadWriteLock.acquire_write"])
    .in_node(&["ReadWriteLock.read", "ReadWriteLock.write"]),
    Operation {
        name: "read_write_lock_participants",
        doc: "Returns the lock holders and the waiting clients, in queue order.",
        args: &[PATH, LAYOUT],
        result: "participants",
        errors: &[],
    }
    .ordered(Ordering::Plain)
    .methods(&["ReadWriteLock.participants"]),
    Operation {
        name: "semaphore_acquire",
        doc: "Acquires one permit from a semaphore. A waiting client that crashes keeps its place \
              until its session expires, and ties up one permit. Later clients acquire the other \
              free permits within a fifth of their session timeout.",
        args: &[PATH, PERMITS, PARTICIPANT_DATA, WAIT_MS, REMOVE_WHEN_EMPTY],
        result: "nullable_hold",
        errors: &["INVALID_ARGUMENT", "CLAIM_LOST", "CLOSED", "CANCELLED"],
    }
    .ordered(Ordering::Plain)
    .methods(&["Semaphore.acquire"]),
    Operation {
        name: "semaphore_participants",
        doc: "Returns the permit holders, followed by the waiting clients in order.",
        args: &[PATH, PERMITS],
        result: "participants",
        errors: &[],
    }
    .ordered(Ordering::Plain)
    .methods(&["Semaphore.participants"]),
    Operation {
        name: "hold_write",
        doc: "Applies a list of operations atomically, but only if this client still holds the \
              lock, permit or leadership. The ownership check is part of the same multi. The call \
              fails with `CLAIM_LOST` if the hold was lost, and with `INVALID_HANDLE` if it was \
              released. A write that fails in an outage is not repeated, and the outcome of its \
              error says whether it may have been applied.",
        args: &[HANDLE, arg("ops", Kind::MultiOps, "The operations to apply, in order.")],
        result: "multi_results",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .methods(&["Hold.write"])
    .single_request(),
    Operation {
        name: "hold_release",
        doc: "Releases a lock or permit. Once the call completes, the next waiting client can \
              acquire it. Releasing it again does nothing.",
        args: &[HANDLE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .methods(&["Hold.release"])
    .ends_handle(),
];
