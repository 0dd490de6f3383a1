//! Paces bulk reads, so that their replies do not delay the rest of the session.
//!
//! The server answers in order, so a ping waits behind every reply that is in flight. If that takes
//! almost a session timeout, the client must give up its locks. The reads in flight are therefore
//! limited to a window of bytes. It doubles with each round trip while replies arrive promptly, and
//! is halved when they queue up.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{FuturesOrdered, StreamExt};
use pinfold_client::{Client, Error, Stat};
use tokio::time::Instant;

use super::{MAX_READS_IN_FLIGHT, window};
use crate::base::failpoint::{Failpoint, is_planted};

const MIN_WINDOW_BYTES: usize = 8 << 10;
const INITIAL_WINDOW_BYTES: usize = 32 << 10;
const MAX_WINDOW_BYTES: usize = 8 << 20;
/// The size of a reply's header and stat.
const OVERHEAD_BYTES: usize = 100;
/// Replies may queue for the session timeout divided by this number.
const DELAY_DIVISOR: u32 = 20;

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
    window_bytes: usize,
    /// The total size of the replies in flight whose size is known.
    known_bytes: usize,
    /// The number of the other replies in flight.
    unknown_len: usize,
    /// The size to assume for each of those. It follows the largest recent reply.
    estimate_bytes: usize,
    /// The shortest time that a reply has taken. The rest of a reply's time is spent in a queue.
    fastest: Duration,
    max_delay: Duration,
}

struct Sent {
    at: Instant,
    bytes: Option<usize>,
    window_bytes: usize,
}

impl<F: Future<Output: ReplySize>> Reads<F> {
    pub(crate) fn new(client: &Client) -> Reads<F> {
        Reads {
            replies: FuturesOrdered::new(),
            sent: VecDeque::new(),
            max_len: window(client, MAX_READS_IN_FLIGHT),
            window_bytes: match is_planted(client, Failpoint::UnpacedReads) {
                true => MAX_WINDOW_BYTES,
                false => INITIAL_WINDOW_BYTES,
            },
            known_bytes: 0,
            unknown_len: 0,
            estimate_bytes: F::Output::EXPECTED_BYTES,
            fastest: Duration::MAX,
            max_delay: client.session_timeout() / DELAY_DIVISOR,
        }
    }

    /// Returns `true` if the caller may send another read.
    pub(crate) fn has_room(&self) -> bool {
        self.sent.len() < self.max_len && self.bytes_in_flight() < self.window_bytes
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
        self.sent.push_back(Sent { at: Instant::now(), bytes, window_bytes: self.window_bytes });
        self.replies.push_back(reply);
    }

    /// Waits for the oldest reply, or returns `None` if no read is in flight. This method is cancel
    /// safe.
    pub(crate) async fn next(&mut self) -> Option<F::Output> {
        let reply = self.replies.next().await?;
        let was_limiting = self.bytes_in_flight() >= self.window_bytes / 2;
        let sent = self.sent.pop_front()?;
        match sent.bytes {
            Some(bytes) => self.known_bytes -= bytes,
            None => {
                self.unknown_len -= 1;
                self.estimate_bytes = reply.bytes().max(self.estimate_bytes * 3 / 4);
            }
        }
        let took = sent.at.elapsed();
        self.fastest = self.fastest.min(took);
        if took - self.fastest > self.max_delay {
            self.window_bytes = self.window_bytes.min(sent.window_bytes / 2).max(MIN_WINDOW_BYTES);
        } else if was_limiting {
            let wider = self.window_bytes + reply.bytes() + OVERHEAD_BYTES;
            self.window_bytes = wider.min(MAX_WINDOW_BYTES);
        }
        Some(reply)
    }
}
