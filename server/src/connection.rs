//! Per-client state: connections, request decoding, response encoding, watches and session
//! activity.

mod backlog;
mod budget;
mod commit_notices;
mod connections;
mod data_limit;
mod handle;
mod lease;
mod port;
mod reads;
pub(crate) mod reply;
pub(crate) mod request;
mod request_memory;
mod session_clock;
mod session_names;
pub(crate) mod watches;

pub(crate) use backlog::Backlog;
pub(crate) use budget::Charge;
pub(crate) use commit_notices::CommitNotices;
pub(crate) use connections::Connections;
pub(crate) use data_limit::DataLimit;
pub(crate) use handle::{
    AttachedSession, Connection, MAX_SMALL_DATA, Output, Sink, Writer, write_now,
};
pub(crate) use lease::{LEASE, Lease};
pub(crate) use port::{DescriptorReserve, Port, PortKind, max_peer_handshakes};
pub(crate) use reads::Reads;
pub(crate) use request_memory::{READ_BYTES, RequestMemory};
pub(crate) use session_clock::{Activity, SessionClock};
pub(crate) use session_names::{SessionClient, SessionClients, SessionNames};
