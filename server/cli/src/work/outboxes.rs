//! The relays of an application's outboxes, and the counts of their rows.
//!
//! The supervisor has the session, and the children have the database connections. Each query goes
//! to the child that answered last. A handler can block or kill that child, so an unanswered query
//! also goes to the next one. Every query is safe to repeat.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::time::Duration;

use futures::future::FutureExt;
use pinfold_recipes::TaskQueue;
use pinfold_recipes::internal::RelayedQueue;
use pinfold_recipes::internal::outbox::{Database, Relay};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::monitor::Monitor;
use super::pool::ChildId;
use super::protocol::{AppDefinition, SupervisorMessage};

/// How long a child has to answer before another one is asked too.
const ANSWER_TIME: Duration = Duration::from_secs(1);
/// The pause between two counts of the rows.
const COUNT_INTERVAL: Duration = Duration::from_secs(5);
/// The time after which a count that is not answered marks the outbox as down.
const COUNT_TIMEOUT: Duration = Duration::from_secs(30);

/// A query that has not been answered.
struct PendingQuery {
    /// The position of the outbox in the application's definition.
    outbox: usize,
    request: String,
    limit_ms: u64,
    answer: oneshot::Sender<String>,
    /// The living children that have been sent the query.
    asked: Vec<ChildId>,
    /// The time at which a further child is asked.
    due_at: Instant,
}

/// The outboxes of one pool. Dropping it stops their relays.
pub(super) struct Outboxes {
    root: String,
    tables: Vec<String>,
    max_receipts: u64,
    /// The former names of the tasks, each with the current name.
    aliases: Vec<(String, String)>,
    /// The children that have loaded the application, in the order in which they are asked.
    children: VecDeque<ChildId>,
    sender: mpsc::UnboundedSender<PendingQuery>,
    incoming: mpsc::UnboundedReceiver<PendingQuery>,
    pending: BTreeMap<u64, PendingQuery>,
    next_id: u64,
    tasks: JoinSet<Infallible>,
}

impl Outboxes {
    pub(super) fn new() -> Outboxes {
        let (sender, incoming) = mpsc::unbounded_channel();
        Outboxes {
            root: String::new(),
            tables: Vec::new(),
            max_receipts: 0,
            aliases: Vec::new(),
            children: VecDeque::new(),
            sender,
            incoming,
            pending: BTreeMap::new(),
            next_id: 0,
            tasks: JoinSet::new(),
        }
    }

    /// Notes a child that has loaded `app`. The first one defines the outboxes. Their rows are
    /// counted from then on, also while the servers are unreachable.
    pub(super) fn on_ready(&mut self, child: ChildId, app: &AppDefinition, monitor: &Monitor) {
        if self.root.is_empty() {
            self.root = app.root.clone();
            self.tables = app.outboxes.clone();
            self.max_receipts = app.max_receipts;
            self.aliases = app.aliases();
            monitor.declare_outboxes(&self.root, &self.tables);
            for outbox in (0..self.tables.len()).filter(|_| monitor.is_enabled()) {
                self.tasks.spawn(count_rows(outbox, self.database(outbox), monitor.clone()));
            }
        }
        if app.outboxes == self.tables {
            self.children.push_back(child);
            self.hasten_unasked();
        } else {
            tracing::warn!("the application's outboxes have changed; restart the worker");
        }
    }

    pub(super) fn on_exit(&mut self, child: ChildId) {
        self.children.retain(|other| *other != child);
        for query in self.pending.values_mut() {
            query.asked.retain(|other| *other != child);
        }
        self.hasten_unasked();
    }

    fn hasten_unasked(&mut self) {
        let unasked = self.pending.values_mut().filter(|query| query.asked.is_empty());
        for query in unasked {
            query.due_at = Instant::now();
        }
    }

    pub(super) fn on_answer(&mut self, child: ChildId, query: u64, answer: String) {
        let Some(query) = self.pending.remove(&query) else { return };
        drop(query.answer.send(answer));
        let position = self.children.iter().position(|other| *other == child);
        self.children.rotate_left(position.unwrap_or(0));
    }

    /// Starts the relays. `queue` returns the application's queue, given its root.
    pub(super) fn start_relays(&mut self, queue: impl Fn(&str) -> TaskQueue, monitor: &Monitor) {
        for (outbox, table) in self.tables.iter().enumerate() {
            let relay = Relay::new(queue(&self.root), table, self.database(outbox));
            self.tasks
                .spawn(relay.max_receipts(self.max_receipts).aliases(self.aliases.clone()).run());
        }
        if monitor.is_enabled() && !self.tables.is_empty() {
            self.tasks.spawn(measure_receipts(queue(&self.root), monitor.clone()));
        }
    }

    /// Stops the relays and the counts.
    pub(super) fn stop(&mut self) {
        self.tasks.abort_all();
    }

    /// Waits until a query must be sent, and returns it with its receiver. This is cancel safe.
    pub(super) async fn next_query(&mut self) -> (ChildId, SupervisorMessage<'static>) {
        if self.tables.is_empty() {
            return std::future::pending().await;
        }
        loop {
            let now = Instant::now();
            self.pending.retain(|_, query| !query.answer.is_closed());
            for (id, query) in self.pending.iter_mut().filter(|(_, query)| query.due_at <= now) {
                query.due_at = now + ANSWER_TIME;
                if let Some(&child) =
                    self.children.iter().find(|child| !query.asked.contains(child))
                {
                    query.asked.push(child);
                    let message = SupervisorMessage::Query {
                        query: *id,
                        outbox: query.outbox,
                        request: query.request.clone(),
                        limit_ms: query.limit_ms,
                    };
                    return (child, message);
                }
            }
            let due_at = self.pending.values().map(|query| query.due_at).min();
            tokio::select! {
                Some(query) = self.incoming.recv() => {
                    self.next_id += 1;
                    self.pending.insert(self.next_id, query);
                }
                () = sleep_until(due_at.unwrap_or(now)), if due_at.is_some() => {}
            }
        }
    }

    fn database(&self, outbox: usize) -> Database {
        let sender = self.sender.clone();
        Database::new(move |request, limit_ms| {
            let (answer, answered) = oneshot::channel();
            let due_at = Instant::now();
            let asked = Vec::new();
            drop(sender.send(PendingQuery { outbox, request, limit_ms, answer, asked, due_at }));
            answered.map(Result::unwrap_or_default).boxed()
        })
    }
}

async fn count_rows(outbox: usize, database: Database, monitor: Monitor) -> Infallible {
    loop {
        // A slow count is not repeated, because that would add to the database's load.
        let mut count = std::pin::pin!(database.stats());
        let stats = match timeout(COUNT_TIMEOUT, &mut count).await {
            Ok(stats) => stats,
            Err(_) => {
                monitor.record_outbox(outbox, None);
                count.await
            }
        };
        monitor.record_outbox(outbox, stats.ok());
        sleep(COUNT_INTERVAL).await;
    }
}

async fn measure_receipts(queue: TaskQueue, monitor: Monitor) -> Infallible {
    loop {
        monitor.record_receipts(RelayedQueue(&queue).reach().await.ok().flatten());
        sleep(COUNT_INTERVAL).await;
    }
}
