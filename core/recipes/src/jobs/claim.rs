//! Job distribution without a master, where workers claim jobs directly from the queue.

pub(crate) mod claim;
pub(crate) mod claimants;
mod dispatcher;
mod orphans;
mod pending;
mod policy;
