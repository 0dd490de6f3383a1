//! Bounds the number of connections on an HTTP port without ever making a new caller wait.
//!
//! If the port stopped accepting at its limit, idle connections could block the health probes, and
//! an orchestrator would restart a healthy server. A new connection therefore replaces the one that
//! has been idle for longest.

use std::sync::{Arc, Mutex};

use pinfold_system::internal::lock;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// The maximum number of connections per port.
const MAX_CONNECTIONS: usize = 100;

/// The open connections of one port, oldest first.
#[derive(Default)]
pub(super) struct OpenConnections(Vec<(HttpActivity, JoinHandle<()>)>);

/// The time since which a connection has had no request in progress, or `None` while it has one.
#[derive(Clone)]
pub(super) struct HttpActivity(Arc<Mutex<Option<Instant>>>);

/// Marks a request as in progress until this value is dropped.
pub(super) struct RequestInProgress(HttpActivity);

impl OpenConnections {
    /// Runs the future that `serve` returns as the task of a new connection. If the port is at its
    /// limit, first closes the longest-idle connection, or the oldest one if none is idle.
    pub(super) async fn spawn<F>(&mut self, serve: impl FnOnce(HttpActivity) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.0.retain(|(_, task)| !task.is_finished());
        if self.0.len() >= MAX_CONNECTIONS {
            let idle = self.0.iter().enumerate();
            let idle =
                idle.filter_map(|(index, (activity, _))| Some((activity.idle_since()?, index)));
            let (_, task) = self.0.remove(idle.min().map_or(0, |(_, index)| index));
            task.abort();
            // The socket is closed once the task has ended.
            let _ = task.await;
        }
        let activity = HttpActivity(Arc::new(Mutex::new(Some(Instant::now()))));
        self.0.push((activity.clone(), tokio::spawn(serve(activity))));
    }
}

impl HttpActivity {
    pub(super) fn begin_request(&self) -> RequestInProgress {
        *lock(&self.0) = None;
        RequestInProgress(self.clone())
    }

    fn idle_since(&self) -> Option<Instant> {
        *lock(&self.0)
    }
}

impl Drop for RequestInProgress {
    fn drop(&mut self) {
        *lock(&self.0.0) = Some(Instant::now());
    }
}
