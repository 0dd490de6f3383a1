//! Operations on barriers, double barriers and counters.

use super::{Kind, Operation, Ordering, PATH, RECIPE, arg};

pub(super) static OPERATIONS: &[Operation] = &[
    Operation {
        name: "barrier_set",
        doc: "Sets the barrier, blocking every client that waits on it. Does nothing if the \
              barrier is already set. The barrier stays set after this session ends. Like a queue, \
              a barrier creates the sibling znode `PATH-handles`.",
        args: &[PATH],
        result: "done",
        errors: &[],
        ordering: Ordering::Switch,
    },
    Operation {
        name: "barrier_remove",
        doc: "Removes the barrier, unblocking every client that waits on it. Does nothing if the \
              barrier is not set.",
        args: &[PATH],
        result: "done",
        errors: &[],
        ordering: Ordering::Switch,
    },
    Operation {
        name: "barrier_is_set",
        doc: "Returns whether the barrier is set.",
        args: &[PATH],
        result: "truth",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "barrier_wait",
        doc: "Waits until the barrier is removed. Completes immediately if the barrier is not set.",
        args: &[PATH],
        result: "done",
        errors: &["CLOSED", "CANCELLED"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "double_barrier_enter",
        doc: "Enters a double barrier and waits until `members` clients have entered. These \
              clients form one round. If the call is cancelled, this client no longer counts as \
              having entered. The returned handle emits a `lost` event if the other clients may \
              consider this client to have left.",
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
        ordering: Ordering::Plain,
    },
    Operation {
        name: "double_barrier_leave",
        doc: "Leaves the round and waits until all of its other clients have left. A client whose \
              session ends counts as having left.",
        args: &[RECIPE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
];

pub(super) static COUNTER_OPERATIONS: &[Operation] = &[
    Operation {
        name: "counter_get",
        doc: "Returns the value of the counter. A counter that has never been changed is 0.",
        args: &[PATH],
        result: "number",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "counter_add",
        doc: "Adds to the counter and returns the new value. The addition is applied exactly once, \
              even if a response is lost. An update that has three conflicts in a row acquires a \
              lock, for which all updates then queue, so that a nearby client cannot starve a \
              distant one. If the process crashes with that lock, other updates wait until its \
              session expires.",
        args: &[PATH, arg("addend", Kind::I64, "The amount to add. A negative amount subtracts.")],
        result: "number",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::SessionBound,
    },
    Operation {
        name: "counter_set",
        doc: "Sets the counter, regardless of its current value.",
        args: &[PATH, arg("number", Kind::I64, "The new value.")],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::SessionBound,
    },
    Operation {
        name: "counter_compare_and_set",
        doc: "Sets the counter if its current value equals `expected`. Returns whether the counter \
              was set.",
        args: &[
            PATH,
            arg("expected", Kind::I64, "The value that the counter must currently have."),
            arg("number", Kind::I64, "The new value."),
        ],
        result: "truth",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::SessionBound,
    },
];
