//! The application's database as a relay sees it, and the time limit of its queries.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use pinfold_system::internal::lock;
use tokio::time::Instant;

use crate::jobs::model::options::millis;
use crate::jobs::outbox::query::{Columns, OutboxStats, Query, parse_answer};

/// The time after which a query is cancelled and its connection is replaced.
const TIME_LIMIT: Duration = Duration::from_secs(10);
/// How long the limit stays doubled after a query has exceeded it. The query may only be slow.
const RAISED_PERIOD: Duration = Duration::from_secs(600);

type Ask = dyn Fn(String, u64) -> BoxFuture<'static, String> + Send + Sync;

/// The application's database, which answers each [`Query`] of a relay. Both are JSON text.
#[derive(Clone)]
pub struct Database {
    ask: Arc<Ask>,
    /// The raised time limit, and the time at which it was raised.
    raised: Arc<Mutex<Option<(Duration, Instant)>>>,
}

/// A row that a listing has found.
pub(super) struct ListedRow {
    pub(super) id: String,
    pub(super) size: u64,
    pub(super) max_waiting: u64,
}

impl Database {
    /// Wraps a function that passes a query and its time limit in milliseconds to a binding, and
    /// returns the binding's answer.
    pub fn new(
        ask: impl Fn(String, u64) -> BoxFuture<'static, String> + Send + Sync + 'static,
    ) -> Database {
        Database { ask: Arc::new(ask), raised: Arc::default() }
    }

    /// Counts the rows of the outbox.
    ///
    /// # Errors
    /// Returns the database's error.
    pub async fn stats(&self) -> Result<OutboxStats, String> {
        OutboxStats::parse(&self.ask(&Query::Count).await)
    }

    async fn ask(&self, query: &Query) -> String {
        let raised = || lock(&self.raised);
        let recent = raised().filter(|(_, at)| at.elapsed() < RAISED_PERIOD);
        let limit = recent.map_or(TIME_LIMIT, |(limit, _)| limit);
        let started_at = Instant::now();
        let answer = (self.ask)(serde_json::json!(query).to_string(), millis(limit)).await;
        if started_at.elapsed() >= limit {
            *raised() = Some((2 * limit, Instant::now()));
        }
        answer
    }

    pub(super) async fn run(&self, query: Query) -> Result<Vec<Columns>, String> {
        parse_answer(&self.ask(&query).await)
    }

    pub(super) async fn list(&self, query: Query) -> Result<Vec<ListedRow>, String> {
        let convert = |mut row: Columns| ListedRow {
            id: row.text(),
            size: row.number().unwrap_or(0),
            max_waiting: row.number().unwrap_or(0),
        };
        Ok(self.run(query).await?.into_iter().map(convert).collect())
    }
}
