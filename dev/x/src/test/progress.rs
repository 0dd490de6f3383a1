//! Follows the log of a running part, whose full output is not printed while it runs.

use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(15);
const MAX_CHARACTERS: usize = 100;

/// Calls `work`. Until it returns, periodically passes the last line of `log` to `show`.
pub(super) fn follow<T>(log: &Path, show: impl Fn(&str) + Send, work: impl FnOnce() -> T) -> T {
    std::thread::scope(|scope| {
        // Dropping the sender stops the thread.
        let (_sender, receiver) = mpsc::channel::<()>();
        scope.spawn(move || {
            while receiver.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if let Some(line) = last_line(log) {
                    show(&line);
                }
            }
        });
        work()
    })
}

fn last_line(log: &Path) -> Option<String> {
    let bytes = std::fs::read(log).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    let line = text.trim_end().lines().next_back()?;
    Some(line.trim_start().chars().take(MAX_CHARACTERS).collect())
}
