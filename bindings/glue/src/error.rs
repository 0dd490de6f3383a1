//! The error type that the bindings convert into their own errors and exceptions.

pub use client::Outcome;
use pinfold_client as client;

/// Error codes that this crate produces. All other codes come from `pinfold_client`.
pub(crate) mod code {
    pub(crate) const CLOSED: i32 = -1000;
    pub(crate) const FORKED: i32 = -1002;
    pub(crate) const INVALID_ARGUMENT: i32 = -1003;
    pub(crate) const TIMEOUT: i32 = -1004;
    pub(crate) const CLAIM_LOST: i32 = -1005;
    pub(crate) const INVALID_HANDLE: i32 = -1006;
    pub(crate) const SERVER: i32 = -1007;
    pub(crate) const PANIC: i32 = -1008;
    pub(crate) const TASK_FAILED: i32 = -1010;
    pub(crate) const CANCELLED: i32 = -1012;
}

/// Describes why a call failed and whether it may still have taken effect.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The error code. Pinfold's own codes are -1000 or lower, and the rest are ZooKeeper's.
    pub code: i32,
    /// The stable name of the code, such as `NO_NODE`.
    pub name: &'static str,
    /// A human-readable description of the failure and how to resolve it.
    pub message: String,
    /// The path that the call operated on, exactly as the caller passed it.
    pub path: Option<String>,
    /// Whether the operation may have been applied. Callers use this to decide whether to retry.
    pub outcome: Outcome,
    /// The index of the operation that failed, if the call was a `multi`.
    pub op_index: Option<usize>,
    /// The cause of the dead letter, such as `cancelled`, if the code is `TASK_FAILED`.
    pub job_cause: Option<&'static str>,
}

impl Error {
    /// Creates an error for a failure that occurred before any request was sent.
    pub fn new(code: i32, message: impl Into<String>) -> Error {
        Error {
            code,
            name: name_of(code),
            message: message.into(),
            path: None,
            outcome: Outcome::NotApplied,
            op_index: None,
            job_cause: None,
        }
    }

    /// Creates an error for an argument with an invalid type, range or encoding.
    pub fn invalid_argument(message: impl Into<String>) -> Error {
        Error::new(code::INVALID_ARGUMENT, message)
    }

    /// Converts an error, and leaves the name of its code out of the message, as C does. The
    /// message is then the same in every language.
    pub fn without_code(error: &client::Error) -> Error {
        let mut converted = Error::from(error.clone());
        converted.message.drain(..error.name().len() + ": ".len());
        converted
    }

    /// Creates the error for a recipe operation that the caller cancelled.
    pub(crate) fn cancelled() -> Error {
        let message = "the operation was cancelled by the caller";
        Error { outcome: Outcome::MaybeApplied, ..Error::new(code::CANCELLED, message) }
    }

    /// Creates an error for a panic that a binding caught at the FFI boundary.
    pub fn panic(message: impl Into<String>) -> Error {
        Error { outcome: Outcome::MaybeApplied, ..Error::new(code::PANIC, message) }
    }

    pub(crate) fn closed() -> Error {
        Error::new(code::CLOSED, "the client is closed")
    }

    pub(crate) fn timeout() -> Error {
        Error {
            outcome: Outcome::MaybeApplied,
            ..Error::new(code::TIMEOUT, "the call timed out; its outcome is unknown")
        }
    }

    /// Creates the error for a resource that did not become available within `wait_ms`.
    pub(crate) fn wait_timed_out() -> Error {
        Error::new(code::TIMEOUT, "timed out after wait_ms; nothing was changed")
    }

    pub(crate) fn invalid_handle(recipe: u64, expected: &str) -> Error {
        Error::new(code::INVALID_HANDLE, format!("handle {recipe} does not refer to {expected}"))
    }
}

/// Returns the stable name of an error code, or `API_ERROR` if the code is not in the API table.
pub fn name_of(code: i32) -> &'static str {
    let entry = crate::api::ERRORS.iter().find(|error| error.code == code);
    entry.map_or("API_ERROR", |error| error.name)
}

impl From<client::Error> for Error {
    fn from(error: client::Error) -> Error {
        Error {
            code: error.code(),
            name: name_of(error.code()),
            message: error.to_string(),
            path: error.path().map(str::to_owned),
            outcome: error.outcome(),
            op_index: error.op_index(),
            job_cause: None,
        }
    }
}
