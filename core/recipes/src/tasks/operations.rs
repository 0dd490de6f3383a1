//! The reads and writes that concern one job or one batch, such as a submission or a settlement.
//!
//! The actors and the handles share them.
//!
//! The largest operations return a boxed future. An `async fn` would be compiled again in each
//! crate that awaits it: the server, the bindings and the command line.

pub(crate) mod aliases;
pub(crate) mod call_receipts;
pub(crate) mod clock;
pub(crate) mod controls;
pub(crate) mod dead_letter;
pub(crate) mod discards;
pub(crate) mod failure_task;
pub(crate) mod fence;
pub(crate) mod headers;
pub(crate) mod identity;
pub(crate) mod inputs;
pub(crate) mod job_log;
pub(crate) mod locate;
pub(crate) mod marked;
pub(crate) mod metrics;
pub(crate) mod overlap;
pub(crate) mod reclaim;
pub(crate) mod replay;
pub(crate) mod retention;
pub(crate) mod retry;
pub(crate) mod row_receipts;
pub(crate) mod scan;
pub(crate) mod settlement;
pub(crate) mod shared_record;
pub(crate) mod status;
pub(crate) mod submission;
pub(crate) mod succession;
pub(crate) mod waiting;
