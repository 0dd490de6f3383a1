//! The replicated state machine, which holds the znode tree and the sessions and enforces ACLs.
//!
//! Every check that affects the outcome of a write runs in [`StateMachine::apply`], in log order.
//! The outcome depends only on the current state and the entry, and never on a clock, randomness or
//! hash iteration order. All servers that apply the same log therefore reach the same state.
//!
//! A failed write is a normal outcome of its entry and consumes a zxid like any other write.

pub mod acl;
mod children;
mod codec;
pub mod entry;
mod fingerprint;
pub mod initial;
mod machine;
mod node;
mod principal;
mod queues;
mod quota;
mod read;
mod reconfiguration;
mod restore;
mod session;
mod shards;
mod snapshot;
mod tree;
mod write;
pub mod zookeeper;

pub use children::Children;
pub use codec::CodecError;
pub use entry::{Body, CreateKind, Draft, Entry, Op, Origin};
pub use machine::{Applied, OpOutcome, Outcome, StateMachine, TreeEvent, TreeEventKind};
pub use node::{CONTAINER_OWNER, Node, Owner, TTL_MAX_MS};
pub use queues::DiscardSkipped;
pub use quota::{Exceeded, OversizedGrowth, Quota};
pub use read::DataAndStat;
pub use reconfiguration::Reconfiguration;
pub use restore::{NodeChange, RestoreChanges, RestoreImpact, prepare_restore};
pub use session::{Session, SessionTable};
pub use snapshot::{BlockReader, Part, Snapshot};
pub use tree::{Footprint, Growth};
