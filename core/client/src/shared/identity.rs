//! Stores the session token and the credentials that the client presents when it connects.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use pinfold_system::internal::lock;

use crate::{Options, SessionToken};

/// The scheme with which a client sends a password.
pub(crate) const PASSWORD_SCHEME: &str = "digest";

/// The token and credentials of a session.
pub(crate) struct Identity {
    state: Mutex<IdentityState>,
    /// Whether the client has a password, a SASL user or a certificate. All sessions of a client
    /// share it.
    is_named: Arc<AtomicBool>,
}

struct IdentityState {
    /// The session's ID and password, or `None` before a new session's first handshake.
    token: Option<SessionToken>,
    /// The credentials from the options, followed by the credentials added with `add_auth`.
    credentials: Vec<(String, Bytes)>,
}

impl Identity {
    pub(super) fn new(options: &Options) -> Identity {
        let is_named = options.auth.iter().any(|(scheme, _)| scheme == PASSWORD_SCHEME)
            || options.sasl.is_some()
            || options.tls.as_ref().is_some_and(|tls| tls.cert_file.is_some());
        Identity::from_parts(options, Arc::new(AtomicBool::new(is_named)))
    }

    /// Returns the identity of the client's next session, which has these `options`.
    pub(super) fn successor(&self, options: &Options) -> Identity {
        Identity::from_parts(options, self.is_named.clone())
    }

    fn from_parts(options: &Options, is_named: Arc<AtomicBool>) -> Identity {
        let state = IdentityState { token: options.session, credentials: options.auth.clone() };
        Identity { state: Mutex::new(state), is_named }
    }

    fn lock(&self) -> MutexGuard<'_, IdentityState> {
        lock(&self.state)
    }

    /// Returns `true` if the client has an identity that an ACL can name, besides its address.
    pub(crate) fn is_named(&self) -> bool {
        self.is_named.load(Ordering::Relaxed)
    }

    pub(crate) fn set_named(&self) {
        self.is_named.store(true, Ordering::Relaxed);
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
