//! Opens the ports on which a member accepts its peers.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use pinfold_replication::NodeId;
use tokio::time::{Instant, sleep};

use crate::config::{Config, Member};
use crate::connection::{Port, PortKind};
use crate::environment::{Environment, Listener};
use crate::error::ServerError;
use crate::peers::{self, Acceptor};
use crate::statistics::RepeatedWarning;

/// The time between two lookups of the server's own name.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Binds the peer ports of this server's `server.N` line, and accepts peers on them. Must be called
/// from within a Tokio runtime.
///
/// A port whose host name does not resolve opens once it does. The server must not wait for that,
/// because a headless Service publishes the name only after the server has answered a probe.
pub(super) fn open(
    config: &Config,
    environment: &Environment,
    acceptor: &Arc<Acceptor>,
) -> Result<(), ServerError> {
    let address = |endpoint: &Member| {
        if config.listens_to_peers_everywhere {
            format!("0.0.0.0:{}", endpoint.peer_port)
        } else {
            endpoint.peer_address()
        }
    };
    let endpoints = config.ensemble.member(acceptor.id).map(Member::places).unwrap_or_default();
    let addresses = BTreeSet::from_iter(endpoints.iter().map(address));
    let (unresolved, resolved): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| environment.is_unresolvable(address));

    if !resolved.is_empty() {
        let listeners = resolved.iter().map(|address| environment.bind(address));
        accept(config, environment, acceptor, listeners.collect::<Result<_, _>>()?);
    }
    for address in unresolved {
        let config = config.clone();
        let environment = environment.clone();
        let acceptor = acceptor.clone();
        tokio::spawn(async move {
            let listener = bind_once_resolved(&config, &environment, acceptor.id, &address).await;
            accept(&config, &environment, &acceptor, vec![listener]);
        });
    }
    Ok(())
}

/// Retries until `address` can be bound. A name server can still return an old address at first.
async fn bind_once_resolved(
    config: &Config,
    environment: &Environment,
    id: NodeId,
    address: &str,
) -> Listener {
    let place = config.ensemble.place(id);
    tracing::info!("cannot resolve {address} yet; the peer port opens once that succeeds");
    let mut warning = RepeatedWarning::new(config.init_timeout());
    loop {
        sleep(RETRY_INTERVAL).await;
        let problem = match environment.look_up(address).await {
            Ok(_) => match environment.block(|| environment.bind(address)) {
                Ok(listener) => return listener,
                Err(error) => error.to_string(),
            },
            Err(error) => format!("cannot resolve {address}: {error}"),
        };
        if warning.is_due(true, Instant::now()) {
            tracing::warn!(
                "{place}: not listening for peers yet: {problem}; correct the name, or set \
                 quorumListenOnAllIPs=true if it never resolves to this machine here"
            );
        }
    }
}

fn accept(
    config: &Config,
    environment: &Environment,
    acceptor: &Arc<Acceptor>,
    listeners: Vec<Listener>,
) {
    log_peer_addresses(config, acceptor.id, environment, &listeners);
    for listener in listeners {
        let port = Port::new(listener, PortKind::Peer, config);
        tokio::spawn(peers::accept(acceptor.clone(), port));
    }
}

/// Logs where the server listens for peers. Warns if its host name has put it on loopback although
/// a peer is on another machine. Debian and Ubuntu map a machine's own name to 127.0.1.1.
fn log_peer_addresses(
    config: &Config,
    id: NodeId,
    environment: &Environment,
    listeners: &[Listener],
) {
    let Some(own) = config.ensemble.member(id) else { return };
    let bound: Vec<String> = listeners.iter().flat_map(Listener::address).collect();
    let is_loopback =
        |bound: &String| bound.parse().is_ok_and(|at: SocketAddr| at.ip().is_loopback());
    let is_hidden = !own.is_relative() && bound.iter().all(is_loopback);
    let bound = bound.join(", ");
    tracing::info!("listening for peers on {bound}");
    if !is_hidden || environment.observer().is_some() {
        return;
    }

    let warning = format!(
        "{}: {} resolves to loopback on this machine, so peers on other machines cannot reach \
         {bound}; correct the name in /etc/hosts, or set quorumListenOnAllIPs=true",
        config.ensemble.place(id),
        own.host
    );
    let others = config.ensemble.members().filter(|member| member.id != id);
    let peers: Vec<Member> = others.flat_map(Member::places).collect();
    let environment = environment.clone();
    // The start must not wait for these lookups. A name that is still unknown is not loopback.
    tokio::spawn(async move {
        for peer in peers {
            let resolved = environment.look_up(&peer.peer_address()).await;
            if resolved.ok().is_none_or(|resolved| resolved.is_elsewhere()) {
                tracing::warn!("{warning}");
                break;
            }
        }
    });
}
