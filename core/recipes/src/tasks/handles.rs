//! The public handles through which applications submit, follow and manage jobs and schedules.

pub(crate) mod batch;
pub(crate) mod progress;
pub(crate) mod queue;
pub(crate) mod results;
pub(crate) mod schedules;
