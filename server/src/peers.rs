//! Communication with the other servers of the ensemble.
//!
//! This server opens one outgoing link to each peer, and accepts an incoming link from each peer. A
//! link consists of two connections, each of which delivers its frames in order. The *data*
//! connection carries log entries, and the *control* connection everything else, so that
//! heartbeats, votes, acknowledgements and session reports never wait behind a large write.
//!
//! If either connection fails, the link closes both and keeps trying to reconnect for as long as
//! the server runs. Each attempt resolves the host name again. The links run on their own threads,
//! so that busy clients cannot delay a heartbeat.
//!
//! Frames can be lost when a link fails, and the sender is responsible for retrying. The consensus
//! protocol retransmits its own messages. The pipeline resends forwarded entries once the link has
//! reconnected.

mod acceptor;
mod cluster_status;
mod connector;
mod discovery;
mod frame_queue;
mod hello;
mod leader_search;
mod link;
mod snapshot;
mod transport;

pub(crate) use acceptor::{Acceptor, accept};
pub(crate) use cluster_status::ClusterStatus;
pub(crate) use connector::Connector;
pub(crate) use discovery::discover;
#[cfg(feature = "simulation")]
pub(crate) use hello::HELLO as HELLO_BYTES;
#[cfg(feature = "fuzz")]
pub(crate) use hello::{Hello, HelloResponse};
pub(crate) use leader_search::find_leader;
pub(crate) use transport::Transport;
