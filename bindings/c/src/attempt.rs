//! Calls an App's handlers, and provides the functions that they call.

use std::cell::Cell;
use std::ffi::c_void;
use std::ptr::{self, without_provenance_mut};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use nix::sys::signal::SigSet;
use pinfold_glue::app::{self as glue, AttemptError, Output};
use pinfold_system::internal::{BlockedSignals, lock};
use serde_json::{Value, json};

use crate::argconv::{CText, UserData};
use crate::dispatch::timeout;
use crate::exceptions;
use crate::failure::{Failure, OK, TASK_FAILED, guard, guard_or, take_last_error};
use crate::json::{Access, Json, kind};
use crate::kinds::{pinfold_attempt_t, pinfold_json_t, pinfold_status_t};
use crate::registry::{self, HandleType};

/// The values of `retry_ms` that are not delays. The header defines them as `PINFOLD_RETRY_*`.
/// None of them is -1, which is `PINFOLD_FOREVER`.
const RETRY_BACKOFF: i64 = -2;
const RETRY_NEVER: i64 = -3;
const RETRY_DECLINE: i64 = -4;

thread_local! {
    /// The handler that this thread is running, or NULL.
    static RUNNING_HANDLER: Cell<*const Handler> = const { Cell::new(ptr::null()) };
    /// The attempt that the handler has received, or NULL.
    static RUNNING_ATTEMPT: Cell<*const pinfold_attempt_t> = const { Cell::new(ptr::null()) };
}

/// Returns `true` if this thread is running `handler`.
pub(crate) fn is_running(handler: &Handler) -> bool {
    ptr::eq(RUNNING_HANDLER.get(), handler)
}

/// Returns the attempt whose handler this thread is running.
pub(crate) fn current() -> Option<glue::Attempt> {
    let handle = Some(RUNNING_ATTEMPT.get()).filter(|handle| !handle.is_null())?;
    Some(registry::get::<Attempt>(handle).ok()?.glue.clone())
}

/// The application's function for one task.
pub(crate) struct Handler {
    pub(crate) name: String,
    pub(crate) function:
        extern "C-unwind" fn(*mut c_void, *mut pinfold_attempt_t) -> pinfold_status_t,
    pub(crate) user_data: UserData,
}

/// The state behind a `pinfold_attempt_t` handle.
struct Attempt {
    glue: glue::Attempt,
    name: String,
    args: Document,
    result: Document,
    info: OnceLock<Document>,
    /// The failure that the handler has chosen.
    failure: Mutex<Option<AttemptError>>,
    error_type: Mutex<String>,
}

impl HandleType for Attempt {
    type Opaque = pinfold_attempt_t;
    const NAME: &'static str = "attempt";
}

/// A JSON document whose handle is valid for as long as its attempt.
struct Document {
    json: Arc<Json>,
    handle: usize,
}

impl Document {
    fn new(value: Value, audited: Option<Access>) -> Document {
        let json = Json::new(value, audited);
        Document { handle: registry::insert(json.clone()).addr(), json }
    }

    fn handle(&self) -> *mut pinfold_json_t {
        without_provenance_mut(self.handle)
    }

    /// Describes a mistake that the handler has made with the document.
    fn misuse(&self) -> Option<String> {
        match registry::get::<Json>(self.handle()) {
            Ok(json) => json.end_audit(),
            Err(_) => Some("the handler has freed this document, which its attempt owns".into()),
        }
    }
}

impl Drop for Document {
    fn drop(&mut self) {
        // This only fails if the handler has wrongly freed the document.
        let _ = registry::remove::<Json>(self.handle());
    }
}

impl Handler {
    /// Calls the handler on this thread with `signal_mask`, which the programs that it starts
    /// inherit. Returns the outcome of its attempt.
    pub(crate) fn run(
        &self,
        glue: glue::Attempt,
        arguments: Vec<Value>,
        signal_mask: &SigSet,
    ) -> Result<Output<Value>, AttemptError> {
        let attempt = Arc::new(Attempt {
            glue,
            name: self.name.clone(),
            args: Document::new(arguments.into(), Some(Access::Read)),
            result: Document::new(Value::Null, Some(Access::Write)),
            info: OnceLock::new(),
            failure: Mutex::default(),
            error_type: Mutex::default(),
        });
        let handle = registry::insert(attempt.clone());
        let mut status = OK;
        take_last_error();
        RUNNING_HANDLER.set(self);
        RUNNING_ATTEMPT.set(handle);
        let blocked = BlockedSignals::only(signal_mask);
        let mut call = || status = (self.function)(self.user_data.pointer(), handle);
        let called = exceptions::call_closure(&mut call);
        drop(blocked);
        RUNNING_ATTEMPT.set(ptr::null());
        RUNNING_HANDLER.set(ptr::null());
        // The handle was registered above, and no function of the API frees it.
        let _ = registry::remove::<Attempt>(handle);
        let outcome = attempt.conclude(called.map(|()| status));
        let outcome = outcome.map_err(|error| error.with_type(&*lock(&attempt.error_type)));
        if glue::App::is_supervised() {
            // The output of this job must not be lost if the next one crashes the process.
            glue::flush_c_output();
        } else if let Err(reason) = &outcome
            && !attempt.glue.is_cancelled()
        {
            // The glue layer leaves the log record of a failed attempt to each binding.
            let job = attempt.glue.job_id();
            let number = attempt.glue.number();
            let name = &self.name;
            tracing::warn!(
                target: "pinfold_recipes",
                "attempt {number} of job {job} failed in {name}: {reason}"
            );
        }
        outcome
    }
}

impl Attempt {
    fn conclude(
        &self,
        returned: Result<pinfold_status_t, Failure>,
    ) -> Result<Output<Value>, AttemptError> {
        let name = &self.name;
        if let Some(failure) = lock(&self.failure).take() {
            return Err(failure);
        }
        // A handler that ignores these errors would otherwise produce a wrong result.
        for (document, part) in [(&self.args, "arguments"), (&self.result, "result")] {
            if let Some(problem) = document.misuse() {
                return Err(AttemptError::fatal(format!("task {name}: invalid {part}: {problem}")));
            }
        }
        match returned.map_err(|failure| failure.text())? {
            OK => Ok(self.result.json.to_output()),
            status => Err(match take_last_error().filter(|last| last.code == status) {
                Some(last) => last.text().into(),
                None => format!("the handler of task {name} returned status {status}").into(),
            }),
        }
    }

    /// Records the failure of the attempt, and returns the error for the call that has reported it.
    fn fail(&self, failure: AttemptError, reason: &str) -> Failure {
        *lock(&self.failure) = Some(failure);
        Failure::new(TASK_FAILED, reason)
    }
}

/// Returns the arguments of the job as a JSON array, in which `/0` is the first. Returns NULL if
/// the handle is invalid. The attempt owns the document, and the job fails if it is freed.
///
/// If a function fails to read a value from the document, the job fails without a retry, whatever
/// the handler returns. A later successful read of that value corrects the failure. To accept
/// missing arguments, test them with `pinfold_json_kind`, or call `pinfold_attempt_check_args`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_attempt_args(attempt: *const pinfold_attempt_t) -> *const pinfold_json_t {
    guard_or(ptr::null(), || Ok(registry::get::<Attempt>(attempt)?.args.handle().cast_const()))
}

/// Checks the number and the types of the arguments. Call it first in a handler, and return its
/// status if it fails: the job is then left to other workers, and fails if none of them accepts it.
/// After a successful check, a failed read of an argument no longer fails the job.
///
/// `types` has one letter for each argument: `i` for an integer, `n` for any number, `s` for a
/// string, `b` for a boolean, `a` for an array, `o` for an object and `*` for any value. The
/// arguments after a `|` may be missing or null, as the third is in `"si|b"`.
///
/// Errors: `PINFOLD_ERR_TASK_FAILED` if the arguments do not fit, and
/// `PINFOLD_ERR_INVALID_ARGUMENT` if `types` is malformed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_attempt_check_args(
    attempt: *mut pinfold_attempt_t,
    types: CText,
) -> pinfold_status_t {
    guard(|| {
        let attempt = registry::get::<Attempt>(attempt)?;
        let types = types.required("types")?;
        let (required, optional) = types.split_once('|').unwrap_or((&types, ""));
        let expected = required.chars().chain(optional.chars()).map(argument_type);
        let expected = expected.collect::<Option<Vec<_>>>().ok_or_else(|| {
            Failure::argument(format!("invalid types {types:?}: use the letters insbao* and one |"))
        })?;
        let args = &attempt.args.json;
        let Some(problem) =
            args.inspect(|given| mismatch(given.as_array()?, &expected, required.len()))
        else {
            args.end_audit();
            return Ok(());
        };
        let reason = format!("task {}: {problem}", attempt.name);
        Err(attempt.fail(AttemptError::decline(reason.clone()), &reason))
    })
}

/// The description of a type of argument, and the test for it.
struct ArgumentType {
    name: &'static str,
    fits: fn(&Value) -> bool,
}

fn argument_type(letter: char) -> Option<ArgumentType> {
    Some(match letter {
        'i' => ArgumentType { name: "a 64-bit integer", fits: Value::is_i64 },
        'n' => ArgumentType { name: "a number", fits: Value::is_number },
        's' => ArgumentType { name: "a string", fits: Value::is_string },
        'b' => ArgumentType { name: "a boolean", fits: Value::is_boolean },
        'a' => ArgumentType { name: "an array", fits: Value::is_array },
        'o' => ArgumentType { name: "an object", fits: Value::is_object },
        '*' => ArgumentType { name: "any value", fits: |_| true },
        _ => return None,
    })
}

/// Describes the first way in which `given` does not fit `expected`, whose first `required` types
/// are not optional.
fn mismatch(given: &[Value], expected: &[ArgumentType], required: usize) -> Option<String> {
    let count = given.len();
    let limit = expected.len();
    if count > limit {
        return Some(format!(
            "too many arguments: the job has {count}, but the handler takes {limit}"
        ));
    }
    if count < required {
        return Some(format!("argument {} is missing", count + 1));
    }
    given.iter().zip(expected).enumerate().find_map(|(index, (value, expected))| {
        let ArgumentType { name, fits } = expected;
        let is_omitted = index >= required && value.is_null();
        let describe =
            || format!("argument {} is {}, but must be {name}", index + 1, kind(value).description);
        (!fits(value) && !is_omitted).then(describe)
    })
}

/// Returns the document that becomes the job's result. It is null at first. Returns NULL if the
/// handle is invalid. The attempt owns the document, and the job fails if it is freed.
///
/// If a function fails to store a value in the document, the job fails without a retry, unless a
/// later call stores a value at the same pointer.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_attempt_result(attempt: *mut pinfold_attempt_t) -> *mut pinfold_json_t {
    guard_or(ptr::null_mut(), || Ok(registry::get::<Attempt>(attempt)?.result.handle()))
}

/// Returns a description of the attempt as a JSON object, or NULL if the handle is invalid. The
/// attempt owns the document. Future versions may add fields.
///
/// - `/id`, `/name`: The ID of the job and the name of its task.
/// - `/attempt`, `/max_attempts`: The attempt number, starting at 1, and its limit.
/// - `/token`: The fencing token, which increases with each assignment. Other jobs can share it.
/// - `/metadata/NAME`: The string that the submit option `metadata` has set under that name.
/// - `/submitted_at_ms`: The time of submission, in milliseconds since the Unix epoch.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_attempt_info(attempt: *const pinfold_attempt_t) -> *const pinfold_json_t {
    guard_or(ptr::null(), || {
        let attempt = registry::get::<Attempt>(attempt)?;
        let Attempt { glue, name, info, .. } = &*attempt;
        let describe = || {
            json!({
                "id": glue.job_id().as_str(),
                "name": name,
                "attempt": glue.number(),
                "max_attempts": glue.details().max_attempts,
                "token": glue.token(),
                "metadata": glue.details().metadata,
                "submitted_at_ms": glue.details().submitted_at_ms,
            })
        };
        Ok(info.get_or_init(|| Document::new(describe(), None)).handle().cast_const())
    })
}

/// Reports progress as JSON text, such as `42` or `{"page": 3}`. The report counts as a heartbeat.
/// This function does not wait for the servers, and frequent reports are coalesced.
///
/// Errors: `PINFOLD_ERR_CLAIM_LOST` if the attempt is cancelled, and `PINFOLD_ERR_INVALID_ARGUMENT`
/// if `progress` is not JSON or exceeds 16 KiB.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_attempt_report(
    attempt: *mut pinfold_attempt_t,
    progress: CText,
) -> pinfold_status_t {
    guard(|| {
        let attempt = registry::get::<Attempt>(attempt)?;
        let progress: Value = serde_json::from_str(&progress.required("progress")?)
            .map_err(|error| Failure::argument(format!("progress is not valid JSON: {error}")))?;
        Ok(attempt.glue.report(&progress)?)
    })
}

/// Returns 1 if the job was cancelled, if the attempt has timed out or lost its worker, or if the
/// handle is invalid. The handler should then return. Once it has received 1, its outcome is
/// discarded.
///
/// The function waits up to `timeout_ms` for that, and then returns 0. With 0, it only checks. A
/// negative value means no limit.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_attempt_wait_cancelled(
    attempt: *const pinfold_attempt_t,
    timeout_ms: i64,
) -> i32 {
    guard_or(1, || {
        let limit = timeout(timeout_ms).unwrap_or(Duration::MAX);
        Ok(registry::get::<Attempt>(attempt)?.glue.wait_cancelled(limit).into())
    })
}

/// Makes the attempt fail with `reason` when its handler returns, and returns
/// `PINFOLD_ERR_TASK_FAILED` for the handler to return.
///
/// `retry_ms` is the delay before the next attempt in milliseconds, or a `PINFOLD_RETRY_*` value.
/// If this was the last attempt, the job fails despite a delay.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if `reason` is NULL or `retry_ms` is invalid.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_attempt_fail(
    attempt: *mut pinfold_attempt_t,
    reason: CText,
    retry_ms: i64,
) -> pinfold_status_t {
    guard(|| {
        let attempt = registry::get::<Attempt>(attempt)?;
        let reason = reason.lossy("reason")?;
        let failure = match (retry_ms, timeout(retry_ms)) {
            (_, Some(delay)) => AttemptError::retry_after(delay, &reason),
            (RETRY_BACKOFF, _) => reason.as_str().into(),
            (RETRY_NEVER, _) => AttemptError::fatal(&reason),
            (RETRY_DECLINE, _) => AttemptError::decline(reason.clone()),
            _ => {
                let valid = "a delay or a PINFOLD_RETRY_* value";
                return Err(Failure::argument(format!(
                    "retry_ms is {retry_ms}, but must be {valid}"
                )));
            }
        };
        Err(attempt.fail(failure, &reason))
    })
}

/// Sets the type of the attempt's failure, such as `Timeout`. Operators select failed jobs by it,
/// as they do by the class of an exception in other languages. It has no effect if the attempt
/// succeeds.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_attempt_set_error_type(
    attempt: *mut pinfold_attempt_t,
    error_type: CText,
) -> pinfold_status_t {
    guard(|| {
        *lock(&registry::get::<Attempt>(attempt)?.error_type) =
            error_type.required("error_type")?;
        Ok(())
    })
}
