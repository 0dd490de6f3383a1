//! The templates of an App's tasks. See [`template`] for the methods.
//!
//! A mistake in a definition is thrown as a plain `Error`, which the caller gives a subject.

use napi::ValueType;
use napi::bindgen_prelude::{Either, FromNapiValue, Unknown};
use napi_derive::napi;
use pinfold_glue::Op;
use pinfold_glue::app::Error;
use pinfold_glue::template::{
    self, CallInput, Dialect, SUBMIT, SubmitOnce, TaskCall, Template, Templates,
};

use crate::argument::convert_arguments;
use crate::error::{ErrorFields, catch_panic, to_fields};

/// The defaults, the defined tasks and the declared schedules of one App.
#[napi]
pub struct NativeTemplates {
    inner: Templates,
}

#[napi]
impl NativeTemplates {
    /// Starts an App with these defaults.
    #[napi(constructor)]
    pub fn new(defaults: String, handler: Option<&NativeTemplate>) -> napi::Result<Self> {
        let inner = throw(Templates::new(&Dialect::NODE, &defaults, inner(handler)))?;
        Ok(NativeTemplates { inner })
    }

    /// Checks the retention options of an App, and returns its limits as JSON.
    #[napi]
    pub fn retention(options: String) -> napi::Result<String> {
        throw(template::retention(&Dialect::NODE, &options))
    }

    /// Returns the template of a task.
    #[napi]
    pub fn template(
        &self,
        names: Vec<String>,
        is_remote: bool,
        options: String,
        handler: Option<&NativeTemplate>,
    ) -> napi::Result<NativeTemplate> {
        Ok(NativeTemplate {
            inner: throw(self.inner.template(names, is_remote, &options, inner(handler)))?,
        })
    }

    /// Returns the declared schedules as JSON.
    #[napi]
    pub fn schedules(&self) -> napi::Result<String> {
        throw(self.inner.schedules())
    }

    /// Returns the definitions of the tasks as JSON, given the shapes of those that have `needs`.
    #[napi]
    pub fn definitions(&self, shapes: Vec<(String, String)>) -> String {
        self.inner.definitions(&shapes.into_iter().collect())
    }

    /// Rejects the name of a declared schedule.
    #[napi]
    pub fn check_undeclared(&self, name: String) -> napi::Result<()> {
        throw(self.inner.check_undeclared(&name))
    }
}

/// A task with the options of its jobs.
#[napi]
pub struct NativeTemplate {
    pub(crate) inner: Template,
}

#[napi]
impl NativeTemplate {
    /// Returns a copy in which `options` override the template's own.
    #[napi]
    pub fn with_options(
        &self,
        options: String,
        handler: Option<&NativeTemplate>,
    ) -> napi::Result<NativeTemplate> {
        Ok(NativeTemplate { inner: throw(self.inner.with(&options, inner(handler)))? })
    }

    /// Defines the task under its names, and declares the schedules in a JSON array.
    #[napi]
    pub fn define(&self, schedules: String) -> napi::Result<()> {
        throw(self.inner.define_with_schedules(&schedules))
    }

    /// Returns `true` if the jobs have an `onFailure` task.
    #[napi]
    pub fn has_on_failure(&self) -> bool {
        self.inner.has_on_failure()
    }

    /// Returns the options whose functions must be called for each call.
    #[napi]
    pub fn functions(&self) -> Vec<String> {
        self.inner.functions()
    }

    /// Returns the options whose functions must be called for a schedule.
    #[napi]
    pub fn scheduled_functions(&self) -> Vec<String> {
        self.inner.scheduled_functions()
    }

    /// Returns the definition of a schedule that is added at run time, as JSON.
    #[napi]
    pub fn added_schedule(&self, schedule: String) -> napi::Result<String> {
        throw(self.inner.added_schedule(&schedule))
    }
}

/// Names the submits of one attempt of a task that has `submitOnce`.
#[napi]
pub struct NativeCallReceipts {
    inner: SubmitOnce,
}

#[napi]
impl NativeCallReceipts {
    /// Starts an attempt of the job `parent`.
    #[napi(constructor)]
    pub fn new(parent: String) -> napi::Result<NativeCallReceipts> {
        let inner = template::submit_once(&parent);
        Ok(NativeCallReceipts {
            inner: inner.map_err(|error| napi::Error::from_reason(error.message))?,
        })
    }

    /// Returns the receipt of each call, given the arguments of [`SUBMIT`].
    #[napi]
    pub fn take(&mut self, args: Vec<Unknown<'_>>) -> napi::Result<Either<Taken, ErrorFields>> {
        let arguments = convert_arguments(SUBMIT, args)?;
        let take = || template::take_receipts(&mut self.inner, Op::recipe(SUBMIT, arguments?)?);
        Ok(match catch_panic(take) {
            Ok(receipts) => Either::A(Taken { receipts }),
            Err(error) => Either::B(to_fields(error)),
        })
    }

    /// Makes the receipts of a failed submit available again.
    #[napi]
    pub fn give_back(&mut self, receipts: Vec<String>) {
        self.inner.give_back(&receipts);
    }
}

/// The receipts of one submit. An array would look like an error.
#[napi(object)]
pub struct Taken {
    /// The receipt of each call.
    pub receipts: Vec<String>,
}

/// An input of a call, passed as `[pointer, job, is_outcome]`.
type InputEntry = (String, String, bool);

/// A call, passed as `[payload, keys, inputs, metadata]`. A part that is empty is `undefined`.
type CallEntry =
    (String, Option<Vec<String>>, Option<Vec<InputEntry>>, Option<Vec<(String, String)>>);

/// Converts a list of calls. A call that has only a payload is passed as that string, because
/// reading each element of an array is a call into the engine.
pub(crate) fn calls(list: Unknown<'_>) -> napi::Result<Vec<TaskCall>> {
    let list = Vec::<Unknown<'_>>::from_unknown(list)?;
    let mut calls = Vec::with_capacity(list.len());
    for call in list {
        let (payload, keys, inputs, metadata) = if call.get_type()? == ValueType::String {
            (String::from_unknown(call)?, None, None, None)
        } else {
            CallEntry::from_unknown(call)?
        };
        calls.push(TaskCall {
            payload: payload.into(),
            keys: keys.unwrap_or_default(),
            inputs: inputs.map(|list| list.into_iter().map(input).collect()).unwrap_or_default(),
            metadata,
            id: String::new(),
        });
    }
    Ok(calls)
}

fn input((pointer, job, is_outcome): InputEntry) -> CallInput {
    CallInput { pointer, job, is_outcome }
}

fn inner(template: Option<&NativeTemplate>) -> Option<Template> {
    template.map(|template| template.inner.clone())
}

pub(crate) fn throw<T>(result: Result<T, Error>) -> napi::Result<T> {
    result.map_err(|error| napi::Error::from_reason(error.message()))
}
