//! Polls for a state that no event reports.

use std::time::{Duration, Instant};

/// The time between two polls.
const INTERVAL: Duration = Duration::from_millis(10);

/// The time after which a wait panics. The value is generous, so a timeout indicates a real
/// failure.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Sleeps between two polls. Without it, a waiting test and its server would occupy a core.
pub fn pause() {
    std::thread::sleep(INTERVAL);
}

/// Blocks until `is_done` returns `true`.
///
/// # Panics
/// Panics after 120 seconds, with a message that ends in "waiting until `what`".
#[track_caller]
pub fn wait_until(what: &str, mut is_done: impl FnMut() -> bool) {
    wait_for(|| if is_done() { Ok(()) } else { Err(format!("waiting until {what}")) });
}

/// Blocks until `poll` succeeds, and returns its value.
///
/// # Panics
/// Panics after 120 seconds, with the last error of `poll`.
#[track_caller]
pub fn wait_for<T>(mut poll: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match poll() {
            Ok(value) => return value,
            Err(state) => assert_in_time(began, &state),
        }
        pause();
    }
}

/// Waits until `poll` succeeds, and returns its value. Other tasks run between the polls.
///
/// # Panics
/// Panics after 120 seconds, with the last error of `poll`.
pub async fn wait_for_async<T>(mut poll: impl AsyncFnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match poll().await {
            Ok(value) => return value,
            Err(state) => assert_in_time(began, &state),
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

#[track_caller]
fn assert_in_time(began: Instant, state: &str) {
    assert!(began.elapsed() < TIMEOUT, "timed out after {TIMEOUT:?}: {state}");
}
