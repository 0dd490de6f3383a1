//! Operations on counters.

use crate::api::{Kind, Operation, PATH, arg};
use crate::operations::{Entry, Ordering};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "counter_get",
        doc: "Returns the value of the counter. A counter that has never been changed is 0.",
        args: &[PATH],
        result: "number",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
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
    }
    .ordered(Ordering::SessionBound),
    Operation {
        name: "counter_set",
        doc: "Sets the counter, regardless of its current value.",
        args: &[PATH, arg("number", Kind::I64, "The new value.")],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::SessionBound),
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
    }
    .ordered(Ordering::SessionBound),
];
