//! Requests read indexes from the consensus layer, and implements `sync` with them.
//!
//! A read index covers every write that was acknowledged before it was requested. A `sync`
//! completes once this server has applied the log up to the index of its own request, or of any
//! later one. A request that is lost therefore needs no retry: the next renewal of the lease
//! replaces it.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use pinfold_replication::{Consensus, ReadState};

use crate::connection::reply;
use crate::message::Submission;
use crate::pipeline::queue::Waiting;
use crate::pipeline::{Pipeline, responses};
use crate::statistics::ResponseInfo;

/// A `sync` request that has not completed yet.
#[derive(Debug)]
struct PendingSync {
    /// The log index that must be applied first, or `None` until the leader has provided it.
    index: Option<u64>,
    /// The path from the request, which is echoed in the response.
    path: String,
}

/// The pending `sync` requests of this server.
#[derive(Debug)]
pub(super) struct ReadIndex {
    server: u64,
    /// The number of the latest read index request.
    last: u64,
    /// The highest number of a request that the leader has answered.
    confirmed: u64,
    /// All incomplete syncs, keyed by the number of their request.
    pending: BTreeMap<u64, PendingSync>,
    /// The syncs whose preceding requests have all completed.
    ready: Vec<(u64, Submission)>,
}

impl ReadIndex {
    /// Creates an empty tracker. `server` must be unique among the servers of the ensemble.
    pub(super) fn new(server: u64) -> ReadIndex {
        ReadIndex { server, last: 0, confirmed: 0, pending: BTreeMap::new(), ready: Vec::new() }
    }

    /// Records the answer to a request. Returns its number, or `None` if this process has not made
    /// the request.
    fn confirm(&mut self, context: &[u8], index: u64) -> Option<u64> {
        let number = context.strip_prefix(&self.server.to_le_bytes())?;
        let number = u64::from_le_bytes(number.try_into().ok()?);
        if number > self.confirmed {
            let covered = self.pending.range_mut(self.confirmed + 1..=number);
            for (_, sync) in covered {
                sync.index = Some(index);
            }
            self.confirmed = number;
        }
        Some(number)
    }

    /// Records that all requests before the `sync` with this number have completed.
    pub(super) fn set_ready(&mut self, number: u64, submission: Submission) {
        self.ready.push((number, submission));
    }

    /// Removes the syncs that are complete once the log is applied up to `applied`, and returns
    /// them with their paths.
    fn take(&mut self, applied: u64) -> Vec<(Submission, String)> {
        let is_complete = |(number, _): &mut (u64, Submission)| {
            self.pending
                .get(number)
                .and_then(|sync| sync.index)
                .is_some_and(|index| index <= applied)
        };
        let done: Vec<_> = self.ready.extract_if(.., is_complete).collect();
        let take = |(number, submission)| Some((submission, self.pending.remove(&number)?.path));
        done.into_iter().filter_map(take).collect()
    }

    /// Removes a `sync` whose request has been dropped.
    pub(super) fn cancel(&mut self, number: u64) {
        self.pending.remove(&number);
    }

    /// Removes the ready `sync` of a closed connection, and returns it for cleanup.
    pub(super) fn forget(&mut self, connection: u64) -> Option<Submission> {
        let at =
            self.ready.iter().position(|(_, submission)| submission.connection.id == connection)?;
        let (number, submission) = self.ready.remove(at);
        self.cancel(number);
        Some(submission)
    }
}

impl Pipeline {
    /// Asks the leader for a read index, and returns the number of the request.
    pub(super) fn request_read_index(&mut self) -> u64 {
        self.read_index.last += 1;
        let ReadIndex { server, last, .. } = self.read_index;
        self.consensus.read_index([server.to_le_bytes(), last.to_le_bytes()].concat().into());
        last
    }

    /// Handles the leader's answer to a read index request.
    pub(super) fn confirm_read_index(&mut self, ReadState { index, context }: ReadState) {
        if let Some(number) = self.read_index.confirm(&context, index) {
            self.renewals.confirm(number, index);
        }
    }

    /// Starts a `sync`, and holds back the later requests of its connection.
    pub(super) fn begin_sync(&mut self, submission: Submission, path: String) {
        let number = self.request_read_index();
        self.read_index.pending.insert(number, PendingSync { index: None, path });
        self.held.hold(submission.connection.id);
        self.queue.push(Waiting::Sync(submission, number));
    }

    /// Responds to the completed syncs, and releases the requests that they held back.
    pub(super) fn complete_syncs(&mut self) {
        for (owner, path) in self.read_index.take(self.log.index()) {
            let zxid = self.shared.state().last_zxid();
            let xid = owner.xid;
            owner.connection.append(|out| reply::synced(out, xid, zxid, path));
            self.held.release(owner.connection.id);
            let response = ResponseInfo { operation: owner.operation, xid, zxid };
            responses::finish(owner, &self.shared, Some(response));
        }
        let pending = self.read_index.pending.len() as u64;
        self.shared.statistics.pending_syncs.store(pending, Relaxed);
    }
}
