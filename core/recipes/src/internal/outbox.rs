//! Jobs that commit together with a row of the application's database.
//!
//! `docs/jobs/outbox.md` describes the table, the receipts and the relay.

pub use crate::base::payload::max_payload_for;
pub use crate::tasks::handles::queue::rows::{RowFate, RowOutcomes};
pub use crate::tasks::model::outbox::query::{OutboxStats, Query};
pub use crate::tasks::model::outbox::row::Row;
pub use crate::tasks::model::outbox::sql::{OutboxTable, Statement};
pub use crate::tasks::record::row_id::RowId;
pub use crate::tasks::runner::relay::{Database, MAX_RELAYED_ROWS, Relay};
