//! Describes how a method of a Node class calls an operation of the API table.
//!
//! An operation's required arguments become parameters, and the others become members of the
//! method's `options`. A class or a method names a [`Source`] for each argument that differs.

use pinfold_glue::api::{Arg, Operation, OptionSet};
use pinfold_glue::table::API;

/// The generated methods of one class, or the generated functions of one file.
pub(super) struct Class {
    /// The name of the class, and of its region in `file`.
    pub(super) name: &'static str,
    /// The path of the source file below `node/src/recipes`.
    pub(super) file: &'static str,
    /// The expression for the client's inbox. A function and a static method declare `inbox`.
    pub(super) inbox: &'static str,
    /// The arguments that an instance supplies to all of its operations.
    pub(super) sources: &'static [(&'static str, Source)],
    pub(super) methods: Vec<Method>,
}

/// Where the value of an operation's argument comes from.
#[derive(Clone, Copy)]
pub(super) enum Source {
    /// The private field with the argument's name, which each call checks.
    Field,
    /// An expression whose value needs no check.
    Value(&'static str),
    /// Nowhere, so that the native module uses the default. This suits only a last argument.
    Omitted,
    /// A parameter without a default.
    Required,
    /// A parameter with the table's default.
    Optional,
    /// A parameter that differs from the argument, and the expression that converts it.
    /// Without a `doc`, it has the argument's text.
    Converted { declaration: &'static str, doc: Option<&'static str>, value: &'static str },
    /// The option with the argument's name and default.
    Option,
    /// An option that differs from the argument, and the expression that converts it.
    ConvertedOption { name: &'static str, value: &'static str },
    /// The time limit that `within` or `acquire` derives from `options.timeoutMs`.
    TimeLimit,
}

/// How a method is declared. A function and a static method take the client first.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    Method,
    Static,
    Function,
}

/// How a method starts its operation.
#[derive(Clone, Copy)]
pub(super) enum Call {
    /// With `Inbox.recipe`.
    Direct,
    /// With `within`, which rejects with `TIMEOUT` instead of returning null.
    Within,
    /// With a function that knows the options and decodes the result.
    Through(&'static str),
    /// With an expression that also supplies the arguments.
    Delegated(&'static str),
}

/// How the native result becomes the result of the method.
#[derive(Clone, Copy)]
pub(super) enum Decoder {
    /// A function of the native value.
    Function(&'static str),
    /// An expression in which `value` is the native value.
    Expression(&'static str),
}

/// The type of an `options` parameter, and the constant that lists its names.
#[derive(Clone, Copy)]
pub(super) struct Options {
    pub(super) kind: &'static str,
    pub(super) names: &'static str,
}

/// A method that forwards to one operation.
pub(super) struct Method {
    pub(super) name: String,
    pub(super) operation: &'static Operation,
    pub(super) form: Form,
    pub(super) call: Call,
    pub(super) options: Option<Options>,
    /// The type of the result, if it is not the table's.
    pub(super) result: Option<&'static str>,
    /// The decoder of the result, if it is not the table's.
    pub(super) decoder: Option<Decoder>,
    /// A statement that runs before the operation starts.
    pub(super) preparation: Option<&'static str>,
    /// The text in place of the table's, if the method covers only one case of its operation.
    pub(super) summary: Option<&'static str>,
    /// A paragraph with the facts that hold only in Node.
    pub(super) note: Option<&'static str>,
    sources: Vec<(&'static str, Source)>,
}

impl Method {
    pub(super) fn new(name: &str, operation: &str) -> Method {
        let operation =
            API.entry(operation).unwrap_or_else(|| panic!("unknown operation {operation}"));
        Method {
            name: name.to_owned(),
            operation,
            form: Form::Method,
            call: Call::Direct,
            options: None,
            result: None,
            decoder: None,
            preparation: None,
            summary: None,
            note: None,
            sources: Vec::new(),
        }
    }

    pub(super) fn form(self, form: Form) -> Method {
        Method { form, ..self }
    }

    pub(super) fn call(self, call: Call) -> Method {
        Method { call, ..self }
    }

    pub(super) fn options(self, kind: &'static str, names: &'static str) -> Method {
        Method { options: Some(Options { kind, names }), ..self }
    }

    pub(super) fn returns(self, result: &'static str) -> Method {
        Method { result: Some(result), ..self }
    }

    pub(super) fn decoder(self, decoder: Decoder) -> Method {
        Method { decoder: Some(decoder), ..self }
    }

    pub(super) fn after(self, statement: &'static str) -> Method {
        Method { preparation: Some(statement), ..self }
    }

    pub(super) fn summary(self, text: &'static str) -> Method {
        Method { summary: Some(text), ..self }
    }

    pub(super) fn note(self, text: &'static str) -> Method {
        Method { note: Some(text), ..self }
    }

    pub(super) fn with(mut self, argument: &'static str, source: Source) -> Method {
        let Operation { name, args, .. } = self.operation;
        assert!(args.iter().any(|arg| arg.name == argument), "{name} has no argument {argument}");
        self.sources.push((argument, source));
        self
    }

    /// Returns the operation's own arguments with their sources.
    pub(super) fn arguments(&self, class: &Class) -> Vec<(&'static Arg, Source)> {
        let source = |arg: &Arg| {
            let mut named = self.sources.iter().chain(class.sources);
            match named.find(|(name, _)| *name == arg.name) {
                Some((_, source)) => *source,
                None if arg.name == "wait_ms" => Source::TimeLimit,
                None if arg.default.is_some() => Source::Option,
                None => Source::Required,
            }
        };
        let (own, _) = crate::c::recipes::split(self.operation.args);
        own.iter().map(|arg| (arg, source(arg))).collect()
    }

    pub(super) fn has_time_limit(&self, class: &Class) -> bool {
        self.arguments(class).iter().any(|(_, source)| matches!(source, Source::TimeLimit))
    }

    /// Returns the option set that follows the operation's own arguments.
    pub(super) fn option_set(&self) -> Option<&'static OptionSet> {
        let (_, set) = crate::c::recipes::split(self.operation.args);
        set
    }
}
