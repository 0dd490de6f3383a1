//! Finds the waiting jobs that were created with an ACL that hides them from this client.
//!
//! A server sends no event for a znode that the client may not read, and none when an ACL changes.
//! The `cversion` of `tasks` counts all creations and deletions, however. If it advances by more
//! than the events account for, the jobs are listed again. The backlog then retries its read of
//! each hidden job until the ACL allows it.

use std::collections::VecDeque;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use pinfold_client::ErrorCode::NoAuth;
use pinfold_client::{Client, Error, EventKind, Stat, WatchEvent};
use tokio::time::sleep;

use super::{Backlog, Source};
use crate::jobs::layout::Layout;
use crate::jobs::layout::listing::{FULL_PAGE, Listing};
use crate::jobs::record::compact::CompactId;

/// The time between two reads of the `cversion`.
const INTERVAL: Duration = Duration::from_secs(10);
/// The number of events whose zxid is kept, so that a stat can be compared with the earlier ones.
const MAX_RECENT: usize = 1_024;

/// Compares the changes to `tasks` with the events that a watch has reported.
pub(crate) struct HiddenJobs {
    client: Client,
    parent: String,
    /// The `cversion` that the listings and the events account for.
    expected: i32,
    /// The zxids of the latest events that `expected` includes, oldest first.
    recent: VecDeque<i64>,
    request: BoxFuture<'static, HiddenReply>,
}

/// The reply to a request of [`HiddenJobs`].
pub(crate) enum HiddenReply {
    Stat(Option<Stat>),
    /// A page of the listing that makes up for this number of missed events.
    Page(i32, Box<Listing>, Result<Option<Vec<CompactId>>, Error>),
}

impl HiddenJobs {
    /// Reads the `cversion`. The caller must then discard its queued events and list the jobs.
    pub(crate) async fn start(client: &Client, layout: &Layout) -> Result<HiddenJobs, Error> {
        let client = client.clone();
        let parent = layout.jobs();
        let expected = client.exists(&parent).await?.unwrap_or_default().cversion;
        let request = read_stat(&client, &parent);
        Ok(HiddenJobs { client, parent, expected, recent: VecDeque::new(), request })
    }

    /// Counts the event of a waiting job.
    pub(crate) fn on_event(&mut self, event: &WatchEvent) {
        if matches!(event.kind, EventKind::Created | EventKind::Deleted) {
            self.expected = self.expected.wrapping_add(1);
            if self.recent.len() == MAX_RECENT {
                self.recent.pop_front();
            }
            self.recent.push_back(event.zxid);
        }
    }

    /// Returns the number of changes in `stat` for which no event has arrived. The result is too
    /// low if a later event has no zxid, which can delay a listing but never causes one.
    fn count_missed(&self, stat: &Stat) -> i32 {
        let later = self.recent.iter().rev().take_while(|zxid| **zxid > stat.pzxid).count();
        stat.cversion.wrapping_sub(self.expected).wrapping_add(later as i32)
    }

    /// Waits for a reply, which the caller must pass to [`HiddenJobs::apply`] after it has handled
    /// its queued events. This method is cancel safe.
    pub(crate) async fn next(&mut self) -> HiddenReply {
        (&mut self.request).await
    }

    /// Adds the jobs that `backlog` lacks, and prepares the next request.
    pub(crate) fn apply(&mut self, reply: HiddenReply, backlog: &mut Backlog) {
        let listing = match reply {
            HiddenReply::Stat(Some(stat)) => match self.count_missed(&stat) {
                missed @ 1.. => {
                    Some((missed, Box::new(Listing::ascending(self.parent.clone(), FULL_PAGE))))
                }
                _ => None,
            },
            HiddenReply::Page(missed, listing, Ok(Some(jobs))) => {
                for job in jobs {
                    if !backlog.slots.contains(job) {
                        backlog.insert_unread(job, Source::Listing);
                    }
                }
                Some((missed, listing))
            }
            HiddenReply::Page(missed, _, Ok(None)) => {
                self.expected = self.expected.wrapping_add(missed);
                None
            }
            HiddenReply::Stat(None) | HiddenReply::Page(.., Err(_)) => None,
        };

        self.request = match listing {
            Some((missed, listing)) => read_page(self.client.clone(), missed, listing).boxed(),
            None => read_stat(&self.client, &self.parent),
        };
    }
}

fn read_stat(client: &Client, parent: &str) -> BoxFuture<'static, HiddenReply> {
    let client = client.clone();
    let parent = parent.to_owned();
    Box::pin(async move {
        sleep(INTERVAL).await;
        let stat = client.exists(&parent).await;
        if stat.as_ref().is_err_and(|error| error.is(NoAuth)) {
            tracing::warn!(
                path = parent,
                "this process may no longer read the queue, so it starts no job; restore its \
                 access, or stop it so that another one takes over"
            );
        }
        HiddenReply::Stat(stat.ok().flatten())
    })
}

async fn read_page(client: Client, missed: i32, mut listing: Box<Listing>) -> HiddenReply {
    tokio::task::yield_now().await;
    let page = listing.next(&client).await;
    HiddenReply::Page(missed, listing, page)
}
