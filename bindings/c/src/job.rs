//! Functions that wait for, describe and cancel a job of an App.

use std::ffi::c_char;
use std::mem::MaybeUninit;
use std::time::Duration;

use pinfold_glue::app as glue;
use serde_json::{Value, json};

use crate::argconv::clear;
use crate::attempt;
use crate::dispatch::{block_on, timeout};
use crate::failure::{Failure, guard, guard_or};
use crate::job_handle::Job;
use crate::json::Json;
use crate::kinds::{pinfold_job_t, pinfold_json_t, pinfold_status_t};
use crate::registry;

fn find(job: *const pinfold_job_t) -> Result<glue::Job<Value>, Failure> {
    Ok(registry::get::<Job>(job)?.job.clone())
}

/// Returns the ID of the job, or an empty string if the handle is invalid. The string is valid
/// until the job is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_job_id(job: *const pinfold_job_t) -> *const c_char {
    guard_or(c"".as_ptr(), || Ok(registry::get::<Job>(job)?.id.as_ptr()))
}

/// Blocks until the job has finished. Unless `result` is NULL, `*result` receives the job's result,
/// which the caller must free with `pinfold_json_free`, or NULL after a failure.
///
/// Errors: `PINFOLD_ERR_TASK_FAILED` if the job has failed permanently or was cancelled, and
/// `PINFOLD_ERR_TIMEOUT` if it is still unfinished after `timeout_ms`. In both cases
/// `pinfold_last_message` says why, and after a timeout, finding that out takes up to 500 ms more.
/// `PINFOLD_ERR_NO_NODE` if the job does not exist or has expired, and
/// `PINFOLD_ERR_INVALID_ARGUMENT` if the result has an integer beyond 64 bits. On a handler's
/// thread, `PINFOLD_ERR_CLAIM_LOST` as soon as the handler's own attempt is cancelled.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_job_result(
    job: *const pinfold_job_t,
    timeout_ms: i64,
    result: Option<&mut MaybeUninit<*mut pinfold_json_t>>,
) -> pinfold_status_t {
    guard(|| {
        let target = result.map(|result| result.write(std::ptr::null_mut()));
        let job = find(job)?;
        let limit = timeout(timeout_ms).unwrap_or(Duration::MAX);
        let value = block_on(None, glue::result(job, limit, attempt::current()))?;
        if let Some(target) = target {
            *target = Json::new_handle(value);
        }
        Ok(())
    })
}

/// Stores a description of the job in `*info`, as a JSON object that the caller must free with
/// `pinfold_json_free`. On failure, `*info` is set to NULL. Future versions may add fields.
///
/// - `/name`: The name of the task.
/// - `/state`: `waiting`, `delayed`, `blocked`, `running`, `done`, `failed` or `cancelled`.
/// - `/attempts`: The number of attempts that have started.
/// - `/worker`: The ID of the worker that has the job or has finished it, or an empty string.
/// - `/cause`, `/reason`: The last failure, or null and an empty string. The cause is `failed`,
///   `vanished`, `deadline`, `cancelled` or `unreadable`.
/// - `/error_type`: The type of the last failure, such as the class of an exception, or an empty
///   string.
/// - `/waits_for`: Why the job has not started. Empty if it only waits for a free worker.
/// - `/progress`: The latest progress report of a running job, or null.
///
/// Errors: `PINFOLD_ERR_NO_NODE` if the job does not exist or has expired.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_job_info(
    job: *const pinfold_job_t,
    timeout_ms: i64,
    info: Option<&mut MaybeUninit<*mut pinfold_json_t>>,
) -> pinfold_status_t {
    guard(|| {
        let target = clear(info, "info")?;
        let job = find(job)?;
        let info = block_on(timeout(timeout_ms), async move { job.info().await })?;
        *target = Json::new_handle(json!(info));
        Ok(())
    })
}

/// Cancels the job and notifies its handler. Unless `cancelled` is NULL, `*cancelled` receives 1 if
/// this call has cancelled the job, and 0 if the job had already finished or the call has failed.
///
/// Errors: `PINFOLD_ERR_NO_NODE` if the job does not exist or has expired.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_job_cancel(
    job: *const pinfold_job_t,
    timeout_ms: i64,
    cancelled: Option<&mut MaybeUninit<i32>>,
) -> pinfold_status_t {
    guard(|| {
        let target = cancelled.map(|cancelled| cancelled.write(0));
        let job = find(job)?;
        let is_cancelled = block_on(timeout(timeout_ms), async move { job.cancel().await })?;
        if let Some(target) = target {
            *target = is_cancelled.into();
        }
        Ok(())
    })
}

/// Frees the handle. The job itself is not affected. Does nothing if `job` is NULL.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_job_free(job: *mut pinfold_job_t) -> pinfold_status_t {
    guard(|| registry::remove::<Job>(job).map(drop))
}
