//! Renews this server's [lease](crate::connection::Lease), and disconnects its clients if that
//! takes too long.
//!
//! A renewal is a report of the connected sessions, followed on the same connection by a read index
//! request. Its answer shows that the report has arrived. The lease is extended once the log has
//! been applied up to that index. A follower whose writes do not reach the leader stops renewing,
//! so that its clients move to a server that can write.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use pinfold_replication::{Consensus, NodeId};

use crate::connection::LEASE;
use crate::environment::Fault;
use crate::pipeline::Pipeline;
use crate::pipeline::propose::Route;

/// The time between two renewals.
pub(super) const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);

/// The number of renewal intervals without a frame after which a peer counts as unreachable. A
/// healthy peer sends nothing while it waits for up to four syncs, each of which may take a second.
const SILENT_INTERVALS: u64 = 10;

/// The renewals in progress, and the progress of this server's writes.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    /// The renewals in progress, oldest first.
    pending: VecDeque<Renewal>,
    /// The oldest forwarded entry that has not been applied yet.
    oldest: Option<ForwardedEntry>,
    /// The number of renewal intervals so far. It does not advance while the pipeline is blocked,
    /// so that this server's own stall does not count as the silence of its peers.
    intervals: u64,
    /// The value of `intervals` at the latest frame from each peer.
    heard: BTreeMap<NodeId, u64>,
}

#[derive(Debug)]
struct ForwardedEntry {
    sequence: u64,
    /// The time at which the link is reset unless the entry has been applied, on the lease's clock.
    deadline_ms: i64,
    /// `true` once the link has been reset because of this entry.
    is_stuck: bool,
}

#[derive(Debug)]
struct Renewal {
    /// The number of the read index request.
    number: u64,
    /// The time of the report, on the lease's clock.
    sent_ms: i64,
    /// The log index that must be applied first, or `None` until the leader has provided it.
    index: Option<u64>,
}

impl Renewals {
    pub(super) fn count_interval(&mut self) {
        self.intervals += 1;
    }

    pub(super) fn record_frame(&mut self, from: NodeId) {
        self.heard.insert(from, self.intervals);
    }

    /// Returns `true` if `peer` has stopped sending. A partition need not close the connections.
    fn is_silent(&self, peer: NodeId) -> bool {
        self.intervals - self.heard.get(&peer).unwrap_or(&0) >= SILENT_INTERVALS
    }

    /// Records the index that the leader has returned for the request with this number.
    pub(super) fn confirm(&mut self, number: u64, index: u64) {
        if let Some(renewal) = self.pending.iter_mut().find(|renewal| renewal.number == number) {
            renewal.index = Some(index);
        }
    }

    /// Discards the unconfirmed renewals. Their reports may have been lost with a link, or may have
    /// gone to another leader than their requests.
    pub(super) fn forget_unconfirmed(&mut self) {
        // Time without a route says nothing about the connection for entries.
        self.oldest.take_if(|oldest| !oldest.is_stuck);
        self.pending.retain(|renewal| renewal.index.is_some());
    }

    /// Returns `true` if this server's writes do not reach the leader.
    fn is_stuck(&self) -> bool {
        self.oldest.as_ref().is_some_and(|oldest| oldest.is_stuck)
    }

    /// Returns `true` if the leader has confirmed a renewal whose entries are not applied yet.
    pub(super) fn awaits_entries(&self) -> bool {
        self.pending.iter().any(|renewal| renewal.index.is_some())
    }

    /// Removes the renewals up to the latest complete one, and returns the time of its report.
    fn take_complete(&mut self, applied: u64) -> Option<i64> {
        let at = self
            .pending
            .iter()
            .rposition(|renewal| renewal.index.is_some_and(|index| index <= applied))?;
        self.pending.drain(..=at).next_back().map(|renewal| renewal.sent_ms)
    }
}

impl Pipeline {
    /// Starts a renewal if there is a leader.
    pub(super) fn begin_renewal(&mut self) {
        if !self.shared.config.is_distributed() {
            return;
        }

        // Read the clock before sending. The lease must not start later than the leader receives
        // the report, or it could outlast the time for which the leader keeps the sessions.
        let sent_ms = self.shared.lease.now_ms();
        match self.proposals.route() {
            Route::Closed => return,
            Route::Own { .. } => {}
            Route::Leader { id, .. } if self.is_forwarding_stuck(id, sent_ms) => return,
            Route::Leader { id, .. } => self.report_sessions(id),
        }

        // The request must follow the report, so that its answer proves that the report arrived.
        let number = self.request_read_index();
        // A renewal that is older than a lease can no longer extend it.
        self.renewals
            .pending
            .retain(|renewal| renewal.sent_ms + LEASE.as_millis() as i64 > sent_ms);
        self.renewals.pending.push_back(Renewal { number, sent_ms, index: None });
        if self.shared.environment.is_planted(Fault::UnconfirmedLease) {
            self.extend_lease(sent_ms);
        }
    }

    /// Returns `true` if the oldest forwarded entry has waited too long. In that case the link to
    /// `leader` is reset at intervals, because a proxy may have lost the connection's bytes.
    fn is_forwarding_stuck(&mut self, leader: NodeId, now_ms: i64) -> bool {
        let sequence = self.queue.oldest();
        let deadline_ms = now_ms + self.transport.data_timeout().as_millis() as i64;
        let known = self.renewals.oldest.take().filter(|oldest| oldest.sequence == sequence);
        if self.queue.entry_bytes() == 0 {
            return false;
        }
        let fresh = ForwardedEntry { sequence, deadline_ms, is_stuck: false };
        let oldest = self.renewals.oldest.insert(known.unwrap_or(fresh));
        if now_ms >= oldest.deadline_ms {
            tracing::warn!(leader, "forwarded writes make no progress; reconnecting to the leader");
            oldest.deadline_ms = deadline_ms;
            oldest.is_stuck = true;
            self.transport.reconnect(leader);
        }
        oldest.is_stuck
    }

    /// Extends the lease if a renewal has completed.
    pub(super) fn complete_renewals(&mut self) {
        if let Some(sent_ms) = self.renewals.take_complete(self.log.index()) {
            // After a long lapse, the leader may be expiring the connected sessions. Close their
            // connections first, because the renewal erases the evidence of the lapse.
            self.check_lease();
            self.extend_lease(sent_ms);
        }
    }

    pub(super) fn extend_lease(&mut self, sent_ms: i64) {
        if !self.shared.lease.is_held() {
            // This makes `update_members` call `start_serving_if_ready`.
            self.members.set_changed();
        }
        self.shared.lease.renew(sent_ms);
    }

    /// Stops serving if the lease is lost, and closes the connections that cannot wait any longer.
    ///
    /// A server that cannot reach a majority, or whose writes are stuck, closes all of them,
    /// because its clients gain nothing by waiting.
    pub(super) fn check_lease(&mut self) {
        let shared = &self.shared;
        let lease = &self.shared.lease;
        if !lease.is_lost() {
            return;
        }

        if shared.stop_serving() {
            tracing::warn!("the lease has ended because {}; not serving clients", self.diagnose());
            let connections = shared.connections.all();
            for connection in connections.iter().filter(|connection| connection.session().is_none())
            {
                connection.kill();
            }
        }

        let voters = &self.log.membership().voters;
        let heard = voters.iter().filter(|id| self.hears_from(**id)).count();
        let has_majority = 2 * heard > voters.len();
        let closes_all = !has_majority
            || self.renewals.is_stuck()
            || shared.environment.is_planted(Fault::EarlyDisconnect);
        self.sessions.disconnect(shared.clock.now_ms(), |connection| {
            closes_all || lease.is_overdue(connection.timeout_ms())
        });
    }

    /// Returns `true` if `id` is this server, or a connected peer that keeps sending.
    pub(super) fn hears_from(&self, id: NodeId) -> bool {
        id == self.consensus.id() || self.reaches(id) && !self.renewals.is_silent(id)
    }

    /// Returns the likely reason for which the lease was not renewed.
    fn diagnose(&self) -> &'static str {
        match self.proposals.route() {
            Route::Closed => "there is no leader",
            _ if self.renewals.is_stuck() => "this server's writes do not reach the leader",
            _ if self.renewals.awaits_entries() => "this server lags behind the leader",
            _ => "this server stood still, or a majority has not confirmed the leader",
        }
    }
}
