//! Watches that pass the current state of a znode or a partitioner to a callback.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;

use futures::stream::{Stream, StreamExt, unfold};
use pinfold_client::{Client, Error, ErrorKind};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::data::cache::CachedNode;
use crate::data::partitioner::owners::{Owner, OwnersView};
use crate::data::view::View;

/// Calls `callback` with the znode at `path`, and again after every change of its data. The
/// argument is `None` while the znode does not exist.
///
/// The watch can skip states, but always reaches the latest, also after an outage or an expired
/// session. It runs until the handle or the client is closed, even if both are dropped. The calls
/// run one at a time in a Tokio task, so they must not block. A panic in one is logged.
///
/// # Errors
/// Returns `INVALID_ARGUMENT` if `path` is invalid, `NO_AUTH` if the ACL denies the first read, and
/// `NOT_CONNECTED` if the session reaches no server. [`WatchHandle::ended`] reports later errors.
pub async fn watch_data(
    client: &Client,
    path: &str,
    callback: impl FnMut(Option<CachedNode>) + Send + 'static,
) -> Result<WatchHandle, Error> {
    Ok(WatchHandle::spawn(states_of(View::of_data(client, path).await?), path, callback))
}

/// Calls `callback` with the sorted names of the children of `path`, and again after every change.
/// The list is empty while the znode does not exist. The watch reads no child's data, and otherwise
/// behaves like [`watch_data`].
///
/// # Errors
/// Returns the same errors as [`watch_data`].
pub async fn watch_children(
    client: &Client,
    path: &str,
    callback: impl FnMut(Vec<String>) + Send + 'static,
) -> Result<WatchHandle, Error> {
    Ok(WatchHandle::spawn(states_of(View::of_children(client, path).await?), path, callback))
}

/// Calls `callback` with the [`Owner`] of each owned item of the
/// [`Partitioner`](crate::Partitioner) at `path`, and again after every change. The watch creates
/// nothing, so the map is empty while the partitioner does not exist. It otherwise behaves like
/// [`watch_data`].
///
/// The map is a hint. An owner appears before its work has started, and stays for a session timeout
/// after a crash. It must therefore check its hold before it answers a request.
///
/// # Errors
/// Returns the same errors as [`watch_data`], and `INVALID_ARGUMENT` if `path` is the root.
pub async fn watch_owners(
    client: &Client,
    path: &str,
    callback: impl FnMut(BTreeMap<String, Owner>) + Send + 'static,
) -> Result<WatchHandle, Error> {
    let view = OwnersView::start(client, path).await?;
    let tables = unfold(view, |mut view| async { Some((view.next().await, view)) });
    Ok(WatchHandle::spawn(tables, path, callback))
}

fn states_of<T>(view: View<T>) -> impl Stream<Item = Result<T, Error>> {
    unfold(view, |mut view| async { Some((view.next().await, view)) })
}

/// A handle to a watch from [`watch_data`], [`watch_children`] or [`watch_owners`]. Dropping it
/// does not stop the watch.
#[derive(Debug)]
pub struct WatchHandle {
    task: JoinHandle<()>,
    error: watch::Receiver<Option<Error>>,
}

impl WatchHandle {
    /// Passes each of `states` to `callback`, until the first error.
    fn spawn<T: Send + 'static>(
        states: impl Stream<Item = Result<T, Error>> + Send + 'static,
        path: &str,
        mut callback: impl FnMut(T) + Send + 'static,
    ) -> WatchHandle {
        let (failed, error) = watch::channel(None);
        let path = path.to_owned();
        let task = tokio::spawn(async move {
            let mut states = pin!(states);
            let error = loop {
                let state = match states.next().await {
                    Some(Ok(state)) => state,
                    ended => break ended.and_then(Result::err),
                };
                if catch_unwind(AssertUnwindSafe(|| callback(state))).is_err() {
                    tracing::error!(path, "the callback of a watch panicked; the watch continues");
                }
                // A close takes effect here, even if the next state is ready.
                tokio::task::yield_now().await;
            };
            failed.send_replace(error.filter(|error| error.kind() != ErrorKind::Closed));
        });
        WatchHandle { task, error }
    }

    /// Stops the watch, without waiting for a call that is running. The callback may call this.
    pub fn close(&self) {
        self.task.abort();
    }

    /// Waits until the watch has ended and its last call has returned. This method is cancel safe.
    ///
    /// # Errors
    /// Returns the cause, such as `NO_AUTH`, unless the watch or its client was closed.
    pub async fn ended(&self) -> Result<(), Error> {
        let mut error = self.error.clone();
        let failed = error.wait_for(Option::is_some).await;
        failed.ok().and_then(|error| error.clone()).map_or(Ok(()), Err)
    }
}
