//! Turns the API table's text into the comment of a method.

use pinfold_glue::api::{Arg, NULL_ON_TIMEOUT};

use super::model::{Class, Method, Source};
use crate::node::syntax::camel;

/// The table's phrases about handles and other operations, each with its meaning in Node.
const PHRASES: &[(&str, &str)] = &[
    ("returned handle emits a `lost` event", "result's `signal` aborts"),
    ("returned handle emits a `leadership_lost` event", "result's `signal` aborts"),
    ("returned handle emits a `revoked` event", "result's `signal` aborts"),
    ("handle emits `session_lost` and ends", "stream rejects"),
    ("returned handle emits", "returned stream yields"),
    (", and can be passed to `hold_write` and `hold_release`", ""),
    ("Like `set`", "Like `Client.set`"),
];

/// The errors that almost every method can have, which a comment does not list.
const GENERAL_ERRORS: &[&str] = &["CANCELLED", "CLOSED", "INVALID_ARGUMENT", "INVALID_HANDLE"];

/// Returns the paragraphs of the method's comment. Each has one entry for each line or tag.
pub(super) fn paragraphs(class: &Class, method: &Method) -> Vec<Vec<String>> {
    let doc = method.summary.unwrap_or(method.operation.doc);
    let mut summary = in_node(doc.trim_end_matches(NULL_ON_TIMEOUT).trim_end());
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
            Some(format!("@param {} {}", camel(arg.name), in_node(arg.doc)))
        }
        Source::Converted { declaration, doc, .. } => {
            let name = declaration.split([':', '?']).next()?;
            Some(format!("@param {name} {}", in_node(doc.unwrap_or(arg.doc))))
        }
        _ => None,
    }
}

fn in_node(text: &str) -> String {
    PHRASES.iter().fold(text.to_owned(), |text, (general, own)| text.replace(general, own))
}

#[cfg(test)]
mod tests {
    use pinfold_glue::api::API;

    use super::paragraphs;
    use crate::node::recipes::classes;

    #[test]
    fn comments_mention_no_handle_and_no_name_that_node_lacks() {
        let operations = || API.recipes.iter().flat_map(|recipe| recipe.operations);
        let arguments = operations().flat_map(|operation| operation.args).map(|arg| arg.name);
        let names = operations().map(|operation| operation.name).chain(arguments);
        let mut foreign: Vec<&str> = names.filter(|name| name.contains('_')).collect();
        foreign.push("handle ");

        for class in classes::all() {
            for method in &class.methods {
                let text = paragraphs(&class, method).concat().join(" ");
                let found = foreign.iter().find(|name| text.contains(**name));
                assert_eq!(found, None, "PHRASES must translate this text: {text}");
            }
        }
    }
}
