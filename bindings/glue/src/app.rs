//! The Rust App for a binding whose calls and handlers block.
//!
//! Unlike a client, the App has no inbox. Its handlers run on the threads of their worker, and each
//! call blocks its own thread while the runtime does the work.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, stream};
pub use pinfold_client::Error;
use pinfold_client::ErrorKind;
pub use pinfold_recipes::TaskOptions;
pub use pinfold_recipes::app::{App, Attempt, AttemptError, Binary, Handlers, Job, Output};
pub use pinfold_system::flush_c_output;
use pinfold_system::internal::{StopRequests, catch_worker_signals};
use serde_json::Value;

use crate::slot::Slot;
use crate::{Argument, RecipeCall, operations, runtime};

/// How often a worker or leader checks whether it should stop. A signal handler only sets a flag.
pub const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Runs `work` on the runtime, and blocks until it has finished.
///
/// # Errors
///
/// Returns the error of `work`, or `TIMEOUT` if `timeout` elapses first, which drops `work`.
pub fn block_on<T: Send + 'static>(
    timeout: Option<Duration>,
    work: impl Future<Output = Result<T, Error>> + Send + 'static,
) -> Result<T, crate::Error> {
    let slot = Arc::new(Slot::default());
    let filled = slot.clone();
    runtime::handle()?.spawn(async move {
        let limited = tokio::time::timeout(timeout.unwrap_or(Duration::MAX), work);
        filled.fill(match AssertUnwindSafe(limited).catch_unwind().await {
            Ok(Ok(result)) => result.map_err(crate::Error::from),
            Ok(Err(_)) => Err(crate::Error::timeout()),
            Err(_) => {
                Err(crate::Error::panic("the App panicked; the outcome of the call is unknown"))
            }
        });
    });
    slot.wait(None).unwrap_or_else(|| Err(crate::Error::timeout()))
}

/// Runs jobs until `should_stop` returns `true`. If `catches_signals` is set, it treats SIGTERM and
/// SIGINT as [`App::work`] does, but restores their actions afterwards.
///
/// # Errors
///
/// Returns the errors of [`App::work_until`].
pub fn work(
    app: App,
    handlers: Handlers,
    concurrency: u32,
    catches_signals: bool,
    should_stop: impl Fn() -> bool + Send + Sync + 'static,
) -> Result<(), crate::Error> {
    let counter = (catches_signals && !App::is_supervised()).then(StopRequests::start);
    let _signals = catches_signals.then(catch_worker_signals);
    block_on(None, async move {
        let count = || counter.as_ref().map_or(0, StopRequests::count).max(should_stop().into());
        let requests = stream::unfold(0, async |seen| {
            while count() <= seen {
                tokio::time::sleep(STOP_CHECK_INTERVAL).await;
            }
            Some(((), seen + 1))
        });
        let outcome = app.work_until_requested(handlers, concurrency, requests).await;
        if let Some(counter) = &counter {
            tokio::time::sleep(counter.remaining_window()).await;
        }
        outcome
    })
}

/// Waits like [`Job::result_within`]. If a handler waits, `waiter` is its attempt, whose
/// cancellation ends the wait. The handler could otherwise keep its worker from exiting.
///
/// # Errors
///
/// Returns `CLAIM_LOST` if `waiter` is cancelled, and the errors of [`Job::result_within`].
pub async fn result(
    job: Job<Value>,
    limit: Duration,
    waiter: Option<Attempt>,
) -> Result<Value, Error> {
    let Some(waiter) = waiter else { return job.result_within(limit).await };
    tokio::select! {
        result = job.result_within(limit) => result,
        () = waiter.cancelled() => {
            let message = format!("the attempt of job {} is cancelled", waiter.job_id());
            Err(Error::new(ErrorKind::ClaimLost, message))
        }
    }
}

/// Converts the values of the API table's `submit_options`.
///
/// # Errors
///
/// Returns `INVALID_ARGUMENT` with the name of an invalid option.
pub fn task_options(values: Vec<Argument>) -> Result<TaskOptions, crate::Error> {
    let target = ["/".into(), bytes::Bytes::new().into()];
    let arguments = target.into_iter().chain(values).collect();
    operations::task_options(&mut RecipeCall::new("task_queue_submit", arguments)?.invocation)
}
