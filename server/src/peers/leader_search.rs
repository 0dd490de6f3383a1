//! Asks the peers for a leader on behalf of a server whose files are damaged.

use std::time::Duration;

use pinfold_replication::{ConfirmedLeader, LeaderQuery};
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{Instant, timeout_at};

use crate::config::{Config, Member};
use crate::message::{Frame, Message};
use crate::peers::acceptor::Acceptor;
use crate::peers::hello::{Caller, Hello};
use crate::peers::link::PeerLink;

const QUERY_INTERVAL: Duration = Duration::from_millis(200);

/// Waits until a majority of `cluster` has confirmed a leader without this server.
///
/// Meanwhile, this server accepts links from its peers in order to receive the answer. It ignores
/// everything else that they send, and closes the links when this function returns.
pub(crate) async fn find_leader(
    acceptor: &Acceptor,
    config: &Config,
    cluster: u64,
    nonce: u64,
) -> ConfirmedLeader {
    let query = LeaderQuery { id: acceptor.id, nonce };
    let (sender, mut inbox) = unbounded_channel();
    acceptor.cluster_status.divert(cluster, sender.clone());
    let link = |peer: &Member| {
        let hello = Hello { caller: Caller::Member(cluster), from: acceptor.id, to: peer.id };
        let place = config.ensemble.place(peer.id);
        let connector = acceptor.connector.clone();
        (peer.id, PeerLink::spawn(hello, place.into(), peer.places(), sender.clone(), connector))
    };
    let peers = config.ensemble.members().filter(|member| member.id != acceptor.id);
    let links: Vec<_> = peers.map(link).collect();
    loop {
        for (peer, link) in &links {
            link.control.send(Frame::Raft(query.request(*peer)));
        }
        let deadline = Instant::now() + QUERY_INTERVAL;
        while let Ok(Some(message)) = timeout_at(deadline, inbox.recv()).await {
            if let Message::Peer { frame: Frame::Raft(bytes), .. } = message
                && let Some(leader) = query.answer(&bytes)
            {
                return leader;
            }
        }
    }
}
