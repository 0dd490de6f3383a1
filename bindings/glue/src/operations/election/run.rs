//! The private operations with which a binding runs a leader's work.

use super::{LAYOUT, PRIORITY};
use crate::api::{Kind, Operation, PATH, arg};
use crate::operations::{Entry, HANDLE, Ordering, PARTICIPANT_DATA};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "election_run",
        doc: "Returns a handle like `election_terms`, which never leads with an expired client.",
        args: &[PATH, PARTICIPANT_DATA, LAYOUT, PRIORITY],
        result: "recipe",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "election_stop",
        doc: "Makes `election_next_term` return null. The current term reports a loss, but keeps \
              its znode until it is resigned.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "election_begin_work",
        doc: "Keeps a closing client from releasing a term until `election_end_work`. A term of \
              `election_run` needs neither operation.",
        args: &[HANDLE],
        result: "done",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "election_end_work",
        doc: "Reports that work has ended. This has its effect even if it fails with `CLOSED`.",
        args: &[arg("work", Kind::I64, "The ticket of `election_begin_work`.")],
        result: "done",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "election_wait_lost",
        doc: "Waits until a term's work must stop.",
        args: &[HANDLE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "election_log_failure",
        doc: "Logs that an error of the leader's work ends the run.",
        args: &[PATH, arg("error", Kind::Text, "The text of the error.")],
        result: "done",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "election_log_overrun",
        doc: "Logs an error some time after a term has ended. Cancel it when the work returns.",
        args: &[HANDLE],
        result: "done",
        errors: &["CANCELLED"],
    }
    .ordered(Ordering::Plain),
];
