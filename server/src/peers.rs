//! Communication with the other servers of the ensemble.
//!
//! This server opens one outgoing link to each peer, and accepts an incoming link from each peer. A
//! link delivers frames in order. A failed link keeps trying to reconnect for as long as the server
//! runs. Each attempt resolves the host name again.
//!
//! Frames can be lost when a link fails, and the sender is responsible for retrying. The consensus
//! protocol retransmits its own messages. The pipeline resends forwarded entries once the link has
//! reconnected.

mod acceptor;
mod cluster_status;
mod connector;
mod discovery;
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
pub(crate) use link::LEADER_TIMEOUT;
pub(crate) use transport::Transport;
