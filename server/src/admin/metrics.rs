//! The metrics reported by `mntr`, the `monitor` command and the Prometheus endpoint.
//!
//! This module provides the subset of ZooKeeper's metrics that applies to this server, in the order
//! that ZooKeeper uses.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use pinfold_system::internal::lock;

use super::{four_letter, process};
use crate::connection::{DescriptorReserve, PortKind};
use crate::security::tls::TlsServer;
use crate::shared::Shared;
use crate::statistics::{Quantiles, Statistics, Summary, namespace};

/// A metric, named as in ZooKeeper.
pub(super) struct Metric<'a> {
    pub(super) name: &'static str,
    /// The namespace that the metric applies to, or `None` for a server-wide metric.
    pub(super) namespace: Option<String>,
    pub(super) value: Value<'a>,
}

/// The type and value of a metric.
pub(super) enum Value<'a> {
    Text(String),
    /// A gauge with an integer value.
    Integer(i64),
    Decimal(f64),
    /// A monotonically increasing counter.
    Counter(u64),
    /// A distribution, reported as its average, minimum, maximum, count and sum.
    Basic(&'a Quantiles),
    /// A distribution that is reported with percentiles in addition to the `Basic` values.
    Advanced(&'a Quantiles),
}

/// A single value of a metric.
pub(super) enum Scalar {
    Text(String),
    Integer(i64),
    Decimal(f64),
}

/// Collects all metrics. `mode` is the server's role as returned by [`Shared::mode`].
pub(super) fn all<'a>(shared: &'a Shared, mode: &str) -> Vec<Metric<'a>> {
    let mut set = MetricSet(Vec::new());
    set.text("version", &four_letter::version());
    set.text("server_state", mode);
    // Health probes look for these exact strings. ZooKeeper only serves clients during its
    // broadcast phase. To match ZooKeeper, we report the broadcast phase whenever this server is
    // serving clients.
    let phase = match mode {
        "leader" => Some("leading - broadcast"),
        "follower" => Some("following - broadcast"),
        "observer" => Some("observing - broadcast"),
        _ => None,
    };
    if let Some(phase) = phase {
        set.text("peer_state", phase);
    }
    if shared.config.is_distributed() {
        let quorum = lock(&shared.quorum).clone();
        set.integer("quorum_size", quorum.voters.len());
        // This metric only exists in Pinfold.
        set.integer("missing_voters", quorum.missing);
    }
    if phase.is_some() {
        ensemble(&mut set, shared, mode);
    }
    // This metric only exists in Pinfold.
    set.integer("stalled", shared.is_stalled());
    gauges(&mut set, shared);
    budgets(&mut set, shared);
    quotas(&mut set, shared);
    counters(&mut set, &shared.statistics);
    summaries(&mut set, &shared.statistics);
    set.0
}

impl Metric<'_> {
    /// Flattens the metric into named values, in the format used by the four-letter words.
    pub(super) fn scalars(&self) -> Vec<(String, Scalar)> {
        let name = match &self.namespace {
            Some(namespace) => format!("{namespace}_{}", self.name),
            None => self.name.to_owned(),
        };
        let integer = |value: u64| Scalar::Integer(i64::try_from(value).unwrap_or(i64::MAX));
        let summarize = |summary: &Summary| {
            let values = [
                ("avg", Scalar::Decimal(summary.average())),
                ("min", integer(summary.min())),
                ("max", integer(summary.max())),
                ("cnt", integer(summary.count())),
                ("sum", integer(summary.sum())),
            ];
            values.map(|(part, value)| (format!("{part}_{name}"), value)).into_iter()
        };
        match &self.value {
            Value::Text(text) => vec![(name, Scalar::Text(text.clone()))],
            Value::Integer(value) => vec![(name, Scalar::Integer(*value))],
            Value::Decimal(value) => vec![(name, Scalar::Decimal(*value))],
            Value::Counter(value) => vec![(name, integer(*value))],
            Value::Basic(values) => summarize(&values.summary).collect(),
            Value::Advanced(values) => {
                let parts = [("p50", 0.5), ("p95", 0.95), ("p99", 0.99), ("p999", 0.999)];
                let parts = parts.map(|(part, fraction)| {
                    (format!("{part}_{name}"), integer(values.at(fraction)))
                });
                summarize(&values.summary).chain(parts).collect()
            }
        }
    }
}

struct MetricSet<'a>(Vec<Metric<'a>>);

impl<'a> MetricSet<'a> {
    fn add(&mut self, name: &'static str, value: Value<'a>) {
        self.0.push(Metric { name, namespace: None, value });
    }

    fn text(&mut self, name: &'static str, value: &str) {
        self.add(name, Value::Text(value.to_owned()));
    }

    fn integer(&mut self, name: &'static str, value: impl TryInto<i64>) {
        self.add(name, Value::Integer(value.try_into().unwrap_or(i64::MAX)));
    }
}

fn gauges(set: &mut MetricSet, shared: &Shared) {
    let statistics = &shared.statistics;
    let (nodes, ephemerals, bytes, sessions) = {
        let state = shared.state();
        let ephemerals: usize = state.ephemeral_owners().map(|(_, count)| count).sum();
        (state.node_count(), ephemerals, state.data_size(), state.sessions().len())
    };
    let (_, _, watches) = shared.connections.watches().totals();
    set.integer("ephemerals_count", ephemerals);
    set.integer("num_alive_connections", shared.connections.count());
    set.add("avg_latency", Value::Decimal(statistics.latency.average()));
    set.integer("outstanding_requests", statistics.outstanding());
    set.integer("znode_count", nodes);
    set.integer("global_sessions", sessions);
    set.integer("packets_sent", statistics.sent.get());
    set.integer("packets_received", statistics.received.get());
    set.add("connection_drop_probability", Value::Decimal(0.0));
    set.integer("watch_count", watches);
    set.integer("auth_failed_count", statistics.auth_failed.get());
    let handshakes = shared.security.tls.as_ref().map_or(0, TlsServer::handshakes);
    set.integer("outstanding_tls_handshake", handshakes);
    set.integer("min_latency", statistics.latency.min());
    if let Some(limit) = process::max_open_files() {
        set.integer("max_file_descriptor_count", limit);
    }
    set.integer("approximate_data_size", bytes);
    if let Some(open) = process::open_files() {
        set.integer("open_file_descriptor_count", open);
    }
    set.integer("local_sessions", 0);
    set.integer("uptime", shared.clock.now_ms());
    set.integer("max_latency", statistics.latency.max());
}

/// Adds the usage of the server-wide limits. These metrics only exist in Pinfold.
fn budgets(set: &mut MetricSet, shared: &Shared) {
    let data = &shared.data_limit;
    set.integer("data_bytes", data.used());
    set.integer("data_bytes_limit", if data.limit() == 0 { i64::MAX } else { data.limit() });
    set.add("writes_rejected", Value::Counter(data.refusals()));
    let unread = shared.connections.unread();
    let partial = shared.request_memory.budget();
    set.integer("unread_bytes", unread.used());
    set.integer("unread_bytes_limit", unread.limit());
    set.integer("partial_request_bytes", partial.used());
    set.integer("partial_request_bytes_limit", partial.limit());
    let watches = shared.connections.watches();
    let used = watches.bytes();
    let limit = watches.memory_limit();
    drop(watches);
    set.integer("watch_bytes", used);
    set.integer("watch_bytes_limit", if limit == 0 { usize::MAX } else { limit });
    let reserve = DescriptorReserve::new(PortKind::Client, &shared.config);
    set.integer("reserved_file_descriptor_count", reserve.size());
}

/// Adds the metrics that only exist in an ensemble.
fn ensemble<'a>(set: &mut MetricSet<'a>, shared: &'a Shared, mode: &str) {
    let members = shared.members();
    let statistics = &shared.statistics;
    set.integer("pending_syncs", statistics.pending_syncs.load(Relaxed));
    set.add("looking_count", Value::Counter(statistics.elections.summary.count()));
    set.add("election_time", Value::Basic(&statistics.elections));
    if mode == "observer"
        && let Some(leader) = shared.leader()
    {
        set.integer("observer_master_id", leader);
    }
    if mode != "leader" {
        return;
    }
    let since_ms = statistics.leader_since_ms.load(Relaxed);
    set.integer("leader_uptime", shared.clock.now_ms() - since_ms);
    let [last, min, max] = statistics.proposal_sizes();
    set.integer("last_proposal_size", last);
    set.integer("min_proposal_size", min);
    set.integer("max_proposal_size", max);
    set.add("proposal_count", Value::Counter(statistics.proposals.count()));
    let synced = shared.synced_members();
    let is_observer = |id: &u64| members.members.get(id).map(|member| member.is_observer);
    let count = |kind| synced.iter().filter(|id| is_observer(id) == kind).count();
    set.integer("learners", lock(&shared.reachable).len());
    let voters = lock(&shared.quorum).voters.clone();
    set.integer("synced_followers", voters.iter().filter(|id| synced.contains(id)).count());
    set.integer("synced_observers", count(Some(true)));
    // This metric counts the servers that are connected to the leader but are not members yet.
    set.integer("synced_non_voting_followers", count(None));
}

/// Adds the quota limits, usage and rejection count of each namespace.
fn quotas(set: &mut MetricSet, shared: &Shared) {
    let mut sums: BTreeMap<String, [i64; 4]> = BTreeMap::new();
    for quota in shared.state().quotas() {
        let Some(name) = namespace(&quota.path) else { continue };
        let values = [quota.max_nodes, quota.max_bytes, quota.nodes, quota.bytes];
        let sums = sums.entry(name.to_owned()).or_default();
        for (sum, values) in sums.iter_mut().zip(values) {
            *sum = sum.saturating_add(values);
        }
    }
    let names = [
        "quota_count_limit_per_namespace",
        "quota_bytes_limit_per_namespace",
        "quota_count_usage_per_namespace",
        "quota_bytes_usage_per_namespace",
    ];
    for (namespace, sums) in sums {
        for (name, sum) in names.iter().zip(sums) {
            let namespace = Some(namespace.clone());
            set.0.push(Metric { name, namespace, value: Value::Integer(sum) });
        }
    }
    for (namespace, count) in shared.statistics.quota_rejections.get() {
        let name = "quota_exceeded_error_per_namespace";
        let namespace = Some(namespace);
        set.0.push(Metric { name, namespace, value: Value::Counter(count) });
    }
}

fn counters(set: &mut MetricSet, statistics: &Statistics) {
    let counters = [
        ("connection_rejected", &statistics.connections_rejected),
        ("sessionless_connections_expired", &statistics.handshake_timeouts),
        ("connection_drop_count", &statistics.connections_dropped),
        ("bytes_received_count", &statistics.received_bytes),
        ("large_requests_rejected", &statistics.large_requests_rejected),
        ("snapshot_error_count", &statistics.snapshot_errors),
        ("snapshot_rate_limited_count", &statistics.snapshots_limited),
        ("restore_error_count", &statistics.restore_errors),
        ("restore_rate_limited_count", &statistics.restores_limited),
        ("unsuccessful_handshake", &statistics.handshakes_failed),
        ("connection_request_count", &statistics.handshakes),
        ("stale_sessions_expired", &statistics.sessions_expired),
        ("tls_handshake_exceeded", &statistics.handshakes_exceeded),
        ("request_throttle_wait_count", &statistics.waits),
        // The remaining counters only exist in Pinfold.
        ("slow_clients_closed", &statistics.slow_clients_closed),
        ("stalled_requests_closed", &statistics.stalled_requests_closed),
        ("watches_rejected", &statistics.watches_rejected),
        ("reads_rejected", &statistics.reads_rejected),
        ("repair_count", &statistics.repairs),
    ];
    for (name, counter) in counters {
        set.add(name, Value::Counter(counter.get()));
    }
}

fn summaries<'a>(set: &mut MetricSet<'a>, statistics: &'a Statistics) {
    let summaries = [
        ("node_created_watch_count", &statistics.created_watchers),
        ("node_deleted_watch_count", &statistics.deleted_watchers),
        ("fsynctime", &*statistics.syncs),
        ("snapshottime", &statistics.snapshots),
        ("restore_time", &statistics.restores),
        ("sync_processor_batch_size", &statistics.batches),
        ("node_children_watch_count", &statistics.children_watchers),
        ("node_changed_watch_count", &statistics.changed_watchers),
    ];
    for (name, summary) in summaries {
        set.add(name, Value::Basic(summary));
    }
    set.add("updatelatency", Value::Advanced(&statistics.writes));
    set.add("readlatency", Value::Advanced(&statistics.reads));
}
