//! The watches through which a dispatcher follows a queue.

use std::future::poll_fn;
use std::task::Poll;

use futures::future::{FutureExt, try_join, try_join_all};
use futures::stream::{FuturesUnordered, StreamExt, StreamFuture};
use pinfold_client::{AddWatchMode, Client, Error, Watch, WatchEvent};

use crate::tasks::layout::Layout;

/// The dispatcher's watches.
pub(super) struct Watches {
    persistent: Vec<Watch>,
    /// The one-shot watches on the tasks that a standby has read.
    hinted: FuturesUnordered<StreamFuture<Watch>>,
}

impl Watches {
    /// Watches the workers, the pause markers and everything under `paths`.
    pub(super) async fn open(
        client: &Client,
        layout: &Layout,
        paths: &[String],
    ) -> Result<Watches, Error> {
        let common = [layout.workers(), layout.paused_workers()];
        let watch = |path: &String| client.add_watch(path, AddWatchMode::PersistentRecursive);
        let trees: Vec<_> = paths.iter().chain(&common).map(watch).collect();
        let paused = client.add_watch(&layout.paused(), AddWatchMode::Persistent);
        let (mut persistent, paused) = try_join(try_join_all(trees), paused).await?;
        persistent.push(paused);
        Ok(Watches { persistent, hinted: FuturesUnordered::new() })
    }

    pub(super) fn add_hinted(&mut self, watch: Watch) {
        self.hinted.push(watch.into_future());
    }

    pub(super) fn try_next(&mut self) -> Option<WatchEvent> {
        let event = self.persistent.iter_mut().find_map(Watch::try_next);
        event.or_else(|| self.hinted.next().now_or_never()??.0)
    }

    /// Returns the next event from any of the watches, or `None` if the session has ended.
    pub(super) async fn next(&mut self) -> Option<WatchEvent> {
        poll_fn(|context| {
            for watch in &mut self.persistent {
                if let Poll::Ready(event) = watch.poll_next_unpin(context) {
                    return Poll::Ready(event);
                }
            }
            match self.hinted.poll_next_unpin(context) {
                Poll::Ready(Some((event, _))) => Poll::Ready(event),
                _ => Poll::Pending,
            }
        })
        .await
    }
}
