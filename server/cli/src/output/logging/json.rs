//! The option `--log-format`, and the format that writes each record as one line of JSON.

use std::fmt::{self, Debug, Display};
use std::sync::atomic::{AtomicBool, Ordering};

use clap::{Args, ValueEnum};
use jiff::Timestamp;
use serde::Serialize;
use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use super::escape;

static IS_JSON: AtomicBool = AtomicBool::new(false);

/// The options of the commands that run as services.
#[derive(Debug, Args)]
pub(crate) struct LogOptions {
    /// Selects the format of the log on standard error.
    #[arg(long, env = "PINFOLD_LOG_FORMAT", default_value = "text", value_name = "FORMAT")]
    log_format: LogFormat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum LogFormat {
    Text,
    Json,
}

impl LogOptions {
    /// Sets the format for the whole process. Call this before the logger is installed.
    pub(crate) fn apply(&self) {
        IS_JSON.store(self.log_format == LogFormat::Json, Ordering::Relaxed);
    }
}

/// Returns `true` if the log and the final error are written as JSON.
pub(crate) fn is_json_log() -> bool {
    IS_JSON.load(Ordering::Relaxed)
}

/// Returns the record for the error that ends the process. No filter applies to it.
pub(in crate::output) fn error_line(error: &impl Display) -> String {
    let fields = Map::from_iter([("message".to_owned(), error.to_string().into())]);
    line(Level::ERROR, env!("CARGO_CRATE_NAME"), fields)
}

fn line(level: Level, module: &str, mut fields: Map<String, Value>) -> String {
    #[derive(Serialize)]
    struct Record<'a> {
        timestamp: String,
        level: &'a str,
        message: Value,
        #[serde(flatten)]
        fields: Map<String, Value>,
        module: &'a str,
    }
    let timestamp = format!("{:.6}", Timestamp::now());
    let message = fields.remove("message");
    let message = message.unwrap_or_else(|| "".into());
    let record = Record { timestamp, level: level.as_str(), message, fields, module };
    let text = serde_json::to_string(&record).expect("JSON values always serialize");
    escape::json_compatible(&text) + "\n"
}

pub(super) struct JsonFormat;

impl<S, N> FormatEvent<S, N> for JsonFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut fields = JsonFields(Map::new());
        let metadata = event.metadata();
        event.record(&mut fields);
        writer.write_str(&line(*metadata.level(), metadata.target(), fields.0))
    }
}

/// Collects the fields of an event. Numbers and booleans keep their types.
struct JsonFields(Map<String, Value>);

impl JsonFields {
    fn insert(&mut self, field: &Field, value: impl Into<Value>) {
        self.0.insert(field.name().to_owned(), value.into());
    }
}

impl Visit for JsonFields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.insert(field, format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.insert(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.insert(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.insert(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.insert(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.insert(field, value);
    }
}
