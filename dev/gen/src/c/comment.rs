//! Builds the doc comments of the generated C functions, adapting the API table's text to C.

use std::fmt::Write as _;

use pinfold_glue::api::{Arg, FieldType, Kind, Operation, RecordType};
use pinfold_glue::table::API;

/// The maximum width of a comment line, not counting the `///` marker.
pub(super) const WIDTH: usize = 96;

/// Appends a paragraph or list item as a wrapped Rust doc comment.
pub(super) fn doc(out: &mut String, text: &str) {
    doc_within(out, text, WIDTH);
}

pub(super) fn doc_within(out: &mut String, text: &str, width: usize) {
    let mut line = String::new();
    for word in text.split_whitespace() {
        if line.len() + 1 + word.len() > width {
            let _ = writeln!(out, "///{line}");
            line.clear();
            if text.starts_with("- ") {
                line.push_str("  ");
            }
        }
        line.push(' ');
        line.push_str(word);
    }
    let _ = writeln!(out, "///{line}");
}

/// Returns the description of `operation`, adapted to C.
pub(super) fn description(operation: &Operation) -> String {
    // The C library reports an elapsed `wait_ms` as an error. See `Op::with_late_as_error`.
    let timeout =
        if operation.waits() { " Fails with `TIMEOUT` if `wait_ms` elapses first." } else { "" };
    with_c_error_names(&(operation.doc_in(&[]) + timeout))
}

/// Adds the `PINFOLD_ERR_` prefix to every error name that `text` mentions in backticks.
pub(super) fn with_c_error_names(text: &str) -> String {
    API.errors.iter().fold(text.to_owned(), |text, error| {
        text.replace(&format!("`{}`", error.name), &format!("`PINFOLD_ERR_{}`", error.name))
    })
}

/// Appends the list item that documents `arg`, followed by `note`.
pub(super) fn argument(out: &mut String, name: &str, arg: &Arg, note: &str) {
    let values = arg.kind.enumeration();
    let values = values.map(|name| format!(" Takes a `PINFOLD_{}_*` value.", name.to_uppercase()));
    let text = arg.doc_in(&[("any_version", "`PINFOLD_ANY_VERSION`")]);
    doc(out, &format!("- `{name}`: {text}{}{note}", values.unwrap_or_default()));
}

/// Returns a sentence that explains what NULL means for an argument of this kind. Returns an empty
/// string if there is nothing to explain.
pub(super) fn null_note(kind: Kind) -> &'static str {
    match kind {
        Kind::Bytes => " NULL with length 0 means empty data.",
        Kind::NullableBytes => " NULL with length 0 stores null data.",
        Kind::Text => " NULL is treated as an empty string.",
        Kind::TextList | Kind::BytesList => " NULL with count 0 means an empty list.",
        Kind::Properties => " Each element has the form `name=value`.",
        Kind::AclList => " NULL with count 0 stands for the client's `default_acl`.",
        _ => "",
    }
}

/// Appends the documentation of `timeout_ms` and `reply`, followed by the list of errors.
pub(super) fn common_items(out: &mut String, operation: &Operation, extra_errors: &[String]) {
    doc(
        out,
        "- `timeout_ms`: The time limit for the call, in milliseconds. A negative value means no \
         limit.",
    );
    doc(out, &format!("- `reply`: Receives the reply. {}", reply_doc(operation)));
    let errors = operation.errors.iter().map(|name| format!("`PINFOLD_ERR_{name}`"));
    let errors: Vec<String> = errors.chain(extra_errors.iter().cloned()).collect();
    if !errors.is_empty() {
        out.push_str("///\n");
        doc(out, &format!("Errors: {}.", errors.join(", ")));
    }
}

/// Returns the sentences that explain how to read the reply of `operation`.
pub(super) fn reply_doc(operation: &Operation) -> String {
    let accessors = accessors(operation.result);
    let names: Vec<String> = accessors.iter().map(Accessor::quoted).collect();
    let text = match names.as_slice() {
        [] => {
            return "The reply carries only a status, which `pinfold_reply_status` returns."
                .to_owned();
        }
        [only] => format!("Read the result with {only}."),
        [rest @ .., last] => format!("Read the result with {} and {last}.", rest.join(", ")),
    };
    // An operation with `wait_ms` fails instead of returning null. See `Op::with_late_as_error`.
    if !operation.result.starts_with("nullable_") || operation.waits() {
        return text;
    }
    let has = |name: &&str| accessors.iter().any(|accessor| accessor.name == *name);
    match NULL_INDICATORS.into_iter().find(has) {
        Some(name @ ("stat" | "token")) => {
            format!("{text} If the result is null, {} returns 0.", quoted(name))
        }
        Some(name) => format!("{text} If the result is null, {} returns NULL.", quoted(name)),
        None => text,
    }
}

/// The accessors that can distinguish a null result from a record, in order of preference.
pub(super) const NULL_INDICATORS: [&str; 4] = ["stat", "path", "task", "token"];

fn quoted(accessor: &str) -> String {
    format!("`pinfold_reply_{accessor}`")
}

/// A `pinfold_reply_*` function that reads a value from a reply.
#[derive(Clone)]
struct Accessor {
    /// The function name without the `pinfold_reply_` prefix.
    name: &'static str,
    /// The field names to pass to the function, if it looks up fields by name.
    field_names: Vec<&'static str>,
}

impl Accessor {
    fn quoted(&self) -> String {
        let names: Vec<String> =
            self.field_names.iter().map(|name| format!("\"{name}\"")).collect();
        if names.is_empty() {
            quoted(self.name)
        } else {
            format!("{} ({})", quoted(self.name), names.join(", "))
        }
    }
}

/// Returns the accessors that read the named result type.
fn accessors(result: &str) -> Vec<Accessor> {
    let name = result.strip_prefix("nullable_").unwrap_or(result);
    let find = |name: &str| API.records.iter().find(|record| record.name == name);
    let names: &[&'static str] = match name {
        "done" => &[],
        "stat" => &["stat"],
        "children" => &["child_count", "child", "stat"],
        "acl_result" => &["acl_count", "acl", "stat"],
        "paths" => &["path_count", "path_at"],
        "count" => &["all_children_number"],
        "identities" => &["identity_count", "identity_scheme", "identity_user"],
        "multi_results" => &["result_count", "result_path", "result_stat", "op_index"],
        "read_results" => {
            &["result_count", "result_status", "result_data", "result_stat", "result_child"]
        }
        "number" | "truth" => &["number"],
        "task" => &["task"],
        "recipe" => &["recipe"],
        "queue_counts" => &["counts", "data"],
        _ => match (find(name), find(name.strip_suffix('s').unwrap_or(name))) {
            (Some(record), _) => return field_accessors(record),
            (None, Some(item)) => {
                return [simple_accessors(&["item_count", "item"]), field_accessors(item)].concat();
            }
            (None, None) => panic!("the C library has no accessor for the result type {result}"),
        },
    };
    simple_accessors(names)
}

fn simple_accessors(names: &[&'static str]) -> Vec<Accessor> {
    names.iter().map(|name| Accessor { name, field_names: Vec::new() }).collect()
}

/// Returns the accessors for the fields of `record`. Several fields may share an accessor.
fn field_accessors(record: &RecordType) -> Vec<Accessor> {
    let mut accessors: Vec<Accessor> = Vec::new();
    for field in record.fields {
        let name = accessor(field);
        if !accessors.iter().any(|known| known.name == name) {
            accessors.push(Accessor { name, field_names: Vec::new() });
        }
        let by_name = ["figure", "text"].contains(&name);
        if let Some(known) = accessors.iter_mut().find(|known| by_name && known.name == name) {
            known.field_names.push(field.name);
        }
    }
    accessors
}

/// Returns the name of the accessor that reads `field`.
pub(super) fn accessor(field: &FieldType) -> &'static str {
    match (field.name, field.kind) {
        ("data" | "payload" | "result", _) => "data",
        ("task" | "item", _) => "task",
        ("worker" | "id", _) => "worker",
        ("capacity" | "priority", _) => "number",
        ("cron" | "zone" | "missed" | "waits_for" | "check_path", _) => "text",
        (name, Kind::Text | Kind::Path | Kind::Stat) => name,
        (name @ ("attempt" | "token" | "recipe" | "holds"), _) => name,
        _ => "figure",
    }
}
