//! An asynchronous client for Pinfold and Apache ZooKeeper.
//!
//! The [`Client`] manages its session automatically. It keeps the session alive, reconnects when a
//! server fails, and restores watches and credentials on the new connection.
//!
//! # Examples
//!
//! ```
//! use pinfold_client::{Acl, Client, CreateMode, MultiOp, Options};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let server = pinfold_server::Server::start()?;
//! # let hosts = server.address(); // "localhost:2181"
//! let client = Client::connect(Options::new(hosts)).await?;
//! let acl = Acl::open_unsafe();
//! client.create("/config", "one", CreateMode::Persistent, &acl).await?;
//!
//! // Read the node and watch for the next change.
//! let (data, stat, mut watch) = client.get_watch("/config").await?;
//! assert_eq!((&data[..], stat.version), (&b"one"[..], 0));
//!
//! // Apply both operations atomically.
//! let set = MultiOp::set("/config", "two", stat.version);
//! let note = MultiOp::create("/config/by", "me", CreateMode::Ephemeral, &acl);
//! client.multi(vec![set, note]).await?;
//! assert_eq!(watch.next().await.expect("an event").path, "/config");
//!
//! client.close().await?;
//! # Ok(())
//! # }
//! ```
//!
//! [`ClientBuilder::from_env`] takes the servers and the credentials from the environment.
//!
//! Every [`Error`] has an [`Outcome`], which indicates whether the failed call may have taken
//! effect. Use [`Client::states`] to follow the state of the session.
//!
//! The `pinfold-recipes` crate provides locks, elections and task queues. The `pinfold-server`
//! crate provides an embedded server for tests.
//!
//! # Features
//!
//! All of the following features are enabled by default. Disabling a feature removes its
//! dependencies, and the client then rejects the options that need the feature.
//!
//! - `tls`: Enables TLS connections.
//! - `key-stores`: Enables PKCS#12 and JKS key stores, and encrypted private keys.
//! - `sasl`: Enables SASL authentication.
//!
//! # How it works
//!
//! A single task owns the session. It connects to a server, pipelines requests in call order and
//! sends pings. If the connection is lost, the task resumes the session on another server from the
//! connect string and restores the watches. The task also tracks the session timeout locally, so it
//! detects an expiry even if no server is reachable. It never runs application code.
//!
//! If no other request is in flight, the calling thread sends its request directly instead of
//! waking the session task.
//!
//! The methods of [`Client`] return futures. To receive results, watch events and state changes as
//! a single ordered stream, implement [`Sink`].

mod client;
#[cfg(feature = "tls")]
mod connector;
#[cfg(not(feature = "tls"))]
#[path = "connector/disabled.rs"]
mod connector;
mod error;
mod event;
mod hosts;
mod options;
mod pending;
mod request;
mod sasl;
mod session;
mod shared;
mod sink;
mod stream;
mod tls;
mod watches;
mod wire;

pub use client::{Client, ClientBuilder, Created};
pub use error::{Error, ErrorKind, Outcome};
pub use event::{EventKind, SessionState, WatchEvent};
pub use options::{Options, SessionToken};
pub use pending::{Pending, Watch};
pub use pinfold_proto::records::ClientInfo;
pub use pinfold_proto::{
    Acl, AddWatchMode, CreateMode, ErrorCode, Id, Perms, Stat, WatcherType, path,
};
pub use request::{MultiOp, MultiResult, ReadOp, ReadResult, Request, Response};
pub use sasl::Sasl;
pub use sink::Sink;
pub use stream::four_letter::four_letter_word;
pub use tls::{Tls, Verify};

// The remaining exports serve Pinfold's own crates.

#[doc(hidden)]
pub mod internal;
#[cfg(feature = "fuzz")]
#[doc(hidden)]
pub mod probe;
#[doc(hidden)]
pub mod settings;
#[doc(hidden)]
pub mod simulation;
