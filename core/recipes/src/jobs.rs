//! Background jobs.
//!
//! Clients submit jobs through an [`App`](app::App) or a [`TaskQueue`](crate::TaskQueue). A job
//! reaches a worker in one of two ways: the leading master assigns it, or the worker claims it
//! without a master. Each attempt ends in a single multi that commits the result, requeues the job
//! or creates a dead letter.
//!
//! # Layers
//!
//! A module may import only from the modules that precede it in this list:
//!
//! 1. `record` and `layout` define the contents and the paths of the queue's znodes.
//! 2. `model` has the rules that need no I/O.
//! 3. `declared`, `read`, `submit`, `settle` and `manage` are the operations on a queue, which the
//!    later layers share. The largest return a boxed future, because an `async fn` would be
//!    compiled again in each crate that awaits it.
//! 4. `master`, `worker` and `claim` are the actors, which run in the background. A claiming worker
//!    does the work of both a master and a worker.
//! 5. `queue` is the lower layer's interface to a queue and its schedules.
//! 6. `outbox` moves jobs from an application's database into a queue.
//! 7. `inspect` has the read-only views for the console and the Apps.
//! 8. `memory` is the queue on which the test modes run.
//! 9. `app` has tasks, jobs and attempts, and the host that runs an App in every language.

// Only a `layout::Creator` may create a znode, so that none can miss the queue's ACL.
#![deny(clippy::disallowed_methods)]

pub mod app;
pub(crate) mod claim;
pub(crate) mod declared;
pub mod inspect;
pub(crate) mod layout;
pub(crate) mod manage;
pub(crate) mod master;
pub mod memory;
pub(crate) mod model;
pub(crate) mod outbox;
pub(crate) mod queue;
pub(crate) mod read;
pub(crate) mod record;
pub(crate) mod settle;
pub(crate) mod submit;
pub(crate) mod worker;
