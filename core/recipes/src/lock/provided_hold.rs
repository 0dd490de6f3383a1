//! The view of a hold that a worker needs in order to provide an ability during that hold.
//!
//! The hold usually belongs to another client than the worker.

use std::future::pending;

use tokio::sync::watch;

use crate::lock::hold::{Hold, HoldStatus, RELEASED, WriteExtension};

/// The hold of one call of `provide`. It does not keep the hold from being released.
#[derive(Clone, Debug, Default)]
pub struct ProvidedHold {
    /// The default, `None`, stands for a hold that has ended before the call.
    status: Option<HoldStatus>,
    /// Becomes `true` when a binding closes the hold's client, whose session outlives its work.
    closing: Option<watch::Receiver<bool>>,
    is_withdrawn: watch::Sender<bool>,
}

impl ProvidedHold {
    /// Returns a view of `hold`.
    pub fn of(hold: &Hold) -> ProvidedHold {
        ProvidedHold { status: Some(HoldStatus::of(hold)), ..ProvidedHold::default() }
    }

    /// Makes the hold count as lost once `closing` is `true`.
    #[must_use]
    pub fn until(self, closing: watch::Receiver<bool>) -> ProvidedHold {
        ProvidedHold { closing: Some(closing), ..self }
    }

    /// Ends the call of `provide` as a dismissal of the hold would. The hold itself is unchanged.
    pub fn withdraw(&self) {
        self.is_withdrawn.send_replace(true);
    }

    /// Returns `true` if a handler may start, based on the local monotonic clock. Once it has
    /// returned `false`, it never returns `true` again.
    pub(crate) fn is_held(&self) -> bool {
        self.status.as_ref().is_some_and(HoldStatus::is_held)
            && !self.is_closing()
            && !*self.is_withdrawn.borrow()
    }

    /// Returns `true` if a rival can have the hold soon, so that running handlers must stop too.
    pub(crate) fn is_lost(&self) -> bool {
        self.status.as_ref().is_none_or(HoldStatus::is_lost) || self.is_closing()
    }

    fn is_closing(&self) -> bool {
        self.closing.as_ref().is_some_and(|closing| *closing.borrow())
    }

    /// Waits until no further handler may start.
    pub(crate) async fn wait_for_end(&self) {
        let Some(status) = &self.status else { return };
        let mut is_withdrawn = self.is_withdrawn.subscribe();
        tokio::select! {
            biased;
            _ = self.wait_for_loss() => {}
            () = status.wait_for_dismissal() => {}
            _ = is_withdrawn.wait_for(|is_withdrawn| *is_withdrawn) => {}
        }
    }

    /// Waits until the hold is lost or released, and returns the reason.
    pub(crate) async fn wait_for_loss(&self) -> String {
        let Some(status) = &self.status else { return RELEASED.to_owned() };
        let closed = async {
            let Some(mut closing) = self.closing.clone() else { return pending().await };
            // The wait fails if the client has been dropped, which also closes it.
            drop(closing.wait_for(|closing| *closing).await);
        };
        tokio::select! {
            biased;
            reason = status.wait_for_loss() => reason,
            () = closed => "the client is closed".to_owned(),
        }
    }

    /// Lets a dismissed holder write for at least as long as the result exists.
    pub(crate) fn extend_writes(&self) -> Option<WriteExtension> {
        self.status.as_ref().map(HoldStatus::extend_writes)
    }
}

/// Compares the identities of two calls.
impl PartialEq for ProvidedHold {
    fn eq(&self, other: &ProvidedHold) -> bool {
        self.is_withdrawn.same_channel(&other.is_withdrawn)
    }
}
