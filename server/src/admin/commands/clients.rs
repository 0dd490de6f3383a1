//! Admin commands that report on connections, sessions and watches.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value, json};

use super::ResponseFields;
use crate::admin::four_letter::{clients, dump, watches};
use crate::connection::{Connection, Connections};
use crate::shared::Shared;

/// Lists all connections. Connections to the TLS-only port are reported in a separate field.
pub(super) fn connections(
    connections: &Connections,
    describe: fn(&Connection) -> Value,
) -> ResponseFields {
    let all = connections.all();
    let (secure, plain): (Vec<_>, Vec<_>) = all.iter().partition(|client| client.is_secure());
    let list = |group: Vec<&Arc<Connection>>| {
        group.into_iter().map(|connection| describe(connection)).collect()
    };
    vec![("connections".into(), list(plain)), ("secure_connections".into(), list(secure))]
}

/// Formats a connection for the `stats` command.
pub(super) fn brief(connection: &Connection) -> Value {
    let traffic = &connection.traffic;
    json!({
        "remote_socket_address": clients::address(connection.peer).trim_start_matches('/'),
        "interest_ops": clients::interest_ops(connection),
        "outstanding_requests": traffic.queued(),
        "packets_received": traffic.received.get(),
        "packets_sent": traffic.sent.get(),
    })
}

/// Formats a connection for the `connections` command, including its session if it has one.
pub(super) fn detailed(connection: &Connection) -> Value {
    let mut fields = brief(connection);
    let traffic = &connection.traffic;
    let latency = &traffic.latency;
    let session = json!({
        "session_id": connection.session_id(),
        "last_operation": traffic.last_operation(),
        "established": traffic.established_ms,
        "session_timeout": connection.timeout_ms(),
        "last_cxid": traffic.last_xid(),
        "last_zxid": traffic.last_zxid(),
        "last_response_time": traffic.last_response_ms(),
        "last_latency": traffic.last_latency_ms(),
        "min_latency": latency.min(),
        "avg_latency": latency.average() as u64,
        "max_latency": latency.max(),
    });
    if connection.session_id() != 0
        && let Value::Object(fields) = &mut fields
        && let Value::Object(session) = session
    {
        fields.extend(session);
    }
    fields
}

/// Lists the sessions and their ephemeral znodes. The sessions are grouped by expiry time, which is
/// measured on the server's monotonic clock.
pub(super) async fn dump(shared: &Shared) -> ResponseFields {
    let interval_ms = i64::from(shared.config.tick_time_ms).max(1);
    let mut expiries: BTreeMap<String, Vec<i64>> = BTreeMap::new();
    for (id, expires_ms) in dump::sessions(shared).await {
        let expiry = dump::interval_end_ms(expires_ms, interval_ms);
        expiries.entry(expiry.to_string()).or_default().push(id);
    }
    let state = shared.state();
    let paths = |id| state.ephemerals(id, "").iter().map(|path| path.as_str()).collect::<Value>();
    let owners = state.ephemeral_owners().map(|(id, _)| (id.to_string(), paths(id)));
    let ephemerals: Value = owners.collect();
    vec![
        ("expiry_time_to_session_ids".into(), json!(expiries)),
        ("session_id_to_ephemeral_paths".into(), ephemerals),
    ]
}

pub(super) fn watches(connections: &Connections) -> ResponseFields {
    let sessions = watches::by_session(connections).into_iter().map(|(session, paths)| {
        (session.to_string(), paths.iter().map(|path| &**path).collect::<Value>())
    });
    vec![("session_id_to_watched_paths".into(), sessions.collect())]
}

pub(super) fn watches_by_path(connections: &Connections) -> ResponseFields {
    let paths = watches::sessions_by_path(connections).into_iter();
    let paths = paths.map(|(path, sessions)| (path.to_string(), json!(sessions)));
    vec![("path_to_session_ids".into(), paths.collect())]
}
