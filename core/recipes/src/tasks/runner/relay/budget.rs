//! Decides when the receipts of an outbox are removed, and how many of them are kept.

use std::convert::Infallible;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use pinfold_client::Error;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::tasks::handles::queue::TaskQueue;
use crate::tasks::handles::queue::rows::RelayedQueue;
use crate::tasks::operations::row_receipts::removal::{Trimmer, count, has_room};

/// The number of receipts that an App keeps unless it sets `max_receipts`.
pub(super) const DEFAULT_MAX_RECEIPTS: u64 = 200_000;

const RECEIPT_LIFETIME: Duration = Duration::from_secs(24 * 3_600);
/// The time between two searches for expired receipts.
pub(super) const EXPIRY_INTERVAL: Duration = Duration::from_secs(300);
/// The longest time between two counts of the receipts. Other relays add some too.
const COUNT_INTERVAL: Duration = Duration::from_secs(15);
/// The receipts are also counted whenever this relay has added one part in this many of the budget.
const COUNTS_PER_BUDGET: u64 = 16;
/// How long the budget stays lowered after the servers have lacked room.
const SHORTAGE_PERIOD: Duration = Duration::from_secs(3_600);

/// The state that a relay shares with the task that removes receipts.
#[derive(Default)]
pub(super) struct Budget {
    changed: Notify,
    /// The number of receipts that the relay has added since the last count.
    added: AtomicU64,
    /// Whether the servers have refused a row for lack of room since then.
    is_short: AtomicBool,
    /// Whether the relay has made a pass over its table. The receipts of earlier releases are not
    /// held, so their rows must be deleted before they expire.
    is_caught_up: AtomicBool,
}

/// The state of the task that removes receipts.
struct Keeper<'a> {
    queue: &'a TaskQueue,
    max: u64,
    trimmer: Trimmer,
    /// The number of receipts for which the servers have room, and when that was found out.
    shortage: Option<(u64, Instant)>,
}

impl Budget {
    pub(super) fn on_batch(&self, added: usize, lacks_room: bool) {
        self.added.fetch_add(added as u64, Relaxed);
        self.is_short.fetch_or(lacks_room, Relaxed);
        self.changed.notify_one();
    }

    pub(super) fn on_caught_up(&self) {
        self.is_caught_up.store(true, Relaxed);
        self.changed.notify_one();
    }

    /// Removes receipts while the relay is active. A standby reports nothing, and so removes none.
    pub(super) async fn enforce(&self, queue: &TaskQueue, max: u64) -> Infallible {
        let mut keeper = Keeper { queue, max, trimmer: Trimmer::default(), shortage: None };
        let (mut expired_at, mut counted_at) = (None, None);
        let is_due = |at: Option<Instant>, interval| at.is_none_or(|at| at.elapsed() > interval);
        let warn = |error| tracing::warn!(%error, "cannot remove outbox receipts; retrying later");
        loop {
            self.changed.notified().await;
            if self.is_caught_up.swap(false, Relaxed) && is_due(expired_at, EXPIRY_INTERVAL) {
                queue.expire_row_receipts(RECEIPT_LIFETIME).await.unwrap_or_else(warn);
                expired_at = Some(Instant::now());
            }
            let is_short = self.is_short.load(Relaxed);
            let has_grown = self.added.load(Relaxed) > keeper.limit() / COUNTS_PER_BUDGET;
            if is_short || has_grown || is_due(counted_at, COUNT_INTERVAL) {
                self.added.store(0, Relaxed);
                keeper.trim(is_short).await.unwrap_or_else(warn);
                // A refusal during the removal says nothing about the room that it has made.
                self.is_short.store(false, Relaxed);
                counted_at = Some(Instant::now());
            }
        }
    }
}

impl Keeper<'_> {
    fn limit(&self) -> u64 {
        self.lowered_limit().unwrap_or(self.max)
    }

    fn lowered_limit(&self) -> Option<u64> {
        self.shortage.filter(|(_, at)| at.elapsed() < SHORTAGE_PERIOD).map(|(limit, _)| limit)
    }

    async fn trim(&mut self, is_short: bool) -> Result<(), Error> {
        let (client, layout) = self.queue.session();
        let count = count(&client, &layout).await?;
        // A large row can be refused however few receipts are left, so it lowers the limit once.
        let is_short = is_short && self.lowered_limit().is_none();
        if count > 0 && (is_short || !has_room(&client, &layout).await?) {
            self.shortage = Some((self.limit().min(count) / 2, Instant::now()));
        }
        match count.saturating_sub(self.limit()) {
            0 => Ok(()),
            excess => RelayedQueue(self.queue).trim(&mut self.trimmer, excess).await,
        }
    }
}
