//! Turns the API table's text into the comment of a method.

use pinfold_glue::api::Arg;
use pinfold_glue::api::text::Wording;

use super::model::{Class, Method, Source};
use crate::node::syntax::camel;

/// Node's words for handles and other operations.
const WORDING: &Wording = &[
    ("loss", "result's `signal` aborts"),
    ("failure", "stream rejects"),
    ("handle", "stream"),
    ("emits", "yields"),
    ("hold_calls", ""),
    ("client_set", "Client.set"),
];

/// The errors that almost every method can have, which a comment does not list.
const GENERAL_ERRORS: &[&str] = &["CANCELLED", "CLOSED", "INVALID_ARGUMENT", "INVALID_HANDLE"];

/// Returns the paragraphs of the method's comment. Each has one entry for each line or tag.
pub(super) fn paragraphs(class: &Class, method: &Method) -> Vec<Vec<String>> {
    let mut summary = method.summary.map_or_else(|| method.operation.doc_in(WORDING), Into::into);
    if method.has_time_limit(class) {
        summary += " Rejects with `TIMEOUT` if `options.timeoutMs` elapses first.";
    }
    let is_unmentioned = |code: &&str| !GENERAL_ERRORS.contains(code) && !summary.contains(code);
    let errors: Vec<&str> =
        method.operation.errors.iter().copied().filter(is_unmentioned).collect();
    match errors.as_slice() {
        [] => {}
        [only] => summary += &format!(" Can reject with `{only}`."),
        [others @ .., last] => {
            summary += &format!(" Can reject with `{}` or `{last}`.", others.join("`, `"));
        }
    }

    let note = method.note.map(str::to_owned).into_iter().collect();
    let tags = method.arguments(class).into_iter().filter_map(parameter_tag).collect();
    let mut paragraphs = vec![vec![summary], note, tags];
    paragraphs.retain(|paragraph: &Vec<String>| !paragraph.is_empty());
    paragraphs
}

fn parameter_tag((arg, source): (&Arg, Source)) -> Option<String> {
    match source {
        Source::Required | Source::Optional => {
            Some(format!("@param {} {}", camel(arg.name), arg.doc_in(WORDING)))
        }
        Source::Converted { declaration, doc, .. } => {
            let name = declaration.split([':', '?']).next()?;
            Some(format!("@param {name} {}", doc.map_or_else(|| arg.doc_in(WORDING), Into::into)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use pinfold_glue::table::API;

    use super::paragraphs;
    use crate::node::recipes::classes;

    #[test]
    fn comments_mention_no_handle_and_no_name_that_node_lacks() {
        let operations = || API.entries();
        let arguments = operations().flat_map(|operation| operation.args).map(|arg| arg.name);
        let names = operations().map(|operation| operation.name).chain(arguments);
        let mut foreign: Vec<&str> = names.filter(|name| name.contains('_')).collect();
        foreign.push("handle ");

        for class in classes::all() {
            for method in &class.methods {
                let text = paragraphs(&class, method).concat().join(" ");
                let found = foreign.iter().find(|name| text.contains(**name));
                assert_eq!(found, None, "this text needs a span: {text}");
            }
        }
    }
}
