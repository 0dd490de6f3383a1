//! Tracks the state of a session, and whether the session was suspended or replaced.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

use crate::SessionState;

/// The lifecycle state of one session. Some fields are shared by all sessions of the client.
#[derive(Default)]
pub(crate) struct Lifecycle {
    pub(crate) state: watch::Sender<SessionState>,
    /// The state of the client's current session, shared by all of its sessions. This is `None`
    /// unless `renew_session` is set.
    pub(crate) client_state: Option<Arc<watch::Sender<SessionState>>>,
    /// Whether a newer session has replaced this session. This only happens if `renew_session` is
    /// set.
    superseded: AtomicBool,
    /// Whether the application has suspended the client. Sessions cannot connect while this is
    /// `true`.
    suspended: Arc<watch::Sender<bool>>,
    /// Whether this session was closed because the client was suspended. Such a session is reported
    /// as expired.
    abandoned: AtomicBool,
}

impl Lifecycle {
    pub(super) fn new(renew_session: bool) -> Lifecycle {
        Lifecycle { client_state: renew_session.then(Arc::default), ..Lifecycle::default() }
    }

    /// Returns the lifecycle of the client's next session.
    pub(super) fn successor(&self) -> Lifecycle {
        Lifecycle {
            client_state: self.client_state.clone(),
            suspended: self.suspended.clone(),
            ..Lifecycle::default()
        }
    }

    /// Marks this session as abandoned, and blocks new sessions from connecting.
    pub(super) fn suspend(&self) {
        self.suspended.send_replace(true);
        self.abandoned.store(true, Ordering::Release);
    }

    /// Allows sessions to connect again after a suspension.
    pub(crate) fn resume(&self) {
        self.suspended.send_replace(false);
    }

    /// Waits until the client is not suspended.
    pub(crate) async fn resumed(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.suspended.subscribe().wait_for(|suspended| !suspended).await;
    }

    /// Returns the final state to report after the session was closed.
    pub(crate) fn closed_state(&self) -> SessionState {
        if self.abandoned.load(Ordering::Acquire) {
            SessionState::Expired
        } else {
            SessionState::Closed
        }
    }

    pub(crate) fn supersede(&self) {
        self.superseded.store(true, Ordering::Release);
    }

    pub(crate) fn is_superseded(&self) -> bool {
        self.superseded.load(Ordering::Acquire)
    }
}
