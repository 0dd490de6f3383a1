//! Error codes shared by all languages.
//!
//! Codes that ZooKeeper defines keep ZooKeeper's numbers. Pinfold's own codes are -1000 and below.

use pinfold_client::{self as client, ErrorKind};

use super::ErrorCode;
use crate::Error;
use crate::Outcome::{self, MaybeApplied, NotApplied, SessionOver};

impl ErrorCode {
    /// Returns the usual outcome of an error with this code. [`ErrorCode::other_outcomes`] lists
    /// the exceptions.
    ///
    /// This method builds a real client error and reads its outcome, so that the documentation
    /// always agrees with the client.
    pub fn default_outcome(&self) -> Outcome {
        let client_kinds = [
            ErrorKind::Closed,
            ErrorKind::InFlightFull,
            ErrorKind::InvalidArgument,
            ErrorKind::ClaimLost,
            ErrorKind::NotConnected,
            ErrorKind::TaskFailed,
            ErrorKind::QueueFull,
        ];
        let protocol_kinds = client::ErrorCode::ALL.iter().map(|code| ErrorKind::from(*code));
        protocol_kinds
            .chain(client_kinds)
            .map(|kind| Error::from(client::Error::new(kind, "")))
            .chain([Error::timeout(), Error::cancelled(), Error::panic("")])
            .find(|error| error.code == self.code)
            .unwrap_or_else(|| Error::new(self.code, ""))
            .outcome
    }

    const fn with_outcomes(self, other_outcomes: &'static [(Outcome, &'static str)]) -> ErrorCode {
        ErrorCode { other_outcomes, ..self }
    }
}

const fn error(code: i32, name: &'static str, doc: &'static str, retry: &'static str) -> ErrorCode {
    ErrorCode { code, name, doc, retry, other_outcomes: &[] }
}

pub(crate) static ERRORS: &[ErrorCode] = &[
    error(
        -1,
        "SYSTEM_ERROR",
        "The server hit an internal error that has no more specific code.",
        "No. Check the server's log.",
    ),
    error(
        -2,
        "RUNTIME_INCONSISTENCY",
        "The server detected an inconsistency in its runtime state.",
        "No. Check the server's log.",
    ),
    error(
        -3,
        "DATA_INCONSISTENCY",
        "The server's data is inconsistent, or its response does not match the request.",
        "No. Check the server's log.",
    ),
    error(
        -4,
        "CONNECTION_LOSS",
        "The connection was lost before the response arrived. The error's outcome indicates \
         whether a write may have been applied. The client reconnects automatically and keeps its \
         session unless the session times out.",
        "Yes if the outcome is not applied. Otherwise check first, unless the write is idempotent.",
    )
    .with_outcomes(&[(MaybeApplied, "the request is a write that had already been sent")]),
    error(
        -5,
        "MARSHALLING_ERROR",
        "The server could not decode the request, or the response is larger than the client \
         accepts.",
        "No.",
    )
    .with_outcomes(&[(
        MaybeApplied,
        "the response to a write exceeded the Rust client's `max_reply`",
    )]),
    error(
        -6,
        "UNIMPLEMENTED",
        "The server does not support the operation, or has it disabled.",
        "No. Enable the feature or upgrade the server.",
    ),
    error(
        -7,
        "OPERATION_TIMEOUT",
        "The server reported that the operation timed out.",
        "Yes, after a delay. Check first if the call was a write.",
    ),
    error(
        -8,
        "BAD_ARGUMENTS",
        "An argument such as a path, mode or size is invalid. The message identifies the argument.",
        "No. Fix the argument.",
    ),
    error(-9, "INVALID_STATE", "The call is not allowed in the client's current state.", "No."),
    error(
        -12,
        "UNKNOWN_SESSION",
        "The server does not recognize the session.",
        "Only with a new client.",
    ),
    error(
        -13,
        "NEW_CONFIG_NO_QUORUM",
        "The reconfiguration was rejected because no quorum of the new configuration is connected.",
        "Yes, once the new servers are running.",
    ),
    error(
        -14,
        "RECONFIG_IN_PROGRESS",
        "Another reconfiguration is in progress.",
        "Yes, after a delay.",
    ),
    error(
        -15,
        "SSL_CONNECTION_ERROR",
        "The TLS connection could not be established.",
        "No. Check the TLS options.",
    ),
    error(
        -100,
        "API_ERROR",
        "The server rejected the request for a reason that has no more specific code.",
        "No.",
    ),
    error(
        -101,
        "NO_NODE",
        "The znode does not exist, or the parent of a new znode does not exist.",
        "Only after creating the znode or its parent.",
    ),
    error(
        -102,
        "NO_AUTH",
        "The ACL does not grant the permission that the operation requires.",
        "Only after adding credentials or changing the ACL.",
    ),
    error(
        -103,
        "BAD_VERSION",
        "The znode's version does not match the expected version.",
        "Yes, after reading the current version.",
    ),
    error(
        -108,
        "NO_CHILDREN_FOR_EPHEMERALS",
        "The parent is an ephemeral znode, which cannot have children.",
        "No.",
    ),
    error(-110, "NODE_EXISTS", "A znode already exists at the path.", "No."),
    error(
        -111,
        "NOT_EMPTY",
        "The znode cannot be deleted because it has children.",
        "Only after deleting the children.",
    ),
    error(
        -112,
        "SESSION_EXPIRED",
        "The session has expired, and the server deletes its ephemeral znodes.",
        "Only in a new session. Check first if the call was a write.",
    ),
    error(
        -113,
        "INVALID_CALLBACK",
        "The callback is invalid, or a callback run by the C library's poll function failed.",
        "No. Fix the callback.",
    ),
    error(
        -114,
        "INVALID_ACL",
        "The ACL is empty or malformed, or uses an unknown scheme.",
        "No. Fix the ACL.",
    ),
    error(
        -115,
        "AUTH_FAILED",
        "The server rejected the credentials, which ends the session.",
        "Only with a new client and valid credentials.",
    ),
    error(-116, "CLOSING", "The client is closing.", "Only with a new client."),
    error(-117, "NOTHING", "There are no server responses to process.", "No."),
    error(
        -118,
        "SESSION_MOVED",
        "The session has moved to another server.",
        "Yes, once the client has reconnected.",
    ),
    error(
        -119,
        "NOT_READ_ONLY",
        "The request is a write, but the connected server is read-only.",
        "Yes, once the session state is `connected`.",
    ),
    error(
        -120,
        "EPHEMERAL_ON_LOCAL_SESSION",
        "A local session cannot create ephemeral znodes.",
        "No.",
    ),
    error(
        -121,
        "NO_WATCHER",
        "The watch does not exist. An iterator also ends with this error if its unread events \
         reached `unread_event_limit`.",
        "No. After an overflow, start a new watch and read the current state.",
    ),
    error(
        -122,
        "REQUEST_TIMEOUT",
        "The server reported that the request timed out.",
        "Yes, after a delay. Check first if the call was a write.",
    ),
    error(
        -123,
        "RECONFIG_DISABLED",
        "Reconfiguration is disabled on the server.",
        "Only after setting `reconfigEnabled=true`.",
    ),
    error(
        -124,
        "SESSION_CLOSED_REQUIRE_SASL_AUTH",
        "The server requires authentication, and the session did not authenticate. Pinfold's \
         client reports this condition as `AUTH_FAILED`.",
        "No. Open a new client with credentials.",
    ),
    error(
        -125,
        "QUOTA_EXCEEDED",
        "The request would exceed a quota, the limit on data or a limit on watches.",
        "Only after freeing space or raising the limit.",
    ),
    error(
        -127,
        "THROTTLED_OP",
        "The server dropped the request because it was queued for too long.",
        "Yes, after a delay.",
    ),
    error(
        -1000,
        "CLOSED",
        "The client or the recipe has been closed.",
        "Only with a new client or recipe. Check first if the call was a write.",
    )
    .with_outcomes(&[
        (MaybeApplied, "the call was in progress when the client was closed"),
        (SessionOver, "a recipe or the Kotlin client reports the closed session"),
    ]),
    error(
        -1001,
        "IN_FLIGHT_FULL",
        "The number of requests that await a response has reached `in_flight_limit`. Wait for some \
         to complete, then retry.",
        "Yes, once earlier requests have completed.",
    ),
    error(
        -1002,
        "FORKED",
        "The client was created before the process forked, and a session cannot be shared between \
         processes. Create a new client in the child process.",
        "Only with a new client.",
    ),
    error(
        -1003,
        "INVALID_ARGUMENT",
        "An argument has the wrong type or encoding, or is out of range.",
        "No. Fix the argument.",
    ),
    error(
        -1004,
        "TIMEOUT",
        "The call's time limit elapsed. A request on the session stays in flight and may still be \
         applied. A recipe operation is cancelled.",
        "Yes if the outcome is not applied. Otherwise check first, unless the call is idempotent.",
    )
    .with_outcomes(&[(
        NotApplied,
        "only a wait timed out, such as the wait for a lock, permit or queue item",
    )]),
    error(
        -1005,
        "CLAIM_LOST",
        "This client has lost the lock, leadership, item or job, and another client may own it. \
         The write was not applied, unless the error's outcome indicates otherwise.",
        "No. Stop the work, and acquire ownership again if needed.",
    )
    .with_outcomes(&[(
        MaybeApplied,
        "a response was lost and the recipe cannot determine whether its write was applied",
    )]),
    error(
        -1006,
        "INVALID_HANDLE",
        "The handle is null, has been freed or has the wrong type.",
        "No.",
    ),
    error(
        -1007,
        "SERVER",
        "The embedded server failed to start or encountered an error.",
        "Only after fixing the cause given in the message.",
    ),
    error(
        -1008,
        "PANIC",
        "Pinfold caught an internal panic. This is a bug, so please report it and include the \
         message.",
        "No. Report the bug.",
    ),
    error(
        -1009,
        "NOT_CONNECTED",
        "The client could not reach any server within `connect_timeout_ms`.",
        "Yes, after a delay. Check `hosts` if the error persists.",
    )
    .with_outcomes(&[(MaybeApplied, "a recipe had sent a write before it lost its connection")]),
    error(
        -1010,
        "TASK_FAILED",
        "The job failed permanently. The error carries the cause, and its message contains the \
         reason.",
        "No. `pinfold queue retry` runs the job again.",
    ),
    error(
        -1011,
        "WOULD_DEADLOCK",
        "The call would wait for the callback or handler from which it was made.",
        "Only from outside the callback or handler.",
    ),
    error(
        -1012,
        "CANCELLED",
        "The caller cancelled the operation. Anything that the operation had started to acquire is \
         released.",
        "Yes for an acquisition or a wait. Check first if the call was a write.",
    )
    .with_outcomes(&[(NotApplied, "the call's `AbortSignal` in Node had already fired")]),
    error(
        -1013,
        "QUEUE_FULL",
        "The job was not submitted, because more than `max_waiting` jobs would be waiting.",
        "Yes, once the workers have caught up.",
    ),
    // -1014 is reserved for `APPLICATION_ERROR`, which only Rust's `Error::other` has.
];
