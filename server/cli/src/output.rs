//! The only module that writes to standard output and standard error.
//!
//! Paths, data, names and failure reasons come from other clients. A control character in them
//! could rewrite the screen or send commands to the terminal, so everything that goes to a terminal
//! passes through [`escape`]. Standard output that goes to a pipe or a file is not changed.
//!
//! Clippy rejects `print!`, `io::stdout` and their relatives in the rest of the crate.

#![allow(clippy::disallowed_methods)]

pub(crate) mod escape;
mod logging;
mod progress;

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::sync::LazyLock;

pub(crate) use logging::json::{LogOptions, is_json_log};
pub(crate) use logging::queue::{MAX_DETAILS_BYTES, flush_log, init_queued_logging, log_details};
pub(crate) use logging::{init_logging, truncate};
pub(crate) use progress::Progress;

static STDOUT_IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());
static STDERR_IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stderr().is_terminal());

/// Returns `true` if standard output is a terminal.
pub(crate) fn is_terminal() -> bool {
    *STDOUT_IS_TERMINAL
}

/// Writes text or JSON to standard output and flushes it.
///
/// Newlines and tabs are kept, so pass a field that must stay on its line through [`escape::line`].
pub(crate) fn print(text: &str) -> io::Result<()> {
    if is_terminal() {
        write_stdout(escape::json_compatible(text).as_bytes())
    } else {
        write_stdout(text.as_bytes())
    }
}

/// Writes a znode's data or a task's result to standard output.
///
/// A pipe or a file receives exactly these bytes. A terminal receives [`escape::data`] and a final
/// newline, so that the shell's prompt starts on its own line.
pub(crate) fn print_data(bytes: &[u8]) -> io::Result<()> {
    if !is_terminal() || bytes.is_empty() {
        return write_stdout(bytes);
    }
    let text = escape::data(bytes);
    print(&format!("{}\n", text.strip_suffix('\n').unwrap_or(&text)))
}

/// Clears the screen if standard output is a terminal.
pub(crate) fn clear_screen() -> io::Result<()> {
    write_stdout(if is_terminal() { b"\x1b[H\x1b[J" } else { b"" })
}

/// Prints `message` to standard error, prefixed with the program name.
pub(crate) fn print_error(message: impl Display) {
    if is_json_log() {
        let _ = write_stderr(logging::json::error_line(&message).as_bytes());
    } else {
        print_diagnostic(&format!("pinfold: {message}\n"))
    }
}

/// Prints `text` to standard error. It is escaped even in a file, which a person will read later.
///
/// Write errors are ignored, because standard error may be a closed pipe or a file on a full disk.
pub(crate) fn print_diagnostic(text: &str) {
    let _ = write_stderr(escape::lines(text).as_bytes());
}

/// Copies a program's standard error to ours. The bytes are escaped only for a terminal.
pub(crate) fn forward_stderr(bytes: &[u8]) -> io::Result<()> {
    if *STDERR_IS_TERMINAL {
        write_stderr(escape::lines(&String::from_utf8_lossy(bytes)).as_bytes())
    } else {
        write_stderr(bytes)
    }
}

fn write_stdout(bytes: &[u8]) -> io::Result<()> {
    let _erased = is_terminal().then(progress::erase);
    let mut out = io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush())
}

fn write_stderr(bytes: &[u8]) -> io::Result<()> {
    let _erased = STDERR_IS_TERMINAL.then(progress::erase);
    io::stderr().write_all(bytes)
}
