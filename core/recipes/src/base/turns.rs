//! Orders a client's calls that change the same znode with several requests.
//!
//! The session only orders single requests. Without turns, a call that needs one request would
//! overtake an earlier call that first has to read or create something.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use pinfold_client::ErrorCode::SessionExpired;
use pinfold_client::internal::{CallSession, client_local};
use pinfold_client::{Client, Error};
use pinfold_system::internal::lock;
use tokio::task::coop::unconstrained;

/// The lines of the paths that have an unfinished call.
#[derive(Default)]
struct Lines(Mutex<HashMap<String, Line>>);

#[derive(Default)]
struct Line {
    calls: usize,
    /// The call whose turn it is holds this fair mutex. The value is `true` if the previous call
    /// failed with `SESSION_EXPIRED`.
    turn: Arc<tokio::sync::Mutex<bool>>,
}

/// A call's place in a line. Dropping the last one removes the line.
struct Place<'a> {
    lines: Arc<Lines>,
    path: &'a str,
    turn: Arc<tokio::sync::Mutex<bool>>,
}

impl Place<'_> {
    fn take<'a>(client: &Client, path: &'a str) -> Place<'a> {
        let lines = client_local::<Lines>(client);
        let turn = {
            let mut lines = lock(&lines.0);
            let line = lines.entry(path.to_owned()).or_default();
            line.calls += 1;
            line.turn.clone()
        };
        Place { lines, path, turn }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut lines = lock(&self.lines.0);
        let Some(line) = lines.get_mut(self.path) else { return };
        line.calls -= 1;
        if line.calls == 0 {
            lines.remove(self.path);
        }
    }
}

/// Runs `call` once the client's earlier calls for `path` have ended. The first poll fixes the
/// order. If the future is dropped while it waits, `call` never starts.
///
/// # Errors
/// Returns the error of `call`. Returns `SESSION_EXPIRED` without starting `call` if the session
/// expires during the wait, and either had a hold or made the previous call fail.
pub(crate) async fn in_turn<T>(
    client: &Client,
    path: &str,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let session = CallSession::of(client);
    let place = Place::take(client, path);
    // Without cooperative budget, some versions of Tokio yield before they queue this call.
    let mut has_previous_expired = unconstrained(place.turn.lock()).await;

    // An App repeats a call that fails with `SESSION_EXPIRED`. If the calls after it continued in
    // the next session, the repeated call would undo them.
    let checked = if *has_previous_expired { session.check() } else { session.check_write() };
    let result = match checked {
        Ok(()) => call.await,
        Err(error) => Err(error.with_path(path)),
    };
    *has_previous_expired = result.as_ref().is_err_and(|error| error.is(SessionExpired));
    result
}
