//! Runs a scenario that starts processes, and cleans up after a signal.

use std::path::Path;

use anyhow::{Context, Result, bail};
use tokio::signal::unix::{SignalKind, signal};

/// The error that [`run`] returns after SIGINT or SIGTERM.
#[derive(Debug, thiserror::Error)]
#[error("interrupted")]
pub struct Interrupted;

/// Runs `scenario` on a new runtime, in `dir` or else in a temporary directory.
///
/// If the scenario fails, the temporary directory is kept for debugging. SIGINT and SIGTERM drop
/// the scenario's future, which stops all processes that the future owns.
///
/// The scenario is polled on the calling thread, so it may block without delaying spawned tasks.
pub fn run<T>(dir: Option<&Path>, scenario: impl AsyncFnOnce(&Path) -> Result<T>) -> Result<T> {
    let temporary = tempfile::tempdir().context("cannot create a temporary directory")?;
    let dir = std::path::absolute(dir.unwrap_or(temporary.path()))?;
    let runtime = tokio::runtime::Runtime::new().context("cannot start the runtime")?;
    let result = runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            result = scenario(&dir) => anyhow::Ok(result),
            _ = interrupt.recv() => bail!(Interrupted),
            _ = terminate.recv() => bail!(Interrupted),
        }
    })?;
    if result.is_err() {
        if dir == temporary.path() {
            let _ = temporary.keep();
        }
        eprintln!("the servers' data and logs are kept in {}", dir.display());
    }
    result
}
