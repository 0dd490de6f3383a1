//! Jobs that commit together with a row of the application's database.
//!
//! `docs/jobs/outbox.md` describes the table, the receipts and the relay.

pub use crate::base::payload::max_payload_for;
pub use crate::jobs::outbox::query::{OutboxStats, Query};
pub use crate::jobs::outbox::relay::{Database, MAX_RELAYED_ROWS, Relay};
pub use crate::jobs::outbox::row::Row;
pub use crate::jobs::outbox::sql::{OutboxTable, Statement};
pub use crate::jobs::outbox::submission::{RowFate, RowOutcomes};
pub use crate::jobs::record::row_id::RowId;
