//! The master, which assigns waiting tasks to workers.
//!
//! `master` runs the election. While a master leads, `leader_loop` feeds watch events into the
//! `scheduler`, which decides what to do without performing any I/O. `requests` turns those
//! decisions into requests to the server.

pub(crate) mod assignment_request;
pub(crate) mod backlog;
pub(crate) mod call_receipts;
pub(crate) mod event;
pub(crate) mod expiry;
mod failed_tasks;
mod functions;
pub(crate) mod graph;
pub(crate) mod leader_loop;
pub(crate) mod limiter;
pub(crate) mod master;
pub(crate) mod pins;
pub(crate) mod requests;
pub(crate) mod scheduler;
pub(crate) mod schedules;
pub(crate) mod step;
pub(crate) mod strategy;
pub(crate) mod workers;
