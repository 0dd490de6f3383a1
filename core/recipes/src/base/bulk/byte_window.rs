//! Decides how many bytes of bulk work may be in flight. This module reads no clock.
//!
//! The server answers in order, so a ping waits behind every request and reply that is in flight.
//! If that takes almost a session timeout, the client must give up its locks and its running jobs.
//! The window doubles with each round trip while replies arrive promptly, and is halved when they
//! queue up.

use std::time::Duration;

use pinfold_client::Client;
use tokio::time::Instant;

use crate::base::failpoint::{Failpoint, is_planted};

/// The size below which the window does not shrink.
const MIN_BYTES: usize = 8 << 10;
/// The size of a new window. It is small, because the speed of the link is not known yet.
const INITIAL_BYTES: usize = 32 << 10;
/// The size up to which the window grows while replies arrive promptly.
const MAX_BYTES: usize = 8 << 20;
/// The size of a reply's header and stat.
pub(super) const OVERHEAD_BYTES: usize = 100;
/// Replies may queue for the session timeout divided by this number.
const DELAY_DIVISOR: u32 = 20;

#[derive(Clone, Copy, Debug)]
pub(super) struct ByteWindow {
    bytes: usize,
    /// The shortest time that a small transfer has taken. The rest of a transfer's time delays the
    /// session's other requests.
    round_trip: Option<Duration>,
    max_delay: Duration,
}

/// The time at which a request was sent, and the size of the window at that time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Departure {
    at: Instant,
    window_bytes: usize,
}

impl ByteWindow {
    pub(super) fn new(client: &Client) -> ByteWindow {
        let is_unpaced = is_planted(client, Failpoint::UnpacedReads);
        ByteWindow {
            bytes: if is_unpaced { MAX_BYTES } else { INITIAL_BYTES },
            round_trip: None,
            max_delay: client.session_timeout() / DELAY_DIVISOR,
        }
    }

    /// Returns how many bytes may be added to those in flight. One record may exceed any room
    /// above 0.
    pub(super) fn room(&self, bytes_in_flight: usize) -> usize {
        self.bytes.saturating_sub(bytes_in_flight)
    }

    pub(super) fn depart(&self, now: Instant) -> Departure {
        Departure { at: now, window_bytes: self.bytes }
    }

    /// Adapts the window to a transfer of `bytes` that has ended. `bytes_in_flight` includes it.
    pub(super) fn arrive(
        &mut self,
        departure: Departure,
        bytes: usize,
        bytes_in_flight: usize,
        now: Instant,
    ) {
        let took = now.duration_since(departure.at);
        if bytes <= INITIAL_BYTES {
            self.round_trip = Some(self.round_trip.map_or(took, |shortest| shortest.min(took)));
        }
        if took.saturating_sub(self.round_trip.unwrap_or_default()) > self.max_delay {
            self.bytes = self.bytes.min(departure.window_bytes / 2).max(MIN_BYTES);
        } else if bytes_in_flight >= self.bytes / 2 {
            self.bytes = (self.bytes + bytes).min(MAX_BYTES);
        }
    }
}
