//! Provides the log records of clients, recipes and embedded servers to Kotlin.

use std::sync::Arc;
use std::time::Duration;

use pinfold_glue::Log;

#[derive(Debug, Clone, uniffi::Record)]
pub struct LogEntry {
    /// The severity, as a value of the API table's `log_level` enum.
    pub level: i32,
    /// The component that emitted the record, such as `client`, `recipes` or `server`.
    pub source: String,
    pub message: String,
}

#[derive(uniffi::Object)]
pub struct NativeLog(Arc<Log>);

#[uniffi::export]
impl NativeLog {
    /// Starts recording log messages up to `level`.
    #[uniffi::constructor]
    pub fn listen(level: i32) -> Arc<NativeLog> {
        Arc::new(NativeLog(Log::listen(level)))
    }

    /// Returns the next entry, or null if no entry arrives within `limit_ms` milliseconds.
    pub fn next(&self, limit_ms: u64) -> Option<LogEntry> {
        let record = self.0.next(Duration::from_millis(limit_ms))?;
        Some(LogEntry { level: record.level, source: record.source, message: record.message })
    }
}
