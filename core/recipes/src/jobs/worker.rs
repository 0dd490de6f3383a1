//! The worker, which runs the jobs that a master assigns to it.

pub(crate) mod assignment;
mod commit_interval;
pub(crate) mod definitions;
pub(crate) mod details;
pub(crate) mod functions;
pub(crate) mod handler;
pub(crate) mod held_jobs;
pub(crate) mod host;
mod left_work;
pub(crate) mod outcome;
pub(crate) mod pause_marker;
pub(crate) mod prefetch;
pub(crate) mod provisions;
mod recent_results;
pub(crate) mod returning;
mod settler;
pub(crate) mod slots;
pub(crate) mod start;
pub(crate) mod table;
pub(crate) mod worker;
pub(crate) mod worker_loop;
