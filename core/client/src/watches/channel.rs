//! The channel that carries events to a [`crate::Watch`], and counts those that are unread.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use pinfold_proto::Stat;
use pinfold_proto::internal::EventData;
use tokio::sync::mpsc;

use crate::WatchEvent;

/// The data and the stat of a created node, which the server has sent with the event.
pub(crate) type NodeData = (Bytes, Stat);

/// An event in a channel. Few events have data, so it is boxed.
pub(crate) type Queued = (WatchEvent, Option<Box<NodeData>>);

/// Creates a channel. It has no capacity of its own, because the watch table enforces the limit.
pub(crate) fn event_channel(
    event_data: Option<EventData>,
    outlives_session: bool,
) -> (EventSender, EventReceiver) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let unread = Arc::<AtomicUsize>::default();
    let sender = EventSender { sender, unread: unread.clone(), event_data, outlives_session };
    (sender, EventReceiver { receiver, unread })
}

#[derive(Clone)]
pub(crate) struct EventSender {
    sender: mpsc::UnboundedSender<Queued>,
    unread: Arc<AtomicUsize>,
    /// The created nodes whose data the watch asks for.
    pub(crate) event_data: Option<EventData>,
    /// Whether the watch moves to the next session when this one expires.
    pub(crate) outlives_session: bool,
}

impl EventSender {
    pub(crate) fn send(&self, event: WatchEvent, data: Option<&NodeData>) {
        let data = data.filter(|_| self.event_data.is_some()).cloned().map(Box::new);
        self.unread.fetch_add(event.weight(), Ordering::Relaxed);
        // Sending fails only if the `Watch` was dropped, in which case the event is not needed.
        drop(self.sender.send((event, data)));
    }

    /// Returns the total weight of the events in the channel.
    pub(crate) fn unread(&self) -> usize {
        self.unread.load(Ordering::Relaxed)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

pub(crate) struct EventReceiver {
    receiver: mpsc::UnboundedReceiver<Queued>,
    unread: Arc<AtomicUsize>,
}

impl EventReceiver {
    pub(crate) fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<Queued>> {
        let polled = self.receiver.poll_recv(context);
        polled.map(|event| event.inspect(|(event, _)| self.record_read(event)))
    }

    pub(crate) fn try_recv(&mut self) -> Option<Queued> {
        self.receiver.try_recv().ok().inspect(|(event, _)| self.record_read(event))
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.receiver.is_closed()
    }

    fn record_read(&self, event: &WatchEvent) {
        self.unread.fetch_sub(event.weight(), Ordering::Relaxed);
    }
}
