//! A distributed task queue.
//!
//! Clients submit tasks through a [`TaskQueue`](queue::TaskQueue). A task reaches a worker in one
//! of two ways: the leading master assigns it (see `master` and `worker`), or the worker claims it
//! without a master (see `claim`). Each attempt ends in a single multi that commits the result,
//! requeues the task or creates a dead letter (see `settlement`).
//!
//! All state is stored in znodes under the queue's root. `layout` defines their paths and `record`
//! defines their contents.

pub(crate) mod claim;
pub(crate) mod clock;
pub(crate) mod dead_letter;
pub(crate) mod key_limit;
pub(crate) mod layout;
pub(crate) mod locate;
pub(crate) mod master;
pub(crate) mod metrics;
pub(crate) mod options;
pub(crate) mod placement;
pub(crate) mod progress;
pub(crate) mod queue;
pub(crate) mod record;
pub(crate) mod results;
pub(crate) mod retention;
pub(crate) mod schedule;
pub(crate) mod settlement;
pub(crate) mod status;
pub(crate) mod submission;
pub(crate) mod worker;

/// Tasks that depend on other tasks. `record::links` defines how a task names them.
pub(crate) mod workflow {
    pub(crate) mod failure_task;
    pub(crate) mod graph;
    pub(crate) mod inputs;
    pub(crate) mod pins;
    pub(crate) mod pointers;
    pub(crate) mod retry;
    pub(crate) mod step;
}
