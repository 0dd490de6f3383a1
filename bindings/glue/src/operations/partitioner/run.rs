//! The private operations with which a binding runs the work for each item, or names the ownership
//! that a call belongs to.

use super::{CAPACITY, ID, ITEM, ITEMS, OPS, TOKEN};
use crate::api::{Default, Kind, Operation, PATH, arg, opt};
use crate::operations::{Entry, HANDLE, Ordering};

pub(crate) static OPERATIONS: &[Entry] = &[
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
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "partitioner_run",
        doc: "Begins a run, which replaces the events. From then on, `partitioner_close` only \
              stops the run, and the binding must call `partitioner_end_run`.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_ARGUMENT", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "partitioner_next_item",
        doc: "Waits for an ownership whose work must be called. Returns null once the run has \
              stopped. The hold accepts the operations of an election's term. It emits \
              `partition_revoked` at a revocation or a stop, and `partition_lost` at a loss.",
        args: &[HANDLE],
        result: "nullable_ownership",
        errors: &["INVALID_HANDLE", "SESSION_EXPIRED"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "partitioner_end_item",
        doc: "Reports that the work of an ownership has ended, or was not called. This ends its \
              hold, and lets the member release the item and claim it again.",
        args: &[
            HANDLE,
            arg("hold", Kind::I64, "The handle that `partitioner_next_item` has returned."),
            arg("error", Kind::Text, "The error of the work if it stops the run, or else empty."),
        ],
        result: "done",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "partitioner_stop",
        doc: "Tells the work of all items to stop, and makes `partitioner_next_item` return null. \
              It does nothing before or after a run.",
        args: &[HANDLE],
        result: "done",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "partitioner_end_run",
        doc: "Releases all items and leaves the group, once all work has ended. It does not wait \
              in an outage. If the partitioner had stopped on its own, it fails with the cause.",
        args: &[HANDLE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "partitioner_release_claim",
        doc: "Works like `partitioner_release`, for one ownership of the item.",
        args: &[HANDLE, ITEM, TOKEN],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "partitioner_write_claim",
        doc: "Works like `partitioner_write`, for one ownership of the item.",
        args: &[HANDLE, ITEM, OPS, TOKEN],
        result: "multi_results",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
];
