//! Error handling for the C entry points.
//!
//! Every entry point converts panics into status codes, and records its error in a thread-local so
//! that the caller can retrieve the details afterwards.

use std::ffi::{CStr, CString, c_char};
use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};

use pinfold_glue::Error;
use pinfold_glue::table::API;

pub(crate) use crate::generated::status::{
    BAD_ARGUMENTS, CLOSED, CONNECTION_LOSS, FORKED, INVALID_ARGUMENT, INVALID_CALLBACK,
    INVALID_HANDLE, INVALID_STATE, PANIC, SESSION_EXPIRED, SYSTEM_ERROR, TASK_FAILED, TIMEOUT,
    WOULD_DEADLOCK,
};
use crate::kinds::pinfold_status_t;
use crate::thread_state::thread_state;

/// The status of a successful call.
pub(crate) const OK: pinfold_status_t = 0;

static HAS_LOG_LISTENER: AtomicBool = AtomicBool::new(false);

/// Records whether the application has a log callback. Some failures cannot be returned to a
/// caller. If there is no log callback, we print those failures to standard error.
pub(crate) fn set_has_log_listener(has_listener: bool) {
    HAS_LOG_LISTENER.store(has_listener, Ordering::Relaxed);
}

/// An error whose strings have been converted for use from C.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) code: pinfold_status_t,
    pub(crate) message: CString,
    pub(crate) path: Option<CString>,
    pub(crate) outcome: i32,
    /// The index of the operation that caused a multi to fail.
    pub(crate) op_index: Option<usize>,
    /// The cause of the dead letter, if a task failed.
    pub(crate) task_cause: Option<&'static str>,
}

impl Failure {
    /// Creates an error that originates in this library. Its outcome is "not applied".
    pub(crate) fn new(code: pinfold_status_t, message: &str) -> Failure {
        let message = c_string(message);
        Failure { code, message, path: None, outcome: 0, op_index: None, task_cause: None }
    }

    /// Reports an error that cannot be returned to a caller. The error is logged if the application
    /// has a log callback, and printed to standard error otherwise.
    pub(crate) fn report(&self) {
        if HAS_LOG_LISTENER.load(Ordering::Relaxed) {
            tracing::error!(target: "pinfold_callbacks", "{}", self.message.to_string_lossy());
        } else {
            self.print();
        }
    }

    pub(crate) fn text(&self) -> String {
        self.message.to_string_lossy().into_owned()
    }

    pub(crate) fn print(&self) {
        // If standard error is not writable, there is nowhere left to report the error.
        let _ = writeln!(std::io::stderr(), "pinfold: {}", self.message.to_string_lossy());
    }

    /// Creates an `INVALID_ARGUMENT` error.
    pub(crate) fn argument(message: String) -> Failure {
        Failure::new(INVALID_ARGUMENT, &message)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        // C programs print the name of the status themselves.
        let message =
            error.message.strip_prefix(error.name).and_then(|rest| rest.strip_prefix(": "));
        Failure {
            code: error.code,
            message: c_string(message.unwrap_or(&error.message)),
            path: error.path.as_deref().map(c_string),
            outcome: error.outcome as i32,
            op_index: error.op_index,
            task_cause: error.job_cause,
        }
    }
}

impl From<pinfold_glue::app::Error> for Failure {
    fn from(error: pinfold_glue::app::Error) -> Failure {
        Error::from(error).into()
    }
}

/// Converts `text` into a C string. Interior NUL bytes would truncate the string, so they are
/// replaced with U+FFFD.
pub(crate) fn c_string(text: &str) -> CString {
    CString::new(text)
        .unwrap_or_else(|_| CString::new(text.replace('\0', "\u{fffd}")).unwrap_or_default())
}

thread_state! {
    static LAST_ERROR: Option<Failure> = None;
    on_exit = Option::take;
}

/// Stores `failure` as this thread's last error, for [`pinfold_last_message`] and the related
/// functions.
pub(crate) fn set_last_error(failure: &Failure) {
    LAST_ERROR.with_borrow_mut(|last| *last = Some(failure.clone()));
}

/// Removes this thread's last error, and returns it.
pub(crate) fn take_last_error() -> Option<Failure> {
    LAST_ERROR.with_borrow_mut(Option::take)
}

/// Applies `read` to this thread's last error, or returns `fallback` if there is none.
fn read_last_error<T>(fallback: T, read: impl FnOnce(&Failure) -> T) -> T {
    LAST_ERROR.with_borrow(|last| last.as_ref().map_or(fallback, read))
}

/// Runs the body of an entry point, and converts an error or a panic into a status code.
pub(crate) fn guard(body: impl FnOnce() -> Result<(), Failure>) -> pinfold_status_t {
    match catch_panic(body) {
        Ok(()) => OK,
        Err(failure) => {
            set_last_error(&failure);
            failure.code
        }
    }
}

/// Runs the body of an entry point that returns a value. If it fails, records the error and returns
/// `fallback`.
pub(crate) fn guard_or<T>(fallback: T, body: impl FnOnce() -> Result<T, Failure>) -> T {
    catch_panic(body).inspect_err(set_last_error).unwrap_or(fallback)
}

/// Runs `body`, and converts a panic into a `PANIC` error.
pub(crate) fn catch_panic<T>(body: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
    // It is safe to continue after a panic, because later calls never observe a partial update. We
    // either replace shared state as a whole, or guard the state with locks that ignore poisoning.
    catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(|panic| {
        let text = panic
            .downcast_ref::<&str>()
            .map(|text| (*text).to_owned())
            .or_else(|| panic.downcast_ref::<String>().cloned())
            .unwrap_or_default();
        Err(Failure::new(PANIC, &format!("internal error in Pinfold: {text}")))
    })
}

/// Returns the error message of the last call that failed on this thread, or an empty string if no
/// call has failed. The library owns the string, which is valid until the next call fails on this
/// thread.
///
/// Use `pinfold_reply_message` to get the message of an error that is delivered in a reply.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_last_message() -> *const c_char {
    read_last_error(c"".as_ptr(), |failure| failure.message.as_ptr())
}

/// Returns the path from this thread's most recent error, or NULL if that error has no path. The
/// library owns the string, which is valid until the next call fails on this thread.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_last_path() -> *const c_char {
    read_last_error(std::ptr::null(), |failure| {
        failure.path.as_ref().map_or(std::ptr::null(), |path| path.as_ptr())
    })
}

/// Returns the outcome of this thread's most recent failed call, as a `PINFOLD_OUTCOME_*` value.
/// The outcome indicates whether the call might have taken effect despite the error.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_last_outcome() -> i32 {
    read_last_error(0, |failure| failure.outcome)
}

/// Returns the stable name of a status, such as `NO_NODE`. Returns `OK` for 0, and `UNKNOWN` for a
/// code that this version does not recognize. The string is static and must not be freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_status_name(status: pinfold_status_t) -> *const c_char {
    name(status).as_ptr()
}

/// Returns the name of `status`. The table of NUL-terminated names is built on first use.
fn name(status: pinfold_status_t) -> &'static CStr {
    use std::sync::OnceLock;
    static NAMES: OnceLock<Vec<(i32, CString)>> = OnceLock::new();
    if status == OK {
        return c"OK";
    }
    let build = || API.errors.iter().map(|error| (error.code, c_string(error.name))).collect();
    let names = NAMES.get_or_init(build);
    names.iter().find(|(code, _)| *code == status).map_or(c"UNKNOWN", |(_, name)| name)
}

#[cfg(test)]
mod tests {
    use std::ffi::c_void;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::argconv::UserData;

    static RELEASED: AtomicUsize = AtomicUsize::new(0);

    extern "C" fn count(_: *mut c_void) {
        RELEASED.fetch_add(1, Ordering::SeqCst);
    }

    #[test]
    fn panic_returns_a_status_and_destroys_user_data() {
        let user_data = UserData::new(std::ptr::null_mut(), Some(count));
        let status = guard(|| {
            let _moved = user_data;
            panic!("test panic")
        });
        assert_eq!(status, PANIC);
        assert_eq!(RELEASED.load(Ordering::SeqCst), 1);
        let message = read_last_error(CString::default(), |failure| failure.message.clone());
        assert!(message.to_string_lossy().contains("test panic"));
    }

    #[test]
    fn status_names_match_the_api_table() {
        for error in API.errors {
            assert_eq!(name(error.code).to_str(), Ok(error.name));
        }
        assert_eq!((name(OK), name(4711)), (c"OK", c"UNKNOWN"));
    }

    #[test]
    fn interior_nul_is_replaced() {
        assert_eq!(c_string("a\0b").to_str(), Ok("a\u{fffd}b"));
    }
}
