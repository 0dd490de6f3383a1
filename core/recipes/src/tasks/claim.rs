//! Task distribution without a master, where workers claim tasks directly from the queue.

mod attempt;
pub(crate) mod claim;
pub(crate) mod claimants;
mod dispatcher;
mod orphans;
mod policy;
