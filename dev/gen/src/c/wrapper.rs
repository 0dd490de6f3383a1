//! Generates `pinfold.hpp`, the header-only C++ wrapper.
//!
//! The enumerations, records, options and methods come from the API table. The support code that
//! all operations share is in the templates in `bindings/cpp`.

mod calls;
mod options;
mod parameter;
mod records;

use std::fmt::Write as _;
use std::path::PathBuf;

use pinfold_glue::api::{Default, Enum};
use pinfold_glue::table::API;

use crate::Outputs;

const BASE: &str = include_str!("../../../../bindings/cpp/base.hpp.in");
const APP: &str = include_str!("../../../../bindings/cpp/app.hpp.in");
const CALLS: &str = include_str!("../../../../bindings/cpp/calls.hpp.in");
const CLIENT: &str = include_str!("../../../../bindings/cpp/client.hpp.in");

/// The maximum line width, in columns.
const WIDTH: usize = 100;

pub(super) fn outputs() -> Outputs {
    let enumerations: String = API.enums.iter().map(enumeration).collect();
    let parts = [
        BASE.replace("@ENUMERATIONS@\n", &enumerations),
        records::source(),
        options::source(),
        CALLS.to_owned(),
        calls::source(),
        CLIENT
            .replace("@CONTROLS@\n", &calls::controls())
            .replace("@ALIASES@\n", &calls::aliases()),
        APP.to_owned(),
    ];
    vec![(PathBuf::from("include/pinfold.hpp"), parts.concat())]
}

fn enumeration(entry: &Enum) -> String {
    let mut out = String::new();
    comment(&mut out, "", entry.doc);
    let _ = writeln!(out, "enum class {} : std::int32_t {{", super::pascal(entry.name));
    for variant in entry.variants {
        comment(&mut out, "    ", variant.doc);
        let _ = writeln!(out, "    {} = {},", variant.name, variant.value);
    }
    out + "};\n\n"
}

/// Appends `text` as a wrapped Doxygen comment.
fn comment(out: &mut String, indent: &str, text: &str) {
    let mut line = format!("{indent}///");
    for word in text.split_whitespace() {
        if line.len() + 1 + word.len() > WIDTH {
            let _ = writeln!(out, "{line}");
            line = format!("{indent}///{}", if text.starts_with("- ") { "  " } else { "" });
        }
        line.push(' ');
        line.push_str(word);
    }
    let _ = writeln!(out, "{line}");
}

/// Formats a comma-separated list after `head`, aligning wrapped lines with the opening
/// parenthesis.
fn list(head: &str, items: &[String], tail: &str) -> String {
    let indent = head.rfind('(').map_or(head.len(), |index| index + 1);
    let mut out = String::new();
    let mut line = head.to_owned();
    for (index, item) in items.iter().enumerate() {
        let is_last = index + 1 == items.len();
        let end = if is_last { tail } else { "," };
        if line.len() + item.len() + end.len() > WIDTH && line.len() > indent {
            let _ = writeln!(out, "{}", line.trim_end());
            line = " ".repeat(indent);
        }
        line.push_str(item);
        line.push_str(if is_last { "" } else { ", " });
    }
    let _ = writeln!(out, "{line}{tail}");
    out
}

/// Returns the C++ expression for a default value. Empty and null defaults become `{}`.
fn default(value: Default, enumeration: Option<&str>) -> String {
    match (value, enumeration) {
        (Default::Variant(name), Some(of)) => format!("{}::{name}", super::pascal(of)),
        (Default::Number(number), _) => number.to_string(),
        (Default::Real(number), _) => format!("{number:?}"),
        (Default::Bool(flag), _) => flag.to_string(),
        _ => "{}".to_owned(),
    }
}
