//! Tests of what a server stores, and of disks that fail.

mod copies;
mod recovery;
mod repair;
mod snapshots;
mod stalls;
mod volumes;
