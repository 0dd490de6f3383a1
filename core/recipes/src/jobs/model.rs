//! The rules of a queue, as pure functions and data structures.
//!
//! Nothing in this layer sends a request or reads a clock. The caller passes in the records and the
//! time.

pub(crate) mod deadlines;
pub(crate) mod definition;
pub(crate) mod delays;
pub(crate) mod error_kind;
pub(crate) mod hold_up;
pub(crate) mod isolation;
pub(crate) mod job;
pub(crate) mod job_key;
pub(crate) mod offers;
pub(crate) mod options;
pub(crate) mod placement;
pub(crate) mod return_reason;
pub(crate) mod revocation;
pub(crate) mod schedule;
pub(crate) mod selection;
pub(crate) mod state;
pub(crate) mod view;
pub(crate) mod waiting;
pub(crate) mod workflow;
