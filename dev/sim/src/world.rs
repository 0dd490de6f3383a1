//! The simulated environment of the servers and clients, including processes, time, the network and
//! disks.

pub(crate) mod actor;
pub(crate) mod client;
pub(crate) mod disk;
pub(crate) mod mount;
pub(crate) mod network;
pub(crate) mod phase;
pub(crate) mod server;

/// The initial wall-clock time on every machine, in milliseconds since the Unix epoch.
pub(crate) const EPOCH_MS: i64 = 1_700_000_000_000;
