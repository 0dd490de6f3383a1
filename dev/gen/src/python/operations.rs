//! Generates the base classes with the operations of a session and of an embedded server.

use pinfold_glue::api::{Arg, Default, Operation};
use pinfold_glue::table::API;

use super::function::{Function, submit};
use super::prose;
use super::template::Flavour;
use super::types::{argument_default, argument_type, result_of};

/// The operations that are written by hand, because Python represents a watch as an object.
const HANDWRITTEN: &[&str] = &["add_watch", "remove_watches"];

/// The documentation of the `timeout` parameter that every session operation accepts.
const TIMEOUT_DOC: &str = "The maximum time to wait for the response, in seconds. After this \
                           time the call raises :class:`CallTimeoutError`, and a write may still \
                           be applied. ``None`` waits for as long as the session is alive.";

const SERVER_CLASS: &str = r#"

Done = TypeVar("Done")


class ServerOperations(Generic[Done]):
    """Fault injection for an embedded server, for testing how clients react."""

    def _control(self, operation: str, *arguments: int) -> Done:
        raise NotImplementedError
"#;

pub(super) fn module(flavour: Flavour) -> String {
    let (owner, typing, answer) = match flavour {
        Flavour::Blocking => ("the blocking client", "Any, Generic, TypeVar", ""),
        Flavour::Pipeline => ("a pipeline", "Any", "from ._client.answer import Answer\n"),
        Flavour::Asyncio => ("the asyncio client", "Any", "from .answer import Answer\n"),
    };
    let mut out = format!(
        r#""""The operations of {owner}."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import {typing}

from pinfold import _conversion as to
from pinfold._native import MultiOp, Op, ReadOp
# vocabulary
from pinfold.errors import Error
{answer}

class Operations:
    """The operations of a session. The subclass implements ``_submit``."""

    _submit: Callable[..., Any]
"#
    );
    for operation in API.operations.iter().filter(|it| !HANDWRITTEN.contains(&it.name)) {
        out.push('\n');
        session_method(operation, flavour).write(&mut out, "    ");
    }
    // The blocking and asyncio servers both inherit this class.
    if flavour == Flavour::Blocking {
        out.push_str(SERVER_CLASS);
        for operation in API.server_operations {
            out.push('\n');
            server_method(operation).write(&mut out, "    ");
        }
    }
    flavour.finish(&out)
}

fn session_method(operation: &Operation, flavour: Flavour) -> Function {
    let (watch, positional): (Vec<&Arg>, _) =
        operation.args.iter().partition(|arg| arg.name == "watch");
    let mut method = documented_method(operation, &positional);
    let mut values: Vec<&str> = positional.iter().map(|arg| arg.name).collect();
    let (result, conversion) = result_of(operation);
    let mut options = conversion.map_or(String::new(), |name| format!(", {name}"));

    method.parameters.push("*".to_owned());
    if let [watch] = watch[..] {
        method.parameters.push("watch: Callable[[WatchEvent], object] | None = None".to_owned());
        method.fields.push(format!("{} The callback is called once.", field(watch)));
        values.push("watch is not None");
        options = format!(", {}, watch", conversion.unwrap_or("None"));
    }
    method.parameters.push("timeout: float | None = None".to_owned());
    method.fields.push(format!(":param timeout: {TIMEOUT_DOC}"));
    method.fields.extend(prose::raises(operation));
    method.result = flavour.resolve_reply(&format!("Reply[{result}]"));
    let op = format!("Op.{}({})", operation.name, values.join(", "));
    method.body = submit("self", &op, &format!("{options}, timeout=timeout"));
    method
}

fn server_method(operation: &Operation) -> Function {
    let args: Vec<&Arg> = operation.args.iter().collect();
    let mut method = documented_method(operation, &args);
    let values: String = args.iter().map(|arg| format!(", {}", arg.name)).collect();
    method.fields.extend(prose::raises(operation));
    method.result = "Done".to_owned();
    method.body = vec![format!("return self._control(\"{}\"{values})", operation.name)];
    method
}

/// Returns a method with the parameters `args`, which still lacks its result and its body.
fn documented_method(operation: &Operation, args: &[&Arg]) -> Function {
    let parameters = args.iter().copied().map(parameter);
    Function {
        name: operation.name.to_owned(),
        parameters: ["self".to_owned()].into_iter().chain(parameters).collect(),
        result: String::new(),
        paragraphs: prose::paragraphs(operation, false),
        fields: args.iter().copied().map(field).collect(),
        body: Vec::new(),
    }
}

fn parameter(arg: &Arg) -> String {
    let typed = format!("{}: {}", arg.name, argument_type(arg.kind));
    match arg.default {
        Some(Default::ClientAcl) => format!("{typed} | None = None"),
        Some(default) => format!("{typed} = {}", argument_default(arg.kind, default)),
        None => typed,
    }
}

fn field(arg: &Arg) -> String {
    format!(":param {}: {}", arg.name, prose::argument(arg))
}
