//! Generates the C functions for recipe operations.

use std::path::PathBuf;

use pinfold_glue::api::{Arg, Kind, Operation, OptionSet};
use pinfold_glue::table::{API, Entry, Recipe};

use super::comment::{argument, common_items, description, doc, null_note, reply_doc};
use super::function::{Function, module};
use super::rust::{GENERATED_NOTICE, formatted, generated_path};
use super::{pascal, scalar_type, singular};
use crate::Outputs;

pub(super) fn outputs() -> Outputs {
    let file = |recipe: &Recipe| {
        let functions: Vec<Function> = recipe.operations.iter().flat_map(functions).collect();
        (module_of(recipe), module(recipe.doc, &functions))
    };
    let list = (generated_path("recipe"), formatted(&list()));
    API.recipes.iter().map(file).chain([list]).collect()
}

/// Returns the path of the generated module for `recipe`.
pub(super) fn module_of(recipe: &Recipe) -> PathBuf {
    generated_path(&format!("recipe/{}", recipe.name))
}

fn list() -> String {
    let modules: Vec<String> =
        API.recipes.iter().map(|recipe| format!("pub mod {};\n", recipe.name)).collect();
    let modules = modules.concat();
    format!("//! Recipe operations, grouped by recipe.\n//!\n//! {GENERATED_NOTICE}\n\n{modules}")
}

/// The arguments that only an operation's second C function takes. The ABI fixes the signature of
/// its first function.
const LATER_ARGUMENTS: &[&str] = &["trace", "grace_ms", "asked", "remove_when_empty"];

/// The expression for the size limit of a buffer.
const LIMIT: &str = "SizeLimit::recipe(max_bytes)";

/// Returns the arguments of `operation` that C and C++ offer.
///
/// The ABI fixes each function's signature, so `max_results` needs an options struct first.
pub(super) fn arguments(operation: &Operation) -> &'static [Arg] {
    match operation.args {
        [leading @ .., last] if last.name == "max_results" => leading,
        all => all,
    }
}

/// Returns the C functions for `operation`.
///
/// Most operations map to one function. An operation maps to two functions if its last argument is
/// one of [`LATER_ARGUMENTS`]. One function takes that argument and the other omits it, because C
/// has no default arguments.
fn functions(operation: &Entry) -> Vec<Function> {
    let name = operation.name;
    let args = arguments(operation);
    let full_name = full_function_name(operation);
    match args.split_last() {
        Some((_, leading)) if full_name != name => {
            vec![function(operation, name, leading), function(operation, &full_name, args)]
        }
        _ => vec![function(operation, name, args)],
    }
}

/// Returns the name of the C function that takes all of the operation's arguments.
pub(super) fn full_function_name(operation: &Operation) -> String {
    match operation.args.last() {
        Some(last) if LATER_ARGUMENTS.contains(&last.name) => {
            format!("{}_{}", operation.name, last.name.trim_end_matches("_ms"))
        }
        _ => operation.name.to_owned(),
    }
}

/// Builds a C function that takes `args`, which must be a prefix of the operation's arguments.
fn function(operation: &Entry, name: &str, args: &'static [Arg]) -> Function {
    let (own, set) = split(args);
    let mut parameters: String = own.iter().map(parameter).collect();
    if let Some(set) = set {
        parameters.push_str(&format!("options: C{},", pascal(set.name)));
    }
    if emits_events(operation) {
        parameters.push_str("listener: Option<&pinfold_listener_t>,");
    }
    let values: Vec<String> = own.iter().map(value).collect();
    let operation_name = operation.name;
    let values = values.join(", ");
    let (prelude, op) = match set {
        None => (
            listener_check(operation) + &result_check(operation),
            format!("Op::recipe(\"{operation_name}\", vec![{values}])?"),
        ),
        Some(_) => (
            format!("let mut arguments = vec![{values}]; arguments.extend(options.arguments()?);"),
            format!("Op::recipe(\"{operation_name}\", arguments)?"),
        ),
    };
    let armed = match operation_name {
        "worker_start" => "Armed::worker(listener)",
        _ if emits_events(operation) => "Armed::recipe(listener)",
        _ if operation.ends_handle => "Armed::Ending(recipe)",
        _ => "Armed::Nothing",
    };
    Function {
        name: name.to_owned(),
        doc: comment(operation, own, set),
        reply_doc: reply_doc(operation),
        async_doc: "Use `pinfold_client_cancel` to cancel the operation.",
        parameters,
        armed,
        prelude,
        blocking_prelude: if operation.drains { "may_drain(client)?;" } else { "" },
        op,
    }
}

/// Splits `args` into the leading arguments and the trailing option set, if there is one.
pub(crate) fn split(args: &'static [Arg]) -> (&'static [Arg], Option<&'static OptionSet>) {
    let ends = |set: &&OptionSet| {
        let own = args.len().checked_sub(set.options.len());
        own.is_some_and(|own| {
            let pairs = args[own..].iter().zip(set.options);
            pairs.into_iter().all(|(one, other)| one.name == other.name)
        })
    };
    match API.option_sets.iter().find(ends) {
        Some(set) => (&args[..args.len() - set.options.len()], Some(set)),
        None => (args, None),
    }
}

/// Returns `true` if `operation` returns a handle that emits events.
pub(super) fn emits_events(operation: &Operation) -> bool {
    let name = operation.result.strip_prefix("nullable_").unwrap_or(operation.result);
    let record = API.records.iter().find(|record| record.name == name);
    name == "recipe"
        || record.is_some_and(|record| record.fields.iter().any(|field| field.kind == Kind::Recipe))
}

/// Returns the statement that fails an attempt whose result is too large to be copied.
fn result_check(operation: &Operation) -> String {
    let (fail, arguments) = match operation.name {
        "claim_complete" => ("claim_fail", "reason.into()"),
        "worker_complete" => {
            ("worker_fail", "task.required(\"task\")?.into(), reason.into(), token.into()")
        }
        _ => return String::new(),
    };
    format!(
        "check_result(client, result_length, |reason| {{\
         Ok(Op::recipe({fail:?}, vec![recipe.into(), {arguments}, false.into()])?) }})?;"
    )
}

/// Returns the statement that rejects a NULL listener, or an empty string if NULL is allowed.
fn listener_check(operation: &Entry) -> String {
    let check = |arg: &Arg| {
        let variants = API.variants(arg.kind.enumeration()?);
        let own = variants.iter().find(|variant| variant.name == "own")?;
        Some(format!("if {} == {} {{ check_listener(listener)?; }}", arg.name, own.value))
    };
    match operation.name {
        _ if operation.needs_listener => "check_listener(listener)?;".to_owned(),
        // With the `own` strategy, the master emits an event to ask the application for each
        // assignment. That strategy therefore requires a listener.
        "master_start" => operation.args.iter().find_map(check).unwrap_or_default(),
        _ => String::new(),
    }
}

fn comment(operation: &Entry, own: &[Arg], set: Option<&OptionSet>) -> String {
    let mut text = String::new();
    doc(&mut text, &description(operation));
    text.push_str("///\n");
    for arg in own {
        let null = match arg.kind {
            Kind::Text => "",
            Kind::MultiOps if arg.default.is_some() => " May be NULL.",
            kind => null_note(kind),
        };
        argument(&mut text, arg.name, arg, null);
    }
    if set.is_some() {
        doc(&mut text, "- `options`: The task options, or NULL for the defaults.");
    }
    if emits_events(operation) {
        let note = match operation.name {
            _ if operation.needs_listener => " Must not be NULL.",
            "master_start" => " May be NULL unless the strategy is `own`.",
            _ => " May be NULL.",
        };
        let events = "- `listener`: Receives the events of the returned handle.";
        doc(&mut text, &format!("{events}{note}"));
    }
    let deadlock = "`PINFOLD_ERR_WOULD_DEADLOCK` if called from a callback of a client that runs a \
                    worker";
    let extra_errors = if operation.drains { vec![deadlock.to_owned()] } else { Vec::new() };
    common_items(&mut text, operation, &extra_errors);
    text
}

fn parameter(arg: &Arg) -> String {
    let name = arg.name;
    match arg.kind {
        Kind::Path | Kind::Text => format!("{name}: CText,"),
        Kind::Bytes => format!("{name}: CBytes, {name}_length: usize,"),
        Kind::TextList => format!("{name}: CTexts, {}_count: usize,", singular(name)),
        Kind::MultiOps => format!("{name}: *const pinfold_multi_t,"),
        Kind::BytesList => format!("{name}: CPayloads, {}_count: usize,", singular(name)),
        kind => format!("{name}: {},", scalar_type(kind)),
    }
}

fn value(arg: &Arg) -> String {
    let name = arg.name;
    match arg.kind {
        Kind::Text if ["reason", "trace"].contains(&name) => {
            format!("{name}.lossy(\"{name}\")?.into()")
        }
        Kind::Path | Kind::Text => format!("{name}.required(\"{name}\")?.into()"),
        Kind::Bytes => format!("{name}.copied({name}_length, \"{name}\", {LIMIT})?.into()"),
        Kind::TextList => format!("{name}.copied({}_count, \"{name}\")?.into()", singular(name)),
        Kind::BytesList => {
            format!("{name}.copied({}_count, \"{name}\", {LIMIT})?.into()", singular(name))
        }
        Kind::MultiOps if arg.default.is_some() => {
            format!("Multi::copies_or_none({name})?.into()")
        }
        Kind::MultiOps => format!("Multi::copies({name})?.into()"),
        Kind::Bool => format!("({name} != 0).into()"),
        Kind::Recipe | Kind::I64 | Kind::U32 | Kind::F64 => format!("{name}.into()"),
        _ => format!("i64::from({name}).into()"),
    }
}
