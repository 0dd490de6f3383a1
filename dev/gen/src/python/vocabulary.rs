//! Generates `_vocabulary.py`, which has the enumerations, exceptions, records and defaults.

use std::collections::BTreeSet;
use std::fmt::Write;

use pinfold_glue::api::{Arg, Default, Enum, ErrorCode, FieldType, Kind, RecordType};
use pinfold_glue::table::API;

use super::types::{class_of, kind_name, literal, pascal};
use super::{HEAD, accessors};

/// Error classes that also inherit from a builtin exception, each paired with that exception.
/// Callers can catch either the error class or the builtin.
const BUILTIN_BASES: &[(&str, &str)] = &[
    ("BAD_ARGUMENTS", "ValueError"),
    ("CONNECTION_LOSS", "ConnectionError"),
    ("INVALID_ARGUMENT", "ValueError"),
    ("NOT_CONNECTED", "ConnectionError"),
    ("TIMEOUT", "TimeoutError"),
];

pub(super) fn module() -> String {
    let mut names = Vec::new();
    let mut body = String::new();
    for entry in API.enums {
        enumeration(&mut body, entry, &mut names);
    }
    for entry in API.errors {
        error(&mut body, entry, &mut names);
    }
    for entry in plain_records() {
        if entry.name == "children" {
            body.push_str(include_str!("../../../../python/templates/children.py"));
            names.push("Children".to_owned());
            continue;
        }
        record(&mut body, entry, &mut names);
    }
    names.extend(["CREATOR_ACL", "OPEN_ACL", "Perms", "READ_ACL"].map(str::to_owned));
    names.sort();
    let mut out = format!("\"\"\"{HEAD}\"\"\"\n\nfrom __future__ import annotations\n\n");
    out.push_str("from collections.abc import Iterable\nfrom enum import Enum, IntFlag\n");
    out.push_str("from typing import TYPE_CHECKING, Any, NamedTuple\n\n");
    out.push_str("from .errors import Error\n\n");
    out.push_str("__all__ = [\n");
    for name in &names {
        let _ = writeln!(out, "    \"{name}\",");
    }
    let _ = writeln!(out, "]\n\nAPI_VERSION = \"{}\"\n", API.version);
    let mut known = Vec::new();
    let recipes = API.entries();
    let numbers = recipes
        .flat_map(|operation| operation.args)
        .filter(|arg| matches!(arg.default, Some(Default::Number(_) | Default::Real(_))))
        .filter(|arg| !is_in_option_set(arg) && has_uniform_default(arg));
    for option in API.options.iter().chain(API.server_options).chain(numbers) {
        if known.contains(&option.name) {
            continue;
        }
        known.push(option.name);
        if let Some(default) = option.default {
            let kind = kind_name(option.kind, matches!(default, Default::Null));
            let name = option.name.to_uppercase();
            let _ = writeln!(out, "{name}: {kind} = {}", literal(default));
        }
    }
    for (name, options) in [("CLIENT", API.options), ("SERVER", API.server_options)] {
        let _ = writeln!(out, "{name}_OPTIONS: dict[str, str] = {{");
        for option in options {
            let _ = writeln!(out, "    \"{}\": \"{}\",", option.name, option.doc());
        }
        out.push_str("}\n");
    }
    for set in API.option_sets {
        let options: Vec<String> =
            set.options.iter().map(|arg| format!("    \"{}\",\n", arg.name)).collect();
        let name = set.name.to_uppercase();
        let _ = writeln!(out, "{name}: tuple[str, ...] = (\n{})", options.concat());
    }
    out.push_str(&body);
    out.push_str(include_str!("../../../../python/templates/acl.py"));
    out
}

/// Returns `true` if `arg` belongs to an option set. Such options are passed by keyword, and the
/// native module applies their defaults.
pub(super) fn is_in_option_set(arg: &Arg) -> bool {
    let mut options = API.option_sets.iter().flat_map(|set| set.options);
    options.any(|option| option.name == arg.name && option.doc() == arg.doc())
}

/// Returns `true` if all recipe operations use the same default for arguments with the name of
/// `arg`.
fn has_uniform_default(arg: &Arg) -> bool {
    let default = |arg: &Arg| arg.default.map(literal);
    let recipes = API.entries();
    let mut args =
        recipes.flat_map(|operation| operation.args).filter(|other| !is_in_option_set(other));
    args.all(|other| other.name != arg.name || default(other) == default(arg))
}

fn enumeration(out: &mut String, entry: &Enum, names: &mut Vec<String>) {
    let name = pascal(entry.name);
    let _ = writeln!(out, "\n\nclass {name}(str, Enum):\n    \"\"\"{}\"\"\"\n", entry.doc);
    for variant in entry.variants {
        let _ = writeln!(out, "    {} = \"{}\"", variant.name.to_uppercase(), variant.name);
        let _ = writeln!(out, "    \"\"\"{}\"\"\"", variant.doc);
    }
    names.push(name);
}

fn error(out: &mut String, entry: &ErrorCode, names: &mut Vec<String>) {
    let name = class_of(entry.name);
    let builtin = BUILTIN_BASES.iter().find(|(error, _)| *error == entry.name);
    let bases = builtin.map_or("Error".to_owned(), |(_, builtin)| format!("Error, {builtin}"));
    let _ = writeln!(out, "\n\nclass {name}({bases}):\n    \"\"\"{}\"\"\"\n", entry.doc);
    let _ = writeln!(out, "    code = {}\n    name = \"{}\"", entry.code, entry.name);
    names.push(name);
}

fn record(out: &mut String, entry: &RecordType, names: &mut Vec<String>) {
    let name = pascal(entry.name);
    // The public `Stat` class is defined in the `stat.py` template.
    let is_stat = entry.name == "stat";
    let tuple_name = if is_stat { format!("_{name}") } else { name.clone() };
    let _ = writeln!(out, "\n\nclass {tuple_name}(NamedTuple):\n    \"\"\"{}\"\"\"\n", entry.doc);
    for field in entry.fields {
        record_field(out, field);
    }
    for (accessor, field) in entry.accessors() {
        accessors::property(out, accessor, field);
    }
    if is_stat {
        out.push_str(include_str!("../../../../python/templates/stat.py"));
    }
    names.push(name);
}

fn record_field(out: &mut String, field: &FieldType) {
    let enumeration = field.enumeration().filter(|_| field.kind == Kind::I32);
    let (kind, doc) = match enumeration {
        Some(entry) => (pascal(entry.name), entry.doc),
        None => (kind_name(field.kind, false).to_owned(), field.doc),
    };
    let _ = writeln!(out, "    {}: {kind}", field.name);
    let _ = writeln!(out, "    \"\"\"{}\"\"\"", doc.replace('`', "``"));
}

/// Returns the statement that imports the names of this module that `source` uses outside its
/// docstrings.
pub(super) fn imports(source: &str) -> String {
    let code = source.split("\"\"\"").step_by(2);
    let words: BTreeSet<&str> =
        code.flat_map(|code| code.split(|ch: char| !ch.is_alphanumeric())).collect();
    let enums = API.enums.iter().map(|entry| pascal(entry.name));
    let records = plain_records().map(|entry| pascal(entry.name));
    let errors = API.errors.iter().map(|entry| class_of(entry.name));
    let names: BTreeSet<String> = enums.chain(records).chain(errors).collect();
    let used = names.iter().filter(|name| words.contains(name.as_str()));
    let lines: String = used.map(|name| format!("    {name},\n")).collect();
    format!("from pinfold._vocabulary import (\n{lines})\n")
}

/// Returns the records without a handle. Those with a handle are handwritten classes.
fn plain_records() -> impl Iterator<Item = &'static RecordType> {
    API.records.iter().filter(|entry| entry.fields.iter().all(|field| field.kind != Kind::Recipe))
}
