//! Closes a client. If the work of a `run` is still running, the session outlives the close.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use pinfold_client::internal::{CLOSE_NOTICE, is_stalled};
use pinfold_client::{self as core, ErrorKind, SessionState};
use tokio::time::{sleep, timeout};

use super::{Client, Inner, exit};
use crate::{Item, runtime};

/// How often a close that waits for replies checks whether the server has stopped responding.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a close waits before it repeats a request for which the session had no room.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// How long the end of a closed client's last work, or the exit of the process, waits for the end
/// of the session. Without that wait, the successor would often wait for the session to expire.
pub(super) const HAND_OVER_TIMEOUT: Duration = Duration::from_millis(500);

impl Client {
    /// Starts shutting down the client's recipes and its session.
    ///
    /// This method never blocks, is idempotent, and may be called from a callback. Every
    /// outstanding ticket is completed, and then [`Item::Closed`] is delivered as the final item.
    ///
    /// Each hold emits its `Ended` event first, and is released once the binding has delivered that
    /// event, or after one second. The hold of a `run` is kept until its work has ended, for up to
    /// a session timeout after [`Item::Closed`]. The session lasts as long.
    pub fn close(&self) {
        if self.0.owner.check().is_err() || self.0.closing.swap(true, Ordering::AcqRel) {
            return;
        }
        self.0.recipes.requeue_undelivered();
        let inner = self.0.clone();
        self.0.runtime.spawn(async move { inner.shut_down().await });
    }

    /// Closes the client and blocks until every ticket has been completed. The inbox may still
    /// contain items afterwards. Returns `false` if `timeout` elapses first.
    pub fn close_and_wait(&self, timeout: Option<Duration>) -> bool {
        self.close();
        !self.0.owner.is_here() || self.0.inbox.wait_closed(timeout)
    }
}

impl Inner {
    async fn shut_down(self: &Arc<Self>) {
        // The recipes need the session to release what they hold.
        let mut last_releases = pin!(self.recipes.shutdown(CLOSE_NOTICE).await);
        tokio::select! {
            biased;
            () = &mut last_releases => {}
            has_replies = wait_for_replies(&self.session) => {
                // Otherwise, only the end of the session can complete the remaining tickets.
                if has_replies {
                    self.detach_session();
                    tokio::select! {
                        biased;
                        // A watchdog closes the client to give up work that hangs.
                        _ = timeout(self.session.session_timeout(), &mut last_releases) => {}
                        () = self.process_exit.notified() => {}
                    }
                }
            }
        }

        // Ignore errors. They mean that the session has already ended.
        let _ = self.session.close().await;
        self.session_end.fill(Ok(()));

        // The inbox discards everything after `Closed`, so wait for the session's last item.
        let _ = self.ended.clone().wait_for(|ended| *ended).await;
        self.inbox.push(Item::Closed);
    }

    /// Ends the client for the binding, although its session continues.
    fn detach_session(self: &Arc<Self>) {
        exit::register(self);
        self.is_detached.store(true, Ordering::Release);
        self.inbox.push(Item::State(SessionState::Closed));
        self.inbox.push(Item::Closed);
    }

    /// Blocks briefly until a session that has outlived its client has ended.
    pub(super) fn wait_for_hand_over(&self) {
        if self.is_detached.load(Ordering::Acquire) && !runtime::is_runtime_thread() {
            self.session_end.wait_filled(Some(HAND_OVER_TIMEOUT));
        }
    }
}

/// Waits until the session has completed its earlier requests. Returns `false` in an outage.
async fn wait_for_replies(session: &core::Client) -> bool {
    // Requests complete in order, even if they fail.
    let answered = async {
        while session.exists("/").await.is_err_and(|error| error.kind() == ErrorKind::InFlightFull)
        {
            sleep(RETRY_DELAY).await;
        }
    };
    let mut answered = pin!(answered);
    while timeout(STALL_CHECK_INTERVAL, &mut answered).await.is_err() {
        if is_stalled(session) {
            return false;
        }
    }
    true
}
