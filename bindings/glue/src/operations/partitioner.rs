//! Operations on the partitioner, which divides items among the live members of a group.

pub(crate) mod run;

use crate::api::{Arg, Default, Kind, Operation, PATH, arg, opt};
use crate::operations::{Entry, HANDLE, Ordering};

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

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "partitioner_start",
        doc: "Joins a group whose live members divide a set of items among themselves. Each item \
              has at most one owner at a time.{events: The returned {handle} {emits} an event when \
              this member gains an item, must release an item or loses an item.} If another member \
              has the same ID, the call waits until that member is gone, even if it belongs to \
              this client. After a session expires, the member rejoins in a new session. Python \
              and Node also accept `even`, which keeps each share within one item of its exact \
              proportion if every member has it, and `data`, which `watch_owners` reports with \
              each of the member's items. C and C++ accept both only in their run, as Kotlin does \
              `even`.",
        args: &[PATH, ID, ITEMS, CAPACITY],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "CLOSED", "CANCELLED"],
    }
    .ordered(Ordering::Plain)
    .methods(&["partitioner"])
    .in_node(&["Partitioner.start"]),
    Operation {
        name: "partitioner_held",
        doc: "Returns the items that this member currently owns. Does not contact a server.",
        args: &[HANDLE],
        result: "partitions",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "partitioner_release",
        doc: "Releases an item. Once the call completes, another member can acquire the item. If \
              the item is still part of this member's share, this member acquires it again. The \
              call applies to the ownership of the item's last `partition_gained` event that the \
              application has received, or to the current one if there was none. It does nothing \
              if that ownership has ended.",
        args: &[HANDLE, ITEM],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "partitioner_write",
        doc: "Applies a list of operations atomically, but only if this member still owns the \
              item. The ownership check is part of the same multi. The call applies to the \
              ownership of the item's last `partition_gained` event that the application has \
              received, or to the current one if there was none. It fails with `CLAIM_LOST` if \
              that ownership has ended, even if this member owns the item again.",
        args: &[HANDLE, ITEM, OPS],
        result: "multi_results",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "partitioner_close",
        doc: "Releases all items and leaves the group. Finish all work on the items before making \
              this call.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .ends_handle(),
];
