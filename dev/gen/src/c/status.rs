//! Generates the constants for the statuses that the C library's own code uses.

use std::fmt::Write as _;

use pinfold_glue::table::API;

use super::rust::{GENERATED_NOTICE, formatted, generated_path};
use crate::Outputs;

/// The errors that get a constant. Any other would be dead code.
const USED: &[&str] = &[
    "SYSTEM_ERROR",
    "CONNECTION_LOSS",
    "BAD_ARGUMENTS",
    "INVALID_STATE",
    "SESSION_EXPIRED",
    "INVALID_CALLBACK",
    "CLOSED",
    "FORKED",
    "INVALID_ARGUMENT",
    "TIMEOUT",
    "INVALID_HANDLE",
    "PANIC",
    "TASK_FAILED",
    "WOULD_DEADLOCK",
];

pub(super) fn outputs() -> Outputs {
    let mut out = format!(
        "//! The statuses that this library produces or examines.\n//!\n//! {GENERATED_NOTICE}\n\n\
         use crate::kinds::pinfold_status_t;\n\n"
    );
    for error in API.errors.iter().filter(|error| USED.contains(&error.name)) {
        let _ =
            writeln!(out, "pub(crate) const {}: pinfold_status_t = {};", error.name, error.code);
    }
    vec![(generated_path("status"), formatted(&out))]
}
