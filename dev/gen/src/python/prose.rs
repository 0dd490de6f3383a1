//! Adapts the text of the API table to Python's names and to reStructuredText.

use pinfold_glue::api::text::Wording;
use pinfold_glue::api::{Arg, Operation};
use pinfold_glue::table::API;

use super::types::class_of;

/// The errors that any call can raise, which a method's docstring does not list.
const GENERAL_ERRORS: &[&str] = &["CANCELLED", "CLOSED"];

const NULL: (&str, &str) = ("null", "`None`");
const FALSE: (&str, &str) = ("false", "`False`");

/// The words for a recipe whose events come from an iterator.
const ITERATOR: &Wording = &[NULL, FALSE, ("handle", "iterator"), ("emits", "yields")];

/// The words for any other operation. A handle is an object whose class explains its events.
const OBJECT: &Wording = &[NULL, FALSE, ("events", ""), ("validity", "")];

/// Returns the paragraphs that describe `operation`. The first one is a single sentence.
pub(super) fn paragraphs(operation: &Operation, is_iterator: bool) -> Vec<String> {
    let text = operation.doc_in(if is_iterator { ITERATOR } else { OBJECT });
    text.splitn(2, ". ").map(|part| convert(part.trim_end_matches('.')) + ".").collect()
}

/// Returns the description of a parameter.
pub(super) fn argument(arg: &Arg) -> String {
    convert(&arg.doc_in(OBJECT))
}

/// Returns a `:raises` entry for each error that is specific to `operation`.
pub(super) fn raises(operation: &Operation) -> impl Iterator<Item = String> {
    let errors = operation.errors.iter().filter(|error| !GENERAL_ERRORS.contains(error));
    errors.map(|error| format!(":raises {}:", class_of(error)))
}

/// Converts the names of errors to their classes, and the markup of code.
fn convert(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(index, part)| {
        if index % 2 == 0 {
            part.to_owned()
        } else if API.errors.iter().any(|error| error.name == part) {
            format!(":class:`{}`", class_of(part))
        } else {
            format!("``{part}``")
        }
    });
    parts.collect()
}
