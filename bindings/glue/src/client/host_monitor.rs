//! Detects a host application that has stopped responding.
//!
//! If the application's event loop or interpreter hangs, the I/O thread still keeps the session
//! alive. Without this check, the application would hold its locks forever. It would also be unable
//! to receive a notification that it has lost a lock.

use std::sync::Arc;
use std::time::Duration;

use pinfold_client as core;
use tokio::sync::watch;

use crate::inbox::Inbox;

/// Periodically checks that the host application responds. If the host does not respond within
/// `limit`, this task abandons the session.
///
/// The client can start a new session once the host responds again. This task ends when the client
/// closes.
pub(super) async fn monitor_host(
    session: core::Client,
    inbox: Arc<Inbox>,
    limit: Duration,
    mut closing: watch::Receiver<bool>,
) {
    let monitor = async {
        let mut is_unresponsive = false;
        loop {
            inbox.probe_host();
            tokio::time::sleep(limit / 4).await;
            let silence = inbox.liveness().silence();
            if silence >= limit && !is_unresponsive {
                tracing::error!(
                    "the application has been unresponsive for {silence:?}; closing its session"
                );
                session.suspend();
                is_unresponsive = true;
            } else if silence < limit && is_unresponsive {
                session.resume();
                is_unresponsive = false;
            }
        }
    };
    tokio::select! {
        () = monitor => {}
        _ = closing.wait_for(|closing| *closing) => {}
    }
}
