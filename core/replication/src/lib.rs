//! Raft consensus for the Pinfold server.
//!
//! The rest of the server uses the [`Consensus`] trait and does not depend on the `raft` crate
//! directly. [`RaftNode`] implements the trait by running `raft::RawNode` on top of a [`LogStore`],
//! which the server provides.
//!
//! This crate does not use sockets, threads or clocks. The caller invokes [`Consensus::tick`]
//! periodically, passes in messages from peers, and sends the messages that [`Consensus::advance`]
//! produces.
//!
//! A standalone server is a group with a single voter. In such a group, [`Consensus::advance`]
//! writes a batch, and the next call to [`Consensus::persist`] commits the batch. Each batch costs
//! exactly one append and one sync.

mod config;
mod consensus;
pub mod internal;
mod leader_query;
mod logger;
mod membership;
mod message;
mod node;
#[cfg(feature = "fuzz")]
pub mod probe;
mod store;
mod tail;
mod translate;

pub use config::NodeConfig;
pub use consensus::{
    Committed, Consensus, Error, Outgoing, Progress, Proposed, ReadState, Role, Status,
};
pub use leader_query::{ConfirmedLeader, LeaderQuery};
pub use membership::{Membership, MembershipChange, MembershipStep};
pub use message::commit_notice;
pub use node::RaftNode;
pub use store::{EntryKind, HardState, LogEntry, LogStore, SnapshotMeta, Start, StoreError};

/// The ID of a server within its group.
///
/// Any value except `u64::MAX` is valid. A standalone server has ID 1.
pub type NodeId = u64;
