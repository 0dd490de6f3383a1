//! Operations on barriers and double barriers.

use crate::api::{Kind, Operation, PATH, arg};
use crate::operations::{Entry, HANDLE, Ordering};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "barrier_set",
        doc: "Sets the barrier, blocking every client that waits on it. Does nothing if the \
              barrier is already set. The barrier stays set after this session ends. Like a queue, \
              a barrier creates the sibling znode `PATH-handles`.",
        args: &[PATH],
        result: "done",
        errors: &[],
    }
    .ordered(Ordering::Switch),
    Operation {
        name: "barrier_remove",
        doc: "Removes the barrier, unblocking every client that waits on it. Does nothing if the \
              barrier is not set.",
        args: &[PATH],
        result: "done",
        errors: &[],
    }
    .ordered(Ordering::Switch),
    Operation {
        name: "barrier_is_set",
        doc: "Returns whether the barrier is set.",
        args: &[PATH],
        result: "truth",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "barrier_wait",
        doc: "Waits until the barrier is removed. Completes immediately if the barrier is not set.",
        args: &[PATH],
        result: "done",
        errors: &["CLOSED", "CANCELLED"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "double_barrier_enter",
        doc: "Enters a double barrier and waits until `members` clients have entered. These \
              clients form one round. If the call is cancelled, this client no longer counts as \
              having entered.{events: The {loss:returned handle emits a `lost` event} if the other \
              clients may consider this client to have left.}",
        args: &[
            PATH,
            arg(
                "members",
                Kind::U32,
                "The number of clients in a round. Must be at least 1, and all clients must use \
                 the same value.",
            ),
        ],
        result: "recipe",
        errors: &["CLAIM_LOST", "INVALID_ARGUMENT", "CLOSED", "CANCELLED"],
    }
    .ordered(Ordering::Plain)
    .methods(&["DoubleBarrier.enter"]),
    Operation {
        name: "double_barrier_leave",
        doc: "Leaves the round and waits until all of its other clients have left. A client whose \
              session ends counts as having left.",
        args: &[HANDLE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .methods(&["Round.leave"])
    .ends_handle(),
];
