//! The queries that a relay sends to the database, and their answers.
//!
//! Both are JSON text, which a binding passes on without reading it. The process that has the
//! connection turns a query into SQL, because only it knows the kind of database.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::row::Row;

/// A statement that is safe to repeat, and to apply late. It is committed by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Query {
    /// Selects the ID, the size and `max_waiting` of the first rows that can be submitted now. A
    /// row is skipped if it must wait, or if an earlier row with its key must.
    List {
        /// The number of waiting jobs in the queue, which a row's `max_waiting` must exceed.
        waiting: u64,
        /// The size from which rows must wait, if the queue has been short of room.
        too_large: Option<u64>,
        /// The maximum number of rows.
        limit: u32,
    },
    /// Selects the same columns of those of these rows that no row with their key precedes.
    ListFirst(Vec<String>),
    /// Selects these rows in the order of their insertion.
    Read(Vec<String>),
    /// Selects the ID, the error, the task, the payload and the options of these rows.
    Find(Vec<String>),
    /// Deletes these rows.
    Delete(Vec<String>),
    /// Stores the reason why a row can never be submitted.
    Fail {
        /// The ID of the row.
        id: String,
        /// The reason.
        error: String,
    },
    /// Selects the IDs of the first rows that are kept with this error.
    ListFailed {
        /// The error.
        error: String,
        /// The maximum number of rows.
        limit: u32,
    },
    /// Clears the errors of these rows.
    Reopen(Vec<String>),
    /// Selects the [`OutboxStats`].
    Count,
    /// Selects the number of marks that say that permanent servers use the table, the other schemas
    /// with a table of the same name, and the ID of the queue that the App's rows are bound to.
    CountMarks,
    /// Inserts the row that binds the App's rows to the queue with this ID. It has no effect, or
    /// fails, if that row exists or without the privilege.
    Bind(String),
    /// Turns a row that has been submitted into that of [`Query::Bind`].
    BindWithRow {
        /// The ID of the row.
        id: String,
        /// The ID of the queue.
        queue: String,
    },
}

/// The reply of a binding to a [`Query`].
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Answer {
    Rows(Vec<Vec<Value>>),
    Error(String),
}

/// The values of one selected row, which are taken in the order of the columns.
pub(crate) struct Columns(std::vec::IntoIter<Value>);

/// Returns the rows of an answer, or the database's error.
pub(crate) fn parse_answer(answer: &str) -> Result<Vec<Columns>, String> {
    match serde_json::from_str(answer) {
        Ok(Answer::Rows(rows)) => {
            Ok(rows.into_iter().map(|row| Columns(row.into_iter())).collect())
        }
        Ok(Answer::Error(error)) => Err(error),
        Err(error) => Err(format!("the database client returned an unexpected result: {error}")),
    }
}

impl Columns {
    pub(crate) fn text(&mut self) -> String {
        match self.0.next() {
            Some(Value::String(text)) => text,
            other => other.unwrap_or_default().to_string(),
        }
    }

    pub(crate) fn optional_text(&mut self) -> Option<String> {
        self.0.next()?.as_str().map(str::to_owned)
    }

    /// Takes a number, which some drivers return as text. A negative one becomes 0.
    pub(crate) fn number(&mut self) -> Option<u64> {
        self.text().parse::<f64>().ok().map(|number| number as u64)
    }

    /// Converts a row of [`Query::Read`].
    pub(crate) fn into_row(mut self) -> Row {
        Row {
            id: self.text(),
            task: self.text(),
            payload: self.text(),
            options: self.text(),
            max_waiting: self.number().unwrap_or(0).try_into().unwrap_or(u32::MAX),
            age_ms: self.number().unwrap_or(0),
            aliases: Vec::new(),
        }
    }
}

/// The committed rows of one App in an outbox.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutboxStats {
    /// The number of rows that wait for a relay or for room in the queue.
    pub rows: u64,
    /// The number of rows that are kept with an error.
    pub failed: u64,
    /// The age of the oldest row that waits.
    pub oldest_age_ms: Option<u64>,
}

impl OutboxStats {
    /// Parses the answer to [`Query::Count`].
    ///
    /// # Errors
    /// Returns the database's error.
    pub fn parse(answer: &str) -> Result<OutboxStats, String> {
        let mut row = parse_answer(answer)?.pop().ok_or("the database returned no count")?;
        let all = row.number().unwrap_or(0);
        let failed = row.number().unwrap_or(0);
        Ok(OutboxStats { rows: all.saturating_sub(failed), failed, oldest_age_ms: row.number() })
    }
}
