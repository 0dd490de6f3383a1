//! Provides the runtime's log records to Python's `logging` module.

use std::sync::Arc;
use std::time::Duration;

use pinfold_glue::Log;
use pinfold_glue::enumeration::name_of;
use pinfold_glue::table::API;
use pyo3::prelude::*;

/// Returns the process-wide log with all levels enabled. Python filters the records itself, because
/// the application can change Python's log levels at any time.
fn log() -> Arc<Log> {
    let levels = API.variants("log_level").iter().map(|variant| variant.value);
    Log::listen(levels.max().unwrap_or_default())
}

/// Returns the level, source and message of the next log record.
///
/// Returns `None` if no record arrives within `timeout` seconds. After `end_log` has been called,
/// this function returns `None` immediately if no record is buffered.
#[pyfunction]
pub(crate) fn next_log_record(
    py: Python<'_>,
    timeout: f64,
) -> Option<(&'static str, String, String)> {
    let timeout = Duration::try_from_secs_f64(timeout).unwrap_or_default();
    let record = py.detach(|| log().next(timeout))?;
    Some((name_of("log_level", record.level), record.source, record.message))
}

/// Makes all current and future calls to `next_log_record` return without blocking.
#[pyfunction]
pub(crate) fn end_log() {
    log().end();
}
