//! Sends frames to peers over their links, and snapshots over separate connections.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use pinfold_replication::{NodeId, Outgoing, SnapshotMeta};
use pinfold_storage::{SnapshotId, SnapshotStore};
use tokio::runtime::Handle;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{Instant, timeout};

use crate::config::{Config, Ensemble, Member};
use crate::environment::Fault;
use crate::log_store::Suspects;
use crate::message::{Forward, Frame, Message};
use crate::peers::connector::Connector;
use crate::peers::hello::{Caller, Hello};
use crate::peers::link::PeerLink;
use crate::peers::snapshot;

/// The shortest time for which a peer can fetch the log after a snapshot that it has received.
const MIN_CATCH_UP: Duration = Duration::from_secs(10);

/// The set of outgoing links to all peers.
#[derive(Debug)]
pub(crate) struct Transport {
    cluster: u64,
    id: NodeId,
    ensemble: Ensemble,
    links: BTreeMap<NodeId, PeerLink>,
    snapshots: SnapshotStore,
    suspects: Suspects,
    snapshot_bytes_per_second: usize,
    pipeline: UnboundedSender<Message>,
    connector: Connector,
    runtime: Handle,
}

impl Transport {
    /// Creates a transport with no links. Must be called from within a Tokio runtime.
    pub(crate) fn new(
        cluster: u64,
        id: NodeId,
        config: &Config,
        snapshots: &SnapshotStore,
        suspects: &Suspects,
        pipeline: &UnboundedSender<Message>,
        connector: &Connector,
    ) -> Transport {
        Transport {
            cluster,
            id,
            ensemble: config.ensemble.clone(),
            links: BTreeMap::new(),
            snapshots: snapshots.clone(),
            suspects: suspects.clone(),
            snapshot_bytes_per_second: config.snapshot_bytes_per_second,
            pipeline: pipeline.clone(),
            connector: connector.clone(),
            runtime: connector.environment.peer_runtime(),
        }
    }

    /// Sets the peers and their candidate addresses. Links to removed peers are closed, and links
    /// to new peers are opened.
    pub(crate) fn set_peers(&mut self, mut peers: BTreeMap<NodeId, Vec<Member>>) {
        for (id, _link) in self.links.extract_if(.., |id, _| !peers.contains_key(id)) {
            // Send `LinkBroken` from here instead of from the link's task. A message from the task
            // could arrive too late, after a new link to the same peer is already up.
            let _ = self.pipeline.send(Message::LinkBroken(id));
        }
        for (id, link) in &self.links {
            link.set_endpoints(&peers.remove(id).unwrap_or_default());
        }
        for (id, endpoints) in peers {
            self.links.insert(id, self.link(id, endpoints));
        }
    }

    fn link(&self, to: NodeId, endpoints: Vec<Member>) -> PeerLink {
        let _guard = self.runtime.enter();
        let config_place = self.ensemble.place(to).to_owned();
        PeerLink::spawn(
            self.hello(to),
            config_place,
            endpoints,
            self.pipeline.clone(),
            self.connector.clone(),
        )
    }

    fn hello(&self, to: NodeId) -> Hello {
        Hello { caller: Caller::Member(self.cluster), from: self.id, to }
    }

    /// Queues a control frame for a peer, or drops it if the peer is unknown. This never blocks.
    pub(crate) fn send(&self, to: NodeId, frame: Frame) {
        if self.connector.environment.is_planted(Fault::ControlBehindData) {
            return self.send_data(to, frame);
        }
        match self.links.get(&to) {
            Some(link) => link.control.send(frame),
            None => tracing::debug!(to, "dropping a frame for an unknown peer"),
        }
    }

    /// Queues a frame with log entries, like [`Transport::send`].
    pub(crate) fn send_data(&self, to: NodeId, frame: Frame) {
        match self.links.get(&to) {
            Some(link) => link.data.send(frame),
            None => tracing::debug!(to, "dropping entries for an unknown peer"),
        }
    }

    /// Sends a frame without effect on every connection, because proxies close idle connections.
    pub(crate) fn keep_alive(&self) {
        for queue in self.links.values().flat_map(|link| [&link.control, &link.data]) {
            queue.send(Frame::Forward(Forward { term: 0, oldest: 0, entries: Vec::new() }));
        }
    }

    /// Closes the connections to a peer, and opens new ones.
    pub(crate) fn reconnect(&self, to: NodeId) {
        self.links.get(&to).inspect(|link| link.data.fail());
    }

    /// Returns the time for which the data connection to a peer may make no progress.
    pub(crate) fn data_timeout(&self) -> Duration {
        self.connector.data_timeout()
    }

    /// Sends a consensus message. If the message announces a snapshot, the snapshot is sent first.
    pub(crate) fn send_consensus(&self, Outgoing { to, bytes, is_append, snapshot }: Outgoing) {
        match (snapshot, self.links.get(&to)) {
            (Some(meta), Some(link)) => self.send_snapshot(to, link, meta, bytes),
            _ if is_append => self.send_data(to, Frame::Raft(bytes)),
            _ => self.send(to, Frame::Raft(bytes)),
        }
    }

    /// Sends a snapshot in the background and reports the result to the pipeline.
    ///
    /// If the peer's main link fails, we abort the transfer. The peer may have lost power, and the
    /// transfer would then wait forever for a response.
    ///
    /// The snapshot and the log after it are kept during the transfer, and for twice as long
    /// afterwards. Otherwise a busy leader could purge them before the peer has caught up.
    fn send_snapshot(&self, to: NodeId, link: &PeerLink, meta: SnapshotMeta, announcement: Bytes) {
        let Some(endpoint) = link.endpoint() else { return };
        let hello = self.hello(to);
        let broken = link.broken();
        let pin = self.snapshots.pin(SnapshotId { index: meta.index, term: meta.term });
        let suspects = self.suspects.clone();
        let pipeline = self.pipeline.clone();
        let started = Instant::now();
        let connector = self.connector.clone();
        let rate = self.snapshot_bytes_per_second;
        tracing::info!(to, index = meta.index, "sending a snapshot to a peer");
        let outgoing =
            snapshot::OutgoingSnapshot { store: self.snapshots.clone(), meta, announcement };
        self.runtime.spawn(async move {
            let sending = snapshot::send(&connector, hello, endpoint, outgoing, suspects, rate);
            let sent = tokio::select! {
                biased;
                () = broken.notified() => Err(io::Error::other("lost connection to the peer")),
                sent = sending => sent,
            };
            if let Err(error) = &sent {
                tracing::warn!(to, %error, "cannot send a snapshot to a peer");
            }
            let _ = pipeline.send(Message::SnapshotSent { to, delivered: sent.is_ok() });
            if sent.is_ok() {
                let _ = timeout(MIN_CATCH_UP.max(2 * started.elapsed()), broken.notified()).await;
            }
            drop(pin);
        });
    }
}
