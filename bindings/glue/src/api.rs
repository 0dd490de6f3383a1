//! The types of the [API table](crate::table), and all of its parts except for the recipes.
//!
//! The `doc` strings are copied into Markdown tables and into the comments and string literals of
//! several languages, so they must not contain double quotes, backslashes or vertical bars. The
//! text of an operation or an argument marks the words that [depend on the language](text).

mod accessors;
mod enums;
mod errors;
mod options;
mod records;
mod server;
mod session;
mod submit_options;
pub mod text;

pub use accessors::Accessor;
pub(crate) use enums::ENUMS;
pub(crate) use errors::ERRORS;
pub(crate) use options::{OPTIONS, SERVER_OPTIONS};
pub use records::OWNERSHIP;
pub(crate) use records::RECORDS;
use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};
#[cfg(feature = "embedded")]
pub(crate) use server::Control;
pub(crate) use server::SERVER_OPERATIONS;
pub use server::ServerOperation;
pub(crate) use session::{PATH, SESSION_OPERATIONS};
pub(crate) use submit_options::{OPTION_SETS, SUBMIT_OPTIONS, with_submit_options};
use text::Wording;

use crate::Outcome;

/// An operation, which becomes a function or method in each language.
#[derive(Debug)]
pub struct Operation {
    /// The name in snake case, such as `get_children`.
    pub name: &'static str,
    /// The reference documentation, in full sentences.
    pub(crate) doc: &'static str,
    /// The arguments, in call order.
    pub args: &'static [Arg],
    /// The name of the record or scalar type that the operation returns on success.
    pub result: &'static str,
    /// The names of the errors that are specific to this operation.
    pub errors: &'static [&'static str],
}

impl Operation {
    /// Returns `true` if the operation has the argument `wait_ms`.
    pub fn waits(&self) -> bool {
        self.args.iter().any(|arg| arg.name == "wait_ms")
    }

    /// Returns the reference documentation.
    pub fn doc(&self) -> String {
        let timeout = if self.waits() { " Returns null if `wait_ms` elapses first." } else { "" };
        self.doc_in(&[]) + timeout
    }

    /// Returns the documentation for one language, which itself explains the end of `wait_ms`.
    pub fn doc_in(&self, wording: &Wording) -> String {
        text::render(self.doc, wording)
    }
}

impl Serialize for Operation {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("Operation", 5)?;
        fields.serialize_field("name", self.name)?;
        fields.serialize_field("doc", &self.doc())?;
        fields.serialize_field("args", self.args)?;
        fields.serialize_field("result", self.result)?;
        fields.serialize_field("errors", self.errors)?;
        fields.end()
    }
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
    #[serde(serialize_with = "text::serialize")]
    doc: &'static str,
}

impl Arg {
    /// Returns the reference documentation.
    pub fn doc(&self) -> String {
        self.doc_in(&[])
    }

    /// Returns the documentation for one language.
    pub fn doc_in(&self, wording: &Wording) -> String {
        text::render(self.doc, wording)
    }
}

/// Returns a required argument.
pub(crate) const fn arg(name: &'static str, kind: Kind, doc: &'static str) -> Arg {
    Arg { name, kind, default: None, doc }
}

/// Returns an argument that has a default.
pub const fn opt(name: &'static str, kind: Kind, default: Default, doc: &'static str) -> Arg {
    Arg { name, kind, default: Some(default), doc }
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

/// Returns the variants of the named enumeration, or an empty slice if the name is unknown.
pub(crate) fn variants(enumeration: &str) -> &'static [Variant] {
    let found = ENUMS.iter().find(|entry| entry.name == enumeration);
    found.map_or(&[], |entry| entry.variants)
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
    /// The values that a text field can have, or an empty list if it can have any.
    #[serde(skip)]
    pub choices: &'static [&'static str],
    #[serde(skip)]
    enumeration: Option<&'static str>,
}

impl FieldType {
    /// Returns the enumeration that this field's values belong to, if any.
    ///
    /// An integer field holds the numeric value of a variant. A text field holds the name of a
    /// variant.
    pub fn enumeration(&self) -> Option<&'static Enum> {
        ENUMS.iter().find(|entry| Some(entry.name) == self.enumeration)
    }
}
