//! Repeated leadership terms that continue across session expiry.

use std::sync::Arc;

use bytes::Bytes;
use pinfold_client::ErrorKind::ClaimLost;
use pinfold_client::{Client, Error, ErrorCode, SessionState};

use crate::base::retry::Backoff;
use crate::lock::election::{LeaderElection, Leadership};

/// A sequence of leadership terms for one process.
///
/// Each term starts with a new campaign. The sequence survives session expiry, and ends when the
/// client is closed.
#[derive(Debug)]
pub struct Terms {
    election: LeaderElection,
    data: Bytes,
    /// The application's client, which may stay in a session that the campaigns have left.
    caller: Client,
    on_expired_client: OnExpiredClient,
}

/// What a [`Terms`] does once its client has expired for good, so that direct calls on it fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnExpiredClient {
    /// Leads in a new session. This suits work that does not use the client.
    Lead,
    /// Leads in a new session, and logs one warning.
    Warn,
    /// Fails with `SESSION_EXPIRED`.
    Fail,
}

/// Returns a sequence of terms in `election`.
pub fn terms(election: &LeaderElection, data: Bytes, on_expired_client: OnExpiredClient) -> Terms {
    let caller = election.queue.client.clone();
    let on_expired_client =
        if caller.options().renew_session { OnExpiredClient::Lead } else { on_expired_client };
    let election =
        LeaderElection { queue: election.queue.on_current_session(), ..election.clone() };
    Terms { election, data, caller, on_expired_client }
}

/// Waits until the session of a client without `renew_session` has expired, and returns the error
/// of a run that therefore cannot `action`.
pub(crate) fn wait_for_final_expiry(
    client: &Client,
    action: &'static str,
) -> impl Future<Output = Error> + Send + use<> {
    let renews = client.options().renew_session;
    let mut states = client.states();
    async move {
        if renews || states.wait_for(|state| *state == SessionState::Expired).await.is_err() {
            std::future::pending::<()>().await;
        }
        let message = format!(
            "cannot {action}, because the client's session has expired; set renew_session \
             (renewSession) to continue in a new session"
        );
        Error::new(ErrorCode::SessionExpired, message)
    }
}

impl LeaderElection {
    /// Returns a [`Terms`] that campaigns for one term after another, switching to a new session
    /// when necessary. Most programs should use [`LeaderElection::run`] instead.
    ///
    /// Unless the client has `renew_session`, its own calls keep failing after an expiry. The first
    /// term in that state logs a warning.
    pub fn terms(&self, data: impl Into<Bytes>) -> Terms {
        terms(self, data.into(), OnExpiredClient::Warn)
    }

    /// Runs `work` as the leader until it completes once, then resigns and returns its result.
    ///
    /// If leadership is lost, the future returned by `work` is dropped before the server can elect
    /// another leader. This method then campaigns again, in a new session if necessary, and
    /// restarts `work` in the next term.
    ///
    /// The future can only be dropped while it waits, and after a pause of the process it can
    /// resume before the loss is reported. For work that is not a guarded write, use
    /// [`LeaderElection::run`] and check `is_held` before each step.
    ///
    /// ```no_run
    /// # async fn doc(client: pinfold_client::Client) -> Result<(), pinfold_client::Error> {
    /// let election = pinfold_recipes::LeaderElection::new(client, "/leader");
    /// election
    ///     .lead("web-1", async |term| {
    ///         // The server rejects this write if the process has lost leadership.
    ///         term.write(vec![]).await
    ///     })
    ///     .await??;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns the same errors as [`Terms::next`].
    pub async fn lead<T>(
        &self,
        data: impl Into<Bytes>,
        mut work: impl AsyncFnMut(Arc<Leadership>) -> T,
    ) -> Result<T, Error> {
        let mut terms = self.terms(data);
        loop {
            let term = Arc::new(terms.next().await?);
            let done = tokio::select! {
                biased;
                _ = term.lost() => None,
                done = work(Arc::clone(&term)) => Some(done),
            };
            let Some(done) = done else { continue };
            if let Some(term) = Arc::into_inner(term) {
                // An error means that the session has ended, which also gives up leadership.
                drop(term.resign().await);
            }
            return Ok(done);
        }
    }
}

impl Terms {
    /// Waits, without a time limit, until this process is elected.
    ///
    /// Drop the previous [`Leadership`] before calling this method again. Dropping the future
    /// withdraws the candidate. If the session expires or the candidate's znode is deleted, the
    /// method campaigns again.
    ///
    /// # Errors
    /// Returns `CLOSED` if the client was closed, and `AUTH_FAILED` if authentication failed. Also
    /// fails if the server rejects a request.
    pub async fn next(&mut self) -> Result<Leadership, Error> {
        let policy = self.on_expired_client;
        let path = self.election.queue.path.clone();
        let expired = wait_for_final_expiry(&self.caller, "lead");
        let term = tokio::select! {
            biased;
            error = expired, if policy == OnExpiredClient::Fail => {
                return Err(error.with_path(path));
            }
            term = self.campaign() => term?,
        };
        if policy == OnExpiredClient::Warn && self.caller.state() == SessionState::Expired {
            self.on_expired_client = OnExpiredClient::Lead;
            tracing::warn!(
                path,
                "leading with a client whose session has expired, so its own calls fail; set \
                 renew_session (renewSession) to let it continue in a new session"
            );
        }
        Ok(term)
    }

    async fn campaign(&mut self) -> Result<Leadership, Error> {
        let mut backoff = Backoff::new();
        loop {
            // The session may have expired between two terms.
            self.election.queue = self.election.queue.on_current_session();
            let error = match self.election.campaign(self.data.clone()).await {
                Err(error) => error,
                outcome => return outcome,
            };
            match error.kind() {
                ClaimLost => backoff.wait().await,
                _ => drop(
                    backoff.retry_across_sessions(&mut self.election.queue.client, error).await?,
                ),
            }
        }
    }

    /// Returns the client of the session that was used for the latest campaign.
    pub fn client(&self) -> &Client {
        &self.election.queue.client
    }
}
