//! Renews this server's [lease](crate::connection::Lease), and disconnects its clients once the
//! lease is lost.
//!
//! A renewal is a report of the connected sessions, followed on the same connection by a read index
//! request. Its answer shows that the report has arrived. The lease is extended once the log has
//! been applied up to that index.

use std::collections::VecDeque;
use std::time::Duration;

use crate::connection::LEASE;
use crate::environment::Fault;
use crate::pipeline::Pipeline;
use crate::pipeline::propose::Route;

/// The time between two renewals.
pub(super) const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);

/// The renewals in progress, oldest first.
#[derive(Debug, Default)]
pub(super) struct Renewals(VecDeque<Renewal>);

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
    /// Records the index that the leader has returned for the request with this number.
    pub(super) fn confirm(&mut self, number: u64, index: u64) {
        if let Some(renewal) = self.0.iter_mut().find(|renewal| renewal.number == number) {
            renewal.index = Some(index);
        }
    }

    /// Discards the unconfirmed renewals. Their reports may have been lost with a link, or may have
    /// gone to another leader than their requests.
    pub(super) fn forget_unconfirmed(&mut self) {
        self.0.retain(|renewal| renewal.index.is_some());
    }

    /// Removes the renewals up to the latest complete one, and returns the time of its report.
    fn take_complete(&mut self, applied: u64) -> Option<i64> {
        let at = self.0.iter().rposition(|it| it.index.is_some_and(|index| index <= applied))?;
        self.0.drain(..=at).next_back().map(|renewal| renewal.sent_ms)
    }
}

impl Pipeline {
    /// Starts a renewal if there is a leader.
    pub(super) fn begin_renewal(&mut self) {
        if !self.shared.config.is_distributed() {
            return;
        }
        let sent_ms = self.shared.lease.now_ms();
        match self.proposals.route() {
            Route::Closed => return,
            Route::Own { .. } => {}
            Route::Leader { id, .. } => self.report_sessions(id),
        }
        let number = self.request_read_index();
        self.renewals.0.retain(|renewal| renewal.sent_ms + LEASE.as_millis() as i64 > sent_ms);
        self.renewals.0.push_back(Renewal { number, sent_ms, index: None });
        if self.shared.environment.is_planted(Fault::UnconfirmedLease) {
            self.extend_lease(sent_ms);
        }
    }

    /// Extends the lease if a renewal has completed.
    pub(super) fn complete_renewals(&mut self) {
        if let Some(sent_ms) = self.renewals.take_complete(self.log.index()) {
            // If the lease was lost in between, the leader may be expiring the connected sessions.
            self.check_lease();
            self.extend_lease(sent_ms);
        }
    }

    pub(super) fn extend_lease(&mut self, sent_ms: i64) {
        if !self.shared.lease.is_held() {
            // This makes `update_members` call `start_serving_if_ready`.
            self.members.mark_changed();
        }
        self.shared.lease.renew(sent_ms);
    }

    /// Disconnects all clients if the lease is lost, so that they move to another server before
    /// their sessions expire.
    pub(super) fn check_lease(&mut self) {
        if self.shared.lease.is_lost() && self.shared.stop_serving() {
            let reason = match self.proposals.route() {
                Route::Closed => "there is no leader",
                _ if self.renewals.0.iter().any(|renewal| renewal.index.is_some()) => {
                    "this server lags behind the leader"
                }
                _ => "this server stood still, or a majority has not confirmed the leader",
            };
            tracing::warn!("the lease has ended because {reason}; disconnecting all clients");
            self.sessions.restart_connected(self.shared.clock.now_ms());
            self.shared.connections.kill_all();
        }
    }
}
