//! Arguments of recipe operations and client options, and their validation against the API table.

use std::sync::Arc;

use bytes::Bytes;
use pinfold_client::{Acl, MultiOp};
use pinfold_recipes::internal::{JobHandle, ProvidedHold, TaskCall, Template};
use serde_json::{Value as Json, json};

use crate::api::{self, Arg, Default as DefaultValue, Kind, Operation};
use crate::enumeration::{name_of, value_of};
use crate::error::Error;

/// A dynamically typed argument passed in by a binding.
#[derive(Debug, Clone, PartialEq)]
pub enum Argument {
    /// An omitted argument. The default from the API table is used instead.
    Absent,
    /// A path or other string.
    Text(String),
    /// A byte string, copied out of the caller's memory.
    Bytes(Bytes),
    /// An integer, a recipe handle or the numeric value of an enum variant.
    Number(i64),
    /// A floating-point number.
    Real(f64),
    /// A boolean.
    Bool(bool),
    /// A list of strings.
    Texts(Vec<String>),
    /// A list of `(name, value)` pairs.
    Properties(Vec<(String, String)>),
    /// A list of byte strings.
    Payloads(Vec<Bytes>),
    /// The operations of a `multi` transaction.
    MultiOps(Vec<MultiOp>),
    /// The entries of an ACL.
    Acl(Vec<Acl>),
    /// A list of `(scheme, credentials)` pairs.
    Credentials(Vec<(String, Bytes)>),
    /// The template of an App's task, as [`Template::resolve`] returns it.
    Template(Template),
    /// The calls of an App's task, which the copies of an operation share.
    Calls(Arc<[TaskCall]>),
    /// The handle of an App's job.
    Job(JobHandle),
    /// A hold of any client, as [`Client::provided_hold`](crate::Client::provided_hold) returns it.
    Hold(Box<ProvidedHold>),
}

impl Argument {
    /// Creates an argument from the name of an enum variant.
    ///
    /// # Errors
    ///
    /// Returns `INVALID_ARGUMENT` if the enum has no such variant. The message lists the valid
    /// names.
    pub fn variant(enumeration: &str, name: &str) -> Result<Argument, Error> {
        value_of(enumeration, name).map(|value| Argument::Number(value.into()))
    }

    fn from_default(default: DefaultValue, kind: Kind) -> Argument {
        match (default, kind) {
            (DefaultValue::Number(number), _) => Argument::Number(number),
            (DefaultValue::Real(number), _) => Argument::Real(number),
            (DefaultValue::Bool(value), _) => Argument::Bool(value),
            (DefaultValue::Empty, Kind::TextList) => Argument::Texts(Vec::new()),
            (DefaultValue::Empty, Kind::Properties) => Argument::Properties(Vec::new()),
            (DefaultValue::Empty, Kind::MultiOps) => Argument::MultiOps(Vec::new()),
            (DefaultValue::Empty, Kind::Text) => Argument::Text(String::new()),
            (DefaultValue::Empty, _) => Argument::Bytes(Bytes::new()),
            (DefaultValue::Variant(name), kind) => kind
                .enumeration()
                .and_then(|enumeration| Argument::variant(enumeration, name).ok())
                .unwrap_or(Argument::Absent),
            (DefaultValue::Null | DefaultValue::ClientAcl, _) => Argument::Absent,
        }
    }

    /// Checks that this value has the type and range that `arg` requires.
    ///
    /// # Errors
    ///
    /// Returns `INVALID_ARGUMENT` if the type or value is invalid. The message names the argument
    /// and the expected type or range.
    pub fn fits(&self, arg: &Arg) -> Result<(), Error> {
        let (low, high) = match arg.kind {
            Kind::Path | Kind::Text => return self.check_type(arg, matches!(self, Self::Text(_))),
            Kind::Bytes => return self.check_type(arg, matches!(self, Self::Bytes(_))),
            Kind::Bool => return self.check_type(arg, matches!(self, Self::Bool(_))),
            Kind::F64 => return self.check_type(arg, matches!(self, Self::Real(_))),
            Kind::TextList => return self.check_type(arg, matches!(self, Self::Texts(_))),
            Kind::Properties => return self.check_type(arg, matches!(self, Self::Properties(_))),
            Kind::BytesList => return self.check_type(arg, matches!(self, Self::Payloads(_))),
            Kind::MultiOps => return self.check_type(arg, matches!(self, Self::MultiOps(_))),
            Kind::AclList => return self.check_type(arg, matches!(self, Self::Acl(_))),
            Kind::AuthList => return self.check_type(arg, matches!(self, Self::Credentials(_))),
            Kind::Template => return self.check_type(arg, matches!(self, Self::Template(_))),
            Kind::Calls => return self.check_type(arg, matches!(self, Self::Calls(_))),
            Kind::Job => return self.check_type(arg, matches!(self, Self::Job(_) | Self::Text(_))),
            Kind::Hold => return self.check_type(arg, matches!(self, Self::Hold(_))),
            Kind::I32 => (i32::MIN.into(), i32::MAX.into()),
            Kind::U32 => (0, u32::MAX.into()),
            Kind::Recipe | Kind::Watch => (0, i64::MAX),
            _ => (i64::MIN, i64::MAX),
        };
        let Argument::Number(number) = self else { return self.check_type(arg, false) };
        if let Some(enumeration) = arg.kind.enumeration() {
            let variants = api::variants(enumeration);
            if !variants.iter().any(|variant| i64::from(variant.value) == *number) {
                let message = format!("{}: invalid {enumeration} value {number}", arg.name);
                return Err(Error::invalid_argument(message));
            }
        }
        if (low..=high).contains(number) {
            return Ok(());
        }
        let message = format!("{} is {number}, but must be between {low} and {high}", arg.name);
        Err(Error::invalid_argument(message))
    }

    /// Converts the value of the option `arg` to JSON.
    ///
    /// An enum variant becomes its name. Bytes become a string if they are valid UTF-8, and an
    /// array of numbers otherwise.
    pub(crate) fn to_json(&self, arg: &Arg) -> Json {
        let bytes =
            |data: &Bytes| str::from_utf8(data).map_or_else(|_| json!(data[..]), Json::from);
        let entry =
            |acl: &Acl| json!({"perms": acl.perms, "scheme": acl.id.scheme, "id": acl.id.id});
        match self {
            // No option has one of these types.
            Argument::Absent
            | Argument::MultiOps(_)
            | Argument::Template(_)
            | Argument::Calls(_)
            | Argument::Job(_)
            | Argument::Hold(_) => Json::Null,
            Argument::Text(text) => json!(text),
            Argument::Bytes(data) => bytes(data),
            Argument::Number(number) => match (arg.kind.enumeration(), i32::try_from(*number)) {
                (Some(enumeration), Ok(value)) => json!(name_of(enumeration, value)),
                _ => json!(number),
            },
            Argument::Real(number) => json!(number),
            Argument::Bool(flag) => json!(flag),
            Argument::Texts(texts) => json!(texts),
            Argument::Properties(pairs) => pairs.iter().cloned().collect(),
            Argument::Payloads(payloads) => payloads.iter().map(bytes).collect(),
            Argument::Acl(acl) => acl.iter().map(entry).collect(),
            Argument::Credentials(pairs) => {
                pairs.iter().map(|(scheme, secret)| json!([scheme, bytes(secret)])).collect()
            }
        }
    }

    /// Returns the integer value, or `None` if the argument has another type.
    pub(crate) fn number(&self) -> Option<i64> {
        match self {
            Argument::Number(number) => Some(*number),
            _ => None,
        }
    }

    fn check_type(&self, arg: &Arg, type_matches: bool) -> Result<(), Error> {
        if type_matches
            || (*self == Argument::Absent && matches!(arg.default, Some(DefaultValue::Null)))
        {
            return Ok(());
        }
        let kind = arg.kind;
        Err(Error::invalid_argument(format!("{} must be of type {kind:?}", arg.name)))
    }
}

impl From<&str> for Argument {
    fn from(text: &str) -> Argument {
        Argument::Text(text.to_owned())
    }
}

impl From<String> for Argument {
    fn from(text: String) -> Argument {
        Argument::Text(text)
    }
}

impl From<Bytes> for Argument {
    fn from(bytes: Bytes) -> Argument {
        Argument::Bytes(bytes)
    }
}

impl From<i64> for Argument {
    fn from(number: i64) -> Argument {
        Argument::Number(number)
    }
}

/// Converts a recipe handle into an argument.
impl From<u64> for Argument {
    fn from(handle: u64) -> Argument {
        // Handles are tickets, which start at 1 and never get close to `i64::MAX`.
        Argument::Number(i64::try_from(handle).unwrap_or(i64::MAX))
    }
}

impl From<u32> for Argument {
    fn from(number: u32) -> Argument {
        Argument::Number(number.into())
    }
}

impl From<f64> for Argument {
    fn from(number: f64) -> Argument {
        Argument::Real(number)
    }
}

impl From<bool> for Argument {
    fn from(value: bool) -> Argument {
        Argument::Bool(value)
    }
}

impl From<Vec<String>> for Argument {
    fn from(strings: Vec<String>) -> Argument {
        Argument::Texts(strings)
    }
}

impl From<Vec<(String, String)>> for Argument {
    fn from(pairs: Vec<(String, String)>) -> Argument {
        Argument::Properties(pairs)
    }
}

impl From<Vec<Bytes>> for Argument {
    fn from(payloads: Vec<Bytes>) -> Argument {
        Argument::Payloads(payloads)
    }
}

impl From<Vec<MultiOp>> for Argument {
    fn from(ops: Vec<MultiOp>) -> Argument {
        Argument::MultiOps(ops)
    }
}

impl From<Vec<Acl>> for Argument {
    fn from(acl: Vec<Acl>) -> Argument {
        Argument::Acl(acl)
    }
}

impl<T: Into<Argument>> From<Option<T>> for Argument {
    fn from(value: Option<T>) -> Argument {
        value.map_or(Argument::Absent, Into::into)
    }
}

/// Replaces omitted arguments with their defaults from the API table, and validates every argument.
pub(crate) fn validate_arguments(
    operation: &Operation,
    mut arguments: Vec<Argument>,
) -> Result<Vec<Argument>, Error> {
    let name = operation.name;
    if arguments.len() > operation.args.len() {
        let actual = arguments.len();
        let expected = operation.args.len();
        let message = format!("{name} takes at most {expected} arguments, but got {actual}");
        return Err(Error::invalid_argument(message));
    }
    arguments.resize(operation.args.len(), Argument::Absent);
    for (argument, arg) in arguments.iter_mut().zip(operation.args) {
        if *argument == Argument::Absent {
            let default = arg.default.ok_or_else(|| {
                Error::invalid_argument(format!(
                    "{name}: required argument {} is missing",
                    arg.name
                ))
            })?;
            *argument = Argument::from_default(default, arg.kind);
        }
        argument.fits(arg)?;
    }
    Ok(arguments)
}
