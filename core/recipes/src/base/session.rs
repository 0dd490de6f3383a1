//! Session helpers for the recipes. They classify errors by cause, and wait for a session to
//! reconnect, end or be replaced.

use pinfold_client::{Client, Error, ErrorCode, ErrorKind, Outcome, SessionState, Watch};

use crate::base::failpoint::{Failpoint, is_planted};

/// The cause of a failed request, which determines how to retry it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorClass {
    /// The client is disconnected, is connected to a read-only server, or has too many requests in
    /// flight. The server may have applied the request. To find out, the caller must read the
    /// affected znodes after reconnecting.
    Connection,
    /// The session has ended, which releases every lock and claim that it held.
    Session,
    /// The request was rejected and changed nothing.
    Rejected,
}

/// Returns the class of `error`.
pub(crate) fn classify(error: &Error) -> ErrorClass {
    match (error.outcome(), error.kind()) {
        (Outcome::SessionOver, _) | (_, ErrorKind::Closed) => ErrorClass::Session,
        (_, ErrorKind::Protocol(ErrorCode::ConnectionLoss | ErrorCode::NotReadOnly))
        | (_, ErrorKind::NotConnected | ErrorKind::InFlightFull) => ErrorClass::Connection,
        (Outcome::MaybeApplied, _) => ErrorClass::Connection,
        (Outcome::NotApplied, _) => ErrorClass::Rejected,
    }
}

/// Returns a `CLAIM_LOST` error, which means that the caller no longer holds the claim, assignment
/// or leadership at `path`.
pub(crate) fn claim_lost(path: &str, message: impl Into<String>) -> Error {
    Error::new(ErrorKind::ClaimLost, message).with_path(path)
}

/// Returns an `INVALID_ARGUMENT` error with the given message.
pub(crate) fn invalid_argument(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}

/// Adjusts the outcome of the error that ended a call with several writes. If an earlier write
/// `has_applied`, the call as a whole must not report that it changed nothing.
pub(crate) fn after_partial_write(error: Error, has_applied: bool) -> Error {
    if has_applied && error.outcome() == Outcome::NotApplied {
        error.with_outcome(Outcome::MaybeApplied)
    } else {
        error
    }
}

/// Logs the error that stopped a background recipe, in case the application does not ask for it.
pub(crate) fn log_stopped(what: &str, path: &str, error: &Error) {
    match classify(error) {
        ErrorClass::Rejected => {
            tracing::warn!(%error, path, "{what} stopped because a request was rejected")
        }
        _ => tracing::debug!(%error, path, "{what} stopped because its session ended"),
    }
}

/// Returns the error for a session that ended in `state`.
pub(crate) fn session_ended_error(state: SessionState) -> Error {
    let kind = match state {
        SessionState::Expired => ErrorCode::SessionExpired.into(),
        SessionState::AuthFailed => ErrorCode::AuthFailed.into(),
        // Either the client is closed or its runtime is shutting down.
        _ => ErrorKind::Closed,
    };
    let error = Error::new(kind, format!("the session has ended: {state:?}"));
    error.with_outcome(Outcome::SessionOver)
}

pub(crate) fn has_ended(state: SessionState) -> bool {
    matches!(state, SessionState::Expired | SessionState::AuthFailed | SessionState::Closed)
}

/// Waits until the session ends, and returns its final state. Use this after a session error, which
/// can arrive before the state has been updated.
pub(crate) async fn wait_for_end(client: &Client) -> SessionState {
    let mut states = client.states();
    let last = states.wait_for(|state| has_ended(*state)).await.map(|state| *state);
    last.unwrap_or(SessionState::Closed)
}

/// Returns `true` if `owner`, the `ephemeralOwner` of a znode, is this client's session.
pub(crate) fn is_own_session(client: &Client, owner: i64) -> bool {
    let is_own = client.session().is_some_and(|own| own.id == owner);
    owner != 0 && (is_own || is_planted(client, Failpoint::SkipOwnerCheck))
}

/// Waits until the session is connected to a server that accepts writes. A session's first
/// connection also ends the wait if it is read-only.
///
/// # Errors
/// Returns an error if the session ends, or if its first connection times out.
pub(crate) async fn wait_for_connection(client: &Client) -> Result<(), Error> {
    // A request can fail before the session task has updated the session state. Yield, so that the
    // task can make the update first.
    tokio::task::yield_now().await;
    match client.state() {
        SessionState::Connecting => client.connected().await,
        _ => wait_for_connection_forever(client).await,
    }
}

/// Waits until the session is connected to a server, with no timeout on the first connection. This
/// is meant for background tasks.
///
/// # Errors
/// Returns an error if the session ends.
pub(crate) async fn wait_for_connection_forever(client: &Client) -> Result<(), Error> {
    let mut states = client.states();
    loop {
        let state = *states.borrow_and_update();
        if state == SessionState::Connected {
            return Ok(());
        }
        if has_ended(state) {
            return Err(session_ended_error(state));
        }
        if states.changed().await.is_err() {
            return Err(session_ended_error(SessionState::Closed));
        }
    }
}

/// Waits until an expired session has been replaced by a connected session, and returns the client
/// of the new session.
pub(crate) async fn next_session(client: &Client) -> Result<Client, Error> {
    loop {
        let next = client.living();
        match wait_for_connection_forever(&next).await {
            Ok(()) => return Ok(next),
            // The new session has also expired. Unless the client is closed, wait for the session
            // that replaces it.
            Err(_) if next.state() == SessionState::Expired && client.living() != next => {}
            Err(error) => return Err(error),
        }
    }
}

/// Waits until `watch` fires. If the watch ends without an event, waits for the client to reconnect
/// instead.
pub(crate) async fn wait_for_watch(client: &Client, mut watch: Watch) -> Result<(), Error> {
    match watch.next().await {
        Some(_) => Ok(()),
        None => wait_for_connection(client).await,
    }
}

/// Waits until `stop` becomes `true` or its sender is dropped.
pub(crate) async fn wait_for_stop(stop: &mut tokio::sync::watch::Receiver<bool>) {
    drop(stop.wait_for(|stop| *stop).await);
}

/// Returns a unique ID of 32 hexadecimal digits, which identifies one attempt to acquire a claim.
pub(crate) fn unique_id(client: &Client) -> String {
    let mut bytes = [0u8; 16];
    if !client.fill_random(&mut bytes) {
        // The system's random source is unavailable. Fall back to the time, the process ID and a
        // counter.
        static NEXT: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
        let count = NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let now = std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .map_or(0, |d| d.as_nanos() as u64);
        bytes[..8].copy_from_slice(&now.to_be_bytes());
        bytes[8..].copy_from_slice(&(count ^ u64::from(std::process::id()) << 32).to_be_bytes());
    }
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_end_is_classified_as_a_session_error() {
        assert_eq!(classify(&Error::new(ErrorKind::Closed, "")), ErrorClass::Session);
        for (state, name) in [
            (SessionState::Expired, "SESSION_EXPIRED"),
            (SessionState::AuthFailed, "AUTH_FAILED"),
            (SessionState::Closed, "CLOSED"),
        ] {
            let error = session_ended_error(state);
            assert_eq!((classify(&error), error.name()), (ErrorClass::Session, name));
        }
    }
}
