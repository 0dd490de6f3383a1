//! Decides when the receipts of an outbox are removed, and how many of them are kept.

use std::convert::Infallible;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use pinfold_client::Error;
use pinfold_system::internal::lock;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::jobs::outbox::receipt_removal::{Trimmer, count};
use crate::jobs::outbox::row::Row;
use crate::jobs::outbox::shortage::Probe;
use crate::jobs::outbox::submission::RelayedQueue;
use crate::jobs::queue::TaskQueue;
use crate::jobs::submit::submission::Admission;

/// The number of receipts that an App keeps unless it sets `max_receipts`.
pub(super) const DEFAULT_MAX_RECEIPTS: u64 = 200_000;

const RECEIPT_LIFETIME: Duration = Duration::from_secs(24 * 3_600);
/// The time between two searches for expired receipts.
pub(super) const EXPIRY_INTERVAL: Duration = Duration::from_secs(300);
/// The longest time between two counts of the receipts. Other relays add some too.
const COUNT_INTERVAL: Duration = Duration::from_secs(15);
/// The receipts are also counted whenever this relay has added one part in this many of the budget.
const COUNTS_PER_BUDGET: u64 = 16;
/// The time between two counts while rows are refused for lack of room.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(1);

/// The age below which no shortage removes a receipt. A caller that submits rows directly does not
/// check the epoch, so only the receipt keeps one that has stalled from submitting its row again.
const PROTECTED_AGE: Duration = Duration::from_secs(5);
/// The number of the newest receipts and folders that no shortage removes, however long it lasts.
/// They must leave room for jobs even in a quota of 100 znodes.
const PROTECTED_COUNT: u64 = 32;

/// The state that a relay shares with the task that removes receipts.
#[derive(Default)]
pub(super) struct Budget {
    changed: Notify,
    /// The number of receipts that the relay has added since the last count.
    added: AtomicU64,
    /// The smallest row that has been refused for lack of room since then.
    refused: Mutex<Option<Row>>,
    /// Whether the relay has made a pass over its table. Stored receipts in an unknown state are
    /// not held, so their rows must be deleted before they expire.
    is_caught_up: AtomicBool,
}

/// The state of the task that removes receipts.
struct Keeper<'a> {
    queue: &'a TaskQueue,
    max: u64,
    trimmer: Trimmer,
    admission: Admission,
}

impl Budget {
    pub(super) fn on_batch(&self, added: usize) {
        self.added.fetch_add(added as u64, Relaxed);
        self.changed.notify_one();
    }

    pub(super) fn on_refusal(&self, row: Row) {
        let mut refused = self.refused();
        if refused.as_ref().is_none_or(|smallest| row.size() < smallest.size()) {
            *refused = Some(row);
        }
        self.changed.notify_one();
    }

    fn refused(&self) -> MutexGuard<'_, Option<Row>> {
        lock(&self.refused)
    }

    pub(super) fn on_caught_up(&self) {
        self.is_caught_up.store(true, Relaxed);
        self.changed.notify_one();
    }

    /// Removes receipts while the relay is active. A standby reports nothing, and so removes none.
    pub(super) async fn enforce(&self, queue: &TaskQueue, max: u64) -> Infallible {
        let mut keeper =
            Keeper { queue, max, trimmer: Trimmer::default(), admission: Admission::default() };
        let mut expired_at = None;
        let mut counted_at = None;
        let is_due = |at: Option<Instant>, interval| at.is_none_or(|at| at.elapsed() > interval);
        let warn = |error| tracing::warn!(%error, "cannot remove outbox receipts; retrying later");
        loop {
            self.changed.notified().await;
            if self.is_caught_up.swap(false, Relaxed) && is_due(expired_at, EXPIRY_INTERVAL) {
                queue.expire_row_receipts(RECEIPT_LIFETIME).await.unwrap_or_else(warn);
                expired_at = Some(Instant::now());
            }
            let has_refusal = self.refused().is_some();
            let interval = if has_refusal { REFUSAL_INTERVAL } else { COUNT_INTERVAL };
            let has_grown = self.added.load(Relaxed) > max / COUNTS_PER_BUDGET;
            if has_grown || is_due(counted_at, interval) {
                self.added.store(0, Relaxed);
                let refused = self.refused().take();
                keeper.trim(refused).await.unwrap_or_else(warn);
                counted_at = Some(Instant::now());
            }
        }
    }
}

impl Keeper<'_> {
    /// Removes the receipts that exceed the budget, and more if jobs need their room.
    async fn trim(&mut self, refused: Option<Row>) -> Result<(), Error> {
        let (client, layout) = self.queue.session();
        let total = count(&client, &layout).await?;
        if total > self.max {
            RelayedQueue(self.queue).trim(&mut self.trimmer, total - self.max).await?;
        }

        let removable = total.min(self.max).saturating_sub(PROTECTED_COUNT);
        if removable == 0 {
            return Ok(());
        }

        let mut probe = Probe {
            client: &client,
            layout: &layout,
            creator: layout.creator(&client).await?,
            admission: &mut self.admission,
        };
        let mut is_short = probe.is_full().await?;
        if !is_short && let Some(row) = refused {
            is_short = probe.is_blocked(&row, removable).await?;
        }
        if is_short {
            self.remove_older_half().await?;
        }
        Ok(())
    }

    /// Removes the older half of the receipts. If all of those must stay, it halves the others.
    async fn remove_older_half(&mut self) -> Result<(), Error> {
        let (client, layout) = self.queue.session();
        let total = count(&client, &layout).await?;
        let mut goal = total;
        while goal > PROTECTED_COUNT {
            goal = (goal / 2).max(PROTECTED_COUNT);
            let excess = total - goal;
            let removed =
                self.trimmer.trim_older_than(&client, &layout, excess, PROTECTED_AGE).await?;
            if removed > 0 {
                tracing::warn!(
                    root = layout.root(),
                    removed,
                    "removed outbox receipts early, because the servers or a quota lack room for \
                     jobs; their rows run again if a restore of the database brings them back"
                );
                break;
            }
        }
        Ok(())
    }
}
