//! Completes the declaration of a recipe's method from the API table.

use pinfold_glue::api::{Arg, Kind};

use super::declaration::Declaration;
use crate::python::function::{Function, submit};
use crate::python::prose;
use crate::python::template::Flavour;
use crate::python::types::{argument_default, argument_type, result_of};
use crate::python::vocabulary::is_in_option_set;

/// The parameters that only Python has, each with its annotation and its text.
const OWN_PARAMETERS: &[(&str, &str, &str)] = &[
    ("client", "Client", "The client whose session the recipe uses."),
    (
        "timeout",
        "float | None = None",
        "The maximum time to wait, in seconds. After this time the call raises \
         :class:`CallTimeoutError`. ``None`` waits indefinitely.",
    ),
    (
        "callback",
        "Callable[[RecipeEvent], object] | None = None",
        "If set, each item is passed to this function, and the iterator yields nothing. See \
         :func:`watch_data` for how it is called.",
    ),
    (
        "on_error",
        "OnError = None",
        "Receives the error if a recipe with a ``callback`` fails. By default, it is logged.",
    ),
    (
        "on_event",
        "Callable[[RecipeEvent], object] | None = None",
        "A function that is called with each :class:`RecipeEvent`.",
    ),
    (
        "**options",
        "Unpack[SubmitOptions]",
        "The job's scheduling, retries, deadlines and limits, such as ``priority`` or \
         ``max_attempts``. See \"Submit options\" in ``docs/reference/task-queue.md``.",
    ),
];

pub(super) fn complete(declaration: &Declaration, flavour: Flavour) -> Function {
    let operation = declaration.operation;
    let result = declaration.result.map(str::to_owned);
    let result = result.unwrap_or_else(|| format!("Reply[{}]", result_of(operation).0));
    let (paragraphs, fields) = docstring(declaration);
    Function {
        name: declaration.name.to_owned(),
        parameters: declaration.parameters.iter().map(|it| parameter(declaration, it)).collect(),
        result: flavour.resolve_reply(&result),
        paragraphs,
        fields,
        body: declaration.body.iter().flat_map(|line| statements(declaration, line)).collect(),
    }
}

fn find_argument(declaration: &Declaration, name: &str) -> Option<&'static Arg> {
    declaration.operation.args.iter().find(|arg| arg.name == name)
}

fn parameter(declaration: &Declaration, declared: &str) -> String {
    if declared == "self" || declared == "*" || declared.contains(':') {
        return declared.to_owned();
    }
    if let Some((_, annotation, _)) = OWN_PARAMETERS.iter().find(|(name, ..)| *name == declared) {
        return format!("{declared}: {annotation}");
    }
    let arg = find_argument(declaration, declared);
    let arg = arg.unwrap_or_else(|| panic!("{} has no {declared}", declaration.operation.name));
    let kind = match arg.kind {
        Kind::Bytes => "bytes",
        Kind::BytesList => "Iterable[bytes]",
        kind => argument_type(kind),
    };
    match arg.default {
        Some(default) => format!("{declared}: {kind} = {}", argument_default(arg.kind, default)),
        None => format!("{declared}: {kind}"),
    }
}

/// Returns the paragraphs and the fields of the docstring.
fn docstring(declaration: &Declaration) -> (Vec<String>, Vec<String>) {
    let is_field = |entry: &String| entry.starts_with(":param") || entry.starts_with(":raises");
    let (own_fields, mut paragraphs): (Vec<String>, Vec<String>) =
        declaration.doc.iter().cloned().partition(is_field);
    let own_field = |start: &str| own_fields.iter().find(|field| field.starts_with(start)).cloned();

    let mut fields = Vec::new();
    for name in declaration.parameter_names() {
        let start = format!(":param {}:", name.trim_start_matches('*'));
        let generated = || Some(format!("{start} {}", parameter_doc(declaration, name)?));
        fields.extend(own_field(&start).or_else(generated));
    }
    fields.extend(own_fields.iter().filter(|field| field.starts_with(":raises")).cloned());
    if paragraphs.first().is_none_or(|first| first == "{doc}") {
        let is_iterator = declaration.body.iter().any(|line| line.contains("follow("));
        let own = paragraphs.into_iter().skip(1);
        paragraphs = prose::paragraphs(declaration.operation, is_iterator);
        paragraphs.extend(own);
        fields.extend(prose::raises(declaration.operation).filter(|it| own_field(it).is_none()));
    }
    (paragraphs, fields)
}

fn parameter_doc(declaration: &Declaration, name: &str) -> Option<String> {
    let own = OWN_PARAMETERS.iter().find(|(other, ..)| *other == name);
    let own = own.map(|(.., doc)| (*doc).to_owned());
    own.or_else(|| find_argument(declaration, name).map(prose::argument))
}

/// Expands one line of the body.
fn statements(declaration: &Declaration, line: &str) -> Vec<String> {
    if line != "..." {
        return vec![line.replace("CALL", &call(declaration))];
    }
    let client = if declaration.has_parameter("client") { "client" } else { "self._client" };
    let (_, conversion) = result_of(declaration.operation);
    let timeout = declaration.has_parameter("timeout").then_some("timeout=timeout");
    let options: String =
        conversion.into_iter().chain(timeout).map(|it| format!(", {it}")).collect();
    submit(client, &format!("Op.recipe({})", call(declaration)), &options)
}

/// Returns the arguments of `Op.recipe`.
fn call(declaration: &Declaration) -> String {
    let operation = declaration.operation;
    let args = operation.args.iter();
    let args = args.take_while(|arg| arg.name != "wait_ms" && !is_in_option_set(arg));
    let mut values = vec![format!("\"{}\"", operation.name)];
    values.extend(args.map(|arg| value(declaration, arg)));
    // `None` selects the default, as does leaving the argument out.
    while values.last().is_some_and(|value| value == "None") {
        values.pop();
    }
    values.join(", ")
}

fn value(declaration: &Declaration, arg: &Arg) -> String {
    let name = arg.name;
    if let Some((_, expression)) = declaration.keywords.iter().find(|(key, _)| *key == name) {
        return (*expression).to_owned();
    }
    match arg.kind {
        Kind::Recipe => "self._recipe".to_owned(),
        _ if !declaration.has_parameter(name) => format!("self.{name}"),
        Kind::BytesList => format!("list({name})"),
        Kind::TextList => format!("to.words(\"{name}\", {name})"),
        _ => name.to_owned(),
    }
}
