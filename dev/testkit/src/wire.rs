//! A low-level, blocking implementation of the ZooKeeper client protocol.
//!
//! This module never retries or reconnects, so the caller sees exactly what the server sends.
//! Failures are returned as errors. [`RawClient`](crate::RawClient) is a wrapper that panics
//! instead.

mod call;
mod connection;
mod requests;
mod session;

pub use call::Call;
pub use connection::{Connection, ConnectionError, Stream};
pub use pinfold_process::ask;
pub use requests::{create, create_ttl, credentials, delete, handshake, multi, read, set};
pub use session::{Reply, Session, encode};
