//! The future returned by requests, and the stream returned by watches.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use pinfold_proto::Stat;
use tokio::sync::oneshot;

use crate::session::chain::SessionChain;
use crate::shared::Shared;
use crate::watches::WatchKey;
use crate::watches::channel::EventReceiver;
use crate::{Error, Outcome, Response, WatchEvent};

/// A future that resolves to the result of a request.
///
/// The request has already been queued, so dropping this future does not cancel it.
#[must_use = "the request has been queued, but errors are lost unless you `.await` the result"]
pub struct Pending<T> {
    state: PendingState,
    convert: fn(Response) -> Option<T>,
}

enum PendingState {
    Rejected(Option<Error>),
    Waiting(oneshot::Receiver<Result<Response, Error>>),
}

impl<T> Pending<T> {
    pub(crate) fn waiting(
        receiver: oneshot::Receiver<Result<Response, Error>>,
        convert: fn(Response) -> Option<T>,
    ) -> Pending<T> {
        Pending { state: PendingState::Waiting(receiver), convert }
    }

    pub(crate) fn rejected(error: Error, convert: fn(Response) -> Option<T>) -> Pending<T> {
        Pending { state: PendingState::Rejected(Some(error)), convert }
    }
}

impl<T> Future for Pending<T> {
    type Output = Result<T, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let result = match &mut self.state {
            PendingState::Rejected(error) => Err(error.take().unwrap_or_else(Error::closed)),
            PendingState::Waiting(receiver) => match ready!(Pin::new(receiver).poll(context)) {
                Ok(result) => result,
                // The runtime shut down and dropped the session task. The request may have been
                // sent.
                Err(_) => Err(Error::closed().with_outcome(Outcome::MaybeApplied)),
            },
        };
        let convert = self.convert;
        Poll::Ready(result.and_then(|response| {
            convert(response).ok_or_else(|| {
                Error::new(
                    pinfold_proto::ErrorCode::DataInconsistency,
                    "the response type does not match the request",
                )
            })
        }))
    }
}

/// A stream of watch events.
///
/// A one-shot watch yields a single event. A persistent watch yields events until it is dropped.
/// Both kinds of watch end when the session ends.
///
/// A persistent watch also ends if its unread events reach [`crate::Options::unread_event_limit`].
/// Its last event then reports the overflow.
///
/// Dropping an active watch removes it. The watch is also removed from the server, unless another
/// watch in the same session still needs it.
pub struct Watch {
    pub(crate) receiver: EventReceiver,
    pub(crate) shared: Arc<Shared>,
    /// The client's chain of sessions, if `renew_session` is set. In that case, this watch moves to
    /// the next session when the current session expires.
    pub(crate) chain: Weak<SessionChain>,
    pub(crate) key: WatchKey,
}

impl std::fmt::Debug for Watch {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Watch").field(&self.key).finish()
    }
}

impl Watch {
    /// Waits for the next event. Returns `None` once the watch has ended.
    ///
    /// # Cancel safety
    /// This method is cancel safe. No event is lost if the future is dropped before it completes.
    pub async fn next(&mut self) -> Option<WatchEvent> {
        Some(self.next_with_data().await?.0)
    }

    /// Returns the next event without waiting, or `None` if no event is available.
    pub fn try_next(&mut self) -> Option<WatchEvent> {
        Some(self.receiver.try_recv()?.0)
    }

    /// Waits like [`Watch::next`], and also returns the data of a created node if the server has
    /// sent it. See [`crate::Client::add_watch_with_data`].
    #[doc(hidden)]
    pub async fn next_with_data(&mut self) -> Option<(WatchEvent, Option<(Bytes, Stat)>)> {
        let (event, data) = poll_fn(|context| self.receiver.poll_recv(context)).await?;
        Some((event, data.map(|data| *data)))
    }

    /// Returns the next event like [`Watch::next_with_data`], but without waiting.
    #[doc(hidden)]
    pub fn try_next_with_data(&mut self) -> Option<(WatchEvent, Option<(Bytes, Stat)>)> {
        let (event, data) = self.receiver.try_recv()?;
        Some((event, data.map(|data| *data)))
    }
}

impl futures_core::Stream for Watch {
    type Item = WatchEvent;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.receiver.poll_recv(context).map(|queued| Some(queued?.0))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        // There is nothing to remove if the watch has fired, was never set, or ended with its
        // session.
        if self.receiver.is_closed() {
            return;
        }
        let latest_session = self.chain.upgrade().map(|chain| chain.latest());
        latest_session.as_ref().unwrap_or(&self.shared).remove_watch(self.key);
    }
}
