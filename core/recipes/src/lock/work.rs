//! The rules for a hold under which a run calls the application's work.
//!
//! An election's leadership and a partitioner's ownership of an item are both such a hold, which
//! this module calls a term. The loops of the bindings take their decisions from it too.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use pinfold_client::ErrorCode::{
    ConnectionLoss, NotReadOnly, OperationTimeout, RequestTimeout, SessionExpired, SessionMoved,
};
use pinfold_client::internal::{CloseDelay, is_stalled};
use pinfold_client::{Client, Error, ErrorCode, ErrorKind, SessionState};
use tokio::time::Instant;

use crate::base::retry::Backoff;
use crate::lock::hold::{Hold, HoldStatus};

/// The length below which a term that has ended on its own delays the next one.
const SHORT_TERM: Duration = Duration::from_secs(1);

/// The facts about a term that a run needs after the term has ended.
#[derive(Debug)]
pub(crate) struct TermRecord {
    status: HoldStatus,
    client: Client,
    subject: &'static str,
    path: String,
    started_at: Instant,
}

impl TermRecord {
    pub(crate) fn begin(term: &Hold) -> TermRecord {
        TermRecord {
            status: HoldStatus::of(term),
            client: term.client.clone(),
            subject: term.subject(),
            path: term.path().to_owned(),
            started_at: Instant::now(),
        }
    }

    pub(crate) fn age(&self) -> Duration {
        self.started_at.elapsed()
    }

    /// Logs the reason if the term was lost, and returns whether it was.
    pub(crate) fn log_loss(&self) -> bool {
        let Some(reason) = self.loss() else { return false };
        tracing::warn!(path = self.path, reason, "lost the {}", self.subject);
        true
    }

    fn loss(&self) -> Option<String> {
        match self.client.state() {
            SessionState::Closed => None,
            // The work can notice an expiry and return before the guard has recorded it.
            SessionState::Expired => Some("the session has expired".to_owned()),
            _ if self.client.is_closing() => None,
            _ => self.status.loss(),
        }
    }
}

/// An error with which the work of a term has failed.
#[derive(Debug)]
pub struct WorkError<'a> {
    /// The error's code.
    pub code: i32,
    /// The name of the code.
    pub name: &'a str,
    /// The path of the failed call.
    pub path: Option<&'a str>,
    /// Whether a request to a server is known to have timed out during the term. A wait for other
    /// clients, such as for a lock, fails with the same code but is no sign of an outage.
    pub has_request_timed_out: bool,
}

impl<'a> From<&'a Error> for WorkError<'a> {
    fn from(error: &'a Error) -> WorkError<'a> {
        WorkError {
            code: error.code(),
            name: error.name(),
            path: error.path(),
            has_request_timed_out: false,
        }
    }
}

/// Returns `true` if `error` only ends `term`, so that the process should campaign again. In that
/// case, it records the error for the log.
pub fn ends_term(term: &Hold, error: &WorkError<'_>) -> bool {
    let ends_term = is_caused_by_outage_or_stop(term, error);
    if ends_term {
        term.failure.get_or_init(|| format!("the work failed with {}", error.name));
    }
    ends_term
}

fn is_caused_by_outage_or_stop(term: &Hold, error: &WorkError<'_>) -> bool {
    let WorkError { code, path, has_request_timed_out, .. } = *error;
    let client = &term.client;
    match ErrorCode::from_i32(code) {
        _ if is_lost(term) => true,
        Some(ConnectionLoss | SessionMoved | NotReadOnly | OperationTimeout | RequestTimeout) => {
            true
        }
        // The error can arrive before the session's state has been updated.
        Some(SessionExpired) => client.living() != *client,
        _ if code == ErrorKind::ApplicationError.code() => false,
        // A stop can cancel the work's calls, but cannot make a server reject one.
        None if !term.is_held() => true,
        _ if code == ErrorKind::Timeout.code() => has_request_timed_out || is_stalled(client),
        // Requests pile up while no server answers them.
        _ if code == ErrorKind::InFlightFull.code() => is_stalled(client),
        _ if code == ErrorKind::ClaimLost.code() => path == Some(term.path()),
        _ => code == ErrorKind::NotConnected.code(),
    }
}

/// Returns `true` once `term` is no longer held. Unlike [`Hold::is_held`], it ignores a dismissal.
pub fn is_lost(term: &Hold) -> bool {
    !term.guard.is_held()
}

/// Waits like [`Hold::lost`], but ignores a dismissal.
pub async fn wait_for_loss(hold: &Hold) -> String {
    hold.lost_owned().await
}

/// Keeps a closing client from releasing `term`, and tells the work to stop instead. Drop the
/// future when the work has returned.
pub(crate) async fn delay_close(term: &Hold) -> Infallible {
    let mut delay = CloseDelay::begin(&term.client);
    delay.wait_for_close().await;
    term.dismiss("the client is closing");
    pending().await
}

/// Waits before the next term if the previous one had only a short `length`.
pub(crate) async fn back_off(backoff: &mut Backoff, length: Duration) {
    if length < SHORT_TERM {
        backoff.wait().await;
    } else {
        backoff.reset();
    }
}

/// Awaits `release`, but drops it once `client` is not connected.
pub(crate) async fn while_connected(client: &Client, release: impl Future) {
    let mut states = client.states();
    tokio::select! {
        biased;
        _ = states.wait_for(|state| *state != SessionState::Connected) => {}
        _ = release => {}
    }
}
