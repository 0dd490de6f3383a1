//! The queue of pending requests in the pipeline, in arrival order.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::mpsc::SyncSender;

use bytes::Bytes;
use pinfold_proto::ErrorCode;
use pinfold_state::{Body, Draft, Entry, Origin, Outcome};
use tokio::sync::oneshot;

use crate::connection::reply::ReplyForm;
use crate::connection::request::Unlogged;
use crate::message::{PendingHandshake, Submission};

/// A request that is waiting in the queue.
pub(super) enum Waiting {
    /// A local log entry and its encoded size. It is matched with the committed entry by its
    /// origin.
    Entry { entry: Entry, bytes: usize, owner: Owner },
    /// A read or a rejection, which is processed once all earlier entries have been applied.
    Unlogged(Submission, Unlogged),
    /// A `sync` request and the number of its read index request. It waits for all earlier entries
    /// in the queue, and for every write that was acknowledged before the `sync` arrived.
    Sync(Submission, u64),
}

/// The recipient of an entry's outcome.
pub(super) enum Owner {
    /// A client request.
    Request { submission: Submission, form: ReplyForm },
    /// A handshake that creates or resumes a session, with the session's password.
    Handshake { handshake: PendingHandshake, password: [u8; 16] },
    /// A forced session expiry. The channel receives `true` if the session existed.
    Expiry(SyncSender<bool>),
    /// The outcome is discarded.
    Discard,
    /// A write from the admin server, with the operator's IP address.
    Operator(oneshot::Sender<Outcome>, IpAddr),
    /// A snapshot restore. The channel receives the zxid of the restore.
    Restore(oneshot::Sender<Option<i64>>),
}

impl Owner {
    /// Returns `true` if the caller has gone and the entry should no longer take effect.
    ///
    /// This applies to all pending writes of a connection at once, so none takes effect without the
    /// ones before it. A request to close the session is still carried out.
    pub(super) fn has_gone(&self) -> bool {
        match self {
            Owner::Handshake { handshake, .. } => handshake.done.is_closed(),
            Owner::Operator(reply_tx, _) => reply_tx.is_closed(),
            Owner::Restore(reply_tx) => reply_tx.is_closed(),
            Owner::Request { submission, form } => {
                submission.connection.is_drained() && *form != ReplyForm::Header
            }
            Owner::Expiry(_) | Owner::Discard => false,
        }
    }
}

/// The pending requests of all connections.
pub(super) struct RequestQueue {
    waiting: VecDeque<Waiting>,
    /// The requests that arrived since the last batch. They are ordered after those in `waiting`.
    arrived: Vec<Waiting>,
    /// The origin assigned to the most recent local entry.
    last: Origin,
    /// The encoded size of all queued entries.
    entry_bytes: usize,
}

impl RequestQueue {
    /// Creates an empty queue. `server` must be unique among the servers of the ensemble.
    pub(super) fn new(server: u64) -> RequestQueue {
        let last = Origin { server, sequence: 0 };
        RequestQueue { waiting: VecDeque::new(), arrived: Vec::new(), last, entry_bytes: 0 }
    }

    pub(super) fn push(&mut self, waiting: Waiting) {
        self.arrived.push(waiting);
    }

    /// Assigns the next origin to an entry and queues it. Returns the encoded entry to send to the
    /// leader.
    pub(super) fn push_entry(&mut self, draft: Draft, time_ms: i64, owner: Owner) -> Bytes {
        self.last.sequence += 1;
        let (entry, encoded) = draft.sign(time_ms, self.last);
        self.entry_bytes += encoded.len();
        let bytes = encoded.len();
        let encoded = if owner.has_gone() { void(&entry) } else { encoded };
        self.push(Waiting::Entry { entry, bytes, owner });
        encoded
    }

    /// Returns the encoded size of all queued entries, in bytes.
    pub(super) fn entry_bytes(&self) -> usize {
        self.entry_bytes
    }

    /// Returns the queued handshakes, each with the ID of its session.
    pub(super) fn handshakes(&self) -> impl Iterator<Item = (i64, &PendingHandshake)> {
        self.waiting.iter().chain(&self.arrived).filter_map(|waiting| match waiting {
            Waiting::Entry { entry, owner: Owner::Handshake { handshake, .. }, .. } => {
                Some((entry.session_id, handshake))
            }
            _ => None,
        })
    }

    /// Returns `true` if requests have arrived since the last batch.
    pub(super) fn has_arrived(&self) -> bool {
        !self.arrived.is_empty()
    }

    /// Moves the newly arrived requests into the current batch.
    pub(super) fn close_batch(&mut self) {
        self.waiting.extend(self.arrived.drain(..));
    }

    pub(super) fn front(&self) -> Option<&Waiting> {
        self.waiting.front()
    }

    pub(super) fn pop(&mut self) -> Option<Waiting> {
        self.waiting.pop_front()
    }

    /// Removes and returns the front entry and its owner if the entry has the given origin.
    pub(super) fn pop_entry(&mut self, origin: Origin) -> Option<(Entry, Owner)> {
        if origin.server != self.last.server {
            return None;
        }
        match self.pop() {
            Some(Waiting::Entry { entry, bytes, owner }) if entry.origin == origin => {
                self.entry_bytes -= bytes;
                Some((entry, owner))
            }
            // The committed entry has no local requester, so leave the queue unchanged.
            other => {
                if let Some(waiting) = other {
                    self.waiting.push_front(waiting);
                }
                None
            }
        }
    }

    /// Returns the sequence number of the oldest pending entry, or the next one if none is pending.
    pub(super) fn oldest(&self) -> u64 {
        let mut all = self.waiting.iter().chain(&self.arrived);
        let oldest = all.find_map(|waiting| match waiting {
            Waiting::Entry { entry, .. } => Some(entry.origin.sequence),
            _ => None,
        });
        oldest.unwrap_or(self.last.sequence + 1)
    }

    /// Returns the most recently assigned sequence number.
    pub(super) fn newest(&self) -> u64 {
        self.last.sequence
    }

    /// Encodes all pending entries with a new timestamp so that they can be resent, oldest first.
    pub(super) fn encode_pending(&mut self, time_ms: i64) -> Vec<Bytes> {
        let all = self.waiting.iter_mut().chain(&mut self.arrived);
        let entries = all.filter_map(|waiting| match waiting {
            Waiting::Entry { entry, owner, .. } => {
                entry.time_ms = time_ms;
                Some(if owner.has_gone() { void(entry) } else { entry.encode() })
            }
            _ => None,
        });
        entries.collect()
    }

    /// Removes all requests from the queue. This is called when their outcomes cannot be
    /// determined. Entries queued after this call use `server` as their origin ID.
    pub(super) fn restart(&mut self, server: u64) -> impl Iterator<Item = Waiting> {
        self.last.server = server;
        self.entry_bytes = 0;
        self.waiting.drain(..).chain(self.arrived.drain(..))
    }
}

/// Encodes an entry without effect in place of `entry`, whose caller has gone. Leaving it out would
/// make the leader reject all later entries.
fn void(entry: &Entry) -> Bytes {
    let body = Body::Void(ErrorCode::ConnectionLoss);
    Entry { origin: entry.origin, ..Entry::internal(entry.time_ms, 0, body) }.encode()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_whose_caller_has_gone_is_resent_without_its_effect() {
        let mut queue = RequestQueue::new(7);
        let mut push = || {
            let (reply_tx, reply) = oneshot::channel();
            let entry = Entry::internal(0, 0, Body::Restore(Bytes::from_static(b"image")));
            queue.push_entry(entry.into(), 0, Owner::Restore(reply_tx));
            reply
        };
        let gone = push();
        let _waiting = push();
        drop(gone);
        let resent = queue.encode_pending(1);
        let resent: Vec<Entry> = resent.iter().map(|bytes| Entry::decode(bytes).unwrap()).collect();
        assert!(matches!(resent[0].body, Body::Void(_)) && resent[0].origin.sequence == 1);
        assert!(matches!(resent[1].body, Body::Restore(_)) && resent[1].origin.sequence == 2);
        queue.close_batch();
        for entry in &resent {
            assert!(queue.pop_entry(entry.origin).is_some());
        }
        assert_eq!(queue.entry_bytes(), 0);
    }
}
