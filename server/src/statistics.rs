//! The counters and distributions behind the server's metrics.
//!
//! Each value is a separate atomic, so updates never block. A reader sees accurate individual
//! values, but not a consistent snapshot of all of them.

mod distinct_log;
pub mod exposition;
mod log_rate_limit;
mod namespaces;
mod repeated_warning;
mod summary;
mod traffic;

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub(crate) use distinct_log::DistinctLog;
pub(crate) use log_rate_limit::LogRateLimit;
pub(crate) use namespaces::{Namespaces, namespace};
pub(crate) use repeated_warning::RepeatedWarning;
pub(crate) use summary::{Quantiles, Summary};
pub(crate) use traffic::{ResponseInfo, Traffic};

/// A counter that only increases until it is reset.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    /// Increments the counter by `amount`.
    pub(crate) fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Relaxed);
    }

    /// Returns the current value.
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }

    fn reset(&self) {
        self.0.store(0, Relaxed);
    }
}

/// The statistics of a server since it started or was last reset. Durations are in milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Statistics {
    /// The number of frames and four-letter words received.
    pub(crate) received: Counter,
    /// The number of bytes received, including length prefixes.
    pub(crate) received_bytes: Counter,
    /// The number of responses and events sent.
    pub(crate) sent: Counter,
    /// The time from the arrival of a request to its response.
    pub(crate) latency: Summary,
    /// The latency of reads.
    pub(crate) reads: Quantiles,
    /// The latency of writes, including the creation and closing of sessions.
    pub(crate) writes: Quantiles,
    /// The duration of log syncs.
    pub(crate) syncs: Arc<Quantiles>,
    /// The number of entries per log sync.
    pub(crate) batches: Quantiles,
    /// The size in bytes of the entries that this server has proposed as the leader of an ensemble.
    pub(crate) proposals: Summary,
    last_proposal: AtomicU64,
    /// The duration of each period without a leader. Only recorded in an ensemble.
    pub(crate) elections: Quantiles,
    /// The time at which this server became the leader, on the monotonic clock.
    pub(crate) leader_since_ms: AtomicI64,
    /// The number of `sync` requests on this server that have not completed.
    pub(crate) pending_syncs: AtomicU64,
    /// The time from starting a snapshot until it is durable.
    pub(crate) snapshots: Quantiles,
    /// The zxid of the last durable snapshot, and its completion time in seconds since the Unix
    /// epoch.
    pub(crate) last_snapshot: Mutex<Option<(i64, i64)>>,
    /// The number of snapshots that failed to be written.
    pub(crate) snapshot_errors: Counter,
    /// The number of times that damaged or missing files were replaced. It is never reset.
    pub(crate) repairs: Counter,
    /// The number of `snapshot` commands rejected by the rate limit. `restores_limited` counts the
    /// rejected `restore` commands.
    pub(crate) snapshots_limited: Counter,
    pub(crate) restores_limited: Counter,
    /// The number of failed restores. `restores` has the durations of the successful ones.
    pub(crate) restore_errors: Counter,
    pub(crate) restores: Quantiles,
    /// The number of watchers notified per znode creation.
    pub(crate) created_watchers: Quantiles,
    /// The number of watchers notified per znode deletion.
    pub(crate) deleted_watchers: Quantiles,
    /// The number of watchers notified per data change.
    pub(crate) changed_watchers: Quantiles,
    /// The number of watchers notified per change to a list of children.
    pub(crate) children_watchers: Quantiles,
    /// The number of session handshakes received.
    pub(crate) handshakes: Counter,
    /// The number of connections rejected by a connection limit.
    pub(crate) connections_rejected: Counter,
    /// The number of connections that the client closed without closing its session.
    pub(crate) connections_dropped: Counter,
    /// The number of connections closed because they sent no handshake.
    pub(crate) handshake_timeouts: Counter,
    /// The number of sessions that this server has expired.
    pub(crate) sessions_expired: Counter,
    /// The number of frames rejected for exceeding the size limit.
    pub(crate) large_requests_rejected: Counter,
    /// The number of failed authentication attempts.
    pub(crate) auth_failed: Counter,
    /// The number of failed TLS handshakes.
    pub(crate) handshakes_failed: Counter,
    /// The number of TLS handshakes rejected by the concurrency limit.
    pub(crate) handshakes_exceeded: Counter,
    /// The number of writes rejected by a quota while this server was the leader, per namespace.
    pub(crate) quota_rejections: Namespaces,
    /// The number of times that reading from a client was paused for backpressure.
    pub(crate) waits: Counter,
    /// The number of clients disconnected for leaving too much output unread.
    pub(crate) slow_clients_closed: Counter,
    /// The number of clients disconnected for stalling in a request while memory was short.
    pub(crate) stalled_requests_closed: Counter,
    /// The number of watches rejected by the per-connection limit.
    pub(crate) watches_rejected: Counter,
    /// The number of `multiRead` operations rejected because the response was too large.
    pub(crate) reads_rejected: Counter,
    /// Limits the log lines about exceeded quotas.
    pub(crate) quota_log: LogRateLimit,
    /// Limits the log lines about rejected watches.
    pub(crate) watches_log: LogRateLimit,
    /// Limits the log lines about clients that request SASL when it is not configured.
    pub(crate) sasl_log: LogRateLimit,
    /// Limits the log lines about rejected connections and handshakes, which clients retry.
    pub(crate) rejection_log: DistinctLog,
    /// Limits the log lines about failed logins to the admin server.
    pub(crate) login_log: DistinctLog,
    outstanding: AtomicI64,
}

impl Statistics {
    /// Records the size of an entry that this leader has proposed.
    pub(crate) fn proposed(&self, bytes: usize) {
        self.proposals.add(bytes as u64);
        self.last_proposal.store(bytes as u64, Relaxed);
    }

    /// Returns the last, smallest and largest proposal sizes in bytes. All are -1 if there has been
    /// no proposal.
    pub(crate) fn proposal_sizes(&self) -> [i64; 3] {
        let sizes = &self.proposals;
        match sizes.count() {
            0 => [-1; 3],
            _ => {
                [self.last_proposal.load(Relaxed), sizes.min(), sizes.max()].map(|size| size as i64)
            }
        }
    }

    /// Adds newly submitted requests to the outstanding count.
    pub(crate) fn add_pending(&self, requests: u64) {
        self.outstanding.fetch_add(requests as i64, Relaxed);
    }

    /// Removes completed or dropped requests from the outstanding count.
    pub(crate) fn remove_pending(&self, requests: u64) {
        self.outstanding.fetch_sub(requests as i64, Relaxed);
    }

    /// Returns the number of requests that are in the pipeline.
    pub(crate) fn outstanding(&self) -> i64 {
        self.outstanding.load(Relaxed).max(0)
    }

    /// Records the latency of a request that went through the pipeline.
    pub(crate) fn record_response(&self, is_write: bool, took: Duration) {
        self.latency.add(took.as_millis() as u64);
        if is_write {
            self.writes.add_durations(took, 1);
        } else {
            self.reads.add_durations(took, 1);
        }
    }

    /// Records the latency of a batch of reads that were served directly.
    pub(crate) fn record_reads(&self, count: u64, took: Duration) {
        self.latency.add_times(took.as_millis() as u64, count);
        self.reads.add_durations(took, count);
    }

    /// Resets the counters and distributions. The count of outstanding requests is not affected.
    pub(crate) fn reset(&self) {
        let counters = [
            &self.received,
            &self.received_bytes,
            &self.sent,
            &self.snapshot_errors,
            &self.snapshots_limited,
            &self.restores_limited,
            &self.restore_errors,
            &self.handshakes,
            &self.connections_rejected,
            &self.connections_dropped,
            &self.handshake_timeouts,
            &self.sessions_expired,
            &self.large_requests_rejected,
            &self.auth_failed,
            &self.waits,
            &self.slow_clients_closed,
            &self.stalled_requests_closed,
            &self.watches_rejected,
            &self.reads_rejected,
            &self.handshakes_failed,
            &self.handshakes_exceeded,
        ];
        for counter in counters {
            counter.reset();
        }
        let quantiles = [
            &self.reads,
            &self.writes,
            &*self.syncs,
            &self.batches,
            &self.elections,
            &self.snapshots,
            &self.restores,
            &self.created_watchers,
            &self.deleted_watchers,
            &self.changed_watchers,
            &self.children_watchers,
        ];
        for distribution in quantiles {
            distribution.reset();
        }
        self.latency.reset();
        self.proposals.reset();
        self.quota_rejections.reset();
    }
}
