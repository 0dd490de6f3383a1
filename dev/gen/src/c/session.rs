//! Generates the C functions for operations on znodes, watches and the session.

use pinfold_glue::api::{Arg, Kind, Operation};
use pinfold_glue::table::API;

use super::comment::{argument, common_items, description, doc, null_note, reply_doc};
use super::function::{Function, module};
use super::rust::generated_path;
use crate::Outputs;

/// The name and title of each generated module, in header order.
pub(super) const MODULES: &[(&str, &str)] = &[
    ("znode", "Operations on znodes."),
    ("session", "Session operations: credentials, identities and ephemeral znodes."),
    ("watch", "Persistent watches, and checking and removing watches."),
];

pub(super) fn outputs() -> Outputs {
    let file = |(name, summary): &(&str, &str)| {
        let operations = API.operations.iter().filter(|operation| module_of(operation) == *name);
        let functions: Vec<Function> = operations.flat_map(functions).collect();
        (generated_path(name), module(summary, &functions))
    };
    MODULES.iter().map(file).collect()
}

/// The expression for the size limit of a buffer.
const LIMIT: &str = "SizeLimit::request(max_bytes)";

/// Chooses the module for `operation` based on its arguments.
fn module_of(operation: &Operation) -> &'static str {
    let has = |kinds: &[Kind]| operation.args.iter().any(|arg| kinds.contains(&arg.kind));
    match operation.args.first() {
        _ if has(&[Kind::Watch, Kind::WatchMode, Kind::WatchType]) => "watch",
        _ if has(&[Kind::MultiOps, Kind::ReadOps]) => "znode",
        Some(arg) if arg.name == "path" => "znode",
        _ => "session",
    }
}

/// Returns the C functions for `operation`.
///
/// Most operations map to one function. C has no default arguments, so `create` gets a second
/// function, `create_ttl`, which takes the TTL before the ACL.
fn functions(operation: &Operation) -> Vec<Function> {
    let ttl = operation.args.iter().position(|arg| arg.name == "ttl_ms");
    let Some(ttl) = ttl else { return vec![function(operation, operation.name, operation.args)] };
    let mut args = operation.args.to_vec();
    let ttl_arg = args.remove(ttl);
    let without_ttl = function(operation, operation.name, &args);
    let acl = args.iter().position(|arg| arg.kind == Kind::AclList).unwrap_or(ttl);
    args.insert(acl, ttl_arg);
    vec![without_ttl, function(operation, &format!("{}_ttl", operation.name), &args)]
}

/// Builds a C function that takes `args`, a subset of the operation's arguments, in that order.
fn function(operation: &Operation, name: &str, args: &[Arg]) -> Function {
    let mut text = String::new();
    doc(&mut text, &description(operation));
    text.push_str("///\n");
    for arg in args {
        argument(&mut text, parameter_name(arg), arg, note(arg));
    }
    let is_persistent_watch = args.iter().any(|arg| arg.kind == Kind::WatchMode);
    if is_persistent_watch {
        doc(
            &mut text,
            "- `watcher`: Receives the events. Must not be NULL. The ID of the watch is the \
             operation's ticket, which `pinfold_reply_ticket` returns.",
        );
    }
    common_items(&mut text, operation, &[]);
    let mut parameters: String = args.iter().map(parameter).collect();
    if is_persistent_watch {
        parameters.push_str("watcher: Option<&pinfold_watcher_t>,");
    }
    let armed = match args {
        _ if is_persistent_watch => "Armed::watch(watcher, false)",
        [.., last] if last.name == "watch" && last.kind == Kind::Bool => {
            "Armed::watch(watcher, true)"
        }
        [only] if only.kind == Kind::Watch => "Armed::Removal(watch)",
        _ if name == "remove_all_watches" => "Armed::PathRemoval",
        _ => "Armed::Nothing",
    };
    Function {
        name: format!("client_{name}"),
        doc: text,
        reply_doc: reply_doc(operation),
        parameters,
        armed,
        prelude: if is_persistent_watch { "watched(watcher)?;" } else { "" }.to_owned(),
        op: request(operation, args),
        ..Function::default()
    }
}

/// Returns the Rust expression that builds the client `Request` for `operation`.
fn request(operation: &Operation, args: &[Arg]) -> String {
    let variant: String = match operation.name {
        "get" => "GetData".to_owned(),
        "set" => "SetData".to_owned(),
        name => super::pascal(name),
    };
    let field = |arg: &Arg| {
        let name = match arg.kind {
            Kind::Watch => "ticket",
            Kind::WatchType => "kind",
            _ => arg.name,
        };
        let is_given = args.iter().any(|given| given.name == arg.name);
        let value = if is_given { value(arg) } else { "0".to_owned() };
        if value == name { value } else { format!("{name}: {value}") }
    };
    let fields: Vec<String> = operation.args.iter().map(field).collect();
    if fields.is_empty() {
        format!("Request::{variant}")
    } else {
        format!("Request::{variant} {{ {} }}", fields.join(", "))
    }
}

fn parameter_name(arg: &Arg) -> &'static str {
    match arg.kind {
        Kind::MultiOps => "multi",
        Kind::ReadOps => "reads",
        Kind::Bool => "watcher",
        _ => arg.name,
    }
}

/// Returns the C-specific text to append to the documentation of `arg`.
fn note(arg: &Arg) -> &'static str {
    match arg.kind {
        Kind::Bool => {
            " The watcher receives the event. Pass NULL to read without a watch. A failed request \
             does not set a watch."
        }
        Kind::MultiOps | Kind::ReadOps => {
            " The list is copied, so the caller can reuse it and must still free it."
        }
        Kind::Watch => " See `pinfold_reply_ticket`.",
        Kind::CreateMode => " The TTL modes require `pinfold_client_create_ttl`.",
        Kind::Text => "",
        kind => null_note(kind),
    }
}

fn parameter(arg: &Arg) -> String {
    let name = parameter_name(arg);
    match arg.kind {
        Kind::Path | Kind::Text => format!("{name}: CText,"),
        Kind::Bytes | Kind::NullableBytes => format!("{name}: CBytes, {name}_length: usize,"),
        Kind::AclList => format!("{name}: CAcls, {name}_count: usize,"),
        Kind::MultiOps => format!("{name}: *const pinfold_multi_t,"),
        Kind::ReadOps => format!("{name}: *const pinfold_multi_read_t,"),
        Kind::Bool => format!("{name}: Option<&pinfold_watcher_t>,"),
        kind => format!("{name}: {},", super::scalar_type(kind)),
    }
}

fn value(arg: &Arg) -> String {
    let name = parameter_name(arg);
    match arg.kind {
        Kind::Path | Kind::Text => format!("{name}.required(\"{name}\")?"),
        Kind::Bytes => format!("{name}.copied({name}_length, \"{name}\", {LIMIT})?"),
        // Only the data of a znode can be null, so the operation has a path.
        Kind::NullableBytes => format!(
            "{name}.nullable({name}_length, \"{name}\", {LIMIT})\
             .map_err(|error| path.locate(error))?"
        ),
        Kind::AclList => format!("{name}.copied({name}_count)?"),
        Kind::MultiOps => format!("Multi::copies({name})?"),
        Kind::ReadOps => format!("MultiRead::copies({name})?"),
        Kind::Bool => format!("{name}.is_some()"),
        kind => match kind.enumeration() {
            Some(enumeration) => format!("enumeration::{enumeration}({name})?"),
            None => name.to_owned(),
        },
    }
}
