//! Routes this server's entries to the log. A leader appends them itself, and a follower forwards
//! them to the leader.
//!
//! Each entry with a local requester has a sequence number. This server sends the entries in
//! sequence order and addresses them to the leader of a specific term. The leader only accepts an
//! entry if the term matches and the entry directly follows the sender's previous entry.
//!
//! After a leader change, this server waits until it has applied an entry from the new term. By
//! then it has also applied all of its own entries that reached the log. An entry that is still
//! pending was therefore lost and can safely be resent to the new leader. As a result, entries are
//! committed at most once and in order, no matter how often leaders change or links fail.

use std::collections::HashMap;

use bytes::Bytes;
use pinfold_proto::Configuration;
use pinfold_replication::{Consensus, Error as ConsensusError, NodeId, Role, Status};
use pinfold_state::{Body, Draft, Entry, Origin};
use pinfold_system::internal::lock;
use tokio::time::Instant;

use crate::connection::request::Ordered;
use crate::error::ServerError;
use crate::message::{Forward, Frame, Submission};
use crate::pipeline::Pipeline;
use crate::pipeline::queue::{Owner, Waiting};

/// The size in bytes at which a batch is considered full.
const BATCH_BYTES: usize = 4 << 20;
/// The size in bytes at which forwarded entries are split into another frame.
const FORWARD_BYTES: usize = 1 << 20;

/// The destination of this server's entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Route {
    /// There is no usable leader, or no entry from the leader's term has been applied locally yet.
    #[default]
    Closed,
    /// This server is the leader for `term`.
    Own { term: u64 },
    /// The server `id` is the leader for `term`.
    Leader { id: NodeId, term: u64 },
}

/// The entries that are waiting to be proposed or forwarded.
#[derive(Debug, Default)]
pub(super) struct Proposals {
    route: Route,
    /// Encoded local entries that have not been routed yet.
    outgoing: Vec<Bytes>,
    /// The entries that this leader will append to its log next.
    batch: Vec<Bytes>,
    /// The total size in bytes of the entries queued since the last batch.
    batch_bytes: usize,
    /// The term in which this server is the leader, or `None` if it is not the leader.
    leader_term: Option<u64>,
    forwarded: AcceptedSequences,
}

/// The last sequence number that the leader has accepted from each follower in the current term.
#[derive(Debug, Default)]
struct AcceptedSequences {
    term: u64,
    /// The key is the random server ID that the follower puts in the `Origin` of its entries.
    last: HashMap<u64, u64>,
}

impl AcceptedSequences {
    /// Returns `true` if the entry directly follows the last entry accepted from the same sender.
    /// In that case, the entry is recorded as accepted. `oldest` is the sequence number of the
    /// sender's oldest pending entry.
    fn is_next(&mut self, term: u64, oldest: u64, origin: Origin) -> bool {
        if self.term != term {
            self.term = term;
            self.last.clear();
        }
        let last = self.last.entry(origin.server).or_insert(oldest.saturating_sub(1));
        let is_next = origin.sequence == *last + 1;
        if is_next {
            *last = origin.sequence;
        }
        is_next
    }
}

impl Proposals {
    pub(super) fn route(&self) -> Route {
        self.route
    }

    /// Returns `true` if this server is the leader and is ready to append entries.
    pub(super) fn is_leading(&self) -> bool {
        matches!(self.route, Route::Own { .. })
    }

    /// Returns `true` if the current batch has reached its size limit.
    pub(super) fn is_full(&self) -> bool {
        self.batch_bytes >= BATCH_BYTES
    }

    /// Returns `true` if there are entries that can be routed or proposed. `is_held` means that the
    /// batch must wait.
    pub(super) fn has_work(&self, is_held: bool) -> bool {
        !self.outgoing.is_empty() || !self.batch.is_empty() && !is_held
    }

    /// Queues an entry that the leader generated itself and that has no requester.
    pub(super) fn push(&mut self, entry: &Entry) {
        self.push_to_log(entry.encode());
    }

    fn push_to_log(&mut self, entry: Bytes) {
        self.batch_bytes += entry.len();
        self.batch.push(entry);
    }

    /// Queues a local entry to be routed to the leader, which may be this server.
    pub(super) fn send(&mut self, entry: Bytes) {
        self.batch_bytes += entry.len();
        self.outgoing.push(entry);
    }

    /// Discards the local entries that have not been routed yet.
    pub(super) fn clear_outgoing(&mut self) {
        self.outgoing.clear();
    }

    /// Handles a role change. `leader_term` is the new term if this server is the leader.
    pub(super) fn begin_term(&mut self, leader_term: Option<u64>) {
        self.batch.clear();
        self.leader_term = leader_term;
    }

    /// Handles the loss of the link to `peer`. If the peer is the leader, forwarded entries may
    /// have been lost, so this method closes the route to the leader.
    pub(super) fn handle_link_down(&mut self, peer: NodeId) {
        if matches!(self.route, Route::Leader { id, .. } if id == peer) {
            self.route = Route::Closed;
        }
    }
}

impl Pipeline {
    pub(super) fn submit(&mut self, submission: Submission, ordered: Ordered) {
        if let Some((submission, ordered)) = self.held.pass(submission, ordered) {
            self.order(submission, ordered);
        }
    }

    /// Queues a request whose connection is not being held back.
    pub(super) fn order(&mut self, submission: Submission, ordered: Ordered) {
        match ordered {
            Ordered::Entry(..) if !self.has_room_for_write() => {
                self.held.throttle(submission, ordered);
            }
            Ordered::Entry(draft, form) => {
                if matches!(draft.body(), Body::Reconfigure(_)) {
                    self.held.hold_except_pings(submission.connection.id);
                }
                self.propose(draft, Owner::Request { submission, form });
            }
            Ordered::Sync { path } => self.begin_sync(submission, path),
            Ordered::Unlogged(request) => self.queue.push(Waiting::Unlogged(submission, request)),
        }
    }

    /// Queues an entry whose outcome will be reported to `owner`.
    pub(super) fn propose(&mut self, entry: impl Into<Draft>, owner: Owner) {
        let bytes = self.queue.push_entry(entry.into(), self.time_ms(), owner);
        self.proposals.send(bytes);
    }

    /// Returns the timestamp for new entries. This is always the wall clock time, even if the clock
    /// has gone backwards.
    ///
    /// TTLs are measured from these timestamps, and the TTL checks read the wall clock. If the
    /// timestamps came from a different clock, a new znode could expire immediately after a clock
    /// change. Note that session timeouts use the monotonic clock instead.
    pub(super) fn time_ms(&self) -> i64 {
        self.shared.environment.wall_ms()
    }

    /// Updates the route to match the consensus state.
    ///
    /// When the leader or the term changes, this method closes the route and discards the batch
    /// from the old term. The route reopens once this server has applied all committed entries from
    /// earlier terms.
    fn check_route(&mut self) {
        let status = self.consensus.status();
        let proposals = &mut self.proposals;
        if proposals.leader_term != (status.role == Role::Leader).then_some(status.term) {
            proposals.batch.clear();
        }
        let is_valid = match proposals.route {
            Route::Closed => true,
            Route::Own { term } => status.role == Role::Leader && status.term == term,
            Route::Leader { id, term } => status.leader == Some(id) && status.term == term,
        };
        if !is_valid {
            proposals.route = Route::Closed;
        }

        if proposals.route == Route::Closed {
            self.renewals.forget_unconfirmed();
            self.try_open_route(&status);
        }
    }

    /// Opens the route if there is a usable leader, and resends the pending entries to it.
    fn try_open_route(&mut self, status: &Status) {
        // Until an entry of this term is applied, a pending entry may still be committed from an
        // earlier term. Resending it now could apply it twice.
        if self.log.term() != status.term {
            return;
        }
        let term = status.term;
        self.proposals.route = match (status.role, status.leader) {
            (Role::Leader, _) => Route::Own { term },
            (_, Some(id)) if self.reaches(id) => Route::Leader { id, term },
            _ => return,
        };
        tracing::debug!(term, leader = ?status.leader, "route to the leader is open");

        let leaderless = self.timers.leader_found(Instant::now());
        if self.shared.config.is_distributed() {
            self.shared.statistics.elections.add(leaderless.as_millis() as u64);
        }
        // This makes `update_members` call `start_serving_if_ready`.
        self.members.set_changed();

        // The pending entries include those in `outgoing`, so replace it instead of appending.
        let time_ms = self.time_ms();
        self.proposals.outgoing = self.queue.encode_pending(time_ms);
        self.begin_renewal();
    }

    /// Starts serving clients once this server holds a lease, writes can reach the log,
    /// `/zookeeper/config` has been initialized and the ensemble has formed.
    ///
    /// The server must not abstain either. Operators stop the next server once this one reports a
    /// mode, and the ensemble then needs its vote.
    pub(super) fn start_serving_if_ready(&self, members: &Configuration) {
        let is_initialized = !members.members.is_empty() || !self.shared.config.is_distributed();
        let has_formed = !self.formation.is_waiting() && !self.may_be_split();
        let has_leader = self.shared.lease.is_held() && self.proposals.route != Route::Closed;
        if is_initialized && has_leader && has_formed && !self.consensus.is_abstaining() {
            self.publish_quorum();
            self.shared.serve(self.consensus.status().role);
        }
    }

    /// Returns `true` if `id` is this server or a peer with a working link.
    pub(super) fn reaches(&self, id: NodeId) -> bool {
        id == self.consensus.id() || lock(&self.shared.reachable).contains(&id)
    }

    /// Adds entries forwarded by a follower to the leader's batch.
    pub(super) fn handle_forward(
        &mut self,
        from: NodeId,
        forward: Forward,
    ) -> Result<(), ServerError> {
        let status = self.consensus.status();
        if status.role != Role::Leader || status.term != forward.term {
            // The follower will resend the entries when it learns of the current leader.
            return Ok(());
        }
        if self.formation.is_waiting() {
            self.formation.defer(from, forward);
            return Ok(());
        }

        let time_ms = self.time_ms();
        for bytes in forward.entries {
            let origin = match Entry::decode(&bytes) {
                Ok(entry) => entry.origin,
                // Drop an entry that cannot be decoded. If such an entry reached the log, every
                // server would stop. We also drop all later entries, to preserve their order.
                Err(error) => {
                    tracing::error!(from, %error, "dropping an invalid forwarded entry");
                    break;
                }
            };

            // A follower resends all of its pending entries after a link failure. Skip those that
            // were already accepted, and those that would overtake a lost one.
            if self.proposals.forwarded.is_next(forward.term, forward.oldest, origin) {
                self.proposals.push_to_log(Entry::stamp(&bytes, time_ms)?);
            }
        }
        Ok(())
    }

    /// Returns `true` if the batch must wait for a leadership transfer, or for a sync that is about
    /// to end. Proposing entries one by one during that sync would cost more than it gains.
    pub(super) fn holds_batch(&self) -> bool {
        let syncs = self.consensus.store().sync_times();
        self.consensus.is_busy() || syncs.running_since().is_some() && syncs.is_fast(Instant::now())
    }

    /// Proposes the queued entries if this server is the leader, and forwards them to the leader
    /// otherwise.
    pub(super) fn route_entries(&mut self) -> Result<(), ServerError> {
        self.proposals.batch_bytes = 0;
        self.check_route();
        let is_held = self.holds_batch();
        let proposals = &mut self.proposals;
        match proposals.route {
            // The entries remain in the request queue and are resent once there is a leader.
            Route::Closed => proposals.outgoing.clear(),
            Route::Own { .. } => proposals.batch.append(&mut proposals.outgoing),
            Route::Leader { id, term } if !proposals.outgoing.is_empty() => {
                let oldest = self.queue.oldest();
                for entries in chunks(std::mem::take(&mut proposals.outgoing)) {
                    self.transport.send_data(id, Frame::Forward(Forward { term, oldest, entries }));
                }
            }
            Route::Leader { .. } => {}
        }

        if proposals.batch.is_empty() || is_held {
            return Ok(());
        }
        self.propose_batch()
    }

    /// Passes the batch to the consensus layer, which writes it to the log in its next `advance`.
    fn propose_batch(&mut self) -> Result<(), ServerError> {
        let proposals = &mut self.proposals;
        let statistics = &self.shared.statistics;
        statistics.batches.add(proposals.batch.len() as u64);
        if self.shared.config.is_distributed() {
            for entry in &proposals.batch {
                statistics.proposed(entry.len());
            }
        }

        match self.consensus.propose(std::mem::take(&mut proposals.batch)) {
            Ok(_) => Ok(()),
            // The batch was not accepted. Entries with a requester are resent to the next leader.
            Err(ConsensusError::NotLeader { .. }) => {
                proposals.route = Route::Closed;
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Splits entries into chunks of about `FORWARD_BYTES`, preserving their order.
fn chunks(entries: Vec<Bytes>) -> Vec<Vec<Bytes>> {
    let mut chunks = Vec::new();
    let mut chunk = Vec::new();
    let mut size = 0;
    for entry in entries {
        size += entry.len();
        chunk.push(entry);
        if size >= FORWARD_BYTES {
            chunks.push(std::mem::take(&mut chunk));
            size = 0;
        }
    }
    if !chunk.is_empty() {
        chunks.push(chunk);
    }
    chunks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarded_entries_are_split_into_chunks() {
        let entry = Bytes::from(vec![0; FORWARD_BYTES / 2]);
        let sizes: Vec<usize> = chunks(vec![entry; 5]).iter().map(Vec::len).collect();
        assert_eq!(sizes, [2, 2, 1]);
        assert!(chunks(Vec::new()).is_empty());
    }

    #[test]
    fn leader_accepts_each_entry_once_and_in_order() {
        let mut forwarded = AcceptedSequences::default();
        let mut is_next = |term, oldest, sequence| {
            forwarded.is_next(term, oldest, Origin { server: 7, sequence })
        };
        assert!(is_next(1, 5, 5));
        assert!(!is_next(1, 5, 5), "duplicates should be rejected");
        assert!(!is_next(1, 5, 7), "gaps should be rejected");
        assert!(is_next(1, 6, 6));
        assert!(is_next(1, 6, 7));
        // In a new term, the sequence restarts at the follower's oldest pending entry.
        assert!(is_next(2, 6, 6));
        assert!(!is_next(2, 6, 8));
    }
}
