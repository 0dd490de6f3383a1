//! The master, which assigns waiting jobs to workers.
//!
//! `master` runs the election. While a master leads, `leader_loop` feeds watch events into the
//! `scheduler`, which decides what to do without performing any I/O. `requests` turns those
//! decisions into requests to the server.
//!
//! The scheduler knows the live `workers`, and keeps the waiting jobs in the `backlog`. In each
//! *pass*, it asks the backlog for the next *candidate* and looks for a worker, until no worker
//! with room can take another job. `backlog::selection` has the rule for the order.
//!
//! # Terms
//!
//! Lanes and groups make the cost of a pass independent of the number of jobs and workers:
//!
//! - A *lane* holds the due jobs that the same workers can run. They have the same task and
//!   needs, and are of one kind, such as new jobs or retries. A pass looks only at the front of
//!   each lane. Within a lane, the jobs with the same limit form a *queue*.
//! - A *group* is the workers that have the same abilities. They can run the same lanes, so they
//!   rank the jobs alike, and choose together. It is unrelated to the `Group` recipe.
//!
//! Pairs, the ring and turns share the workers fairly:
//!
//! - A *pair* is a task and a fairness key, at one priority. A task's jobs without a key
//!   form one pair. The jobs of a pair can be in several lanes.
//! - The *ring* is the order in which the pairs that have due jobs are served. A pair joins at the
//!   back, and moves there again when one of its jobs is assigned.
//! - A *turn* is a pair's place in the ring, and the lowest comes first. The key `turn` of a stored
//!   record is unrelated. It holds `Scheduling::assignments`.

pub(crate) mod assignment_request;
pub(crate) mod backlog;
pub(crate) mod call_receipts;
mod controls;
pub(crate) mod event;
pub(crate) mod expiry;
mod failed_jobs;
pub(crate) mod graph;
pub(crate) mod leader_loop;
pub(crate) mod limiter;
pub(crate) mod master;
mod ordered_writes;
pub(crate) mod pins;
pub(crate) mod requests;
pub(crate) mod scheduler;
pub(crate) mod schedules;
pub(crate) mod step;
pub(crate) mod strategy;
pub(crate) mod workers;
