//! The read-only endpoints of the console's API.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::StatusCode;
use pinfold_proto::{Perms, WatcherType};
use pinfold_state::{Node, Owner, StateMachine, acl};
use pinfold_system::internal::lock;
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::HttpError;
use super::permissions::ConsoleUser;
use crate::admin::commands::Query;
use crate::admin::four_letter::{clients, data_directories, dump};
use crate::admin::process;
use crate::message::Message;
use crate::shared::Shared;

/// The maximum number of data bytes returned for a single znode. `MAX_LISTED_DATA_BYTES` applies to
/// each znode in a list.
const MAX_DATA_BYTES: usize = 256 << 10;
const MAX_LISTED_DATA_BYTES: usize = 16 << 10;
/// How long to wait for the pipeline. The console must also show a server whose disk hangs.
const PIPELINE_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of children or sessions in one response.
const PAGE_SIZE: usize = 500;

fn path(query: &Query) -> &str {
    query.get("path").map_or("/", String::as_str)
}

/// Returns the znode at `path` if `user` may read it. This is the same ACL check as for a client.
fn readable<'a>(
    state: &'a StateMachine,
    path: &str,
    user: &ConsoleUser,
) -> Result<&'a Node, HttpError> {
    let missing = || (StatusCode::NOT_FOUND, format!("{path} does not exist"));
    let node = state.node_at(path).ok_or_else(missing)?;
    if acl::allows(&node.acl, Perms::READ, &user.ids) {
        Ok(node)
    } else {
        let message = format!("the ACL of {path} does not allow this user to read it");
        Err((StatusCode::FORBIDDEN, message))
    }
}

fn data(node: &Node, max_bytes: usize) -> Value {
    let entry =
        node.data.as_deref().map(|data| STANDARD.encode(&data[..data.len().min(max_bytes)]));
    json!(entry)
}

fn owner(node: &Node) -> Value {
    match node.owner() {
        Owner::None => Value::Null,
        Owner::Session(id) => json!({ "session": format!("{id:#x}") }),
        Owner::Container => json!({ "container": true }),
        Owner::Ttl(ms) => json!({ "ttl_ms": ms }),
    }
}

/// Returns the data, `Stat`, ACL, owner and watcher count of a znode. A team does not receive the
/// count, which includes the clients of other teams.
pub(super) fn znode(
    shared: &Shared,
    query: &Query,
    user: &ConsoleUser,
) -> Result<Value, HttpError> {
    let path = path(query);
    let watchers = (!user.is_team()).then(|| {
        let watches = shared.connections.watches();
        let table = shared.connections.table();
        let ids = table.ids().filter(|id| watches.contains(path, *id, WatcherType::Any));
        ids.count()
    });
    let state = shared.state();
    let node = readable(&state, path, user)?;
    let stat = node.stat();
    let acl = node.acl.iter().map(|acl| {
        // Strip the password hash, which is as sensitive as the password itself.
        let id = match acl.id.scheme.as_str() {
            "digest" => acl.id.id.split(':').next().unwrap_or_default(),
            _ => &acl.id.id,
        };
        json!({ "perms": acl.perms, "scheme": acl.id.scheme, "id": id })
    });
    Ok(json!({
        "path": path,
        "data": data(node, MAX_DATA_BYTES),
        "owner": owner(node),
        "watchers": watchers,
        "acl": acl.collect::<Value>(),
        "stat": {
            "czxid": format!("{:#x}", stat.czxid), "mzxid": format!("{:#x}", stat.mzxid),
            "pzxid": format!("{:#x}", stat.pzxid), "ctime_ms": stat.ctime, "mtime_ms": stat.mtime,
            "version": stat.version, "cversion": stat.cversion, "aversion": stat.aversion,
            "data_length": stat.data_length, "num_children": stat.num_children,
        },
    }))
}

/// Returns one page of a znode's children. The page starts after the child named by the `after`
/// parameter. If the query has a `data` parameter, the page includes the data of each child.
///
/// Like a client, a team learns only the name of a child that it may not read.
pub(super) fn children(
    shared: &Shared,
    query: &Query,
    user: &ConsoleUser,
) -> Result<Value, HttpError> {
    let path = path(query);
    let after = query.get("after").map_or("", String::as_str);
    let with_data = query.contains_key("data");
    let state = shared.state();
    let node = readable(&state, path, user)?;
    let bound = format!("{}/{after}", path.trim_end_matches('/'));
    let paths = node.children_after(&bound);
    let mut names = paths.map(|child| (child, child.rsplit('/').next().unwrap_or_default()));
    let mut children = Vec::new();
    for (child, name) in names.by_ref().take(PAGE_SIZE) {
        let Some(node) = state.node_at(child) else { continue };
        if user.is_hidden(&state, child) {
            children.push(json!({ "name": name }));
            continue;
        }
        let mut entry = json!({
            "name": name, "children": node.child_count(), "bytes": node.data_length(),
            "owner": owner(node), "ctime_ms": node.ctime_ms, "mtime_ms": node.mtime_ms,
            "version": node.version, "czxid": format!("{:x}", node.czxid),
        });
        if with_data && acl::allows(&node.acl, Perms::READ, &user.ids) {
            entry["data"] = data(node, MAX_LISTED_DATA_BYTES);
        }
        children.push(entry);
    }
    let more = names.next().is_some();
    Ok(json!({ "path": path, "total": node.child_count(), "children": children, "more": more }))
}

/// Returns the address of a session's latest connection to any server, if it is known.
pub(super) fn client_address(
    shared: &Shared,
    state: &StateMachine,
    session: i64,
) -> Option<String> {
    shared.session_names.address(state, session).map(format_address)
}

fn format_address(address: SocketAddr) -> String {
    clients::address(address).trim_start_matches('/').to_owned()
}

/// Returns the open sessions. `client` is the address of a connection to this server, and `address`
/// that of the latest one to any server. `ends_in_ms` is null unless this server sees the session's
/// activity.
pub(super) async fn sessions(shared: &Shared) -> Value {
    let expiries = timeout(PIPELINE_TIMEOUT, dump::sessions(shared)).await.unwrap_or_default();
    let expiries: BTreeMap<i64, i64> = expiries.into_iter().collect();
    let connected: BTreeMap<i64, _> =
        shared.connections.all().into_iter().map(|client| (client.session_id(), client)).collect();
    let now_ms = shared.clock.now_ms();
    // Other servers only see the activity of their own clients.
    let sees_all_sessions = matches!(shared.mode(), Some("leader" | "standalone"));
    let state = shared.state();
    let owned: BTreeMap<i64, usize> = state.ephemeral_owners().collect();
    let entry = state.sessions().iter().take(PAGE_SIZE).map(|(id, session)| {
        let client = connected.get(&id);
        let expiry = expiries.get(&id).filter(|_| sees_all_sessions || client.is_some());
        json!({
            "session": format!("{id:#x}"),
            "timeout_ms": session.timeout_ms,
            "ends_in_ms": expiry.map(|expiry| (expiry - now_ms).max(0)),
            "ephemerals": owned.get(&id).copied().unwrap_or_default(),
            "client": client.map(|client| format_address(client.peer)),
            "name": shared.session_names.name(id).as_deref(),
            "address": client_address(shared, &state, id),
            "last_operation": client.map(|client| client.traffic.last_operation()),
            "received": client.map(|client| client.traffic.received.get()),
        })
    });
    let entry: Vec<Value> = entry.collect();
    json!({ "total": state.sessions().len(), "sessions": entry })
}

/// Returns the status and snapshot files of this server, and its view of the other members.
pub(super) async fn ensemble(shared: &Shared) -> Value {
    let (reply_tx, lags) = oneshot::channel();
    let _ = shared.pipeline().send(Message::Lags(reply_tx));
    let lags = timeout(PIPELINE_TIMEOUT, lags).await.ok().and_then(Result::ok);
    let lags: BTreeMap<u64, u64> = lags.unwrap_or_default().into_iter().collect();
    let mode = shared.mode();
    let leader = if mode == Some("leader") { Some(shared.id) } else { shared.leader() };
    let reachable = lock(&shared.reachable).clone();
    let synced = (mode == Some("leader")).then(|| shared.synced_members());
    // Only the leader knows whether another member is in sync.
    let is_synced = |id| {
        if id == shared.id {
            Some(mode.is_some() && !shared.is_read_only())
        } else {
            synced.as_ref().map(|synced| synced.contains(&id))
        }
    };
    let [snapshots, log] = data_directories(&shared.config);
    let members = shared.members().members;
    let members = members.values().map(|member| {
        json!({
            "id": member.id,
            "address": member.to_string(),
            "role": if member.is_observer { "observer" } else { "voter" },
            "leads": leader == Some(member.id),
            "reachable": member.id == shared.id || reachable.contains(&member.id),
            "synced": is_synced(member.id),
            "behind": lags.get(&member.id),
        })
    });
    let mut files: Vec<Value> = Vec::new();
    for entry in std::fs::read_dir(&snapshots).into_iter().flatten().flatten() {
        if let Ok(metadata) = entry.metadata() {
            let name = entry.file_name().to_string_lossy().into_owned();
            files.push(json!({ "name": name, "bytes": metadata.len() }));
        }
    }
    files.sort_unstable_by_key(|file| file["name"].as_str().map(str::to_owned));
    let state = shared.state();
    json!({
        "id": shared.id,
        "mode": mode,
        "stalled": shared.is_stalled(),
        "version": crate::admin::four_letter::version(),
        "uptime_ms": shared.clock.now_ms(),
        "zxid": format!("{:#x}", state.last_zxid()),
        "znodes": state.node_count(),
        "bytes": state.data_size(),
        "data_bytes": shared.data_limit.used(),
        "data_bytes_limit": Some(shared.data_limit.limit()).filter(|limit| *limit > 0),
        "log_bytes": process::directory_size(&log),
        "snapshots": files,
        "members": members.collect::<Value>(),
    })
}
