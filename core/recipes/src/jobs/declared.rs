//! The records in which the workers of the Apps on a root declare their aliases and retention.

pub(crate) mod aliases;
pub(crate) mod fence;
pub(crate) mod periods;
pub(crate) mod shared_record;
pub(crate) mod task_periods;
