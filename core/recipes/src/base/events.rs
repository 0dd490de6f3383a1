//! A queue that carries events from a recipe's background task to the application.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};

use pinfold_system::internal::lock;
use tokio::sync::Notify;

/// The maximum number of unread events. When the queue is full, each new event evicts the oldest
/// event that is not pinned. The first eviction after a read is logged.
const LIMIT: usize = 65_536;

/// A FIFO event queue that never blocks the producer.
#[derive(Debug)]
pub(crate) struct EventQueue<T> {
    state: Mutex<EventsState<T>>,
    notify: Notify,
    /// Returns `true` for events that must never be evicted, such as requests that await a
    /// response.
    is_pinned: fn(&T) -> bool,
}

#[derive(Debug)]
struct EventsState<T> {
    queue: VecDeque<T>,
    is_closed: bool,
    /// Whether an event has been evicted since the last read.
    has_evicted: bool,
}

impl<T> EventQueue<T> {
    pub(crate) fn new() -> EventQueue<T> {
        EventQueue::with_pinned(|_| false)
    }

    /// Creates a queue that never evicts events for which `is_pinned` returns `true`. Pinned events
    /// can push the queue past its limit, so they must be rare.
    pub(crate) fn with_pinned(is_pinned: fn(&T) -> bool) -> EventQueue<T> {
        let state = EventsState { queue: VecDeque::new(), is_closed: false, has_evicted: false };
        EventQueue { state: Mutex::new(state), notify: Notify::new(), is_pinned }
    }

    fn state(&self) -> MutexGuard<'_, EventsState<T>> {
        lock(&self.state)
    }

    pub(crate) fn push(&self, item: T) {
        let mut state = self.state();
        let mut is_first_eviction = false;
        if state.queue.len() >= LIMIT
            && let Some(oldest) = state.queue.iter().position(|item| !(self.is_pinned)(item))
        {
            state.queue.remove(oldest);
            is_first_eviction = !std::mem::replace(&mut state.has_evicted, true);
        }
        state.queue.push_back(item);
        drop(state);
        if is_first_eviction {
            let events = std::any::type_name::<T>();
            tracing::warn!(events, limit = LIMIT, "a recipe drops its oldest unread events");
        }
        self.notify.notify_one();
    }

    /// Closes the queue. `next` returns the remaining events, and `None` from then on.
    pub(crate) fn close(&self) {
        self.state().is_closed = true;
        self.notify.notify_one();
    }

    /// Removes the next event without waiting. Returns `Some(None)` if the queue is empty and
    /// closed, and `None` if it is empty but still open.
    fn try_next(&self, inspect: impl Fn(&T)) -> Option<Option<T>> {
        let mut state = self.state();
        let item = state.queue.pop_front().inspect(inspect);
        state.has_evicted = false;
        if item.is_none() && !state.is_closed {
            return None;
        }
        // `notify_one` stores at most one permit, even if several events are queued. We therefore
        // wake the next consumer ourselves.
        if !state.queue.is_empty() || state.is_closed {
            self.notify.notify_one();
        }
        Some(item)
    }

    /// Waits for the next event. This method is cancel safe, and several tasks may call it
    /// concurrently.
    pub(crate) async fn next(&self) -> Option<T> {
        self.next_inspected(|_| {}).await
    }

    /// Like [`EventQueue::next`], but first passes the event to `inspect`. That function runs under
    /// the queue's lock, so it sees the events in order even if several tasks read them.
    pub(crate) async fn next_inspected(&self, inspect: impl Fn(&T) + Copy) -> Option<T> {
        loop {
            let notify = self.notify.notified();
            if let Some(outcome) = self.try_next(inspect) {
                return outcome;
            }
            notify.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn closed_queue_returns_remaining_events_in_order() {
        let events = EventQueue::new();
        events.push(1);
        events.push(2);
        events.close();
        assert_eq!(events.next().await, Some(1));
        assert_eq!(events.next().await, Some(2));
        assert_eq!(events.next().await, None);
        assert_eq!(events.next().await, None);
    }

    #[tokio::test]
    async fn full_queue_evicts_the_oldest_events() {
        let events = EventQueue::new();
        for i in 0..LIMIT + 3 {
            events.push(i);
        }
        assert_eq!(events.next().await, Some(3));
    }

    #[tokio::test]
    async fn pinned_events_are_not_evicted() {
        let events = EventQueue::with_pinned(|i| *i == 1);
        for i in 0..LIMIT + 3 {
            events.push(i);
        }
        assert_eq!((events.next().await, events.next().await), (Some(1), Some(4)));
    }
}
