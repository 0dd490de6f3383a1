//! The task, the arguments and the exception of a failed job, for `queue dead` and `queue status`.

use pinfold_recipes::DeadLetter;
use pinfold_recipes::internal::compact_json;
use serde_json::Value;

use crate::output::{escape, truncate};

/// The size above which the middle of the arguments is left out, so that they do not push the rest
/// of the report off the screen. `queue dead --json` has the whole payload.
const MAX_ARGUMENTS_BYTES: usize = 2_000;

/// Returns the name of the job's task, which is empty if it has none.
pub(super) fn task_name(letter: &DeadLetter) -> &str {
    letter.options.get_name().unwrap_or_default()
}

/// Adds the fields `name`, `error_type` and `trace` to a job's JSON object.
pub(super) fn add_fields(object: &mut Value, letter: &DeadLetter) {
    object["name"] = task_name(letter).into();
    object["error_type"] = letter.error_type.as_str().into();
    object["trace"] = letter.trace.as_str().into();
}

/// Describes the job in several lines, and leaves out what it does not have.
///
/// Each value is escaped and the trace is indented, so that a user's text cannot pass for a line of
/// ours.
pub(super) fn describe(letter: &DeadLetter) -> String {
    let arguments = arguments(&letter.payload);
    let arguments = truncate(&arguments, MAX_ARGUMENTS_BYTES);
    let fields = [
        ("task", task_name(letter)),
        ("arguments", &*arguments),
        ("error type", letter.error_type.as_str()),
    ];
    let mut text = String::new();
    for (label, value) in fields.into_iter().filter(|(_, value)| !value.is_empty()) {
        text += &format!("{label:<10}  {}\n", escape::line(value));
    }
    if !letter.trace.is_empty() {
        text += "trace\n";
    }
    for line in letter.trace.lines() {
        text += &format!("  {}\n", escape::data(line.as_bytes()));
    }
    text
}

/// Formats a payload as text. JSON loses its whitespace, in which Python stores its type labels.
pub(super) fn arguments(payload: &[u8]) -> String {
    match std::str::from_utf8(payload) {
        Ok(text) => compact_json(text).unwrap_or_else(|| text.to_owned()),
        Err(_) => format!("{} (hexadecimal)", escape::hex(payload)),
    }
}
