//! The file to which the handlers and the harness append their events.
//!
//! Every process appends whole lines with `O_APPEND`, so the file orders all events without a
//! clock. [`History`] describes the lines.

use std::cell::{Ref, RefCell};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;

use anyhow::{Context, Result};

use super::history::History;

/// The harness's handle to the ledger.
pub(super) struct Ledger {
    writer: File,
    /// The reader, and the start of a line whose end it has not seen yet.
    reader: RefCell<(BufReader<File>, String)>,
    history: RefCell<History>,
}

impl Ledger {
    pub(super) fn create(path: &Path) -> Result<Ledger> {
        let writer = File::options().append(true).create_new(true).open(path);
        let writer = writer.with_context(|| format!("cannot create {path:?}"))?;
        let reader = RefCell::new((BufReader::new(File::open(path)?), String::new()));
        Ok(Ledger { writer, reader, history: RefCell::default() })
    }

    pub(super) fn write(&self, line: &str) -> Result<()> {
        (&self.writer).write_all(format!("{line}\n").as_bytes()).context("cannot write the ledger")
    }

    /// Returns all events so far. The caller must drop the value before it awaits anything.
    pub(super) fn read(&self) -> Result<Ref<'_, History>> {
        let (reader, line) = &mut *self.reader.borrow_mut();
        while reader.read_line(line)? > 0 && line.ends_with('\n') {
            self.history.borrow_mut().push(std::mem::take(line).trim_end())?;
        }
        Ok(self.history.borrow())
    }
}
