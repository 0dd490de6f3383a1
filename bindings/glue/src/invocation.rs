//! One call of an operation, from which its function takes the validated arguments.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::MultiOp;
use pinfold_recipes::JobId;
use pinfold_recipes::internal::{JobHandle, ProvidedHold, TaskCall, Template, parse_job_id};

use crate::Error;
use crate::api::Operation;
use crate::argument::{Argument, validate_arguments};

/// A call of an operation, with its validated arguments.
#[derive(Debug, Clone)]
pub(crate) struct Invocation {
    pub(crate) operation: &'static Operation,
    /// The ticket under which a client runs the call, or else 0.
    pub(crate) ticket: u64,
    /// Whether the call fails with `TIMEOUT` when its `wait_ms` elapses, instead of returning null.
    pub(crate) fails_on_timeout: bool,
    pub(crate) arguments: Vec<Argument>,
}

impl Invocation {
    pub(crate) fn new(
        operation: &'static Operation,
        arguments: Vec<Argument>,
    ) -> Result<Invocation, Error> {
        let arguments = validate_arguments(operation, arguments)?;
        Ok(Invocation { operation, ticket: 0, fails_on_timeout: false, arguments })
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
    /// their defaults. The operation's function has therefore used the wrong name or type, or has
    /// read the argument twice.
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

    /// Returns the handle in the argument called `name` without taking it, or 0 if it has none.
    pub(crate) fn peek_handle(&self, name: &str) -> u64 {
        self.peek(name).and_then(Argument::number).map_or(0, i64::cast_unsigned)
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

    /// Takes the ID of a job. In the public operations, that argument is called `task`.
    pub(crate) fn job_id(&mut self) -> Result<JobId, Error> {
        job_id(&self.text("task")?)
    }

    pub(crate) fn job(&mut self) -> Result<JobHandle, Error> {
        match self.take("job") {
            Argument::Job(job) => Ok(job),
            Argument::Text(id) => Ok(JobHandle::new(job_id(&id)?, Vec::new())),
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

/// Parses an argument that holds the ID of a job.
pub(crate) fn job_id(text: &str) -> Result<JobId, Error> {
    parse_job_id(text).map_err(|error| Error::without_code(&error))
}

/// Converts a retention period in milliseconds to a `Duration`. 0 means forever and returns `None`.
pub(crate) fn retention_period(milliseconds: u64) -> Option<Duration> {
    (milliseconds > 0).then(|| Duration::from_millis(milliseconds))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RecipeCall;

    fn text(text: &str) -> Argument {
        Argument::Text(text.to_owned())
    }

    #[test]
    fn omitted_arguments_take_their_defaults() {
        let mut call =
            RecipeCall::new("master_start", vec![text("/r"), text("m")]).unwrap().invocation;
        assert_eq!(call.u32("max_attempts").unwrap(), 3);
        assert_eq!(call.text("root").unwrap(), "/r");
    }

    #[test]
    fn a_read_that_does_not_match_the_api_table_fails() {
        let call =
            || RecipeCall::new("master_start", vec![text("/r"), text("m")]).unwrap().invocation;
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
