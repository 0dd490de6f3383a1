//! Recipes for shared data: caches, counters, groups, persistent nodes and partitioning.

pub(crate) mod cache;
pub(crate) mod counter;
pub(crate) mod group;
pub(crate) mod partitioner;
pub(crate) mod persistent_node;
pub(crate) mod rendezvous;
pub(crate) mod sequence;
pub(crate) mod tree;
pub(crate) mod view;
pub(crate) mod watch;
