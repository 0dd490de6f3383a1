//! The private operations of the relay of an outbox.

use crate::api::{Default, Kind, Operation, arg, opt};
use crate::operations::{Entry, HANDLE, Ordering, ROOT};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "task_queue_relay",
        doc: "Starts the relay of an outbox, whose queries `task_queue_relay_next` returns.",
        args: &[
            ROOT,
            arg("table", Kind::Text, "The name of the outbox among those of its App."),
            arg("max_receipts", Kind::U32, "The number of receipts to keep, or 0 for the default."),
            arg("aliases", Kind::Properties, "The current name for each former name of a task."),
            opt(
                "ids",
                Kind::TextList,
                Default::Empty,
                "If given, the relay makes one attempt for these rows, and ends.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_queue_relay_next",
        doc: "Waits for a relay's next query. Returns it as text, or null after the relay's end.",
        args: &[HANDLE, arg("answer", Kind::Text, "The answer to the previous query, if any.")],
        result: "task",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "task_queue_relay_stop",
        doc: "Stops a relay, which is safe at any point.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
];
