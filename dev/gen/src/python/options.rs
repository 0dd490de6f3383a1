//! Generates the constructor of both Python clients, and the types of the keyword options.

use std::fmt::Write;

use pinfold_glue::api::{Arg, Default, Kind};
use pinfold_glue::table::API;

use super::HEAD;
use super::types::{argument_type, kind_name, literal, pascal};

/// The client options that an App does not accept as keywords, or sets itself.
const NOT_IN_APP: &[&str] = &["hosts", "read_only", "renew_session", "unread_event_limit"];

/// The submit options that an App's tasks omit, or declare by hand in `_app/options.py`.
const SPECIAL_IN_APP: &[&str] = &[
    "name",
    "max_attempts",
    "start_to_close_ms",
    "not_before_ms",
    "key",
    "limit_key",
    "needs",
    "keep_result_ms",
    "backoff_jitter",
    "key_until",
    "replace",
    "after",
    "on_failure",
    "share_last_attempt",
];

const IMPORTS: &str = "\
from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from os import PathLike
from typing import TypedDict

from .._vocabulary import CLIENT_OPTIONS, Acl, TlsVerify
from .duration import Duration
from .options import documented
";

pub(super) fn module() -> String {
    let mut out = format!("\"\"\"{HEAD}\"\"\"\n\n{IMPORTS}");
    constructor(&mut out);
    out.push_str("\n\nclass ClientOptions(TypedDict, total=False):\n");
    out.push_str(
        "    \"\"\"The options of :class:`Client` that an :class:`App` accepts.\"\"\"\n\n",
    );
    for arg in API.options.iter().filter(|arg| !NOT_IN_APP.contains(&arg.name)) {
        let _ = writeln!(out, "    {}: {}", arg.name, option_type(arg));
    }

    out.push_str("\n\nclass FromEnvOptions(ClientOptions, total=False):\n");
    out.push_str("    \"\"\"The options of :meth:`Client.from_env`.\"\"\"\n\n");
    for arg in API.options.iter().filter(|arg| NOT_IN_APP.contains(&arg.name)) {
        let _ = writeln!(out, "    {}: {}", arg.name, option_type(arg));
    }

    option_sets(&mut out);
    task_options(&mut out);
    out
}

/// Appends a type for the keywords of each option set.
fn option_sets(out: &mut String) {
    for set in API.option_sets {
        let _ = writeln!(out, "\n\nclass {}(TypedDict, total=False):", pascal(set.name));
        let _ = writeln!(out, "    \"\"\"{}\"\"\"\n", set.doc);
        for arg in set.options {
            let _ = writeln!(out, "    {}: {}", arg.name, argument_type(arg.kind));
        }
    }
}

fn constructor(out: &mut String) {
    let mut parameters = String::new();
    let mut values = String::new();
    for arg in API.options {
        let name = arg.name;
        let kind = option_type(arg);
        let _ = match arg.default {
            Some(default) => writeln!(parameters, "        {name}: {kind} = {},", literal(default)),
            None => writeln!(parameters, "        {name}: {kind},\n        *,"),
        };
        let _ = writeln!(values, "            \"{name}\": {name},");
    }
    let _ = write!(
        out,
        r#"

class Constructor:
    """The constructor of both clients. Each client implements ``_open``."""

    _open: Callable[..., None]

    @documented(CLIENT_OPTIONS)
    def __init__(
        self,
{parameters}    ) -> None:
        """Starts to connect, and returns at once. Calls wait for the connection."""
        options = {{
{values}        }}
        self._open(options, None)
"#
    );
}

fn option_type(arg: &Arg) -> String {
    let kind = match arg.kind {
        Kind::AuthList => "Iterable[tuple[str, bytes]]",
        Kind::Text if arg.name.ends_with("_file") => "str | PathLike[str]",
        kind => argument_type(kind),
    };
    let none = if matches!(arg.default, Some(Default::Null)) { " | None" } else { "" };
    format!("{kind}{none}")
}

/// Appends the submit options as a task declares them: a duration has no unit in its name, and
/// `None` stands for the default.
fn task_options(out: &mut String) {
    let options = API.option_sets.iter().filter(|set| set.name == "submit_options");
    let options = options.flat_map(|set| set.options);
    let mut kinds = String::new();
    out.push_str("\n\nclass PlainTaskOptions(TypedDict, total=False):\n");
    for arg in options.filter(|arg| !SPECIAL_IN_APP.contains(&arg.name)) {
        let is_key = arg.name.ends_with("_key");
        let (name, kind) = match arg.name.strip_suffix("_ms") {
            Some(name) => (name, "Duration"),
            None if is_key => (arg.name, "str | Callable[..., object]"),
            None => (arg.name, argument_type(arg.kind)),
        };
        let _ = writeln!(out, "    {name}: {kind} | None\n    \"\"\"{}\"\"\"", task_doc(arg));
        let kind = match (is_key, name == arg.name) {
            (true, _) => "key",
            (false, true) => kind_name(arg.kind, false),
            (false, false) => kind,
        };
        let _ = writeln!(kinds, "    \"{name}\": (\"{}\", \"{kind}\"),", arg.name);
    }
    out.push_str("\n\n# For each of these options, its name in the API table and its type.\n");
    let _ = writeln!(out, "PLAIN_TASK_OPTIONS = {{\n{kinds}}}");
}

fn task_doc(arg: &Arg) -> String {
    let doc = arg.doc_in(&[("unit", ""), ("unset", "`None`")]);
    // The names of other options also lose their unit.
    let doc = doc.replace("_ms`", "`").replace('`', "``");
    match arg.default {
        Some(Default::Number(ms @ 1..)) if arg.name.ends_with("_ms") => {
            format!("{doc} The default is {} s.", ms as f64 / 1_000.0)
        }
        Some(Default::Real(number)) => format!("{doc} The default is {number}."),
        _ => doc,
    }
}
