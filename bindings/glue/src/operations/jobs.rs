//! The operations on task queues and their jobs.
//!
//! [`app`], [`task`] and [`job`] have the private operations of an App in Python or Node, which
//! also run on the queue of a test mode.

pub(crate) mod app;
pub(crate) mod claim;
pub(crate) mod job;
pub(crate) mod master;
pub(crate) mod options;
pub(crate) mod records;
pub(crate) mod relay;
pub(crate) mod retention;
pub(crate) mod schedule;
mod subscription;
pub(crate) mod task;
pub(crate) mod task_queue;
pub(crate) mod worker;
