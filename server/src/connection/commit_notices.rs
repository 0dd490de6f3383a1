//! Holds back requests on a follower while it applies a commit that the leader has announced.
//!
//! A client that has written through the leader may read from a follower next. The leader's notice
//! arrives there first, but it must pass through the pipeline, which may still be syncing the
//! entry. No guarantee depends on this wait, so it is short, and it includes the sync only on a
//! fast disk. A busy leader sends no such notices.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;

/// The longest time for which one notice delays requests.
const MAX_WAIT: Duration = Duration::from_millis(20);

/// The announced commit index, and this server's progress towards it.
#[derive(Debug, Default)]
pub(crate) struct CommitNotices {
    announced: AtomicU64,
    /// The highest index that has been applied, or that requests no longer wait for.
    settled: AtomicU64,
    advanced: Notify,
}

impl CommitNotices {
    pub(crate) fn announce(&self, index: u64) {
        self.announced.fetch_max(index, Ordering::SeqCst);
    }

    /// Releases the requests that wait for the entries up to `index`.
    pub(crate) fn settle(&self, index: u64) {
        if self.settled.fetch_max(index, Ordering::SeqCst) < self.announced.load(Ordering::SeqCst) {
            self.advanced.notify_waiters();
        }
    }

    /// Returns `true` if an announced commit has not been applied yet.
    pub(crate) fn is_pending(&self) -> bool {
        self.settled.load(Ordering::SeqCst) < self.announced.load(Ordering::SeqCst)
    }

    /// Waits until the commit that is announced now has been applied, or for [`MAX_WAIT`].
    pub(crate) async fn wait(&self) {
        let index = self.announced.load(Ordering::SeqCst);
        let applied = async {
            loop {
                let advanced = self.advanced.notified();
                if self.settled.load(Ordering::SeqCst) >= index {
                    return;
                }
                advanced.await;
            }
        };
        if timeout(MAX_WAIT, applied).await.is_err() {
            self.settle(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn request_waits_for_the_announced_commit_but_not_for_later_ones() {
        let notices = CommitNotices::default();
        let start = Instant::now();
        notices.announce(5);
        let apply = async {
            for index in [4, 5] {
                sleep(MAX_WAIT / 4).await;
                notices.announce(index + 2);
                notices.settle(index);
            }
        };
        tokio::join!(notices.wait(), apply);
        assert_eq!(start.elapsed(), MAX_WAIT / 2);
        assert!(notices.is_pending());
        notices.wait().await;
        assert!(!notices.is_pending(), "a notice delays requests only once");
    }
}
