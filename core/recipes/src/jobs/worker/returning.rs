//! Limits how long a stopping worker takes to return its jobs, and reports if it could not.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pinfold_client::Client;
use pinfold_client::internal::last_response;
use tokio::time::{Instant, sleep_until};

/// The longest time for a return, even if the servers keep answering.
const MAX_RETURN_TIME: Duration = Duration::from_secs(10);

/// Waits until a return that starts now must give up: when `client` has had no response for
/// `limit`, or after 10 seconds.
///
/// A server answers in order, so each response is to a request of the return or to one that holds
/// it up. Pings and watch events do not count.
pub fn wait_for_return_limit(client: Client, limit: Duration) -> impl Future<Output = ()> + Send {
    let start = Instant::now();
    let deadline = move || (last_response(&client).max(start) + limit).min(start + MAX_RETURN_TIME);
    async move {
        while Instant::now() < deadline() {
            sleep_until(deadline()).await;
        }
    }
}

/// Tracks whether a stopping worker has jobs whose outcome the servers have not confirmed.
#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    has_jobs: AtomicBool,
    has_warned: AtomicBool,
}

impl Unconfirmed {
    pub(super) fn set(&self, has_jobs: bool) {
        self.has_jobs.store(has_jobs, Ordering::Relaxed);
    }

    /// Logs a warning if there are such jobs, but only once.
    pub(super) fn warn(&self, worker: &str) {
        if self.has_jobs.load(Ordering::Relaxed) && !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                worker,
                "the worker is stopping before the servers have confirmed every outcome; \
                 unconfirmed jobs may count as crashed"
            );
        }
    }
}
