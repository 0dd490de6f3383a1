//! Task distribution without a master, where workers claim tasks directly from the queue.

pub(crate) mod claim;
pub(crate) mod claimants;
mod dispatcher;
mod orphans;
mod pending;
mod policy;
