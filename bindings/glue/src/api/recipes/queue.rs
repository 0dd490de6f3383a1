//! Operations on queues and locking queues.

use super::{Arg, Default, Kind, Operation, Ordering, PATH, RECIPE, WAIT_MS, arg, opt};

const PRIORITY: Arg = opt(
    "priority",
    Kind::U32,
    Default::Number(100),
    "The priority, from 0 (delivered first) to 999 (delivered last). Items of equal priority are \
     delivered in FIFO order.",
);
const ITEM: Arg = arg("data", Kind::Bytes, "The data of the item, up to 1,000,000 bytes.");
const ITEMS: Arg = arg("items", Kind::BytesList, "The items to add, each up to 1,000,000 bytes.");

pub(super) static OPERATIONS: &[Operation] = &[
    Operation {
        name: "queue_put",
        doc: "Adds an item after the existing items of the same priority. A lost response never \
              causes a duplicate. Every kind of queue numbers up to 2^31 items. After that, the \
              call fails with `NODE_EXISTS` while an item of the same priority is waiting. To \
              start again from 0, delete the queue's znode when the queue is empty.",
        args: &[PATH, ITEM, PRIORITY],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::SessionBound,
    },
    Operation {
        name: "queue_put_many",
        doc: "Adds several items of the same priority, in order, without waiting for each one. The \
              items are written in consecutive batches of up to 128 items and 500,000 bytes. Each \
              batch is atomic, so a failed call may have added the earlier batches.",
        args: &[PATH, ITEMS, PRIORITY],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::SessionBound,
    },
    Operation {
        name: "queue_take",
        doc: "Removes and returns the first item, waiting for one if the queue is empty. Waiting \
              consumers are served in request order. Each item is delivered to one consumer and is \
              lost if that consumer crashes. Use a locking queue to keep items until they are \
              processed. A consumer caches the list of items for up to 100 ms, and can take less \
              urgent items first during that time. Returns null if `wait_ms` elapses first.",
        args: &[PATH, WAIT_MS],
        result: "nullable_queue_item",
        errors: &["CLOSED", "CANCELLED"],
        ordering: Ordering::SessionBound,
    },
    Operation {
        name: "queue_put_back",
        doc: "Returns a previously taken item to its original position in the queue.",
        args: &[PATH, arg("item", Kind::Path, "The path that the item had in the queue."), ITEM],
        result: "done",
        errors: &["INVALID_ARGUMENT", "NODE_EXISTS"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "queue_peek",
        doc: "Returns the first item without removing it, or null if the queue is empty.",
        args: &[PATH],
        result: "nullable_queue_item",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "queue_length",
        doc: "Returns the number of items in the queue.",
        args: &[PATH],
        result: "number",
        errors: &[],
        ordering: Ordering::Plain,
    },
];

pub(super) static LOCKING_OPERATIONS: &[Operation] = &[
    Operation {
        name: "locking_queue_put",
        doc: "Adds an item after the existing items of the same priority. A lost response never \
              causes a duplicate.",
        args: &[PATH, ITEM, PRIORITY],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::SessionBound,
    },
    Operation {
        name: "locking_queue_put_many",
        doc: "Adds several items of the same priority, in order. The items are written in \
              consecutive batches of up to 128 items and 500,000 bytes. Each batch is atomic, so a \
              failed call may have added the earlier batches.",
        args: &[PATH, ITEMS, PRIORITY],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
        ordering: Ordering::SessionBound,
    },
    Operation {
        name: "locking_queue_consume",
        doc: "Locks and returns the first unlocked item, waiting for one if necessary. The item \
              stays in the queue until it is completed. If the item is released or lost, another \
              consumer can take it. The returned handle emits a `lost` event if the item is lost, \
              and can be passed to `hold_write` and `hold_release`. A consumer caches the list of \
              items for up to 100 ms, and can take less urgent items first during that time. \
              Returns null if `wait_ms` elapses first.",
        args: &[PATH, WAIT_MS],
        result: "nullable_consumption",
        errors: &["CLOSED", "CANCELLED"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "locking_queue_complete",
        doc: "Deletes a consumed item and applies `ops` in the same atomic multi. If the server \
              rejects the multi, the item is returned to the queue. Fails with `CLAIM_LOST` if \
              this client has lost the item. The handle is invalid after this call, whether or not \
              the call succeeds.",
        args: &[
            RECIPE,
            opt("ops", Kind::MultiOps, Default::Empty, "Additional operations to apply, in order."),
        ],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
        ordering: Ordering::OutlastsClose,
    },
    Operation {
        name: "locking_queue_peek",
        doc: "Returns the first unlocked item without locking it, or null if there is no such \
              item.",
        args: &[PATH],
        result: "nullable_queue_item",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "locking_queue_length",
        doc: "Returns the number of items in the queue, including items that consumers have \
              locked.",
        args: &[PATH],
        result: "number",
        errors: &[],
        ordering: Ordering::Plain,
    },
];
