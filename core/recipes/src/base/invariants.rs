//! The switch for the consistency checks of the job core.
//!
//! A check visits a whole data structure after each step, and panics if its indexes and counters
//! disagree. Users run the unoptimised build too, so debug assertions alone must not enable it.

use std::sync::atomic::{AtomicBool, Ordering};

/// The number of jobs above which a structure is not checked. The tests of large backlogs would
/// otherwise take quadratic time.
const MAX_CHECKED_JOBS: usize = 256;

static IS_ENABLED: AtomicBool = AtomicBool::new(cfg!(test));

/// Enables the checks in this process, which must be a test or a simulation.
pub fn enable_invariant_checks() {
    IS_ENABLED.store(true, Ordering::Relaxed);
}

/// Returns `true` if a structure that holds this number of jobs must check itself.
pub(crate) fn should_check(jobs: usize) -> bool {
    cfg!(debug_assertions) && IS_ENABLED.load(Ordering::Relaxed) && jobs <= MAX_CHECKED_JOBS
}
