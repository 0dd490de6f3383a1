//! Schedules, which submit a job each time they are due.
//!
//! ```text
//! <root>/schedules/<name>   persistent: the timing, the job and the last submitted due time
//! ```
//! The leading master submits each scheduled job in a single multi. The multi checks the master's
//! leadership, writes the due time to the schedule with a version check, and creates the job. As a
//! result, the job is created once even if several masters believe that they lead. After a lost
//! reply, the schedule shows whether the multi was applied.

pub(crate) mod definition;
pub(crate) mod due;
pub(crate) mod record;
