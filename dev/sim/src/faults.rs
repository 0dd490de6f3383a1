//! The failures in a run. The `schedule` and `timing` modules generate faults in the environment,
//! and the `planted` module defines deliberate bugs in the code.

pub(crate) mod failover;
pub(crate) mod planted;
pub(crate) mod schedule;
pub(crate) mod timing;
