//! Operations on the partitioner, which divides items among the live members of a group.

use super::{Arg, Default, Kind, Operation, Ordering, PATH, RECIPE, arg, opt};

const ITEM: Arg = arg("item", Kind::Text, "The name of the item.");
const OPS: Arg = arg("ops", Kind::MultiOps, "The operations to apply, in order.");
const TOKEN: Arg = arg("token", Kind::I64, "The token of the ownership that the call belongs to.");

const ID: Arg =
    arg("id", Kind::Text, "The ID of this member, which must be unique within the group.");
const ITEMS: Arg = arg(
    "items",
    Kind::TextList,
    "The items to distribute. Each must be a valid znode name, and all members must pass the same \
     items.",
);
const CAPACITY: Arg = opt(
    "capacity",
    Kind::U32,
    Default::Number(1),
    "The amount of work that this member can take, relative to the other members. A member with \
     capacity 0 receives no items.",
);

pub(super) static OPERATIONS: &[Operation] = &[
    Operation {
        name: "partitioner_start",
        doc: "Joins a group whose live members divide a set of items among themselves. Each item \
              has at most one owner at a time. The returned handle emits an event when this member \
              gains an item, must release an item or loses an item. If another member has the same \
              ID, the call waits until that member is gone, even if it belongs to this client. \
              After a session expires, the member rejoins in a new session. Python and Node also \
              accept `even`, which keeps each share within one item of its exact proportion if \
              every member has it, and `data`, which `watch_owners` reports with each of the \
              member's items. C and C++ accept both only in their run, as Kotlin does `even`.",
        args: &[PATH, ID, ITEMS, CAPACITY],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "CLOSED", "CANCELLED"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "partitioner_held",
        doc: "Returns the items that this member currently owns. Does not contact a server.",
        args: &[RECIPE],
        result: "partitions",
        errors: &["INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "partitioner_release",
        doc: "Releases an item. Once the call completes, another member can acquire the item. If \
              the item is still part of this member's share, this member acquires it again. The \
              call applies to the ownership of the item's last `partition_gained` event that the \
              application has received, or to the current one if there was none. It does nothing \
              if that ownership has ended.",
        args: &[RECIPE, ITEM],
        result: "done",
        errors: &["INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "partitioner_write",
        doc: "Applies a list of operations atomically, but only if this member still owns the \
              item. The ownership check is part of the same multi. The call applies to the \
              ownership of the item's last `partition_gained` event that the application has \
              received, or to the current one if there was none. It fails with `CLAIM_LOST` if \
              that ownership has ended, even if this member owns the item again.",
        args: &[RECIPE, ITEM, OPS],
        result: "multi_results",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "partitioner_close",
        doc: "Releases all items and leaves the group. Finish all work on the items before making \
              this call.",
        args: &[RECIPE],
        result: "done",
        errors: &["INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
];

/// The private operations with which a binding runs the work for each item, or names the ownership
/// that a call belongs to.
pub(super) static HOST_OPERATIONS: &[Operation] = &[
    Operation {
        name: "partitioner_join",
        doc: "Works like `partitioner_start`, with further options.",
        args: &[
            PATH,
            ID,
            ITEMS,
            CAPACITY,
            opt(
                "even",
                Kind::Bool,
                Default::Bool(false),
                "Whether each share is within one item of its exact proportion. This moves more \
                 items, and has no effect unless every member has it.",
            ),
            opt(
                "for_run",
                Kind::Bool,
                Default::Bool(false),
                "Whether the join is part of a run. It then waits through an outage, and continues \
                 after an expiry if the client has `renew_session`.",
            ),
            opt(
                "data",
                Kind::Bytes,
                Default::Empty,
                "What this member publishes, such as its address. `watch_owners` reports it with \
                 each of the member's items.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "SESSION_EXPIRED", "CLOSED", "CANCELLED"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "partitioner_run",
        doc: "Begins a run, which replaces the events. From then on, `partitioner_close` only \
              stops the run, and the binding must call `partitioner_end_run`.",
        args: &[RECIPE],
        result: "done",
        errors: &["INVALID_ARGUMENT", "INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "partitioner_next_item",
        doc: "Waits for an ownership whose work must be called. Returns null once the run has \
              stopped. The hold accepts the operations of an election's term. It emits \
              `partition_revoked` at a revocation or a stop, and `partition_lost` at a loss.",
        args: &[RECIPE],
        result: "nullable_ownership",
        errors: &["INVALID_HANDLE", "SESSION_EXPIRED"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "partitioner_end_item",
        doc: "Reports that the work of an ownership has ended, or was not called. This ends its \
              hold, and lets the member release the item and claim it again.",
        args: &[
            RECIPE,
            arg("hold", Kind::I64, "The handle that `partitioner_next_item` has returned."),
            arg("error", Kind::Text, "The error of the work if it stops the run, or else empty."),
        ],
        result: "done",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "partitioner_stop",
        doc: "Tells the work of all items to stop, and makes `partitioner_next_item` return null. \
              It does nothing before or after a run.",
        args: &[RECIPE],
        result: "done",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "partitioner_end_run",
        doc: "Releases all items and leaves the group, once all work has ended. It does not wait \
              in an outage. If the partitioner had stopped on its own, it fails with the cause.",
        args: &[RECIPE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "partitioner_release_claim",
        doc: "Works like `partitioner_release`, for one ownership of the item.",
        args: &[RECIPE, ITEM, TOKEN],
        result: "done",
        errors: &["INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "partitioner_write_claim",
        doc: "Works like `partitioner_write`, for one ownership of the item.",
        args: &[RECIPE, ITEM, OPS, TOKEN],
        result: "multi_results",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
];
