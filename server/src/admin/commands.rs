//! The commands of ZooKeeper's admin server.
//!
//! The response fields match ZooKeeper 3.9.5 because existing tools depend on them.

mod clients;
mod members;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use pinfold_system::internal::lock;
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::{Value, json};

use super::access::Access;
use super::four_letter::{self, READ_ONLY};
use super::metrics::{self, Scalar};
use super::process;
use crate::shared::Shared;
use crate::statistics::Statistics;

/// The value that ZooKeeper reports for a metric that is not available.
const NOT_AVAILABLE: i64 = -1;

/// The duration in milliseconds above which ZooKeeper considers a log sync slow.
const SLOW_SYNC_MS: u64 = 1000;

/// An admin server command.
pub(super) struct Command {
    /// The name of the command, followed by its aliases. Responses always use the first name.
    pub(super) names: &'static [&'static str],
    pub(super) access: Access,
    /// `true` if the command fails while the server is not serving clients.
    requires_serving: bool,
}

/// All commands, sorted by primary name.
pub(super) const COMMANDS: &[Command] = &[
    command(&["configuration", "conf", "config"], Access::Operator),
    command(&["connection_stat_reset", "crst"], Access::Operator),
    command(&["connections", "cons"], Access::Operator),
    command(&["dirs"], Access::Metrics),
    command(&["dump"], Access::Paths),
    always_available(&["environment", "env", "envi"], Access::Operator),
    always_available(&["get_trace_mask", "gtmk"], Access::Metrics),
    command(&["hash"], Access::Operator),
    command(&["initial_configuration", "icfg"], Access::Operator),
    command(&["is_read_only", "isro"], Access::Metrics),
    command(&["last_snapshot", "lsnp"], Access::Metrics),
    command(&["leader", "lead"], Access::Metrics),
    command(&["monitor", "mntr"], Access::Metrics),
    command(&["observer_connection_stat_reset", "orst"], Access::Operator),
    command(&["observers", "obsr"], Access::Operator),
    command(&["restore", "rest"], Access::Full),
    command(&["ruok"], Access::Metrics),
    command(&["server_stats", "srvr"], Access::Metrics),
    always_available(&["set_trace_mask", "stmk"], Access::Operator),
    command(&["snapshot", "snap"], Access::Full),
    command(&["stat_reset", "srst"], Access::Operator),
    command(&["stats", "stat"], Access::Operator),
    always_available(&["system_properties", "sysp"], Access::Operator),
    command(&["voting_view"], Access::Operator),
    command(&["watch_summary", "wchs"], Access::Metrics),
    command(&["watches", "wchc"], Access::Paths),
    command(&["watches_by_path", "wchp"], Access::Paths),
    always_available(&["zabstate"], Access::Operator),
];

const fn command(names: &'static [&'static str], access: Access) -> Command {
    Command { names, access, requires_serving: true }
}

const fn always_available(names: &'static [&'static str], access: Access) -> Command {
    Command { names, access, requires_serving: false }
}

/// The parsed query string of a request.
pub(super) type Query = BTreeMap<String, String>;

/// The result of running a command.
pub(super) struct CommandResponse {
    command: String,
    fields: ResponseFields,
    error: Option<String>,
}

/// The fields of a response, in output order.
type ResponseFields = Vec<(Cow<'static, str>, Value)>;

impl CommandResponse {
    /// Creates a successful response with the given fields.
    pub(super) fn success(command: &str, fields: ResponseFields) -> CommandResponse {
        CommandResponse { command: command.to_owned(), fields, error: None }
    }

    /// Creates an error response with the given message.
    pub(super) fn error(command: &str, error: impl Into<String>) -> CommandResponse {
        CommandResponse {
            command: command.to_owned(),
            fields: Vec::new(),
            error: Some(error.into()),
        }
    }
}

impl Serialize for CommandResponse {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        for (name, value) in &self.fields {
            map.serialize_entry(name, value)?;
        }
        map.serialize_entry("command", &self.command)?;
        map.serialize_entry("error", &self.error)?;
        map.end()
    }
}

impl Command {
    /// Looks up a command by its name or an alias.
    pub(super) fn named(name: &str) -> Option<&'static Command> {
        COMMANDS.iter().find(|command| command.names.contains(&name))
    }

    /// Runs the command. Metrics that contain znode names are omitted unless `may_see_names` is
    /// set.
    pub(super) async fn run(
        &self,
        shared: &Shared,
        query: &Query,
        may_see_names: bool,
    ) -> CommandResponse {
        let name = self.names[0];
        let mode = shared.mode();
        if self.requires_serving && mode.is_none() {
            let error = "This ZooKeeper instance is not currently serving requests";
            return CommandResponse::error(name, error);
        }
        let mode = mode.unwrap_or_default();
        if name == "monitor" {
            let fields = monitor(shared, mode, may_see_names);
            return CommandResponse::success(name, fields);
        }
        match fields(name, shared, mode, query).await {
            Ok(fields) => CommandResponse::success(name, fields),
            Err(error) => CommandResponse::error(name, error),
        }
    }
}

async fn fields(
    name: &str,
    shared: &Shared,
    mode: &str,
    query: &Query,
) -> Result<ResponseFields, String> {
    let connections = &shared.connections;
    let statistics = &shared.statistics;
    Ok(match name {
        "configuration" => configuration(shared),
        "connection_stat_reset" => {
            for client in &connections.all() {
                client.traffic.reset();
            }
            Vec::new()
        }
        "connections" => clients::connections(connections, clients::detailed),
        "dirs" => {
            let [snapshots, log] = directory_sizes(shared);
            vec![("datadir_size".into(), snapshots.into()), ("logdir_size".into(), log.into())]
        }
        "dump" => clients::dump(shared).await,
        "environment" => environment(),
        "get_trace_mask" => vec![("tracemask".into(), shared.trace_mask.load(Relaxed).into())],
        "hash" => vec![("digests".into(), digests(shared).await?)],
        "initial_configuration" => {
            vec![("initial_configuration".into(), shared.config.origins.redacted_text().into())]
        }
        "is_read_only" => vec![("read_only".into(), (mode == READ_ONLY).into())],
        "last_snapshot" => {
            let (zxid, seconds) =
                lock(&statistics.last_snapshot).unwrap_or((NOT_AVAILABLE, NOT_AVAILABLE));
            vec![("zxid".into(), format!("{zxid:x}").into()), ("timestamp".into(), seconds.into())]
        }
        "leader" => members::leader(shared).await?,
        "observers" => members::observers(shared, mode),
        "server_stats" => server_stats(shared, mode),
        "set_trace_mask" => {
            let mask = trace_mask(query)?;
            shared.trace_mask.store(mask, Relaxed);
            vec![("tracemask".into(), mask.into())]
        }
        "stat_reset" => {
            statistics.reset();
            Vec::new()
        }
        "stats" => {
            let mut fields = server_stats(shared, mode);
            fields.extend(clients::connections(connections, clients::brief));
            fields
        }
        "system_properties" => {
            let properties = shared.config.origins.properties();
            properties.map(|(name, value)| (name.into(), value.into())).collect()
        }
        "voting_view" => members::voting_view(shared),
        "watch_summary" => {
            let (watchers, paths, watches) = connections.watches().data_totals();
            vec![
                ("num_connections".into(), watchers.into()),
                ("num_paths".into(), paths.into()),
                ("num_total_watches".into(), watches.into()),
            ]
        }
        "watches" => clients::watches(connections),
        "watches_by_path" => clients::watches_by_path(connections),
        "zabstate" => members::state(shared, mode),
        // The `ruok` response has no fields. The command that resets the observer statistics does
        // nothing, because the server keeps no statistics for observer connections.
        _ => Vec::new(),
    })
}

fn configuration(shared: &Shared) -> ResponseFields {
    let config = &shared.config;
    let [snapshots, log] = four_letter::data_directories(config);
    let (min, max) = config.session_timeouts_ms();
    let id = if config.is_distributed() { shared.id } else { 0 };
    vec![
        ("client_port".into(), four_letter::port(&config.listen).into()),
        ("data_dir".into(), snapshots.to_string_lossy().into()),
        ("data_log_dir".into(), log.to_string_lossy().into()),
        ("tick_time".into(), config.tick_time_ms.into()),
        ("max_client_cnxns".into(), config.limits.connections_per_address.into()),
        ("min_session_timeout".into(), min.into()),
        ("max_session_timeout".into(), max.into()),
        ("server_id".into(), id.into()),
        ("client_port_listen_backlog".into(), NOT_AVAILABLE.into()),
    ]
}

/// Returns the sizes of the snapshot directory and the log directory, in bytes.
fn directory_sizes(shared: &Shared) -> [u64; 2] {
    four_letter::data_directories(&shared.config).map(|dir| process::directory_size(&dir))
}

fn environment() -> ResponseFields {
    let text = process::environment();
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    pairs.map(|(name, value)| (name.to_owned().into(), value.into())).collect()
}

/// Computes the current digest of the tree. Note that ZooKeeper behaves differently. It records a
/// digest at every 128th zxid and reports those recorded digests.
async fn digests(shared: &Shared) -> Result<Value, String> {
    let (zxid, image) = {
        let state = shared.state();
        (state.last_zxid(), state.snapshot())
    };
    let digest = shared.environment.offload(move || image.zookeeper_digest()).await;
    let digest = digest.map_err(|error| error.to_string())?;
    Ok(json!([{ "zxid": zxid, "digest": digest, "digest_version": 2 }]))
}

fn monitor(shared: &Shared, mode: &str, may_see_names: bool) -> ResponseFields {
    let mut metrics = metrics::all(shared, mode);
    metrics.retain(|metric| may_see_names || metric.namespace.is_none());
    let value = |value| match value {
        Scalar::Text(text) => text.into(),
        Scalar::Integer(value) => value.into(),
        Scalar::Decimal(value) => value.into(),
    };
    let scalars = metrics.iter().flat_map(metrics::Metric::scalars);
    scalars.map(|(name, scalar)| (name.into(), value(scalar))).collect()
}

fn trace_mask(query: &Query) -> Result<i64, String> {
    let usage = "setTraceMask requires long traceMask argument";
    let mask = query.get("traceMask").ok_or(usage)?;
    mask.parse().map_err(|_| format!("{usage}, got {mask}"))
}

fn buffer_sizes([last, min, max]: [i64; 3]) -> Value {
    json!({ "last_buffer_size": last, "min_buffer_size": min, "max_buffer_size": max })
}

fn server_stats(shared: &Shared, mode: &str) -> ResponseFields {
    let Statistics { latency, sent, received, auth_failed, syncs, .. } = &shared.statistics;
    let (zxid, nodes) = {
        let state = shared.state();
        (state.last_zxid(), state.node_count())
    };
    let [snapshots, log] = directory_sizes(shared);
    let response_sizes = buffer_sizes([NOT_AVAILABLE; 3]);
    let statistics = json!({
        "packets_sent": sent.get(),
        "packets_received": received.get(),
        "fsync_threshold_exceed_count": syncs.above(SLOW_SYNC_MS),
        "client_response_stats": response_sizes,
        "provider_null": false,
        "data_dir_size": snapshots,
        "log_dir_size": log,
        "last_processed_zxid": zxid,
        "outstanding_requests": shared.statistics.outstanding(),
        "server_state": mode,
        "avg_latency": latency.average(),
        "max_latency": latency.max(),
        "min_latency": latency.min(),
        "num_alive_client_connections": shared.connections.count(),
        "uptime": shared.clock.now_ms(),
        "auth_failed_count": auth_failed.get(),
        "non_mtlsremote_conn_count": 0,
        "non_mtlslocal_conn_count": 0,
    });
    let mut fields: ResponseFields = vec![
        ("version".into(), four_letter::version().into()),
        ("read_only".into(), (mode == READ_ONLY).into()),
        ("server_stats".into(), statistics),
        ("client_response".into(), response_sizes),
    ];
    if mode == "leader" {
        let sizes = shared.statistics.proposal_sizes();
        fields.push(("proposal_stats".into(), buffer_sizes(sizes)));
    }
    fields.push(("node_count".into(), nodes.into()));
    fields
}
