//! Test support that several crates share.
//!
//! The crate provides a raw protocol client, a relay that injects connection faults, in-process
//! ensembles, server processes and TLS certificates. The [`wire`], [`relay`], [`http`] and
//! [`process`] modules return errors. The other modules panic on failure.

pub mod certificates;
pub mod ensemble;
pub mod http;
mod polling;
pub mod raw_client;
pub mod relay;
pub mod target;
pub mod tls;
pub mod wire;

pub use pinfold_process::{self as process, ServerProcess, free_port};
pub use polling::{pause, wait_for, wait_for_async, wait_until};
pub use raw_client::{RawClient, ask};
pub use target::Target;
