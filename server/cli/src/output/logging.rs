//! Writes the log of the server, the client and the recipes to standard error.

pub(super) mod json;
pub(super) mod queue;

use std::borrow::Cow;
use std::{fmt, io};

use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};

use super::{STDERR_IS_TERMINAL, escape, write_stderr};

/// The filter that applies if `PINFOLD_LOG` is not set.
///
/// The client logs routine connection events at `info`, which would clutter every command. The
/// warning about a cancelled task would only repeat what `queue cancel` was asked to do.
const DEFAULT_FILTER: &str =
    "info,pinfold_client=warn,pinfold_recipes::jobs::manage::cancellation=error";

/// Installs the global logger.
pub(crate) fn init_logging() {
    install(filter_or(DEFAULT_FILTER), true, || LogWriter);
}

/// Returns the filter in `PINFOLD_LOG`, or else `default`.
fn filter_or(default: &str) -> EnvFilter {
    EnvFilter::try_from_env("PINFOLD_LOG").unwrap_or_else(|_| default.into())
}

/// Installs a global logger that writes to `writer`.
fn install<W>(filter: EnvFilter, shows_module: bool, writer: W)
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let allows_color = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let logger = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .fmt_fields(EscapedFields)
        .with_ansi(*STDERR_IS_TERMINAL && allows_color)
        .with_target(shows_module)
        .with_writer(writer)
        // Don't let the logger report its own write errors. If writing to standard error fails, the
        // logger would write the report to standard error too, and that second write would panic.
        .log_internal_errors(false);
    if json::is_json_log() { logger.event_format(json::JsonFormat).init() } else { logger.init() }
}

/// Removes the middle of a text that has more than `limit` bytes. Both ends are kept, because
/// Python ends a stack trace with its most important lines and Node starts it with them.
pub(crate) fn truncate(text: &str, limit: usize) -> Cow<'_, str> {
    if text.len() <= limit {
        return text.into();
    }
    let start = text.floor_char_boundary(limit / 2);
    let end = text.ceil_char_boundary(text.len() - limit / 2);
    format!("{} [{} bytes omitted] {}", &text[..start], end - start, &text[end..]).into()
}

/// A formatter that escapes the message and the fields of an event, but not the colours that the
/// logger puts around them. Newlines are escaped too, so a field cannot forge a log line.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut out: Writer<'writer>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        out.write_str(&escape::log_field(&text))
    }
}

/// The destination of formatted log lines.
struct LogWriter;

impl io::Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        write_stderr(line).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::sync::Arc;

    use super::*;

    #[test]
    fn long_text_loses_its_middle_at_character_boundaries() {
        assert_eq!(truncate("abcdef", 6), "abcdef");
        assert_eq!(truncate("ééééé", 6), "é [6 bytes omitted] é");
    }

    #[test]
    fn message_and_fields_stay_on_one_line_without_control_characters() {
        let (mut reader, writer) = io::pipe().unwrap();
        let logger = tracing_subscriber::fmt().fmt_fields(EscapedFields).with_ansi(false);
        tracing::subscriber::with_default(logger.with_writer(Arc::new(writer)).finish(), || {
            tracing::warn!(reason = %"\u{1b}[2J\nforged", "task\t{}", "\u{202e}");
        });
        let mut log = String::new();
        reader.read_to_string(&mut log).unwrap();
        assert!(log.ends_with("task\t\\u{202e} reason=\\u{1b}[2J\\nforged\n"), "{log:?}");
    }
}
