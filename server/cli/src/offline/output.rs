//! The output writer and the error type of the offline commands.

use std::fmt::Display;
use std::io;
use std::path::Path;

use pinfold_storage::Error as StorageError;
use serde::Serialize;

use crate::output;

/// The size at which buffered lines are written, in bytes.
const BUFFER_BYTES: usize = 64 << 10;

/// An error that ends an offline command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OfflineError {
    /// The reader closed standard output.
    #[error("the output pipe was closed")]
    BrokenPipe,
    /// Writing to standard output failed for a reason other than a closed pipe.
    #[error("cannot write the output: {0}")]
    Output(io::Error),
    /// A file is damaged or unreadable.
    #[error("{}", .0.without_remedy())]
    Storage(#[from] StorageError),
    /// Data is damaged or missing, as the message explains.
    #[error("{0}")]
    Damaged(String),
    /// The backup is complete, but its source may lack writes of its ensemble.
    #[error("{0}")]
    Stale(String),
    /// The request cannot be carried out, for the given reason.
    #[error("{0}")]
    Other(String),
}

impl OfflineError {
    /// Returns the exit status for this error: 1 for damaged data, 3 for a stale backup, and 2
    /// otherwise.
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            OfflineError::Storage(error) if error.is_damage() => 1,
            OfflineError::Damaged(_) => 1,
            OfflineError::Stale(_) => 3,
            _ => 2,
        }
    }

    /// Returns `true` if the error means that data is damaged or missing.
    pub(crate) fn is_damage(&self) -> bool {
        self.exit_code() == 1
    }
}

/// Prints a warning to standard error.
pub(crate) fn warn(message: impl Display) {
    crate::print_error(format_args!("warning: {message}"));
}

/// Returns an [`OfflineError::Other`] with the given message.
pub(crate) fn other_error(text: impl Into<String>) -> OfflineError {
    OfflineError::Other(text.into())
}

/// Returns an [`OfflineError::Other`] whose message starts with `path`.
pub(crate) fn error_at(path: &Path, error: impl Display) -> OfflineError {
    other_error(format!("{}: {error}", path.display()))
}

impl From<io::Error> for OfflineError {
    fn from(error: io::Error) -> OfflineError {
        match error.kind() {
            io::ErrorKind::BrokenPipe => OfflineError::BrokenPipe,
            _ => OfflineError::Output(error),
        }
    }
}

/// A buffered writer that prints one item per line to standard output, as text or JSON.
#[derive(Debug)]
pub(crate) struct Output {
    json: bool,
    lines: String,
}

impl Output {
    pub(crate) fn new(json: bool) -> Output {
        Output { json, lines: String::new() }
    }

    /// Prints `item` on a line of its own.
    pub(crate) fn print(&mut self, item: &(impl Serialize + Display)) -> Result<(), OfflineError> {
        self.lines += &if self.json {
            serde_json::to_string(item).map_err(io::Error::from)?
        } else {
            item.to_string()
        };
        self.lines.push('\n');
        if self.lines.len() >= BUFFER_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    pub(crate) fn flush(&mut self) -> Result<(), OfflineError> {
        Ok(output::print(&std::mem::take(&mut self.lines))?)
    }
}

/// Calls `read` and retries it on failure. A read can fail temporarily while a running server is
/// changing the files.
///
/// This function gives up if the same error occurs twice in a row, or after six attempts.
pub(crate) fn retry_read<T, E: Display>(mut read: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    let mut last = String::new();
    for _ in 0..5 {
        match read() {
            Ok(found) => return Ok(found),
            Err(error) if error.to_string() == last => return Err(error),
            Err(error) => last = error.to_string(),
        }
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    read()
}
