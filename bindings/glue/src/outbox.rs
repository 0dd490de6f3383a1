//! The statements of an outbox, for a binding that runs them on the application's connection.

use pinfold_recipes::MAX_PAYLOAD;
use pinfold_recipes::internal::outbox::max_payload_for;
pub use pinfold_recipes::internal::outbox::{OutboxStats, OutboxTable, Query, RowId, Statement};

use crate::{Error, Op, template};

/// Returns the ID and the insertion of a row for each call of [`template::SUBMIT`].
///
/// The calls that `ids` does not cover get new IDs. `max_request` is the App's client option.
///
/// # Errors
///
/// Returns `INVALID_ARGUMENT` if a payload, an option or an ID is invalid.
pub fn insertions(
    table: &OutboxTable,
    op: Op,
    ids: &[String],
    max_request: Option<usize>,
) -> Result<Vec<(RowId, Statement)>, Error> {
    let mut ids = ids.iter();
    let limit = max_request.map_or(MAX_PAYLOAD, max_payload_for);
    let mut insertions = Vec::new();
    for (payload, options) in template::jobs(op)? {
        let id = ids.next().map_or_else(RowId::generate, |id| RowId::parse(id))?;
        let statement = table.insert(&id, (&payload, &options), limit)?;
        insertions.push((id, statement));
    }
    Ok(insertions)
}

/// Returns the statement for a request of a relay.
///
/// # Errors
///
/// Returns `INVALID_ARGUMENT` if the request comes from a supervisor of an incompatible release.
pub fn statement(table: &OutboxTable, request: &str) -> Result<Statement, Error> {
    let query = serde_json::from_str(request)
        .map_err(|error| Error::invalid_argument(format!("invalid outbox query: {error}")))?;
    Ok(table.statement(&query))
}
