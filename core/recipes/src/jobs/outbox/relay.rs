//! Moves the rows of an outbox into the queue.
//!
//! A relay lists the committed rows, submits them with receipts, and deletes them. It keeps no
//! position in the table, because rows commit out of order. Any number of relays can work on one
//! table, and each can be killed at any point. An election only saves polling.

mod binding;
mod budget;
pub(crate) mod database;
mod role;

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use pinfold_client::Error;
use pinfold_client::ErrorCode::QuotaExceeded;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use self::binding::Binding;
use self::budget::{Budget, DEFAULT_MAX_RECEIPTS, EXPIRY_INTERVAL};
pub use self::database::Database;
use self::database::ListedRow;
use self::role::{Role, campaign};
use crate::base::retry::Backoff;
use crate::jobs::model::options::stored_call::describe_unknown_option;
use crate::jobs::outbox::query::{Columns, Query};
use crate::jobs::outbox::row::Row;
use crate::jobs::outbox::submission::{RelayedQueue, RowFate, RowOutcomes};
use crate::jobs::queue::TaskQueue;
use crate::jobs::record::row_id::RowId;
use crate::jobs::submit::submission::count_waiting;

/// The maximum number of rows in a batch. SQLite before 3.32 allows only 999 parameters.
pub const MAX_RELAYED_ROWS: usize = 500;
/// The size at which a batch takes no further rows, in bytes.
const MAX_BATCH_BYTES: u64 = 4 << 20;
/// The number of rows that one query lists.
const PAGE: u32 = 5_000;

/// The pause between two polls while rows keep arriving.
const BUSY_INTERVAL: Duration = Duration::from_millis(20);
/// The pause between two polls after [`BUSY_PERIOD`] without a row.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);
/// How long after its last row a relay keeps polling at [`BUSY_INTERVAL`].
const BUSY_PERIOD: Duration = Duration::from_secs(1);
/// The pause between two polls of a standby.
const STANDBY_INTERVAL: Duration = Duration::from_secs(1);
/// The longest pause. A poll that has to skip many waiting rows is followed by a longer one.
const MAX_INTERVAL: Duration = Duration::from_secs(2);
/// The minimum time between two searches past the rows that wait, which may be the whole table.
const SKIP_INTERVAL: Duration = Duration::from_millis(500);
/// The time between two searches for the rows that a relay of 0.2.0 has refused.
const REOPEN_INTERVAL: Duration = Duration::from_secs(60);
/// The minimum time between two warnings about the same obstacle.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Relays one outbox table to one queue.
pub struct Relay {
    queue: TaskQueue,
    table: String,
    database: Database,
    max_receipts: u64,
    /// The other names of each renamed task, under its current and its former names.
    aliases: HashMap<String, Vec<String>>,
    budget: Budget,
}

/// The outcome of relaying the rows of one listing.
#[derive(Default)]
struct RelayProgress {
    /// Whether a row was deleted or has failed.
    has_moved: bool,
    /// Whether a row already had a receipt, which suggests another relay.
    has_found: bool,
    /// Whether the listing filled a page, so that more rows may follow.
    has_more: bool,
    /// The rows for which the queue has had no room.
    refused: Option<Skipped>,
    /// The reason why rows wait.
    obstacle: Option<String>,
}

/// The rows that a listing skips, so that those for which there is room do not wait for them.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Skipped {
    /// The highest `max_waiting` of a skipped row.
    max_waiting: u64,
    /// The size from which rows are skipped.
    size: Option<u64>,
}

impl Skipped {
    /// Returns the rows that are likely to be refused if `row` was, for the reason `error`.
    fn like(row: &Row, error: Option<&Error>) -> Option<Skipped> {
        match error {
            None => Some(Skipped { max_waiting: row.max_waiting.into(), size: None }),
            Some(error) if error.is(QuotaExceeded) => {
                Some(Skipped { max_waiting: 0, size: Some(row.size() / 2) })
            }
            Some(_) => None,
        }
    }

    fn and(self, other: Skipped) -> Skipped {
        let size = self.size.into_iter().chain(other.size).min();
        Skipped { max_waiting: self.max_waiting.max(other.max_waiting), size }
    }

    fn covers(self, other: Skipped) -> bool {
        self.and(other) == self
    }
}

/// The state that determines which rows a relay lists next, and when.
struct PollPacing {
    backoff: Backoff,
    /// The rows that the next listing skips. `None` unless a search past waiting rows is under way.
    skipped: Option<Skipped>,
    /// The end of the latest poll that skipped rows.
    skipped_at: Instant,
    /// The end of the latest poll that moved a row.
    moved_at: Instant,
}

impl PollPacing {
    fn new(now: Instant) -> PollPacing {
        PollPacing { backoff: Backoff::new(), skipped: None, skipped_at: now, moved_at: now }
    }

    /// Records the outcome of the poll that began at `started_at`, and waits until the next is due.
    async fn wait_after(&mut self, progress: &RelayProgress, started_at: Instant) {
        if progress.has_moved {
            self.moved_at = Instant::now();
            self.backoff.reset();
        }
        let was_skipping = self.skipped.is_some();
        self.skipped = self.next_skipped(progress);
        if was_skipping {
            self.skipped_at = Instant::now();
        }

        let is_draining = progress.has_more && progress.has_moved && progress.refused.is_none();
        if self.skipped.is_some() || is_draining {
            return;
        }

        if progress.obstacle.is_some() {
            self.backoff.wait().await;
        } else if progress.has_moved {
            sleep(BUSY_INTERVAL.saturating_sub(started_at.elapsed())).await;
        } else {
            // A poll that skipped the waiting rows does not show that their obstacle is gone.
            if !was_skipping {
                self.backoff.reset();
            }
            let is_busy = self.moved_at.elapsed() < BUSY_PERIOD;
            let interval = if is_busy { BUSY_INTERVAL } else { IDLE_INTERVAL };
            sleep((2 * started_at.elapsed()).clamp(interval, MAX_INTERVAL)).await;
        }
    }

    /// Starts, continues or ends the search past the rows that wait.
    fn next_skipped(&self, progress: &RelayProgress) -> Option<Skipped> {
        // A search polls without a pause, so each further step must skip more rows or move some.
        match (self.skipped, progress.refused) {
            (None, refused) => refused.filter(|_| self.skipped_at.elapsed() > SKIP_INTERVAL),
            (Some(old), Some(new)) => (!old.covers(new)).then(|| old.and(new)),
            (Some(old), None) => (progress.has_more && progress.has_moved).then_some(old),
        }
    }
}

impl Relay {
    /// Creates a relay. The name of the table only identifies the election and the log's lines.
    pub fn new(queue: TaskQueue, table: &str, database: Database) -> Relay {
        Relay {
            queue,
            table: table.to_owned(),
            database,
            max_receipts: DEFAULT_MAX_RECEIPTS,
            aliases: HashMap::new(),
            budget: Budget::default(),
        }
    }

    /// Sets the number of receipts above which the oldest are removed. 0 keeps the default.
    #[must_use]
    pub fn max_receipts(self, count: u64) -> Relay {
        Relay { max_receipts: if count == 0 { self.max_receipts } else { count }, ..self }
    }

    /// Sets the App's former names of tasks, each with the current name. A row's key then also
    /// finds a job under the other names of its task.
    #[must_use]
    pub fn aliases(mut self, aliases: impl IntoIterator<Item = (String, String)>) -> Relay {
        let mut tasks = BTreeMap::new();
        for (former, current) in aliases {
            tasks.entry(current.clone()).or_insert_with(|| vec![current]).push(former);
        }
        for names in tasks.values() {
            let others = |name| names.iter().filter(|other| *other != name).cloned().collect();
            self.aliases.extend(names.iter().map(|name| (name.clone(), others(name))));
        }
        self
    }

    /// Relays rows and removes receipts until the future is dropped. It outlasts every error.
    pub fn run(self) -> BoxFuture<'static, Infallible> {
        Box::pin(async move {
            let (elected, is_leader) = watch::channel(false);
            tokio::select! {
                biased;
                never = self.poll(is_leader) => never,
                never = campaign(&self.queue, &self.table, elected) => never,
                never = self.budget.enforce(&self.queue, self.max_receipts) => never,
            }
        })
    }

    /// Makes one attempt to relay those of the rows `ids` that have been committed. A caller uses
    /// this after its commit. The rows that remain are left to [`Relay::run`].
    pub fn run_once(self, ids: Vec<String>) -> BoxFuture<'static, ()> {
        let relayed = async move {
            let rows = self.database.list(Query::ListFirst(ids)).await?;
            self.relay(&rows, &mut Binding::default()).await?.obstacle.map_or(Ok(()), Err)
        };
        let log = |error| tracing::debug!(error, "leaving committed outbox rows to the workers");
        relayed.map(move |relayed| relayed.unwrap_or_else(log)).boxed()
    }

    async fn poll(&self, mut is_leader: watch::Receiver<bool>) -> Infallible {
        let mut role = Role::default();
        let mut binding = Binding::default();
        let mut warned_at = None::<Instant>;
        let mut reopened_at = None::<Instant>;
        let mut caught_up_at = Instant::now();
        let mut pacing = PollPacing::new(caught_up_at);
        loop {
            let started_at = Instant::now();
            let is_active = *is_leader.borrow_and_update() || role.is_helping();
            // The refused rows come first, to keep their order. A relay of 0.2.0 can refuse more
            // while it helps this one.
            if is_active && reopened_at.is_none_or(|at| at.elapsed() > REOPEN_INTERVAL) {
                match self.reopen_remote_rows().await {
                    Ok(()) => reopened_at = Some(started_at),
                    Err(error) => tracing::debug!(table = self.table, error, "cannot reopen rows"),
                }
            }

            // A standby needs only the first row, to see whether another relay moves it.
            let limit = if is_active { PAGE } else { 1 };
            let progress = match self.list(pacing.skipped.unwrap_or_default(), limit).await {
                Ok(first) if !is_active => {
                    pacing.skipped = None;
                    reopened_at = None;
                    if !role.observe(first.into_iter().next().map(|row| row.id)) {
                        drop(timeout(STANDBY_INTERVAL, is_leader.changed()).await);
                    }
                    continue;
                }
                Ok(rows) => {
                    let has_more = rows.len() == PAGE as usize;
                    let relayed = match self.bind(&mut binding).await {
                        Ok(()) => self.relay(&rows, &mut binding).await,
                        Err(error) => Err(error),
                    };
                    relayed.map(|progress| RelayProgress { has_more, ..progress })
                }
                Err(error) => Err(error),
            };
            let is_database_healthy = progress.is_ok();
            let progress = progress.unwrap_or_else(|error| RelayProgress {
                obstacle: Some(error),
                ..RelayProgress::default()
            });

            role.record(progress.has_moved, progress.has_found);
            if is_database_healthy
                && (!progress.has_more || caught_up_at.elapsed() > EXPIRY_INTERVAL)
            {
                caught_up_at = Instant::now();
                self.budget.on_caught_up();
            }
            if let Some(error) = &progress.obstacle
                && warned_at.is_none_or(|at| at.elapsed() > WARNING_INTERVAL)
            {
                warned_at = Some(Instant::now());
                tracing::warn!(table = self.table, error, "cannot relay the outbox; its rows wait");
            }

            pacing.wait_after(&progress, started_at).await;
        }
    }

    /// Lists the first rows for which the queue has room.
    async fn list(&self, skipped: Skipped, limit: u32) -> Result<Vec<ListedRow>, String> {
        let (client, layout) = self.queue.session();
        let waiting = count_waiting(&client, &layout).await.map_err(|error| error.to_string())?;
        if skipped == Skipped::default() {
            let first =
                self.database.list(Query::List { waiting: 0, too_large: None, limit }).await?;
            let has_room = |row: &ListedRow| row.max_waiting == 0 || row.max_waiting > waiting;
            if first.iter().all(has_room) {
                return Ok(first);
            }
        }
        self.database
            .list(Query::List {
                waiting: waiting.max(skipped.max_waiting),
                too_large: skipped.size,
                limit,
            })
            .await
    }

    /// Relays the listed rows in batches, up to the first batch in which a row must wait. Later
    /// rows could have the key of that row.
    async fn relay(
        &self,
        mut listed: &[ListedRow],
        binding: &mut Binding,
    ) -> Result<RelayProgress, String> {
        let queue = RelayedQueue(&self.queue);
        let mut progress = RelayProgress::default();
        if !listed.is_empty() {
            self.check_ownership().await?;
        }
        while !listed.is_empty() {
            let batch = listed.split_off(..batch_len(listed)).unwrap_or_default();

            // Read the epoch before the rows. Another relay may submit and delete a row after we
            // have read it. If its receipt is removed too, only the ended epoch keeps us from
            // submitting the row again.
            let epoch = queue.epoch().await.map_err(|error| error.to_string())?;
            let ids = batch.iter().map(|row| row.id.clone()).collect();
            let rows = self.database.run(Query::Read(ids)).await?;
            let mut rows: Vec<_> = rows.into_iter().map(Columns::into_row).collect();
            for row in &mut rows {
                row.aliases = self.aliases.get(&row.task).cloned().unwrap_or_default();
            }
            let RowOutcomes { fates, error } = queue.submit(&rows, epoch).await;

            let mut stored = Vec::new();
            let mut first_waiting = None;
            for (row, fate) in rows.into_iter().zip(fates) {
                progress.has_moved |= fate != RowFate::Waits;
                progress.has_found |= fate == RowFate::Found;
                match fate {
                    RowFate::Submitted | RowFate::Found => stored.push(row.id),
                    RowFate::Waits => {
                        first_waiting.get_or_insert(row);
                    }
                    RowFate::Failed(error) => self.fail(row.id, error).await?,
                }
            }
            let count = stored.len();
            self.delete(stored, binding).await?;
            self.budget.on_batch(count);

            if let Some(row) = first_waiting {
                progress.refused = Skipped::like(&row, error.as_ref());
                if error.as_ref().is_some_and(|error| error.is(QuotaExceeded)) {
                    self.budget.on_refusal(row);
                }
                progress.obstacle = error.map(|error| error.to_string());
                break;
            }
        }
        Ok(progress)
    }

    async fn fail(&self, id: String, error: String) -> Result<(), String> {
        let table = &self.table;
        tracing::error!(table, id, error, "cannot submit an outbox row; keeping it with its error");
        self.database.run(Query::Fail { id, error }).await.map(drop)
    }

    /// Clears the error with which a relay of 0.2.0 keeps the row of a remote task.
    async fn reopen_remote_rows(&self) -> Result<(), String> {
        let error = describe_unknown_option("own");
        let list = Query::ListFailed { error, limit: MAX_RELAYED_ROWS as u32 };
        loop {
            let rows = self.database.run(list.clone()).await?;
            let ids: Vec<_> = rows.into_iter().map(|mut row| row.text()).collect();
            let has_more = ids.len() == MAX_RELAYED_ROWS;
            if !ids.is_empty() {
                self.database.run(Query::Reopen(ids)).await?;
            }
            if !has_more {
                return Ok(());
            }
        }
    }

    /// Deletes rows that have receipts, and releases those.
    async fn delete(&self, ids: Vec<String>, binding: &mut Binding) -> Result<(), String> {
        let Some(first) = ids.first() else { return Ok(()) };
        self.bind_with_row(binding, first).await;

        // A released receipt may be removed early, so its row must be gone first. Otherwise the
        // row could be submitted again.
        let rows: Vec<_> = ids.iter().flat_map(|id| RowId::parse(id)).collect();
        self.database.run(Query::Delete(ids)).await?;
        RelayedQueue(&self.queue).release(&rows).await.map_err(|error| error.to_string())
    }
}

/// Returns how many of the listed rows form the next batch, which is at least one.
fn batch_len(listed: &[ListedRow]) -> usize {
    let mut bytes = 0_u64;
    let has_room = |row: &&ListedRow| {
        let before = bytes;
        bytes = bytes.saturating_add(row.size);
        before < MAX_BATCH_BYTES
    };
    listed.iter().take(MAX_RELAYED_ROWS).take_while(has_room).count()
}
