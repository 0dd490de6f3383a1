//! The messages that connection tasks, peers and background threads send to the pipeline.

mod frame;
mod session_clients;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use bytes::Bytes;
pub(crate) use frame::{Checkpoint, Forward, Frame, SnapshotOffer};
use pinfold_proto::{Id, OpCode};
use pinfold_replication::{NodeId, SnapshotMeta, StoreError};
use pinfold_state::{Op, Outcome};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::connection::Connection;
use crate::connection::request::Ordered;

/// A message in the pipeline's inbox.
#[derive(Debug)]
pub(crate) enum Message {
    /// Requests from one connection, in the order that they were received.
    Submit(Vec<(Submission, Ordered)>),
    /// A client wants to create or resume a session.
    Open(PendingHandshake),
    /// A client connection has closed.
    ConnectionClosed(Arc<Connection>),
    /// A frame was received from another server.
    Peer { from: NodeId, frame: Frame },
    /// The link to a peer was established or reestablished.
    LinkUp(NodeId),
    /// The link to a peer was lost.
    LinkBroken(NodeId),
    /// The server at a peer's configured address belongs to a different ensemble, according to its
    /// data.
    ForeignPeer(NodeId),
    /// A peer's process has exited.
    PeerExited(NodeId),
    /// A snapshot transfer to a peer has succeeded or failed.
    SnapshotSent { to: NodeId, delivered: bool },
    /// A snapshot has been written durably, or writing it failed.
    SnapshotWritten(Result<SnapshotMeta, StoreError>),
    /// Requests the open sessions and their expiry times. The times assume that the sessions stay
    /// idle.
    Sessions(oneshot::Sender<Vec<(i64, i64)>>),
    /// Expires a session as if it had timed out. The reply is `true` if the session existed.
    Expire(i64, SyncSender<bool>),
    /// Writes a snapshot even if none is due.
    TakeSnapshot,
    /// Replaces all data with a snapshot in ZooKeeper's format. The reply is the zxid of the
    /// restore, or `None` if it failed.
    Restore(Bytes, oneshot::Sender<Option<i64>>),
    /// Applies a write from an operator who has no session. The reply is the outcome of the write.
    Write(OperatorWrite, oneshot::Sender<Outcome>),
    /// Requests the lag of each peer, in log records. The reply is empty unless this server is the
    /// leader.
    Lags(oneshot::Sender<Vec<(NodeId, u64)>>),
    /// Transfers leadership to another server.
    HandOver(oneshot::Sender<HandoverOutcome>),
    /// Shuts the server down gracefully.
    Stop,
    /// Stops the server as if the process had been killed.
    Crash,
}

/// An atomic batch of writes from an authenticated user of the admin server.
#[derive(Debug)]
pub(crate) struct OperatorWrite {
    pub(crate) ops: Vec<Op>,
    pub(crate) auth: Arc<Vec<Id>>,
    pub(crate) address: IpAddr,
}

/// The context of a request in the pipeline. The pipeline uses the context to send the response and
/// to update the backlog and statistics.
#[derive(Debug)]
pub(crate) struct Submission {
    pub(crate) connection: Arc<Connection>,
    pub(crate) xid: i32,
    /// The operation, or `None` if the opcode is unknown.
    pub(crate) operation: Option<OpCode>,
    /// The client's identities at the time of the request.
    pub(crate) auth: Arc<Vec<Id>>,
    /// The number of bytes that the request counts against the backlog.
    pub(crate) bytes: usize,
    /// The number of bytes that the limit on the data has reserved for the request.
    pub(crate) reserved: i64,
    pub(crate) received: Instant,
}

/// The session that a client asks to resume.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionCredentials {
    pub(crate) id: i64,
    /// The password that the client presented, or `None` if it has the wrong length.
    pub(crate) password: Option<[u8; 16]>,
}

/// A handshake that is waiting for the pipeline.
#[derive(Debug)]
pub(crate) struct PendingHandshake {
    pub(crate) connection: Arc<Connection>,
    /// The session to resume, or `None` to create a session.
    pub(crate) session: Option<SessionCredentials>,
    /// The attachment number of the session when the handshake arrived, as far as this server knew.
    /// The handshake fails if the session moves before it is applied.
    pub(crate) attachment: u32,
    /// The session timeout, already clamped to the configured bounds.
    pub(crate) timeout_ms: i32,
    pub(crate) echo_read_only: bool,
    pub(crate) received: Instant,
    /// Receives `true` if the session was created or resumed.
    pub(crate) done: oneshot::Sender<bool>,
}

/// The result of a leadership transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HandoverOutcome {
    /// Leadership was transferred to the given server.
    Transferred(NodeId),
    /// This server is not the leader. Contains the current leader, if known.
    NotLeader(Option<NodeId>),
    /// No other server was able to take over in time, so this server is still the leader.
    NoSuccessor,
}

impl fmt::Display for HandoverOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HandoverOutcome::Transferred(id) => write!(f, "handed over: server {id} leads"),
            HandoverOutcome::NotLeader(Some(id)) => write!(f, "not the leader: server {id} leads"),
            HandoverOutcome::NotLeader(None) => write!(f, "not the leader: no server leads"),
            HandoverOutcome::NoSuccessor => {
                write!(f, "not handed over: no other server could take over")
            }
        }
    }
}
