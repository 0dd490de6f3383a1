//! Renders the text of an operation or an argument for one language.
//!
//! The words that depend on the language form a *span*, which is written as `{label:words}`, or as
//! `{word}` if that word is also its label. A language replaces the spans whose labels it lists in
//! its [`Wording`], and keeps the words of the others. Spans can be nested.

use serde::Serializer;

/// The labels that a language replaces, each with its own words.
pub type Wording = [(&'static str, &'static str)];

const LABELS: &[&str] = &[
    // A sentence about the events of a handle, and two of its words.
    "events",
    "handle",
    "emits",
    // How a handle reports that its resource is lost, and that its watch has failed.
    "loss",
    "failure",
    // A sentence that says when a handle becomes invalid.
    "validity",
    // A clause that names further operations for a handle.
    "hold_calls",
    // The name of the session's operation `set`.
    "client_set",
    // Literals.
    "null",
    "false",
    "any_version",
    // The number that leaves a submit option unset, and the clause that gives its unit.
    "unset",
    "unit",
];

pub(super) fn render(mut text: &str, wording: &Wording) -> String {
    let mut out = String::new();
    while let Some((before, rest)) = text.split_once('{') {
        let (span, after) = split_at_end_of_span(rest);
        let (label, words) = span.split_once(':').unwrap_or((span, span));
        debug_assert!(LABELS.contains(&label), "unknown label in {text:?}");
        out += before;
        match wording.iter().find(|(replaced, _)| *replaced == label) {
            Some((_, own)) => out += own,
            None => out += &render(words, wording),
        }
        text = after;
    }
    out + text
}

/// Splits `text`, which starts inside a span, at the brace that closes this span.
fn split_at_end_of_span(text: &str) -> (&str, &str) {
    let mut depth = 1;
    let is_end = |character| {
        depth += i32::from(character == '{') - i32::from(character == '}');
        depth == 0
    };
    text.split_once(is_end).unwrap_or((text, ""))
}

pub(super) fn serialize<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&render(text, &[]))
}

#[cfg(test)]
mod tests {
    use super::render;

    const TEXT: &str = "Returns {null}.{events: The {handle} {emits} a change.} A handle is cheap.";

    #[test]
    fn spans_keep_their_words_by_default() {
        assert_eq!(
            render(TEXT, &[]),
            "Returns null. The handle emits a change. A handle is cheap."
        );
    }

    #[test]
    fn wording_replaces_only_spans() {
        let iterator = [("null", "None"), ("handle", "iterator"), ("emits", "yields")];
        let expected = "Returns None. The iterator yields a change. A handle is cheap.";
        assert_eq!(render(TEXT, &iterator), expected);
        assert_eq!(render(TEXT, &[("events", "")]), "Returns null. A handle is cheap.");
    }
}
