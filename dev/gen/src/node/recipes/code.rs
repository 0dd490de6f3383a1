//! Writes the TypeScript of a method, in the layout that Biome gives it.

use pinfold_glue::api::Arg;

use super::model::{Call, Class, Decoder, Form, Method, Source};
use super::{text, types};
use crate::node::syntax::{WIDTH, camel, comment, list, pascal};

/// Returns the indentation of `method`, and its declaration up to the parameters.
pub(super) fn head(method: &Method) -> (&'static str, String) {
    let (indent, keywords) = match method.form {
        Form::Method => ("  ", ""),
        Form::Static => ("  ", "static async "),
        Form::Function => ("", "export function "),
    };
    (indent, format!("{keywords}{}(", method.name))
}

/// Returns the declaration of `method`, with its comment.
pub(super) fn method(class: &Class, method: &Method) -> String {
    let (indent, start) = head(method);
    let result = method.result.map_or_else(|| types::result(method.operation.result), Into::into);
    let end = format!("): Promise<{result}> {{");

    let mut out = comment(indent, &text::paragraphs(class, method));
    out += &list(indent, &start, &parameters(class, method), &end);
    out += &body(&format!("{indent}  "), class, method, &result);
    out + indent + "}\n"
}

fn parameters(class: &Class, method: &Method) -> Vec<String> {
    let declaration = |(arg, source): (&Arg, Source)| match source {
        Source::Required => Some(format!("{}: {}", camel(arg.name), types::parameter(arg))),
        Source::Optional => Some(types::with_default(arg)),
        Source::Converted { declaration, .. } => Some(declaration.to_owned()),
        _ => None,
    };
    let client = (method.form != Form::Method).then(|| "client: Client".to_owned());
    let own = method.arguments(class).into_iter().filter_map(declaration);
    let options = method.options.map(|options| format!("options?: {}", options.kind));
    client.into_iter().chain(own).chain(options).collect()
}

fn body(indent: &str, class: &Class, method: &Method, result: &str) -> String {
    let (inbox, mut out) = match method.form {
        Form::Method => (class.inbox, String::new()),
        Form::Static | Form::Function => {
            ("inbox", format!("{indent}const inbox = Inbox.of(client);\n"))
        }
    };
    let (decoder, definition) = decoder(indent, method, result);
    let (options, names) = method.options.map(|options| ("options", options.names)).unzip();
    let operation = format!("\"{}\"", method.operation.name);
    let (function, leading, trailing) = match method.call {
        Call::Direct => (format!("{inbox}.recipe"), None, [Some(&*decoder), options, names]),
        Call::Within => ("within".to_owned(), Some(inbox), [Some(&*decoder), options, names]),
        Call::Through(function) => (function.to_owned(), Some(inbox), [options, None, None]),
        Call::Delegated(expression) => return format!("{indent}return {expression};\n"),
    };
    let passed = [leading, Some(&operation), Some("args")].into_iter().chain(trailing);
    let passed: Vec<String> = passed.flatten().map(str::to_owned).collect();

    out += &arguments_function(indent, class, method);
    out += &definition;
    if let Some(statement) = method.preparation {
        out += &format!("{indent}{statement};\n");
    }
    out + &list(indent, &format!("return {function}("), &passed, ");")
}

/// Returns the name of the function that decodes the result, and its definition if it needs one.
fn decoder(indent: &str, method: &Method, result: &str) -> (String, String) {
    match method.decoder {
        None => (types::decoder(method.operation.result), String::new()),
        Some(Decoder::Function(function)) => (function.to_owned(), String::new()),
        Some(Decoder::Expression(expression)) => {
            let head = format!("{indent}const decode = (value: NativeValue): {result} =>");
            let line = format!("{head} {expression};");
            let lines = format!("{head}\n{indent}  {expression};");
            ("decode".to_owned(), if line.len() <= WIDTH { line } else { lines } + "\n")
        }
    }
}

/// Returns the definition of `args`, which checks the operation's arguments. The inbox calls it, so
/// that a wrong argument rejects the promise instead of throwing.
fn arguments_function(indent: &str, class: &Class, method: &Method) -> String {
    let arguments = method.arguments(class);
    let mut values: Vec<String> = arguments.iter().copied().filter_map(value).collect();
    let bindings: Vec<String> = arguments.iter().copied().filter_map(option_binding).collect();

    let mut inputs = Vec::new();
    if let Some(set) = method.option_set() {
        inputs.push(format!("given: {}", pascal(set.name)));
        values.push(format!("...this.#{}(given)", camel(set.name)));
    }
    if !bindings.is_empty() {
        let name = &method.name;
        let options = method.options.unwrap_or_else(|| panic!("{name} needs a type of options"));
        inputs.push(format!("{{ {} }}: {}", bindings.join(", "), options.kind));
    }
    if method.has_time_limit(class) {
        inputs.insert(0, "waitMs: number".to_owned());
    }
    list(indent, &format!("const args = ({}): unknown[] => [", inputs.join(", ")), &values, "];")
}

/// Returns the expression that the method passes for an argument.
fn value((arg, source): (&Arg, Source)) -> Option<String> {
    let name = camel(arg.name);
    Some(match source {
        Source::Omitted => return None,
        Source::Field => types::checked(arg, &format!("this.#{name}")),
        Source::Required | Source::Optional | Source::Option => types::checked(arg, &name),
        Source::TimeLimit => name,
        Source::Value(value)
        | Source::Converted { value, .. }
        | Source::ConvertedOption { value, .. } => value.to_owned(),
    })
}

/// Returns the pattern that takes an argument from the options, if it is one of them.
fn option_binding((arg, source): (&Arg, Source)) -> Option<String> {
    match source {
        Source::Option => Some(types::with_default(arg)),
        Source::ConvertedOption { name, .. } => Some(name.to_owned()),
        _ => None,
    }
}
