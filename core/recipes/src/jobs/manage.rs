//! Cancels, retries and deletes existing jobs, for an operator or an application.

pub(crate) mod cancellation;
pub(crate) mod purge;
pub(crate) mod replay;
pub(crate) mod retention;
pub(crate) mod retry;
