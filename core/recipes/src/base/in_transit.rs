//! Tracks what a handle has taken from a queue, and may still have to return.
//!
//! A cancelled call returns its item or job in the background. The application must be able to
//! wait for that before it closes the client.

use tokio::sync::watch;

/// Counts the [`InTransit`] guards of a queue handle and its clones.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transits(watch::Sender<()>);

/// A guard that keeps [`Transits::settled`] from returning. Each clone counts as another guard.
#[derive(Clone, Debug)]
pub(crate) struct InTransit {
    _receiver: watch::Receiver<()>,
}

impl Transits {
    pub(crate) fn begin(&self) -> InTransit {
        InTransit { _receiver: self.0.subscribe() }
    }

    /// Waits until every guard has been dropped.
    pub(crate) async fn settled(&self) {
        self.0.closed().await;
    }
}
