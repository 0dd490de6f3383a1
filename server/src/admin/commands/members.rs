//! Admin commands that report on the leader, the voters and the observers of the ensemble.

use pinfold_proto::Member;
use serde_json::{Map, Value, json};

use super::ResponseFields;
use crate::shared::Shared;

pub(super) async fn leader(shared: &Shared) -> Result<ResponseFields, String> {
    if !shared.config.is_distributed() {
        return Err("server is not initialized".to_owned());
    }
    let is_leader = shared.mode() == Some("leader");
    let id = if is_leader { Some(shared.id) } else { shared.leader() };
    let members = shared.members().members;
    let address = match id.and_then(|id| members.get(&id)) {
        Some(member) => resolve_address(member).await,
        None => String::new(),
    };
    Ok(vec![
        ("is_leader".into(), is_leader.into()),
        ("leader_id".into(), id.map_or(json!(super::NOT_AVAILABLE), Value::from)),
        ("leader_ip".into(), address.into()),
    ])
}

/// Returns the IP address of a server, or its host name if the name cannot be resolved.
async fn resolve_address(member: &Member) -> String {
    let host = member.places().remove(0).host;
    let found = tokio::net::lookup_host((host.as_str(), member.peer_port)).await;
    let first = found.ok().and_then(|mut found| found.next());
    first.map_or(host, |address| address.ip().to_string())
}

pub(super) fn voting_view(shared: &Shared) -> ResponseFields {
    let mut view = Map::new();
    if shared.config.is_distributed() {
        let members = shared.members().members;
        for (id, member) in members.iter().filter(|(_, member)| !member.is_observer) {
            let client =
                if *id == shared.id { Some(&shared.config.listen) } else { member.client.as_ref() };
            let endpoints = member.places();
            let elections =
                endpoints.iter().map(|endpoint| address(endpoint, endpoint.election_port));
            let entry = json!({
                "server_addresses": endpoints.iter().map(Member::peer_address).collect::<Value>(),
                "election_addresses": elections.collect::<Value>(),
                "client_address": client.map_or("", String::as_str),
                "learner_type": "participant",
            });
            view.insert(id.to_string(), entry);
        }
    }
    vec![("current_config".into(), view.into())]
}

/// Lists the observers that are in sync. The list is empty unless this server is the leader.
pub(super) fn observers(shared: &Shared, mode: &str) -> ResponseFields {
    let members = shared.members().members;
    let synced = shared.synced_members();
    let followers = synced.iter().filter(|_| mode == "leader").filter_map(|id| members.get(id));
    let observers = followers.filter(|member| member.is_observer).map(|member| {
        let address = format!("/{}", member.peer_address());
        json!({ "sid": member.id, "remote_socket_address": address })
    });
    let observers: Vec<Value> = observers.collect();
    vec![
        ("synced_observers".into(), observers.len().into()),
        ("observers".into(), json!(observers)),
    ]
}

pub(super) fn state(shared: &Shared, mode: &str) -> ResponseFields {
    let members = shared.members().members;
    let own = members.get(&shared.id).filter(|_| shared.config.is_distributed());
    let Some(own) = own else {
        return vec![("voting".into(), false.into()), ("zabstate".into(), "".into())];
    };
    let zxid = shared.state().last_zxid();
    vec![
        ("myid".into(), shared.id.into()),
        ("is_leader".into(), (mode == "leader").into()),
        ("quorum_address".into(), addresses(own, |endpoint| endpoint.peer_port)),
        ("election_address".into(), addresses(own, |endpoint| endpoint.election_port)),
        ("client_address".into(), shared.config.listen.as_str().into()),
        ("voting".into(), (!own.is_observer).into()),
        ("last_zxid".into(), format!("{zxid:#x}").into()),
        ("zab_epoch".into(), (zxid >> 32).into()),
        ("zab_counter".into(), (zxid & 0xffff_ffff).into()),
        ("zabstate".into(), if mode.is_empty() { "election" } else { "broadcast" }.into()),
    ]
}

fn address(endpoint: &Member, port: u16) -> String {
    Member { peer_port: port, ..endpoint.clone() }.peer_address()
}

/// Returns the addresses of a server in each of the representations that ZooKeeper reports.
fn addresses(member: &Member, port: fn(&Member) -> u16) -> Value {
    let endpoints = member.places();
    let all: Vec<String> =
        endpoints.iter().map(|endpoint| address(endpoint, port(endpoint))).collect();
    let wildcards = endpoints.iter().map(|endpoint| format!("0.0.0.0:{}", port(endpoint)));
    let hosts = endpoints.iter().map(|endpoint| endpoint.host.as_str());
    json!({
        "empty": all.is_empty(),
        "all_addresses": all,
        "wildcard_addresses": wildcards.collect::<Value>(),
        "all_ports": endpoints.iter().map(port).collect::<Value>(),
        "all_host_strings": hosts.collect::<Value>(),
        "reachable_address": all.first(),
        "all_reachable_addresses": all,
        "all_reachable_addresses_or_all": all,
        "reachable_or_one": all.first(),
        "one": all.first(),
    })
}
