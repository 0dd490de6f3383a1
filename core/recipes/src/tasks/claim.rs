//! Task distribution without a master, where workers claim tasks directly from the queue.

pub(crate) mod attempt;
pub(crate) mod claim;
pub(crate) mod claimants;
mod crowd;
pub(crate) mod dispatcher;
mod hints;
mod mailbox;
pub(crate) mod orphans;
pub(crate) mod policy;
mod scout;
mod seat;
mod watches;
