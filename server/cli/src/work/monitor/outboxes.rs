//! The rows in an application's outboxes.

use std::time::Duration;

use pinfold_recipes::internal::outbox::OutboxStats;
use pinfold_server::exposition::{Exposition, Family};

const UP: Family = Family("pinfold_outbox_up", "Whether the latest count of the rows succeeded.");
const ROWS: Family = Family("pinfold_outbox_rows", "Committed rows that wait to become jobs.");
const FAILED: Family =
    Family("pinfold_outbox_failed_rows", "Rows that are kept because they cannot be submitted.");
const AGE: Family =
    Family("pinfold_outbox_oldest_age_seconds", "Age of the oldest waiting row, or 0.");
const RECEIPTS: Family = Family(
    "pinfold_outbox_receipts_age_seconds",
    "Time for which every relayed row still has its receipt.",
);

#[derive(Default)]
pub(super) struct OutboxMetrics {
    root: String,
    /// The table of each outbox, and its latest count if that succeeded.
    tables: Vec<(String, Option<OutboxStats>)>,
    pub(super) receipt_reach: Option<Duration>,
}

impl OutboxMetrics {
    pub(super) fn new(root: &str, tables: &[String]) -> OutboxMetrics {
        let tables = tables.iter().map(|table| (table.clone(), None)).collect();
        OutboxMetrics { root: root.to_owned(), tables, receipt_reach: None }
    }

    pub(super) fn record(&mut self, outbox: usize, stats: Option<OutboxStats>) {
        if let Some((_, latest)) = self.tables.get_mut(outbox) {
            *latest = stats;
        }
    }

    pub(super) fn export(&self, exposition: &mut Exposition) {
        if let Some(reach) = self.receipt_reach {
            exposition.gauge(RECEIPTS, &[("queue", &*self.root)], reach.as_secs_f64());
        }
        for (table, stats) in &self.tables {
            let labels = [("queue", &*self.root), ("table", table)];
            exposition.gauge(UP, &labels, u8::from(stats.is_some()));
            let Some(stats) = stats else { continue };
            exposition.gauge(ROWS, &labels, stats.rows);
            exposition.gauge(FAILED, &labels, stats.failed);
            exposition.gauge(AGE, &labels, stats.oldest_age_ms.unwrap_or(0) as f64 / 1e3);
        }
    }
}
