//! Stores the session token and the credentials that the client presents when it connects.

use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use pinfold_system::internal::lock;

use crate::{Options, SessionToken};

/// The token and credentials of a session.
pub(crate) struct Identity(Mutex<IdentityState>);

struct IdentityState {
    /// The session's ID and password, or `None` before a new session's first handshake.
    token: Option<SessionToken>,
    /// The credentials from the options, followed by the credentials added with `add_auth`.
    credentials: Vec<(String, Bytes)>,
}

impl Identity {
    pub(super) fn new(options: &Options) -> Identity {
        Identity(Mutex::new(IdentityState {
            token: options.session,
            credentials: options.auth.clone(),
        }))
    }

    fn lock(&self) -> MutexGuard<'_, IdentityState> {
        lock(&self.0)
    }

    pub(crate) fn token(&self) -> Option<SessionToken> {
        self.lock().token
    }

    pub(crate) fn set_token(&self, token: SessionToken) {
        self.lock().token = Some(token);
    }

    /// Returns the credentials to send on every new connection.
    pub(crate) fn credentials(&self) -> Vec<(String, Bytes)> {
        self.lock().credentials.clone()
    }

    pub(crate) fn has_credentials(&self) -> bool {
        !self.lock().credentials.is_empty()
    }

    /// Stores credentials that a server has accepted.
    pub(crate) fn add_credentials(&self, scheme: String, auth: Bytes) {
        self.lock().credentials.push((scheme, auth));
    }
}
