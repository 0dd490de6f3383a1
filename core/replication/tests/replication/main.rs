//! Tests replication on a single node and in a group.

mod flow;
mod group;
mod memory;
mod single;
mod slow_disks;
