//! The API table, which describes everything that the language bindings expose.
//!
//! The table lists the operations with their arguments and defaults, along with the enumerations,
//! error codes and records. `cargo x gen` uses it to generate the exception classes, constants,
//! type stubs and reference documentation of each language. Every binding can also report the table
//! it was built with (see [`json`]), which lets tests detect generated code that is out of date.
//!
//! # Writing doc strings
//!
//! The `doc` strings are copied into Markdown tables and into the comments and string literals of
//! several languages, so they must not contain double quotes, backslashes or vertical bars. The
//! generators also depend on these conventions:
//!
//! - An operation with a `wait_ms` argument ends with the sentence [`NULL_ON_TIMEOUT`], which the C
//!   and C++ generators replace.
//! - A version argument contains "-1 matches any version". The C generator substitutes a constant
//!   for the number.
//! - A field that holds an enumeration value names the enumeration in backticks. See
//!   [`FieldType::enumeration`].
//! - A text field with a fixed set of values lists them as "one of `a`, `b` or `c`." The Node
//!   generator turns the list into a union type.

mod accessors;
mod enums;
mod errors;
mod operations;
mod options;
mod recipes;
mod records;
mod server;

pub use accessors::Accessor;
pub use records::OWNERSHIP;
use serde::Serialize;

use crate::Outcome;

/// The last sentence in the documentation of every operation that has a `wait_ms` argument.
pub const NULL_ON_TIMEOUT: &str = "Returns null if `wait_ms` elapses first.";

/// The root of the API table.
#[derive(Debug, Serialize)]
pub struct Api {
    /// The version of the package that contains the table.
    pub version: &'static str,
    /// The options of `Client::open`, with their defaults.
    pub options: &'static [Arg],
    /// The options of the embedded server, with their defaults.
    pub server_options: &'static [Arg],
    /// The fault injection operations of the embedded server. See `Server::call`.
    pub server_operations: &'static [Operation],
    /// Groups of options that several operations take as their last arguments.
    pub option_sets: &'static [OptionSet],
    /// The operations of a session, in documentation order.
    pub operations: &'static [Operation],
    /// The recipes and their operations.
    pub recipes: &'static [Recipe],
    /// The enumerations.
    pub enums: &'static [Enum],
    /// The error codes.
    pub errors: &'static [ErrorCode],
    /// The record types used in results and events.
    pub records: &'static [RecordType],
}

impl Api {
    /// Looks up a recipe operation by name, and returns it along with its recipe.
    pub fn recipe(&self, name: &str) -> Option<(&'static Recipe, &'static Operation)> {
        [&recipes::app::APP].into_iter().chain(self.recipes).find_map(|recipe| {
            let private = recipes::host::operations(recipe.name);
            let mut operations = recipe.operations.iter().chain(private);
            Some((recipe, operations.find(|operation| operation.name == name)?))
        })
    }

    /// Returns the variants of the named enumeration, or an empty slice if the name is unknown.
    pub fn variants(&self, enumeration: &str) -> &'static [Variant] {
        let found = self.enums.iter().find(|entry| entry.name == enumeration);
        found.map_or(&[], |entry| entry.variants)
    }
}

/// An operation, which becomes a function or method in each language.
#[derive(Debug, Serialize)]
pub struct Operation {
    /// The name in snake case, such as `get_children`.
    pub name: &'static str,
    /// The reference documentation, in full sentences.
    pub doc: &'static str,
    /// The arguments, in call order.
    pub args: &'static [Arg],
    /// The name of the record or scalar type that the operation returns on success.
    pub result: &'static str,
    /// The names of the errors that are specific to this operation.
    pub errors: &'static [&'static str],
    /// How the operation is started and stopped among the client's other operations.
    #[serde(skip)]
    pub(crate) ordering: Ordering,
}

/// How the executor starts and stops an operation. There is no default, so each operation of the
/// table has to choose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ordering {
    /// Starts in the order of the calls, and stops when it is cancelled or the client closes.
    Plain,
    /// Writes to a counter or a queue, other than to return an item. If the caller has a hold, the
    /// write never moves to a later session.
    SessionBound,
    /// Turns something on or off, after the earlier switches of its path. If it is cancelled while
    /// it waits for them, it is never sent.
    Switch,
    /// Starts on the calling thread, because it usually only replaces a value in memory.
    Inline,
    /// May continue for a short time while the client closes, because its work would be repeated if
    /// it were aborted.
    OutlastsClose,
}

/// A group of options shared by several operations. In C, each group is a struct.
#[derive(Debug, Serialize)]
pub struct OptionSet {
    /// The name in snake case.
    pub name: &'static str,
    /// The reference documentation, in full sentences.
    pub doc: &'static str,
    /// The options in the group. Every option has a default.
    pub options: &'static [Arg],
}

/// A group of high-level operations that are built from session requests.
///
/// Many recipe operations return a handle to a recipe that keeps running in the background.
#[derive(Debug, Serialize)]
pub struct Recipe {
    /// The name in snake case. Most of the recipe's operations use it as a prefix.
    pub name: &'static str,
    /// A one-line summary, which is also the title of the recipe's section in the C header.
    pub doc: &'static str,
    /// The recipe's operations, in documentation order.
    pub operations: &'static [Operation],
}

/// An argument of an operation, or an option.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Arg {
    /// The name in snake case. A unit, if any, is the suffix, as in `wait_ms`.
    pub name: &'static str,
    /// The type of the value.
    #[serde(rename = "type")]
    pub kind: Kind,
    /// The default value, or `None` if the argument is required.
    pub default: Option<Default>,
    /// The reference documentation, in full sentences.
    pub doc: &'static str,
}

/// The type of an argument or record field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// An absolute znode path.
    Path,
    /// A UTF-8 string.
    Text,
    /// A list of UTF-8 strings.
    TextList,
    /// A byte string.
    Bytes,
    /// A byte string or null. Null is distinct from an empty byte string.
    NullableBytes,
    /// A 32-bit signed integer.
    I32,
    /// A 32-bit unsigned integer.
    U32,
    /// A 64-bit signed integer.
    I64,
    /// A 64-bit floating-point number.
    F64,
    /// A boolean.
    Bool,
    /// A list of byte strings.
    BytesList,
    /// A value of the `lock_mode` enumeration.
    LockMode,
    /// A value of the `lock_layout` enumeration.
    LockLayout,
    /// A value of the `election_layout` enumeration.
    ElectionLayout,
    /// A value of the `assignment_strategy` enumeration.
    AssignmentStrategy,
    /// A value of the `missed_times` enumeration.
    MissedTimes,
    /// A value of the `create_mode` enumeration.
    CreateMode,
    /// A value of the `watch_mode` enumeration.
    WatchMode,
    /// A value of the `watch_type` enumeration.
    WatchType,
    /// A value of the `tls_verify` enumeration.
    TlsVerify,
    /// A map from names to string values.
    Properties,
    /// A list of `acl` records.
    AclList,
    /// A list of operations for a `multi` request.
    MultiOps,
    /// A list of results from a `multi` request.
    MultiResults,
    /// A list of reads for a `multi_read` request.
    ReadOps,
    /// A list of `identity` records.
    IdentityList,
    /// The ID of a watch, which is the ticket of the operation that set the watch.
    Watch,
    /// The handle of a running recipe.
    Recipe,
    /// A list of `(scheme, credentials)` pairs.
    AuthList,
    /// The template of an App's task. Only private operations take one.
    Template,
    /// A list of calls of an App's task. Only private operations take one.
    Calls,
    /// The handle of an App's job, or its ID if there is no task to check. A submit then creates no
    /// native object for its jobs. Only private operations take one.
    Job,
    /// A hold of any client. Only private operations take one.
    Hold,
    /// A `stat` record.
    Stat,
    /// A `stat` record or null.
    NullableStat,
}

impl Kind {
    /// Returns the name of the enumeration that this type refers to, or `None` for other types.
    pub fn enumeration(self) -> Option<&'static str> {
        match self {
            Kind::CreateMode => Some("create_mode"),
            Kind::WatchMode => Some("watch_mode"),
            Kind::WatchType => Some("watch_type"),
            Kind::TlsVerify => Some("tls_verify"),
            Kind::LockMode => Some("lock_mode"),
            Kind::LockLayout => Some("lock_layout"),
            Kind::ElectionLayout => Some("election_layout"),
            Kind::AssignmentStrategy => Some("assignment_strategy"),
            Kind::MissedTimes => Some("missed_times"),
            _ => None,
        }
    }
}

/// The default value of an argument or option.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Default {
    /// An integer.
    Number(i64),
    /// A floating-point number.
    Real(f64),
    /// A boolean.
    Bool(bool),
    /// Null, meaning that the option is unset.
    Null,
    /// An empty string, byte string or list.
    Empty,
    /// The name of an enumeration variant.
    Variant(&'static str),
    /// The client's `default_acl` option.
    ClientAcl,
}

/// An enumeration. The numeric values of its variants never change.
#[derive(Debug, Serialize)]
pub struct Enum {
    /// The name in snake case.
    pub name: &'static str,
    /// The reference documentation, in full sentences.
    pub doc: &'static str,
    /// The variants, in documentation order.
    pub variants: &'static [Variant],
}

/// A variant of an enumeration.
#[derive(Debug, Serialize)]
pub struct Variant {
    /// The name in snake case.
    pub name: &'static str,
    /// The numeric value, as used by C and the native modules.
    pub value: i32,
    /// The reference documentation, in full sentences.
    pub doc: &'static str,
}

/// An error code and its documentation.
#[derive(Debug, Serialize)]
pub struct ErrorCode {
    /// The numeric code. Pinfold's own codes are -1000 and below, and the rest are ZooKeeper's.
    pub code: i32,
    /// The stable name in upper snake case, such as `NO_NODE`.
    pub name: &'static str,
    /// The reference documentation, which explains when the error occurs.
    pub doc: &'static str,
    /// Advice on whether to retry the call, shown in `docs/reference/errors.md`.
    #[serde(skip)]
    pub retry: &'static str,
    /// The cases in which the outcome differs from [`ErrorCode::default_outcome`], as
    /// `(outcome, condition)` pairs.
    ///
    /// Each condition is a clause such that the documentation can print "if" in front of it.
    #[serde(skip)]
    pub other_outcomes: &'static [(Outcome, &'static str)],
}

/// A record type with named fields.
#[derive(Debug, Serialize)]
pub struct RecordType {
    /// The name in snake case.
    pub name: &'static str,
    /// The reference documentation, in full sentences.
    pub doc: &'static str,
    /// The fields, in the order in which the bindings receive them.
    pub fields: &'static [FieldType],
}

/// A field of a record.
#[derive(Debug, Serialize)]
pub struct FieldType {
    /// The name in snake case.
    pub name: &'static str,
    /// The type of the value.
    #[serde(rename = "type")]
    pub kind: Kind,
    /// The reference documentation, in full sentences.
    pub doc: &'static str,
}

impl FieldType {
    /// Returns the enumeration that this field's values belong to, if any. We find the enumeration
    /// by searching the field's documentation for a name in backticks.
    ///
    /// An integer field holds the numeric value of a variant. A text field holds the name of a
    /// variant.
    pub fn enumeration(&self) -> Option<&'static Enum> {
        API.enums.iter().find(|entry| self.doc.contains(&format!("`{}`", entry.name)))
    }
}

/// The API table of this build.
pub static API: Api = Api {
    version: env!("CARGO_PKG_VERSION"),
    options: options::OPTIONS,
    server_options: options::SERVER_OPTIONS,
    server_operations: server::SERVER_OPERATIONS,
    option_sets: recipes::OPTION_SETS,
    operations: operations::OPERATIONS,
    recipes: recipes::RECIPES,
    enums: enums::ENUMS,
    errors: errors::ERRORS,
    records: records::RECORDS,
};

/// Returns the API table as JSON. A binding uses this to report the table that it was built with.
pub fn json() -> String {
    serde_json::to_string(&API).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_operations() -> impl Iterator<Item = &'static Operation> {
        let recipes = API.recipes.iter().flat_map(|recipe| recipe.operations);
        API.operations.iter().chain(API.server_operations).chain(recipes)
    }

    #[test]
    fn operation_names_and_error_codes_are_unique() {
        let mut names: Vec<_> = all_operations().map(|op| op.name).collect();
        names.sort_unstable();
        for pair in names.windows(2) {
            assert_ne!(pair[0], pair[1]);
        }
        let mut codes: Vec<_> = API.errors.iter().map(|error| error.code).collect();
        codes.sort_unstable();
        for pair in codes.windows(2) {
            assert_ne!(pair[0], pair[1]);
        }
    }

    #[test]
    fn only_operations_with_wait_ms_document_null_on_timeout() {
        for operation in all_operations() {
            let has_wait = operation.args.iter().any(|arg| arg.name == "wait_ms");
            assert_eq!(operation.doc.ends_with(NULL_ON_TIMEOUT), has_wait, "{}", operation.name);
        }
    }

    /// A switch changes something at a path, and has an opposite. This catches an entry that was
    /// copied from another operation together with its `ordering`.
    #[test]
    fn operations_with_an_opposite_at_a_path_are_switches() {
        const OPPOSITES: [[&str; 2]; 3] =
            [["pause", "resume"], ["set", "remove"], ["add", "remove"]];
        let private = API.recipes.iter().flat_map(|recipe| recipes::host::operations(recipe.name));
        for operation in all_operations().chain(private).chain(recipes::app::APP.operations) {
            let has_path = operation.args.first().is_some_and(|arg| arg.kind == Kind::Path);
            for [on, off] in OPPOSITES {
                if has_path
                    && operation.name.contains(on)
                    && let Some((_, opposite)) = API.recipe(&operation.name.replace(on, off))
                {
                    let orderings = [operation.ordering, opposite.ordering];
                    assert_eq!(orderings, [Ordering::Switch; 2], "{}", operation.name);
                }
            }
        }
    }

    #[test]
    fn operations_list_only_known_errors() {
        for operation in all_operations() {
            for name in operation.errors {
                assert!(
                    API.errors.iter().any(|error| error.name == *name),
                    "{} lists the unknown error {name}",
                    operation.name
                );
            }
        }
    }
}
