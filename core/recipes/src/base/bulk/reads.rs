//! Paces the reads of one bulk operation, so that their replies do not delay the rest of the
//! session.
//!
//! These reads can be of any kind and are sent in order, but their sizes are only estimated. Use
//! `transfers` for records whose sizes vary widely.

use std::collections::VecDeque;

use bytes::Bytes;
use futures::stream::{FuturesOrdered, StreamExt};
use pinfold_client::{Client, Error, Stat};
use tokio::time::Instant;

use super::byte_window::{ByteWindow, Departure, OVERHEAD_BYTES};
use super::{MAX_READS_IN_FLIGHT, window};

/// The size of the result of a read.
pub(crate) trait ReplySize {
    /// The size to assume until the first reply has arrived, in bytes.
    const EXPECTED_BYTES: usize = 8 << 10;

    /// Returns the size of the data or the names in the reply, in bytes.
    fn bytes(&self) -> usize;
}

impl ReplySize for Stat {
    const EXPECTED_BYTES: usize = 0;

    fn bytes(&self) -> usize {
        0
    }
}

impl ReplySize for (Bytes, Stat) {
    fn bytes(&self) -> usize {
        self.0.len()
    }
}

impl ReplySize for (Vec<String>, Stat) {
    fn bytes(&self) -> usize {
        self.0.iter().map(|name| name.len() + 4).sum()
    }
}

/// A reply together with the path that was read.
impl<T: ReplySize> ReplySize for (String, T) {
    const EXPECTED_BYTES: usize = T::EXPECTED_BYTES;

    fn bytes(&self) -> usize {
        self.1.bytes()
    }
}

impl<T: ReplySize> ReplySize for Option<T> {
    const EXPECTED_BYTES: usize = T::EXPECTED_BYTES;

    fn bytes(&self) -> usize {
        self.as_ref().map_or(0, T::bytes)
    }
}

impl<T: ReplySize> ReplySize for Result<T, Error> {
    const EXPECTED_BYTES: usize = T::EXPECTED_BYTES;

    fn bytes(&self) -> usize {
        self.as_ref().map_or(0, T::bytes)
    }
}

/// The reads of one bulk operation that are in flight, in the order in which they were sent.
pub(crate) struct Reads<F: Future> {
    replies: FuturesOrdered<F>,
    /// One entry for each of `replies`.
    sent: VecDeque<Sent>,
    max_len: usize,
    window: ByteWindow,
    /// The total size of the replies in flight whose size is known.
    known_bytes: usize,
    /// The number of the other replies in flight.
    unknown_len: usize,
    /// The size to assume for each of those. It follows the largest recent reply.
    estimate_bytes: usize,
}

struct Sent {
    departure: Departure,
    bytes: Option<usize>,
}

impl<F: Future<Output: ReplySize>> Reads<F> {
    pub(crate) fn new(client: &Client) -> Reads<F> {
        Reads::with_max_len(client, MAX_READS_IN_FLIGHT)
    }

    pub(super) fn with_max_len(client: &Client, preferred: usize) -> Reads<F> {
        Reads {
            replies: FuturesOrdered::new(),
            sent: VecDeque::new(),
            max_len: window(client, preferred),
            window: ByteWindow::new(client),
            known_bytes: 0,
            unknown_len: 0,
            estimate_bytes: F::Output::EXPECTED_BYTES,
        }
    }

    /// Returns `true` if the caller may send another read.
    pub(crate) fn has_room(&self) -> bool {
        self.sent.len() < self.max_len && self.window.room(self.bytes_in_flight()) > 0
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.sent.is_empty()
    }

    fn bytes_in_flight(&self) -> usize {
        self.known_bytes + self.unknown_len * self.estimate_bytes + self.sent.len() * OVERHEAD_BYTES
    }

    /// Adds a read whose reply has an unknown size.
    pub(crate) fn push(&mut self, reply: F) {
        self.push_sized(reply, None);
    }

    /// Adds a read, with the size of its reply in bytes if the caller knows it.
    pub(crate) fn push_sized(&mut self, reply: F, bytes: Option<usize>) {
        match bytes {
            Some(bytes) => self.known_bytes += bytes,
            None => self.unknown_len += 1,
        }
        self.sent.push_back(Sent { departure: self.window.depart(Instant::now()), bytes });
        self.replies.push_back(reply);
    }

    /// Waits for the oldest reply, or returns `None` if no read is in flight. This method is cancel
    /// safe.
    pub(crate) async fn next(&mut self) -> Option<F::Output> {
        let reply = self.replies.next().await?;
        let bytes_in_flight = self.bytes_in_flight();
        let sent = self.sent.pop_front()?;
        match sent.bytes {
            Some(bytes) => self.known_bytes -= bytes,
            None => {
                self.unknown_len -= 1;
                self.estimate_bytes = reply.bytes().max(self.estimate_bytes * 3 / 4);
            }
        }
        let bytes = reply.bytes() + OVERHEAD_BYTES;
        self.window.arrive(sent.departure, bytes, bytes_in_flight, Instant::now());
        Some(reply)
    }
}
