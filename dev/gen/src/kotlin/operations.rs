//! Generates a Kotlin function for each operation.
//!
//! Session operations become public methods of the client. Recipe operations become internal
//! extension functions, which the handwritten recipe classes call.

use std::fmt::Write;

use pinfold_glue::api::{Arg, Kind, Operation, RecordType};
use pinfold_glue::table::API;

use super::records::{class, converter_name};
use super::{KotlinParameter, Reader, WIDTH, camel, doc, head};

/// The operations that are written by hand, because Kotlin represents a persistent watch as an
/// object.
const HANDWRITTEN: &[&str] = &["add_watch", "remove_watches"];

const IMPORTS: &[&str] = &[
    "pinfold.internal.Session",
    "pinfold.internal.each",
    "pinfold.internal.ffi.Value",
    "pinfold.internal.int",
    "pinfold.internal.long",
    "pinfold.internal.multiResultOf",
    "pinfold.internal.orNull",
    "pinfold.internal.readResultOf",
    "pinfold.internal.text",
    "pinfold.internal.truth",
    "pinfold.internal.value",
    "pinfold.internal.values",
    "kotlin.time.Duration",
];

pub(super) fn session_operations() -> String {
    let mut out = head("pinfold", IMPORTS);
    doc(&mut out, "", "The operations of a session.");
    let _ = writeln!(
        out,
        "public abstract class Operations internal constructor(internal val session: Session) {{"
    );
    let mut first = true;
    for operation in
        API.operations.iter().filter(|operation| !HANDWRITTEN.contains(&operation.name))
    {
        if !std::mem::take(&mut first) {
            out.push('\n');
        }
        let is_watch = |arg: &&Arg| arg.name == "watch";
        let args: Vec<&Arg> = operation.args.iter().filter(|arg| !is_watch(arg)).collect();
        operation_doc(&mut out, operation, &args);
        function(&mut out, "    public suspend fun ", operation, &args, "session.call");
        if operation.args.iter().any(|arg| is_watch(&arg)) {
            let name = camel(operation.name);
            let _ = writeln!(
                out,
                "\n    /**\n     * Like `{name}`, but also sets a one-shot watch in the same \
                 request,\n     * so that no change after the read is missed.\n     */"
            );
            watch_variant(&mut out, operation, &args);
        }
    }
    let _ = writeln!(out, "}}");
    server_operations(&mut out);
    out
}

/// Appends the class with the fault injection methods of the embedded server.
fn server_operations(out: &mut String) {
    doc(out, "", "Fault injection for an embedded server, for testing how clients react.");
    let _ = writeln!(out, "public abstract class ServerOperations internal constructor() {{");
    let _ = writeln!(out, "    internal abstract suspend fun call(");
    let _ = writeln!(out, "        operation: String,\n        vararg arguments: Value,\n    )");
    for operation in API.server_operations {
        let args: Vec<&Arg> = operation.args.iter().collect();
        out.push('\n');
        operation_doc(out, operation, &args);
        function(out, "    public suspend fun ", operation, &args, "call");
    }
    let _ = writeln!(out, "}}");
}

pub(super) fn recipe_operations() -> String {
    let all = API.entries();
    let records = API.records.iter().flat_map(|record| [class(record), converter_name(record)]);
    let enums = API.enums.iter().map(|entry| super::pascal(entry.name));
    let more = ["MultiOp", "MultiResult", "SubmitOptions"].map(str::to_owned);
    let mut names: Vec<_> = records.chain(enums).chain(more).collect();
    let mut body = String::new();
    for operation in all {
        body.push('\n');
        let args: Vec<&Arg> = operation.args.iter().collect();
        function(&mut body, "internal suspend fun Session.", operation, &args, "call");
    }
    let is_used =
        |name: &str| body.split(|ch: char| !ch.is_alphanumeric()).any(|word| word == name);
    names.sort();
    names.dedup();
    let names = names.iter().filter(|name| is_used(name)).map(|name| format!("pinfold.{name}"));
    let names: Vec<_> = names.chain(["kotlin.time.Duration".into()]).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    head("pinfold.internal", &names) + &body
}

/// Appends the KDoc comment for `operation`, including its `@param` and `@throws` tags.
fn operation_doc(out: &mut String, operation: &Operation, args: &[&Arg]) {
    let mut text = String::new();
    doc(&mut text, "    ", &operation.doc());
    if args.is_empty() && operation.errors.is_empty() {
        out.push_str(&text);
        return;
    }
    let tag = |tag: &str, name: &str, summary: &str| {
        let mut text = String::new();
        // Reuse `doc` to wrap the text, then strip the comment markers.
        doc(&mut text, "    ", &format!("{tag} {name} {summary}"));
        let lines = text.lines().filter(|line| !["/**", "*/"].contains(&line.trim()));
        let bare = |line: &str| {
            let line = line.trim().trim_start_matches("/**").trim_end_matches("*/");
            line.trim_start_matches('*').trim().to_owned()
        };
        lines.map(bare).collect::<Vec<_>>()
    };
    let mut lines = tag("", "", &operation.doc());
    lines.push(String::new());
    for arg in args {
        lines.extend(tag("@param", &KotlinParameter::of(arg).name, &arg.doc()));
    }
    for name in operation.errors.iter().filter(|name| !super::is_argument_error(name)) {
        lines.push(format!("@throws {}", super::exception(name)));
    }
    let _ = writeln!(out, "    /**");
    for line in lines {
        let _ = writeln!(out, "{}", format!("     * {line}").trim_end());
    }
    let _ = writeln!(out, "     */");
}

/// Appends a function that takes `args`, calls `operation` and converts its result.
fn function(out: &mut String, prefix: &str, operation: &Operation, args: &[&Arg], call: &str) {
    let indent = " ".repeat(prefix.len() - prefix.trim_start().len());
    let is_public = prefix.contains("public");
    let Reader { kind, conversion } = result(operation.result);
    // A trailing option set is passed as a single object.
    let set = API.option_sets.iter().find(|set| {
        let tail = args.len().checked_sub(set.options.len()).map(|index| &args[index..]);
        tail.is_some_and(|tail| tail.iter().zip(set.options).all(|(a, b)| a.name == b.name))
    });
    let leading = args.len() - set.map_or(0, |set| set.options.len());
    let mut parameters = Vec::new();
    let mut arguments = vec![format!("\"{}\"", operation.name)];
    // If the operation returns a handle, the caller must supply the event receiver before the
    // recipe starts.
    let call = if has_handle(operation.result) {
        parameters.push("running: Running".to_owned());
        arguments.insert(0, "running".into());
        "start"
    } else {
        call
    };
    parameters.extend(args[..leading].iter().map(|arg| {
        let parameter = KotlinParameter::of(arg);
        if arg.default.is_some() && is_public {
            format!("{}: {} = {}", parameter.name, parameter.kind, parameter.default)
        } else {
            format!("{}: {}", parameter.name, parameter.kind)
        }
    }));
    let sent = operation.args.len() - (args.len() - leading);
    arguments.extend(operation.args[..sent].iter().map(|arg| match arg.name {
        "watch" => "value(false)".to_owned(),
        _ => KotlinParameter::of(arg).value(),
    }));
    if let Some(set) = set {
        parameters.push(format!("options: {}", super::pascal(set.name)));
        arguments.push("*options.values()".into());
    }
    let returns = if kind == "Unit" { String::new() } else { format!(": {kind}") };
    let name = camel(operation.name);
    write_list(out, &indent, &format!("{}{name}", prefix.trim_start()), &parameters, &returns);
    let end = if kind == "Unit" { String::new() } else { format!(".let {{ {conversion} }}") };
    let _ = writeln!(out, " {{");
    let inner = format!("{indent}    ");
    let prefix = if kind == "Unit" { call.to_owned() } else { format!("return {call}") };
    write_list(out, &inner, &prefix, &arguments, &end);
    let _ = writeln!(out, "\n{indent}}}");
}

/// Returns `true` if the named result type is a recipe handle or contains one.
fn has_handle(result: &str) -> bool {
    let name = result.strip_prefix("nullable_").unwrap_or(result);
    let record = API.records.iter().find(|record| record.name == name);
    let record_has_handle =
        record.is_some_and(|record| record.fields.iter().any(|field| field.kind == Kind::Recipe));
    name == "recipe" || record_has_handle
}

/// Appends the `AndWatch` variant of a read operation, which also sets a watch.
fn watch_variant(out: &mut String, operation: &Operation, args: &[&Arg]) {
    let Reader { kind, conversion } = result(operation.result);
    let name = camel(operation.name);
    let parameters = args.iter().map(|arg| {
        let parameter = KotlinParameter::of(arg);
        format!("{}: {}", parameter.name, parameter.kind)
    });
    let arguments =
        args.iter().map(|arg| KotlinParameter::of(arg).value()).chain(["value(true)".into()]);
    let parameters = parameters.collect::<Vec<_>>();
    let arguments = arguments.collect::<Vec<_>>();
    let _ = writeln!(
        out,
        "    public suspend fun {name}AndWatch({}): Watched<{kind}> =",
        parameters.join(", ")
    );
    let _ = writeln!(
        out,
        "        session.watch(\"{}\", {}) {{ {conversion} }}",
        operation.name,
        arguments.join(", ")
    );
}

/// Appends `prefix(a, b)end` on one line if it fits, and with one part per line otherwise.
fn write_list(out: &mut String, indent: &str, prefix: &str, parts: &[String], end: &str) {
    let line = format!("{indent}{prefix}({}){end}", parts.join(", "));
    if line.len() + 2 <= WIDTH {
        out.push_str(&line);
        return;
    }
    let _ = writeln!(out, "{indent}{prefix}(");
    for part in parts {
        let _ = writeln!(out, "{indent}    {part},");
    }
    let _ = write!(out, "{indent}){end}");
}

/// Returns the Kotlin type of a result and the expression that converts the native value `it`.
fn result(name: &str) -> Reader {
    if let Some(name) = name.strip_prefix("nullable_") {
        let Reader { kind, conversion } = result(name);
        return Reader::new(kind + "?", format!("it.orNull {{ {conversion} }}"));
    }
    match name {
        "done" => Reader::new("Unit", ""),
        "paths" => Reader::new("List<String>", "it.each { one -> one.text }"),
        "count" => Reader::new("Int", "it.int"),
        "number" => Reader::new("Long", "it.long"),
        "truth" => Reader::new("Boolean", "it.truth"),
        "task" => Reader::new("String", "it.text"),
        "recipe" => Reader::new("Long", "it.long"),
        "multi_results" => Reader::new("List<MultiResult>", "it.each(::multiResultOf)"),
        "read_results" => Reader::new("List<ReadResult>", "it.each(::readResultOf)"),
        _ => record_result(name),
    }
}

fn record_result(name: &str) -> Reader {
    let find = |name: &str| API.records.iter().find(|record: &&RecordType| record.name == name);
    if let Some(record) = find(name) {
        return Reader::new(class(record), format!("{}(it)", converter_name(record)));
    }
    let singular = match name {
        "identities" => "identity",
        plural => plural.trim_end_matches('s'),
    };
    let record = find(singular).unwrap_or_else(|| panic!("unknown result type {name}"));
    Reader::new(
        format!("List<{}>", class(record)),
        format!("it.each(::{})", converter_name(record)),
    )
}
