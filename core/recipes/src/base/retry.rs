//! Retries after conflicts, disconnects and session expiry.
//!
//! The recipes retry in three ways:
//!
//! 1. [`Backoff::wait`] delays the next attempt after a conflict with another client.
//! 2. [`retry_on_disconnect`] repeats a request in the same session after the connection drops. A
//!    loop that keeps state between attempts calls [`Backoff::retry_on_disconnect`] instead.
//! 3. [`Backoff::retry_across_sessions`] also replaces an expired session. It is meant for
//!    long-running recipes, such as caches and observers. [`Backoff::retry_in_any_session`] does
//!    the same for a call, and fails if the new session cannot connect.
//!
//! [`create_once`] builds on the second way to create a znode without duplicating it, and
//! [`retry_until_room`] to wait for a full quota or server.

use std::time::Duration;

use pinfold_client::ErrorCode::{NodeExists, NotReadOnly, QuotaExceeded, SessionExpired};
use pinfold_client::{Client, Error, ErrorKind, SessionState};

use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::session::{
    ErrorClass, classify, next_session, wait_for_connection, wait_for_connection_forever,
    wait_for_end,
};

/// The first delay of a [`Backoff`], which doubles with each further attempt.
const INITIAL_DELAY: Duration = Duration::from_millis(50);
/// The longest delay of a [`Backoff`], unless its caller chooses another.
const DEFAULT_MAX_DELAY: Duration = Duration::from_millis(1_600);

/// Exponential backoff between the attempts of one operation.
///
/// The delay starts at 50 ms and doubles after each attempt, so that retries do not flood a server
/// that keeps rejecting the request.
#[derive(Debug)]
pub(crate) struct Backoff {
    attempts: u32,
    max_delay: Duration,
}

impl Backoff {
    /// Creates a backoff whose delay grows to 1.6 s.
    pub(crate) fn new() -> Backoff {
        Backoff::with_max_delay(DEFAULT_MAX_DELAY)
    }

    /// Creates a backoff whose delay grows to `max_delay`.
    pub(crate) fn with_max_delay(max_delay: Duration) -> Backoff {
        Backoff { attempts: 0, max_delay }
    }

    /// Returns the number of failed attempts since the last reset.
    pub(crate) fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Restores the initial delay.
    pub(crate) fn reset(&mut self) {
        self.attempts = 0;
    }

    fn delay(&self) -> Duration {
        INITIAL_DELAY.saturating_mul(2_u32.saturating_pow(self.attempts)).min(self.max_delay)
    }

    /// Records a failed attempt and sleeps for the current delay.
    pub(crate) async fn wait(&mut self) {
        let delay = self.delay();
        self.attempts += 1;
        tokio::time::sleep(delay).await;
    }

    /// Waits like [`Backoff::wait`] after a rejection for lack of room. The first rejection is
    /// logged as `cannot {action}`.
    pub(crate) async fn wait_for_room(&mut self, action: &str, error: &Error) {
        if self.attempts == 0 {
            tracing::warn!(%error, "cannot {action}; waiting until there is room");
        }
        self.wait().await;
    }

    /// Waits until the client is connected, then sleeps for the current delay.
    ///
    /// # Errors
    /// Returns an error if the session ends, or if its first connection times out.
    pub(crate) async fn wait_connected(&mut self, client: &Client) -> Result<(), Error> {
        wait_for_connection(client).await?;
        self.wait().await;
        Ok(())
    }

    /// Waits until a request that failed with `error` can be retried in the same session.
    ///
    /// # Errors
    /// Returns `error` if it was not caused by a disconnect, or if the session has never reached a
    /// server. Returns the session's error if the session ends during the wait.
    pub(crate) async fn retry_on_disconnect(
        &mut self,
        client: &Client,
        error: Error,
    ) -> Result<(), Error> {
        if classify(&error) != ErrorClass::Connection || error.kind() == ErrorKind::NotConnected {
            return Err(error);
        }
        if error.is(NotReadOnly) && is_planted(client, Failpoint::GiveUpOnReadOnly) {
            return Err(error);
        }
        self.wait_connected(client).await
    }

    /// Waits until a request that failed with `error` can be retried, and replaces `client` with
    /// the client of the next session if the session has expired.
    ///
    /// # Errors
    /// Returns `error` if the server rejected the request, the client was closed or authentication
    /// failed. Returns `NOT_CONNECTED` if a session does not reach a server within the client's
    /// connect timeout.
    pub(crate) async fn retry_in_any_session(
        &mut self,
        client: &mut Client,
        error: Error,
    ) -> Result<(), Error> {
        let Err(error) = self.retry_on_disconnect(client, error).await else { return Ok(()) };
        if !error.is(SessionExpired) {
            return Err(error);
        }
        // The error can arrive before the session's state has been updated.
        wait_for_end(client).await;
        let next = client.living();
        if next == *client {
            // The client has been closed, so it starts no new session.
            return Err(error);
        }
        *client = next;
        Ok(())
    }

    /// Waits, without a time limit, until a request that failed with `error` can be retried.
    ///
    /// If the session has expired, this replaces `client` with the client of the next session and
    /// returns `true`.
    ///
    /// # Errors
    /// Returns an error if the server rejected the request, the client was closed or authentication
    /// failed. A new session would not help in these cases.
    pub(crate) async fn retry_across_sessions(
        &mut self,
        client: &mut Client,
        error: Error,
    ) -> Result<bool, Error> {
        let session_error = match classify(&error) {
            ErrorClass::Rejected => return Err(error),
            ErrorClass::Session => Some(error),
            ErrorClass::Connection => wait_for_connection_forever(client).await.err(),
        };
        let is_new_session = session_error.is_some();
        if let Some(error) = session_error {
            if wait_for_end(client).await != SessionState::Expired {
                return Err(error);
            }
            *client = next_session(client).await?;
        }
        self.wait().await;
        Ok(is_new_session)
    }
}

/// Runs `request`, and runs it again after every disconnect.
///
/// The request must be safe to repeat, because the server may have applied an attempt whose reply
/// was lost.
pub(crate) async fn retry_on_disconnect<T, R>(
    client: &Client,
    request: impl Fn() -> R,
) -> Result<T, Error>
where
    R: Future<Output = Result<T, Error>>,
{
    let mut backoff = Backoff::new();
    loop {
        match request().await {
            Err(error) => backoff.retry_on_disconnect(client, error).await?,
            done => return done,
        }
    }
}

/// Runs `step` until it is not rejected for lack of room, in a quota or on the servers. The first
/// such rejection is logged as `cannot {action}`.
pub(crate) async fn retry_until_room<T, R>(action: &str, step: impl Fn() -> R) -> Result<T, Error>
where
    R: Future<Output = Result<T, Error>>,
{
    let mut backoff = Backoff::new();
    loop {
        match step().await {
            Err(error) if error.is(QuotaExceeded) => backoff.wait_for_room(action, &error).await,
            done => return done,
        }
    }
}

/// Creates a znode exactly once, even if replies are lost.
///
/// This function may call `create` several times. After a disconnect, it sets `may_exist` to record
/// that an earlier attempt may have succeeded. Only while that flag is set does it call `find` to
/// look for the znode. The caller can pass the same flag to a later call.
///
/// # Errors
/// Returns `NODE_EXISTS` if the znode belongs to another creator. Also fails if the server rejects
/// a request for any other reason, or if the session ends.
pub(crate) async fn create_once<T, C, F>(
    client: &Client,
    may_exist: &mut bool,
    create: impl Fn() -> C,
    find: impl Fn() -> F,
) -> Result<T, Error>
where
    C: Future<Output = Result<T, Error>>,
    F: Future<Output = Result<Option<T>, Error>>,
{
    let mut backoff = Backoff::new();
    loop {
        if *may_exist && let Some(found) = retry_on_disconnect(client, &find).await? {
            return Ok(found);
        }
        match create().await {
            Err(error) if classify(&error) == ErrorClass::Connection => {
                *may_exist = true;
                backoff.retry_on_disconnect(client, error).await?;
            }
            // A create request that we sent on the old connection can still reach the server after
            // `find` has run.
            Err(error) if error.is(NodeExists) && *may_exist => {
                return retry_on_disconnect(client, &find).await?.ok_or(error);
            }
            outcome => return outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_the_maximum() {
        let delays = [0, 1, 4, 5, 6, u32::MAX]
            .map(|attempts| Backoff { attempts, ..Backoff::new() }.delay().as_millis());
        assert_eq!(delays, [50, 100, 800, 1_600, 1_600, 1_600]);
    }
}
