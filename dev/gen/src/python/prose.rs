//! Adapts the text of the API table to Python's names and to reStructuredText.

use pinfold_glue::api::{API, NULL_ON_TIMEOUT, Operation};

use super::types::class_of;

/// The errors that any call can raise, which a method's docstring does not list.
const GENERAL_ERRORS: &[&str] = &["CANCELLED", "CLOSED"];

/// Returns the paragraphs that describe `operation`. The first one is a single sentence.
///
/// The table describes a recipe's events as those of a handle. In Python, they come from an
/// iterator. Other handles are objects whose classes explain a loss, so we omit those sentences.
pub(super) fn paragraphs(operation: &Operation, is_iterator: bool) -> Vec<String> {
    let mut text = operation.doc.trim_end_matches(NULL_ON_TIMEOUT).trim_end().to_owned();
    if is_iterator {
        text = text.replace("handle ", "iterator ").replace("emits", "yields");
    }
    let mut sentences = text.split_inclusive(". ").filter(|it| !it.contains(" handle "));
    let summary = sentences.next().unwrap_or_default();
    let details: String = sentences.collect();
    [summary, &details].into_iter().filter(|text| !text.is_empty()).map(convert).collect()
}

/// Returns a `:raises` entry for each error that is specific to `operation`.
pub(super) fn raises(operation: &Operation) -> impl Iterator<Item = String> {
    let errors = operation.errors.iter().filter(|error| !GENERAL_ERRORS.contains(error));
    errors.map(|error| format!(":raises {}:", class_of(error)))
}

/// Converts the names of errors to their classes, null to `None`, and the markup of code.
pub(super) fn convert(text: &str) -> String {
    let parts = text.trim_end().split('`').enumerate().map(|(index, part)| {
        if index % 2 == 0 {
            part.replace(" null", " ``None``").replace("Returns false", "Returns ``False``")
        } else if API.errors.iter().any(|error| error.name == part) {
            format!(":class:`{}`", class_of(part))
        } else {
            format!("``{part}``")
        }
    });
    parts.collect()
}
