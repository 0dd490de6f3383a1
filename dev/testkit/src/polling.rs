//! Paces the tests that wait for a state which no event reports.

use std::time::Duration;

/// Sleeps between two polls. Without it, a waiting test and its server would occupy a core.
pub fn pause() {
    std::thread::sleep(Duration::from_millis(10));
}
