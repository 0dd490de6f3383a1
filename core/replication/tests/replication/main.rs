//! Tests replication on a single node and in a group.

mod group;
mod memory;
mod single;
