//! Maps the API table's arguments and results to TypeScript, and to the package's conversions.

use pinfold_glue::api::{Arg, Default, Kind};
use pinfold_glue::table::API;

use crate::node::syntax::{camel, literal, pascal};

/// Returns the type of the parameter for `arg`.
pub(super) fn parameter(arg: &Arg) -> &'static str {
    match arg.kind {
        Kind::Path | Kind::Text => "string",
        Kind::Bytes => "DataLike",
        Kind::BytesList => "readonly DataLike[]",
        Kind::U32 => "number",
        Kind::I64 if arg.name.ends_with("_ms") => "number",
        Kind::I64 => "Int64Like",
        Kind::MultiOps => "readonly MultiOp[]",
        kind => panic!("Node has no parameter type for {kind:?}; add it to {}", file!()),
    }
}

/// Returns the expression that checks and converts `value`, which the application has given for
/// `arg`.
pub(super) fn checked(arg: &Arg, value: &str) -> String {
    let check = match arg.kind {
        Kind::MultiOps => return format!("multiOps({value})"),
        Kind::Path | Kind::Text => "text",
        Kind::TextList => "texts",
        Kind::Bytes => "bytes",
        Kind::BytesList => "payloads",
        Kind::Bool => "bool",
        Kind::U32 => "uint32",
        Kind::I64 => "int64",
        kind if kind.enumeration().is_some() => "choice",
        kind => panic!("Node has no check for {kind:?}; add it to {}", file!()),
    };
    format!("argument.{check}(\"{}\", {value})", camel(arg.name))
}

/// Returns the binding of `arg` with its default, such as `limit = 100`.
pub(super) fn with_default(arg: &Arg) -> String {
    let default = match (arg.default, arg.kind) {
        (Some(Default::Empty), Kind::Text | Kind::Bytes) => "\"\"".to_owned(),
        (Some(default), _) => literal(default),
        (None, _) => panic!("the argument {} has no default", arg.name),
    };
    format!("{} = {default}", camel(arg.name))
}

/// Returns the type of the result that the table calls `name`.
pub(super) fn result(name: &str) -> String {
    if let Some(name) = name.strip_prefix("nullable_") {
        return result(name) + " | null";
    }
    match name {
        "done" => "void".to_owned(),
        "truth" => "boolean".to_owned(),
        "number" => "bigint".to_owned(),
        "task" => "string".to_owned(),
        "paths" => "string[]".to_owned(),
        record if API.records.iter().any(|entry| entry.name == record) => pascal(record),
        records => pascal(records.trim_end_matches('s')) + "[]",
    }
}

/// Returns the function of `record.ts` that decodes the result that the table calls `name`.
pub(super) fn decoder(name: &str) -> String {
    let function = match name {
        "multi_results" => "multi",
        "nullable_data" => "cached",
        "queue_counts" => "counts",
        "queue_metrics" => "metrics",
        name => name.trim_start_matches("nullable_"),
    };
    format!("record.{}", camel(function))
}
