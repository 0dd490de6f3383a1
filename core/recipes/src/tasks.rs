//! A distributed task queue.
//!
//! Clients submit jobs through a [`TaskQueue`](crate::TaskQueue). A job reaches a worker in one
//! of two ways: the leading master assigns it, or the worker claims it without a master. Each
//! attempt ends in a single multi that commits the result, requeues the job or creates a dead
//! letter.
//!
//! # Layers
//!
//! A module may import only from the modules that precede it in this list:
//!
//! 1. `record` and `layout` define the contents and the paths of the queue's znodes.
//! 2. `model` has the rules that need no I/O.
//! 3. `operations` submits, settles, finds, retries and deletes jobs.
//! 4. `master`, `worker` and `claim` are the actors, which run in the background. A claiming worker
//!    does the work of both a master and a worker.
//! 5. `handles` is the public interface to a queue and its schedules.
//! 6. `runner` runs an App's schedules, master and worker together, and relays its outboxes.
//! 7. `inspect` has the read-only views for the console and the Apps.
//! 8. `memory` is the queue on which the test modes run.

// Only a `layout::Creator` may create a znode, so that none can miss the queue's ACL.
#![deny(clippy::disallowed_methods)]

pub(crate) mod claim;
pub(crate) mod handles;
pub mod inspect;
pub(crate) mod layout;
pub(crate) mod master;
pub mod memory;
pub(crate) mod model;
pub(crate) mod operations;
pub(crate) mod record;
pub(crate) mod runner;
pub(crate) mod worker;
