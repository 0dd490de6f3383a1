//! The steps of an attempt that read or write znodes: completing its payload, and ending it with a
//! result, a retry, a dead letter or a return to the queue.

pub(crate) mod failure_job;
pub(crate) mod interruption;
pub(crate) mod job_log;
pub(crate) mod marked;
pub(crate) mod new_dead_letter;
pub(crate) mod payload;
pub(crate) mod reclaim;
pub(crate) mod settlement;
pub(crate) mod start_deadline;
