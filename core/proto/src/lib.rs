//! The Apache ZooKeeper wire protocol, shared by the Pinfold client and server.
//!
//! This crate provides the jute codec, message framing, operation and error codes, request and
//! response records, and path validation. It performs no I/O and never reads the clock.
//!
//! # Feature flags
//!
//! - `sasl`: Enables the SASL DIGEST-MD5 mechanism for both client and server.
//! - `pem`: Enables reading certificates and keys from PEM files.
//! - `key-stores`: Enables reading JKS stores, PKCS#12 stores and encrypted keys. Implies `pem`.
//! - `security`: Enables all of the above.

pub mod acl;
mod advance_zxid;
mod capability;
mod child_heads;
mod client_name;
pub mod configuration;
pub mod create_mode;
#[cfg(feature = "sasl")]
pub mod digest_md5;
pub mod error;
pub mod event;
mod event_data;
pub mod frame;
mod inherited_acl;
pub mod internal;
pub mod jute;
#[cfg(feature = "pem")]
pub mod keystore;
pub mod multi;
pub mod op;
pub mod path;
pub mod records;
mod secure_address;
pub mod stat;
mod text;

pub use acl::{Acl, Id, Perms};
pub use configuration::{Configuration, Member};
pub use create_mode::CreateMode;
pub use error::ErrorCode;
pub use event::{EventType, KeeperState, WatcherEvent};
pub use frame::{FrameDecoder, FrameError};
pub use jute::DecodeError;
pub use multi::{MultiOp, MultiOpResult, MultiRequest, MultiResponse};
pub use op::{OpCode, XID_AUTH, XID_NOTIFICATION, XID_PING, XID_SET_WATCHES};
pub use records::{AddWatchMode, Buffer, WatcherType};
pub use stat::Stat;
