//! The statements of an outbox.

use napi::bindgen_prelude::{Either, Unknown};
use napi_derive::napi;
use pinfold_glue::outbox::{self, OutboxStats, OutboxTable, Query, Statement};
use pinfold_glue::template::SUBMIT;
use pinfold_glue::{Error, Op};

use crate::argument::convert_arguments;
use crate::error::{ErrorFields, catch_panic, to_fields};

/// The text of a statement and its parameters.
#[napi(object)]
pub struct NativeStatement {
    /// The text.
    pub sql: String,
    /// The parameters, whose numbers have at most 48 bits.
    pub parameters: Vec<Option<Either<String, f64>>>,
}

/// The rows of an outbox. See [`OutboxStats`] for the fields.
#[napi(object)]
pub struct NativeOutboxStats {
    /// The number of waiting rows.
    pub rows: f64,
    /// The number of rows with an error.
    pub failed: f64,
    /// The age of the oldest waiting row.
    pub oldest_age_ms: Option<f64>,
}

/// The outbox table of one App. See [`OutboxTable`] for the methods.
#[napi]
pub struct NativeOutboxTable {
    inner: OutboxTable,
}

#[napi]
impl NativeOutboxTable {
    /// Describes a table.
    #[napi(constructor)]
    pub fn new(
        root: String,
        table: String,
        dialect: String,
        paramstyle: String,
    ) -> napi::Result<NativeOutboxTable> {
        let inner = OutboxTable::new(&root, &table, &dialect, &paramstyle);
        Ok(NativeOutboxTable {
            inner: inner.map_err(|error| napi::Error::from_reason(error.message()))?,
        })
    }

    /// Returns the statement that creates the table.
    #[napi]
    pub fn schema(&self) -> String {
        self.inner.schema()
    }

    /// Returns the insertion of one job, given the arguments of [`SUBMIT`].
    #[napi]
    pub fn insert(
        &self,
        args: Vec<Unknown<'_>>,
        max_request: Option<u32>,
    ) -> napi::Result<Either<ErrorFields, NativeStatement>> {
        let arguments = convert_arguments(SUBMIT, args)?;
        Ok(reply(|| {
            let op = Op::recipe(SUBMIT, arguments?)?;
            let limit = max_request.map(|bytes| bytes as usize);
            let row = outbox::insertions(&self.inner, op, &[], limit)?.pop();
            row.map(|(_, statement)| statement)
                .ok_or_else(|| Error::invalid_argument("there is no payload"))
        }))
    }

    /// Returns the statement for a request of a relay.
    #[napi]
    pub fn statement(&self, request: String) -> Either<ErrorFields, NativeStatement> {
        reply(|| outbox::statement(&self.inner, &request))
    }

    /// Returns the statements that precede a request in a transaction of the relay's own.
    #[napi]
    pub fn prelude(&self, limit_ms: u32) -> Vec<String> {
        self.inner.prelude(limit_ms.into())
    }

    /// Returns the statement that counts the rows.
    #[napi]
    pub fn stats_statement(&self) -> NativeStatement {
        convert(self.inner.statement(&Query::Count))
    }

    /// Parses the answer to that statement.
    #[napi]
    pub fn stats(&self, answer: String) -> napi::Result<NativeOutboxStats> {
        let stats = OutboxStats::parse(&answer).map_err(napi::Error::from_reason)?;
        let oldest_age_ms = stats.oldest_age_ms.map(|age| age as f64);
        Ok(NativeOutboxStats {
            rows: stats.rows as f64,
            failed: stats.failed as f64,
            oldest_age_ms,
        })
    }

    /// Returns a message with the remedy if `error` says that the table does not exist.
    #[napi]
    pub fn explain(&self, error: String) -> Option<String> {
        self.inner.explain(&error, "outbox.createTable()")
    }
}

fn reply(
    action: impl FnOnce() -> Result<Statement, Error>,
) -> Either<ErrorFields, NativeStatement> {
    catch_panic(action)
        .map_or_else(|error| Either::A(to_fields(error)), |value| Either::B(convert(value)))
}

fn convert(Statement { sql, parameters }: Statement) -> NativeStatement {
    let values = parameters.iter().map(|value| match value.as_str() {
        Some(text) => Some(Either::A(text.to_owned())),
        None => value.as_f64().map(Either::B),
    });
    NativeStatement { sql, parameters: values.collect() }
}
