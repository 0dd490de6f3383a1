//! Keeps the session of a closed client open while the work of a `run` finishes its step.
//!
//! The end of the session would release the work's hold, and so let a successor start beside it.

use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::sessions::client_local;
use crate::{Client, Pending, Response};

/// How long a close waits for running work before it returns. It must not wait for the whole step,
/// because the work itself can be the caller.
pub const CLOSE_NOTICE: Duration = Duration::from_secs(1);

/// Whether the client has been closed. Each [`CloseDelay`] has a receiver.
#[derive(Default)]
struct IsClosed(watch::Sender<bool>);

/// Delays the end of a closed client's session until it is dropped, or for one session timeout.
#[derive(Debug)]
pub struct CloseDelay(watch::Receiver<bool>);

impl CloseDelay {
    /// Records that work has started under a hold of `client`.
    pub fn begin(client: &Client) -> CloseDelay {
        CloseDelay(client_local::<IsClosed>(client).0.subscribe())
    }

    /// Waits until the client is closed.
    pub async fn wait_for_close(&mut self) {
        // This fails only if the client has been dropped, which closes it too.
        drop(self.0.wait_for(|is_closed| *is_closed).await);
    }
}

/// Closes `client` once its delays have ended. Returns `None` if it has no delay.
pub(super) fn close_after_delays(client: &Client) -> Option<Pending<()>> {
    let is_closed = client_local::<IsClosed>(client);
    if is_closed.0.is_closed() {
        return None;
    }
    client.chain.refuse_calls();
    is_closed.0.send_replace(true);

    let (sender, receiver) = oneshot::channel();
    let closing = client.clone();
    client.chain.runtime.spawn(async move {
        if timeout(CLOSE_NOTICE, is_closed.0.closed()).await.is_ok() {
            drop(sender.send(closing.close_session().await.map(|()| Response::Done)));
            return;
        }
        drop(sender.send(Ok(Response::Done)));
        // A watchdog closes the client to give up work that hangs.
        let _ = timeout(closing.session_timeout(), is_closed.0.closed()).await;
        drop(closing.close_session());
    });
    Some(Pending::waiting(receiver, |_| Some(())))
}
