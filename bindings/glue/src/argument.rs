//! Arguments of recipe operations and client options, and their validation against the API table.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Acl, MultiOp};
use pinfold_recipes::JobId;
use pinfold_recipes::internal::{JobHandle, ProvidedHold, TaskCall, Template, parse_job_id};
use serde_json::{Value as Json, json};

use crate::api::{self, Arg, Default as DefaultValue, Kind, Operation};
use crate::enumeration::{name_of, value_of};
use crate::error::Error;
use crate::operations::{self, Entry, RECIPES};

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

/// A recipe operation together with its validated arguments.
#[derive(Debug, Clone)]
pub struct RecipeCall {
    operation: &'static Entry,
    arguments: Vec<Argument>,
    fails_on_timeout: bool,
}

impl RecipeCall {
    /// Creates a call to the recipe operation `name`.
    ///
    /// `arguments` must be in the order given by the API table. Trailing arguments may be left out.
    /// They take their default values, as does any [`Argument::Absent`].
    ///
    /// # Errors
    ///
    /// Returns `INVALID_ARGUMENT` if the operation is unknown, or if an argument is missing or
    /// invalid. The message names the argument.
    pub fn new(name: &str, arguments: Vec<Argument>) -> Result<RecipeCall, Error> {
        let operation = operations::find(name)
            .ok_or_else(|| Error::invalid_argument(format!("unknown recipe operation {name:?}")))?;
        let arguments = validate_arguments(operation, arguments)?;
        Ok(RecipeCall { operation, arguments, fails_on_timeout: false })
    }

    pub(crate) fn with_late_as_error(self) -> RecipeCall {
        RecipeCall { fails_on_timeout: true, ..self }
    }

    /// Returns `true` if the call should fail with `TIMEOUT` when its `wait_ms` elapses. If this
    /// returns `false`, the call returns null after a timeout.
    pub(crate) fn fails_on_timeout(&self) -> bool {
        self.fails_on_timeout
    }

    /// Returns the name of the recipe that the operation belongs to.
    pub(crate) fn recipe(&self) -> &'static str {
        let name = self.operation.name;
        let lists =
            |recipe: &&operations::Recipe| recipe.operations.iter().any(|it| it.name == name);
        let starts = |recipe: &&operations::Recipe| name.starts_with(recipe.name);
        let recipe = RECIPES.iter().find(lists).or_else(|| RECIPES.iter().find(starts));
        recipe.map_or("app", |recipe| recipe.name)
    }

    /// Returns the operation's name without the recipe prefix, such as `start` for `master_start`.
    pub(crate) fn verb(&self) -> &'static str {
        let name = self.operation.name;
        let verb = name.strip_prefix(self.recipe()).and_then(|rest| rest.strip_prefix('_'));
        verb.unwrap_or(name)
    }

    /// Returns the operation's entry in the API table.
    pub fn operation(&self) -> &'static Entry {
        self.operation
    }

    /// Returns the handle of the cache and the path, if this call is a cache lookup.
    pub(crate) fn as_lookup(&self) -> Option<(u64, &str)> {
        match (self.operation.name, &self.arguments[..]) {
            ("cache_get" | "cache_children", [Argument::Number(cache), Argument::Text(path)]) => {
                Some((cache.cast_unsigned(), path))
            }
            _ => None,
        }
    }

    /// Binds a partition's write or release to one ownership, and leaves any other call unchanged.
    /// `token_of` receives the partitioner's handle and the item, and returns the claim's token.
    #[must_use]
    pub fn with_partition_token(mut self, token_of: impl FnOnce(u64, &str) -> Option<i64>) -> Self {
        let name = match self.operation.name {
            "partitioner_write" => "partitioner_write_claim",
            "partitioner_release" => "partitioner_release_claim",
            _ => return self,
        };
        if let [Argument::Number(partitioner), Argument::Text(item), ..] = &self.arguments[..]
            && let Some(token) = token_of(partitioner.cast_unsigned(), item)
            && let Some(operation) = operations::find(name)
        {
            self.operation = operation;
            self.arguments.push(token.into());
        }
        self
    }

    /// Moves the argument called `name` out of the call. Returns [`Argument::Absent`] if the
    /// operation has no such argument, or if it has already been taken.
    fn take(&mut self, name: &str) -> Argument {
        let index = self.operation.args.iter().position(|arg| arg.name == name);
        index
            .and_then(|index| self.arguments.get_mut(index))
            .map_or(Argument::Absent, |argument| std::mem::replace(argument, Argument::Absent))
    }

    /// Returns the error for a read that does not match the API table.
    ///
    /// The caller's arguments were validated when the call was created, and omitted ones were given
    /// their defaults. The recipe's module has therefore used the wrong name or type, or has read
    /// the argument twice.
    fn wrong_type(&self, name: &str, expected: &str) -> Error {
        let operation = self.operation.name;
        Error::invalid_argument(format!("{operation}: {name} is missing or is not {expected}"))
    }

    pub(crate) fn text(&mut self, name: &str) -> Result<String, Error> {
        match self.take(name) {
            Argument::Text(text) => Ok(text),
            _ => Err(self.wrong_type(name, "a string")),
        }
    }

    pub(crate) fn bytes(&mut self, name: &str) -> Result<Bytes, Error> {
        match self.take(name) {
            Argument::Bytes(bytes) => Ok(bytes),
            _ => Err(self.wrong_type(name, "a byte string")),
        }
    }

    pub(crate) fn number(&mut self, name: &str) -> Result<i64, Error> {
        match self.take(name) {
            Argument::Number(number) => Ok(number),
            _ => Err(self.wrong_type(name, "an integer")),
        }
    }

    /// Returns `true` if the argument called `name` is `number`, without taking it.
    pub(crate) fn is_number(&self, name: &str, number: i64) -> bool {
        self.peek(name).and_then(Argument::number) == Some(number)
    }

    /// Returns the handle in the argument called `name`, without taking it.
    pub(crate) fn peek_handle(&self, name: &str) -> Option<u64> {
        self.peek(name).and_then(Argument::number).map(i64::cast_unsigned)
    }

    /// Returns `true` if the argument called `name` is the empty string, without taking it.
    pub(crate) fn is_empty_text(&self, name: &str) -> bool {
        matches!(self.peek(name), Some(Argument::Text(text)) if text.is_empty())
    }

    fn peek(&self, name: &str) -> Option<&Argument> {
        let index = self.operation.args.iter().position(|arg| arg.name == name)?;
        self.arguments.get(index)
    }

    pub(crate) fn u32(&mut self, name: &str) -> Result<u32, Error> {
        u32::try_from(self.number(name)?)
            .map_err(|_| self.wrong_type(name, "an unsigned 32-bit integer"))
    }

    /// Takes a duration in milliseconds, and fails if it is negative.
    pub(crate) fn milliseconds(&mut self, name: &str) -> Result<u64, Error> {
        self.non_negative(name)
    }

    /// Takes an integer, and fails if it is negative.
    pub(crate) fn non_negative(&mut self, name: &str) -> Result<u64, Error> {
        let number = self.number(name)?;
        u64::try_from(number).map_err(|_| {
            Error::invalid_argument(format!("{name} is {number}, but must not be negative"))
        })
    }

    pub(crate) fn float(&mut self, name: &str) -> Result<f64, Error> {
        match self.take(name) {
            Argument::Real(number) => Ok(number),
            _ => Err(self.wrong_type(name, "a floating-point number")),
        }
    }

    pub(crate) fn boolean(&mut self, name: &str) -> Result<bool, Error> {
        match self.take(name) {
            Argument::Bool(flag) => Ok(flag),
            _ => Err(self.wrong_type(name, "a boolean")),
        }
    }

    pub(crate) fn payloads(&mut self, name: &str) -> Result<Vec<Bytes>, Error> {
        match self.take(name) {
            Argument::Payloads(payloads) => Ok(payloads),
            _ => Err(self.wrong_type(name, "a list of byte strings")),
        }
    }

    pub(crate) fn handle(&mut self) -> Result<u64, Error> {
        self.non_negative("recipe")
    }

    pub(crate) fn strings(&mut self, name: &str) -> Result<Vec<String>, Error> {
        match self.take(name) {
            Argument::Texts(strings) => Ok(strings),
            _ => Err(self.wrong_type(name, "a list of strings")),
        }
    }

    pub(crate) fn properties(&mut self, name: &str) -> Result<Vec<(String, String)>, Error> {
        match self.take(name) {
            Argument::Properties(pairs) => Ok(pairs),
            _ => Err(self.wrong_type(name, "a map of strings")),
        }
    }

    pub(crate) fn template(&mut self) -> Result<Template, Error> {
        match self.take("template") {
            Argument::Template(template) => Ok(template),
            _ => Err(self.wrong_type("template", "a template")),
        }
    }

    pub(crate) fn calls(&mut self) -> Result<Arc<[TaskCall]>, Error> {
        match self.take("calls") {
            Argument::Calls(calls) => Ok(calls),
            _ => Err(self.wrong_type("calls", "a list of calls")),
        }
    }

    pub(crate) fn job(&mut self) -> Result<JobHandle, Error> {
        match self.take("job") {
            Argument::Job(job) => Ok(job),
            Argument::Text(id) => Ok(JobHandle::new(task_id(&id)?, Vec::new())),
            _ => Err(self.wrong_type("job", "a job")),
        }
    }

    pub(crate) fn hold(&mut self) -> Result<ProvidedHold, Error> {
        match self.take("hold") {
            Argument::Hold(hold) => Ok(*hold),
            _ => Err(self.wrong_type("hold", "a hold")),
        }
    }

    pub(crate) fn multi_ops(&mut self, name: &str) -> Result<Vec<MultiOp>, Error> {
        match self.take(name) {
            Argument::MultiOps(ops) => Ok(ops),
            _ => Err(self.wrong_type(name, "a list of operations")),
        }
    }
}

/// Parses an argument that holds the ID of a task.
pub(crate) fn task_id(task: &str) -> Result<JobId, Error> {
    parse_job_id(task).map_err(|error| Error::without_code(&error))
}

/// Converts a retention period in milliseconds to a `Duration`. 0 means forever and returns `None`.
pub(crate) fn retention_period(milliseconds: u64) -> Option<Duration> {
    (milliseconds > 0).then(|| Duration::from_millis(milliseconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> Argument {
        Argument::Text(text.to_owned())
    }

    #[test]
    fn omitted_arguments_take_their_defaults() {
        let mut call = RecipeCall::new("master_start", vec![text("/r"), text("m")]).unwrap();
        assert_eq!(call.u32("max_attempts").unwrap(), 3);
        assert_eq!(call.text("root").unwrap(), "/r");
    }

    #[test]
    fn a_read_that_does_not_match_the_api_table_fails() {
        let call = || RecipeCall::new("master_start", vec![text("/r"), text("m")]).unwrap();
        let message = "master_start: max_attempts is missing or is not a string";
        assert_eq!(call().text("max_attempts"), Err(Error::invalid_argument(message)));
        assert!(call().bytes("id").is_err());
        assert!(call().number("id").is_err());
        assert!(call().u32("id").is_err());
        assert!(call().float("id").is_err());
        assert!(call().boolean("id").is_err());
        assert!(call().payloads("id").is_err());
        assert!(call().strings("id").is_err());
        assert!(call().properties("id").is_err());
        assert!(call().multi_ops("id").is_err());
        assert!(call().handle().is_err(), "the operation has no handle");

        let mut call = call();
        assert_eq!(call.text("id").unwrap(), "m");
        assert!(call.text("id").is_err(), "the argument has been taken");
    }

    #[test]
    fn validation_errors_name_the_invalid_argument() {
        let error_message = |name: &str, arguments: Vec<Argument>| {
            RecipeCall::new(name, arguments).expect_err("invalid call").message
        };
        assert!(error_message("get", vec![text("/r")]).contains("get"));
        assert!(error_message("master_start", vec![text("/r")]).contains("argument id is missing"));
        let id = Argument::Number(7);
        assert!(error_message("master_start", vec![text("/r"), id]).contains("id must be"));
        let attempts = Argument::Number(-1);
        let message = error_message("master_start", vec![text("/r"), text("m"), attempts]);
        assert!(message.contains("max_attempts is -1"), "{message}");
        let layout = Argument::Number(99);
        let message = error_message("lock_acquire", vec![text("/l"), Argument::Absent, layout]);
        assert!(message.contains("invalid lock_layout value 99"), "{message}");
        let message = Argument::variant("lock_layout", "x").expect_err("unknown variant").message;
        assert!(message.contains("curator"), "{message}");
    }
}
