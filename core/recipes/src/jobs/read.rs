//! Finds jobs and reads their records, their states and the servers' clock. Nothing here changes
//! a job.

pub(crate) mod clock;
pub(crate) mod controls;
pub(crate) mod dead_letter;
pub(crate) mod headers;
pub(crate) mod locate;
pub(crate) mod metrics;
pub(crate) mod overlap;
pub(crate) mod receipts;
pub(crate) mod scan;
pub(crate) mod status;
pub(crate) mod succession;
pub(crate) mod waiting;
