//! Generates `pinfold.recipes` and `pinfold.asyncio.recipes` from `python/templates/recipes`.
//!
//! The templates fix the public names and the order of the parameters. The API table completes each
//! function that names one of its operations:
//!
//! ```python
//! @operation("counter_add")
//! def add(self, addend): ...
//! ```
//!
//! | The template has | It becomes |
//! |---|---|
//! | A parameter without a type | The argument of that name, with its type and default |
//! | No return type | The operation's result |
//! | No docstring, or the paragraph `{doc}` | The operation's text and errors |
//! | No `:param` entry for a parameter | The argument's text |
//! | The statement `...` | A statement that submits the operation and converts its result |
//! | `CALL` | The operation's name, followed by its arguments |
//!
//! An argument is the decorator's keyword of that name, as in `asked=True`, or else the parameter
//! or the attribute of that name. `CALL` ends before `wait_ms` and before the submit options, which
//! the body adds. The `template` module describes the differences between the two clients.

mod declaration;
mod method;

use xtask::build::workspace;

use self::declaration::Declaration;
use super::template::Flavour;

/// The parts of the module. A part can inherit from the classes of the earlier ones.
const TEMPLATES: &[&str] = &[
    "module",
    "handles",
    "lock",
    "election",
    "barrier",
    "counter",
    "group",
    "cache",
    "state_watch",
    "tree",
    "persistent_node",
    "partitioner",
    "queue",
    "locking_queue",
    "claim",
    "task_queue",
    "schedule",
    "master",
    "worker",
];

pub(super) fn module(flavour: Flavour) -> String {
    let templates: Vec<String> = TEMPLATES.iter().copied().map(read_template).collect();
    let template = templates.join("\n\n");
    let lines = flavour.select(&template);
    let mut rest = &lines[..];
    let mut out = String::new();
    while let [line, following @ ..] = rest {
        if let Some((declaration, length)) = Declaration::parse(rest) {
            method::complete(&declaration, flavour).write(&mut out, declaration.indent);
            rest = &rest[length..];
        } else {
            out += &flavour.resolve_reply(line);
            out.push('\n');
            rest = following;
        }
    }
    flavour.finish(&out)
}

fn read_template(name: &str) -> String {
    let path = workspace::root().join(format!("python/templates/recipes/{name}.py"));
    fs_err::read_to_string(path).unwrap_or_else(|error| panic!("{error}"))
}
