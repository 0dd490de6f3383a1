//! Server-wide backpressure on pending requests.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use tokio::sync::Notify;

/// Counts the requests in the pipeline across all clients, and lets connection tasks wait until the
/// counts are below the limits.
#[derive(Debug)]
pub(crate) struct Backlog {
    /// The maximum number of pending requests, or 0 for no limit.
    max_requests: usize,
    max_bytes: usize,
    requests: AtomicUsize,
    bytes: AtomicUsize,
    waiting: AtomicUsize,
    capacity: Notify,
}

impl Backlog {
    pub(crate) fn new(max_requests: usize, max_bytes: usize) -> Backlog {
        Backlog {
            max_requests,
            max_bytes,
            requests: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            capacity: Notify::new(),
        }
    }

    /// Records that a request of `bytes` bytes has entered the pipeline.
    pub(crate) fn add(&self, bytes: usize) {
        self.requests.fetch_add(1, SeqCst);
        self.bytes.fetch_add(bytes, SeqCst);
    }

    /// Records that requests have completed or were dropped. If the backlog is below its limits
    /// again, this method wakes the waiting tasks.
    pub(crate) fn complete(&self, requests: usize, bytes: usize) {
        self.requests.fetch_sub(requests, SeqCst);
        self.bytes.fetch_sub(bytes, SeqCst);
        if self.waiting.load(SeqCst) > 0 && !self.is_full() {
            self.capacity.notify_waiters();
        }
    }

    /// Returns `true` if a limit has been reached and no more requests should be read.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes.load(SeqCst) > self.max_bytes
            || self.max_requests > 0 && self.requests.load(SeqCst) >= self.max_requests
    }

    /// Waits until the backlog is below its limits. This always completes, because every pending
    /// request is eventually finished.
    pub(crate) async fn wait_for_capacity(&self) {
        self.waiting.fetch_add(1, SeqCst);
        let _waiter = Waiter(&self.waiting);
        loop {
            let notified = self.capacity.notified();
            tokio::pin!(notified);
            notified.as_mut().enable();
            if !self.is_full() {
                return;
            }
            notified.await;
        }
    }
}

/// A guard that decrements the waiter count when the wait completes or is cancelled.
struct Waiter<'a>(&'a AtomicUsize);

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}
