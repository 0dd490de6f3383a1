//! The templates of an App's tasks, and the operation that submits their calls.

use std::sync::Arc;

use bytes::Bytes;
use pinfold_recipes::TaskOptions;
use pinfold_recipes::internal::Retention;
pub use pinfold_recipes::internal::{
    CallInput, Dialect, SubmitOnce, TaskCall, Template, Templates,
};

use crate::invocation::{Invocation, job_id};
use crate::{Error, Op};

/// The name of the operation that submits calls.
pub const SUBMIT: &str = "task_submit";

/// Converts an error about a definition. The SDK embeds the message in one of its own, so the
/// message omits the code.
pub fn definition_error(error: &pinfold_client::Error) -> Error {
    Error::invalid_argument(error.message())
}

/// Checks the retention options of an App, and returns its [`Retention`] as JSON.
///
/// # Errors
///
/// Returns the errors of [`Retention::new`].
pub fn retention(dialect: &Dialect, options: &str) -> Result<String, pinfold_client::Error> {
    Retention::new(dialect, options).map(|retention| serde_json::json!(retention).to_string())
}

/// Starts naming the submits of one attempt of the job `parent`.
///
/// # Errors
///
/// Returns `INVALID_ARGUMENT` if `parent` is not an ID.
pub fn submit_once(parent: &str) -> Result<SubmitOnce, Error> {
    job_id(parent).map(SubmitOnce::new)
}

/// Returns the receipt for each call of the operation [`SUBMIT`].
///
/// # Errors
///
/// Returns `INVALID_ARGUMENT` if an option or a key is invalid.
pub fn take_receipts(attempt: &mut SubmitOnce, op: Op) -> Result<Vec<String>, Error> {
    let (template, calls) = calls(&mut submission(op)?)?;
    Ok(attempt.take(&template, &calls)?)
}

/// Returns the payload and the options for each call of the operation [`SUBMIT`].
pub(crate) fn jobs(op: Op) -> Result<Vec<(Bytes, TaskOptions)>, Error> {
    let (template, calls) = calls(&mut submission(op)?)?;
    Ok(template.jobs(&calls)?)
}

fn submission(op: Op) -> Result<Invocation, Error> {
    match op {
        Op::Recipe(call) if call.entry.name == SUBMIT => Ok(call.invocation),
        _ => Err(Error::invalid_argument(format!("the operation must be {SUBMIT}"))),
    }
}

fn calls(call: &mut Invocation) -> Result<(Template, Arc<[TaskCall]>), Error> {
    Ok((call.template()?, call.calls()?))
}
