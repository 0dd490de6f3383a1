//! Accepts connections from peers. Snapshots are written to disk, and all other frames are passed
//! to the pipeline.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::BytesMut;
use pinfold_replication::{NodeId, StoreError, commit_notice};
use pinfold_storage::SnapshotStore;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::config::Member;
use crate::connection::{CommitNotices, Port, max_peer_handshakes};
use crate::environment::Socket;
use crate::message::{Frame, Message};
use crate::peers::cluster_status::ClusterStatus;
use crate::peers::connector::Connector;
use crate::peers::hello::{Hello, HelloResponse};
use crate::peers::snapshot::IncomingSnapshot;
use crate::statistics::DistinctLog;

/// The time limit for a new connection to send its hello. The server closes the connection when
/// this time is up.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// The state needed to handle incoming peer connections.
#[derive(Debug)]
pub(crate) struct Acceptor {
    pub(crate) id: NodeId,
    pub(crate) cluster_status: ClusterStatus,
    /// The store for snapshots received from the leader. It is set once this server has joined an
    /// ensemble.
    pub(crate) snapshots: OnceLock<SnapshotStore>,
    pub(crate) pipeline: UnboundedSender<Message>,
    pub(crate) commit_notices: Arc<CommitNotices>,
    pub(crate) connector: Connector,
}

/// Accepts peer connections until the future is dropped.
///
/// If too many connections are in their handshake, the oldest one is closed. A real peer completes
/// its handshake quickly, so idle connections cannot lock it out.
pub(crate) async fn accept(acceptor: Arc<Acceptor>, port: Port) {
    let log = Arc::new(DistinctLog::default());
    // Dropping one of these senders cancels the handshake of its connection.
    let mut handshakes = VecDeque::<oneshot::Sender<()>>::new();
    loop {
        let (socket, address) = port.accept(None).await;
        handshakes.retain(|handshake| !handshake.is_closed());
        if handshakes.len() >= max_peer_handshakes() {
            handshakes.pop_front();
            // Let the cancelled task close its socket before we accept the next one.
            tokio::task::yield_now().await;
        }
        let (handshake, cancelled) = oneshot::channel();
        handshakes.push_back(handshake);
        let acceptor = acceptor.clone();
        let log = log.clone();
        tokio::spawn(async move {
            // The connector has already logged a TLS rejection, and a reset is how a link closes.
            if let Err(error) = acceptor.serve(socket, address, cancelled).await
                && !matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::ConnectionReset)
                && log.allows(&format!("{} {error}", address.ip()))
            {
                tracing::info!(%address, %error, "incoming peer connection failed");
            }
        });
    }
}

impl Acceptor {
    /// Performs the TLS handshake, if any, and reads the hello. Returns `None` on a timeout.
    async fn handshake(&self, socket: Socket) -> std::io::Result<Option<(Socket, Hello)>> {
        let mut socket = self.connector.accept(socket).await?;
        let hello = timeout(HELLO_TIMEOUT, Hello::receive(&mut socket)).await.ok().transpose()?;
        Ok(hello.map(|hello| (socket, hello)))
    }

    async fn serve(
        &self,
        socket: Socket,
        address: SocketAddr,
        cancelled: oneshot::Receiver<()>,
    ) -> std::io::Result<()> {
        let greeted = tokio::select! {
            biased;
            greeted = self.handshake(socket) => greeted?,
            _ = cancelled => None,
        };
        let Some((mut socket, hello)) = greeted else { return Ok(()) };
        if let Some(inbox) = self.cluster_status.diversion(hello) {
            // Closing the link makes the peer resend what the pipeline needs to know.
            return tokio::select! {
                biased;
                () = inbox.closed() => Ok(()),
                ended = divert(socket, hello.from, &inbox) => ended,
            };
        }

        let Some(response) = self.cluster_status.respond(hello) else {
            return Ok(());
        };
        response.send(&mut socket).await?;
        if response != HelloResponse::Welcome {
            return Ok(());
        }
        self.receive_frames(socket, address, hello, &response).await
    }

    /// Passes the frames of a welcomed peer to the pipeline until either of them stops.
    async fn receive_frames(
        &self,
        mut socket: Socket,
        address: SocketAddr,
        hello: Hello,
        welcome: &HelloResponse,
    ) -> std::io::Result<()> {
        let mut input = BytesMut::new();
        let mut incoming = IncomingSnapshot::default();
        loop {
            while let Some(mut frame) = Frame::decode(&mut input).map_err(std::io::Error::other)? {
                if let Frame::ConfiguredMembers(members) = &mut frame {
                    fix_relative_host(members.members.get_mut(&hello.from), address);
                }
                if let Frame::Raft(bytes) = &frame
                    && let Some(index) = commit_notice(bytes)
                {
                    self.commit_notices.announce(index);
                }

                let Some(frame) =
                    self.store(&mut incoming, frame).map_err(std::io::Error::other)?
                else {
                    continue;
                };
                let is_snapshot_end = matches!(frame, Frame::SnapshotEnd(_));
                let message = Message::Peer { from: hello.from, frame };
                if self.pipeline.send(message).is_err() {
                    return Ok(());
                }
                if is_snapshot_end {
                    // The sender takes a second welcome as proof that the snapshot is durable.
                    welcome.send(&mut socket).await?;
                }
            }
            if socket.read_buf(&mut input).await? == 0 {
                return Ok(());
            }
        }
    }

    /// Writes the frame to disk if it is part of a snapshot. Returns the frame if the pipeline
    /// needs to handle it.
    fn store(
        &self,
        incoming: &mut IncomingSnapshot,
        frame: Frame,
    ) -> Result<Option<Frame>, StoreError> {
        if !matches!(
            frame,
            Frame::SnapshotStart(_) | Frame::SnapshotBlock(_) | Frame::SnapshotEnd(_)
        ) {
            return Ok(Some(frame));
        }
        // Disk writes block this thread, so let the runtime move its other tasks elsewhere. Other
        // frames must avoid that, because each thread that takes over keeps a heap of its own.
        self.connector.environment.block(|| match &frame {
            Frame::SnapshotStart(offer) => match self.snapshots.get() {
                Some(store) => incoming.begin(store, offer).map(|()| None),
                None => Err(StoreError::message("received a snapshot before joining an ensemble")),
            },
            Frame::SnapshotBlock(block) => incoming.add(block).map(|()| None),
            _ => incoming.finish().map(|()| Some(frame)),
        })
    }
}

/// Accepts a link, and passes its frames to `inbox` without storing anything.
async fn divert(
    mut socket: Socket,
    from: NodeId,
    inbox: &UnboundedSender<Message>,
) -> std::io::Result<()> {
    HelloResponse::Welcome.send(&mut socket).await?;
    let mut input = BytesMut::new();
    while socket.read_buf(&mut input).await? > 0 {
        while let Some(frame) = Frame::decode(&mut input).map_err(std::io::Error::other)? {
            if matches!(frame, Frame::SnapshotStart(_)) {
                return Ok(());
            }
            let _ = inbox.send(Message::Peer { from, frame });
        }
    }
    Ok(())
}

/// Fixes the host in the `server.N` line that a peer reports for itself.
///
/// A wildcard or loopback host would refer to this machine instead of the peer. We replace such a
/// host with the address that the peer connected from.
fn fix_relative_host(own_line: Option<&mut Member>, address: SocketAddr) {
    if let Some(member) = own_line.filter(|member| member.is_relative()) {
        member.host = match address {
            // A link-local address is only reachable through its interface.
            SocketAddr::V6(v6) if v6.scope_id() != 0 => format!("{}%{}", v6.ip(), v6.scope_id()),
            _ => address.ip().to_canonical().to_string(),
        };
    }
}
