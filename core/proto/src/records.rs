//! Request and response records. The type names match those in Apache ZooKeeper.

mod auth;
mod connect;
mod ensemble;
mod header;
mod node;
mod watch;

pub use auth::*;
use bytes::Bytes;
pub use connect::*;
pub use ensemble::*;
pub use header::*;
pub use node::*;
pub use watch::*;

/// A nullable byte buffer. The wire format distinguishes null (`None`) from an empty buffer.
pub type Buffer = Option<Bytes>;
