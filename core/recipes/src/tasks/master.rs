//! The master, which assigns waiting tasks to workers.
//!
//! `master` runs the election. While a master leads, `leader_loop` feeds watch events into the
//! `scheduler`, which decides what to do without performing any I/O. `requests` turns those
//! decisions into requests to the server.
//!
//! The scheduler knows the live `workers`, and keeps the waiting tasks in the `backlog`. In each
//! *pass*, it asks the backlog for the next *candidate* and looks for a worker, until no worker
//! with room can take another task. `backlog::selection` has the rule for the order.
//!
//! # Vocabulary
//!
//! Lanes and groups make the cost of a pass independent of the number of tasks and workers:
//!
//! - A *lane* holds the due tasks that the same workers can run. They have the same function and
//!   needs, and are of one kind, such as new tasks or retries. A pass looks only at the front of
//!   each lane. Within a lane, the tasks with the same limit form a *queue*.
//! - A *group* is the workers that have the same abilities. They can run the same lanes, so they
//!   rank the tasks alike, and choose together. It is unrelated to the `Group` recipe.
//!
//! Pairs, the ring and turns share the workers fairly:
//!
//! - A *pair* is a function and a fairness key, at one priority. A function's tasks without a key
//!   form one pair. The tasks of a pair can be in several lanes.
//! - The *ring* is the order in which the pairs that have due tasks are served. A pair joins at the
//!   back, and moves there again when one of its tasks is assigned.
//! - A *turn* is a pair's place in the ring, and the lowest comes first. The key `turn` of a stored
//!   record is unrelated. It holds `Scheduling::assignments`.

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
mod ordered_writes;
pub(crate) mod pins;
pub(crate) mod requests;
pub(crate) mod scheduler;
pub(crate) mod schedules;
pub(crate) mod step;
pub(crate) mod strategy;
pub(crate) mod workers;
