//! Measures the waiting tasks of a queue, and tells the delayed ones from those that are due.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::future::join_all;
use pinfold_client::{Client, Error, Stat};

use crate::base::bulk::window;
use crate::base::payload::decode;
use crate::base::znode::none_if_unreadable;
use crate::tasks::layout::Layout;
use crate::tasks::layout::listing::Listing;
use crate::tasks::model::delays::DueTime;
use crate::tasks::operations::clock::now;
use crate::tasks::operations::metrics::QueueMetrics;
use crate::tasks::record::TaskHead;
use crate::tasks::record::compact::CompactId;

/// The number of tasks after which the reading stops.
const SAMPLE_SIZE: usize = 10_000;
/// The amount of data after which the reading stops, in bytes.
const SAMPLE_BYTES: usize = 16 << 20;
/// The maximum number of tasks that are read concurrently.
const MAX_IN_FLIGHT: usize = 64;

/// The metrics of a queue, including those that [`QueueMetrics`] has no field for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueReport {
    /// The counts, latencies and storage use.
    pub metrics: QueueMetrics,
    /// The number of waiting tasks that are not due yet, including retries during their backoff.
    /// It is estimated from a sample if more than 10,000 tasks or 16 MiB are waiting.
    pub delayed: u64,
}

/// The state of the waiting tasks.
#[derive(Default)]
pub(super) struct Backlog {
    /// The longest time for which a task has been due, in milliseconds.
    pub(super) oldest_ms: Option<u64>,
    pub(super) delayed: u64,
}

impl Backlog {
    /// Reads the waiting tasks from both ends of the queue. If there are too many, the sample thus
    /// has the oldest tasks, and also the due ones that follow a large number of delayed tasks.
    pub(super) async fn read(client: &Client, layout: &Layout) -> Result<Backlog, Error> {
        let page_len = window(client, MAX_IN_FLIGHT) as u16;
        let mut near = Listing::ascending(layout.tasks(), page_len);
        let mut far = Listing::descending(layout.tasks(), page_len);
        let (mut backlog, mut seen, mut bytes) = (Backlog::default(), BTreeSet::new(), 0);
        while let Some(mut page) = near.next(client).await? {
            page.retain(|task| seen.insert(*task));
            if page.is_empty() {
                break;
            }
            let read = |task: CompactId| client.get(&layout.task(&task.expand()));
            for read in join_all(page.into_iter().map(read).collect::<Vec<_>>()).await {
                // The task may have left the queue since it was listed.
                if let Some((data, stat)) = none_if_unreadable(read)? {
                    bytes += data.len();
                    backlog.add(&data, &stat, now(client));
                }
            }
            if seen.len() >= SAMPLE_SIZE || bytes >= SAMPLE_BYTES {
                let total = u64::try_from(near.stat().num_children).unwrap_or(0);
                backlog.delayed = backlog.delayed * total / seen.len() as u64;
                break;
            }
            std::mem::swap(&mut near, &mut far);
        }
        Ok(backlog)
    }

    fn add(&mut self, data: &Bytes, stat: &Stat, now_ms: i64) {
        let head = decode::<TaskHead>(data).map(|(head, _)| head).unwrap_or_default();
        let due = DueTime::of(&head, stat).map(|due| due.at_ms);
        if due.is_some_and(|due| due > now_ms) {
            self.delayed += 1;
            return;
        }
        let submitted = if head.submitted > 0 { head.submitted } else { stat.ctime };
        let since = submitted.max(due.unwrap_or(head.due));
        let age = u64::try_from(now_ms.saturating_sub(since)).unwrap_or(0);
        self.oldest_ms = self.oldest_ms.max(Some(age));
    }
}
