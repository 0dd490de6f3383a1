//! Holds back the requests of a connection while one of them has to wait.
//!
//! A connection waits for its `sync`, for its `reconfig`, or for its turn to forward a write to the
//! leader. Other connections are not affected.

use std::collections::{BTreeSet, HashMap, VecDeque};

use crate::connection::request::{Ordered, Read, Unlogged};
use crate::message::Submission;
use crate::pipeline::Pipeline;

/// The size of its pending entries in bytes from which a follower forwards no further request.
///
/// The leader sends each entry back, so a lease waits for these bytes to cross the link. So does
/// the next write of every other client.
const FORWARD_WINDOW_BYTES: usize = 1 << 20;

/// A request that waits for its connection to be released.
#[derive(Debug)]
struct HeldRequest {
    submission: Submission,
    ordered: Ordered,
}

/// The requests that are being held back.
#[derive(Debug, Default)]
pub(super) struct Held {
    /// The requests of each waiting connection, keyed by connection ID.
    requests: HashMap<u64, VecDeque<HeldRequest>>,
    /// The connections that are waiting for a `reconfig` to complete.
    changing: BTreeSet<u64>,
    /// The connections whose wait is over.
    released: Vec<u64>,
    /// The connections that are waiting for room in the forwarding window, in turn.
    throttled: VecDeque<u64>,
}

impl Held {
    /// Holds back a connection's requests until `release` is called.
    pub(super) fn hold(&mut self, connection: u64) {
        self.requests.entry(connection).or_default();
    }

    /// Holds back a connection's requests, except for pings, until `release` is called.
    ///
    /// A `reconfig` can take a long time, and a client whose pings go unanswered would disconnect.
    pub(super) fn hold_except_pings(&mut self, connection: u64) {
        self.changing.insert(connection);
        self.hold(connection);
    }

    /// Holds back a write and all later requests of its connection until it is their turn.
    pub(super) fn throttle(&mut self, submission: Submission, ordered: Ordered) {
        let connection = submission.connection.id;
        self.requests.entry(connection).or_default().push_back(HeldRequest { submission, ordered });
        self.throttled.push_back(connection);
    }

    /// Lets the next call to `resume_held` process the connection's requests.
    pub(super) fn release(&mut self, connection: u64) {
        self.changing.remove(&connection);
        self.released.push(connection);
    }

    /// Returns the request if it can proceed, and holds it back otherwise.
    pub(super) fn pass(
        &mut self,
        submission: Submission,
        ordered: Ordered,
    ) -> Option<(Submission, Ordered)> {
        let connection = submission.connection.id;
        let is_ping = matches!(ordered, Ordered::Unlogged(Unlogged::Read(Read::Ping)));
        match self.requests.get_mut(&connection) {
            Some(held) if !(is_ping && self.changing.contains(&connection)) => {
                held.push_back(HeldRequest { submission, ordered });
                None
            }
            _ => Some((submission, ordered)),
        }
    }

    /// Removes and returns the requests of a closed connection.
    pub(super) fn forget(&mut self, connection: u64) -> impl Iterator<Item = Submission> + use<> {
        self.changing.remove(&connection);
        self.throttled.retain(|id| *id != connection);
        self.requests.remove(&connection).into_iter().flatten().map(|request| request.submission)
    }

    /// Keeps all held requests waiting until their connections have closed.
    pub(super) fn cancel_turns(&mut self) {
        self.released.clear();
        self.throttled.clear();
    }
}

impl Pipeline {
    /// Returns `true` if a client's write may be queued now.
    pub(super) fn has_room_for_write(&self) -> bool {
        self.proposals.is_leading() || self.queue.entry_bytes() < FORWARD_WINDOW_BYTES
    }

    /// Processes the requests of the connections whose wait is over.
    pub(super) fn resume_held(&mut self) {
        for connection in std::mem::take(&mut self.held.released) {
            self.resume(connection);
        }
        while self.has_room_for_write()
            && let Some(connection) = self.held.throttled.pop_front()
        {
            self.resume(connection);
        }
    }

    /// Processes the requests of a connection until one of them makes it wait again.
    fn resume(&mut self, connection: u64) {
        let mut rest = self.held.requests.remove(&connection).unwrap_or_default();
        while let Some(HeldRequest { submission, ordered }) = rest.pop_front() {
            self.order(submission, ordered);
            if let Some(held) = self.held.requests.get_mut(&connection) {
                // If `order` has throttled this request, it must stay ahead of the rest.
                if let Some(throttled) = held.pop_back() {
                    rest.push_front(throttled);
                }
                *held = rest;
                return;
            }
        }
    }
}
