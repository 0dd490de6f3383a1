//! `pinfold log dump` and `pinfold log verify`, which read the log segments of a data directory.

use std::fmt;
use std::io::ErrorKind::{NotADirectory, NotFound};
use std::path::Path;
use std::sync::Arc;

use pinfold_storage::{Error, Inspection, OsFileSystem, Rest, SegmentContents};
use serde::Serialize;

use super::completeness::{check_log, is_data_directory};
use super::entries::Line;
use super::output::{OfflineError, Output, retry_read, warn};
use super::ranges::views;
use super::target::IDENTITY_FILE;

/// Opens a data directory or a backup for reading without locking it.
pub(crate) fn inspect(directory: &Path) -> Result<Inspection, OfflineError> {
    let opened = retry_read(|| Inspection::open(Arc::new(OsFileSystem), directory));
    let opened = opened.map_err(|error| match &error {
        Error::Io { source, .. } if matches!(source.kind(), NotFound | NotADirectory) => {
            let cause = if !directory.exists() {
                "it does not exist"
            } else if !directory.is_dir() {
                "it is a file"
            } else if directory.join("version-2").is_dir() {
                "it holds Apache ZooKeeper's data, which `pinfold import --zookeeper` converts"
            } else {
                "it has no file pinfold.id"
            };
            let path = directory.display();
            OfflineError::Other(format!("{path} is not a Pinfold data directory: {cause}"))
        }
        _ => error.into(),
    })?;
    if opened.listed_ranges().is_some_and(<[_]>::is_empty) {
        let path = directory.display();
        return Err(OfflineError::Damaged(format!("no backup into {path} has completed yet")));
    }
    Ok(opened)
}

/// Opens a directory like [`inspect`], but only warns if its identity file is damaged, or is
/// missing from a data directory.
pub(super) fn inspect_despite_identity(directory: &Path) -> Result<Inspection, OfflineError> {
    inspect(directory).or_else(|error| {
        let file = directory.join(IDENTITY_FILE);
        let opened = Inspection::open_without_identity(Arc::new(OsFileSystem), directory);
        let opened =
            opened.filter(|opened| file.exists() || is_data_directory(opened)).ok_or(error)?;
        warn(format!("{} is damaged or missing; continuing without it", file.display()));
        Ok(opened)
    })
}

/// Calls `visit` for each log segment in order. The ranges of a backup are read one after another.
///
/// If a segment is damaged, `visit` receives the records before the damage, and then the error is
/// returned.
fn for_each_segment(
    directory: &Inspection,
    mut visit: impl FnMut(&SegmentContents) -> Result<(), OfflineError>,
) -> Result<(), OfflineError> {
    views(directory).iter().try_for_each(|view| read_segments(view, &mut visit))
}

fn read_segments(
    directory: &Inspection,
    mut visit: impl FnMut(&SegmentContents) -> Result<(), OfflineError>,
) -> Result<(), OfflineError> {
    let numbers = retry_read(|| directory.segments())?;
    let mut previous: Option<SegmentContents> = None;
    for (index, number) in numbers.iter().enumerate() {
        let is_last = index + 1 == numbers.len();
        // Treat damage as a read error, so that the read is retried. A segment can briefly appear
        // damaged while a running server is writing to it.
        let mut partial = None;
        let read = retry_read(|| {
            let mut contents = directory.segment(*number, is_last, previous.as_ref())?;
            match std::mem::replace(&mut contents.rest, Rest::Nothing) {
                Rest::Damaged(error) => {
                    partial = Some(contents);
                    Err(error)
                }
                rest => Ok(SegmentContents { rest, ..contents }),
            }
        });
        match read {
            Ok(contents) => {
                visit(&contents)?;
                previous = Some(contents);
            }
            Err(error) => {
                // The server may have purged the segment since it was listed.
                if !retry_read(|| directory.segments())?.contains(number) {
                    previous = None;
                    continue;
                }
                if let Some(contents) = partial {
                    visit(&contents)?;
                }
                return Err(error.into());
            }
        }
    }
    Ok(())
}

/// Returns the error for a record that passes its checksum but cannot be decoded.
fn undecodable(contents: &SegmentContents, offset: u64, reason: String) -> OfflineError {
    Error::Corrupt { path: contents.path.clone(), offset, reason }.into()
}

/// Prints the records whose index is in `from..=to`.
pub(crate) fn dump(out: &mut Output, dir: &Path, from: u64, to: u64) -> Result<bool, OfflineError> {
    if from > to {
        return Err(OfflineError::Other(format!("--from {from} is greater than --to {to}")));
    }
    let directory = inspect_despite_identity(dir)?;
    for_each_segment(&directory, |contents| {
        let file = contents.path.display().to_string();
        for (offset, record) in &contents.records {
            if (from..=to).contains(&record.index) {
                let line = Line::new(&file, *offset, record);
                out.print(&line.map_err(|reason| undecodable(contents, *offset, reason))?)?;
            }
        }
        out.flush()?;
        report_torn_write(contents);
        Ok(())
    })?;
    // A dump of a whole log must not look complete if records are missing.
    if to == u64::MAX {
        check_ends(&directory)?;
    }
    Ok(true)
}

/// Returns an error if records are missing between the newest snapshot and the end of the log.
fn check_ends(directory: &Inspection) -> Result<(), OfflineError> {
    for view in views(directory) {
        for warning in check_log(&view)?.gaps {
            warn(warning);
        }
    }
    Ok(())
}

fn report_torn_write(contents: &SegmentContents) {
    if matches!(contents.rest, Rest::Torn) {
        let file = contents.path.display();
        let offset = contents.end;
        crate::print_error(format_args!("{file}: incomplete write at offset {offset}"));
    }
}

/// The summary of one log segment.
#[derive(Debug, Serialize)]
struct Segment {
    file: String,
    first: u64,
    last: u64,
    records: usize,
    bytes: u64,
    /// The offset at which an incomplete write starts, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    torn_at: Option<u64>,
}

impl fmt::Display for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Segment { file, first, last, records, bytes, .. } = self;
        match records {
            0 => write!(f, "{file}: no records, the next index is {first}")?,
            _ => write!(f, "{file}: records {first} to {last}, {bytes} bytes")?,
        }
        match self.torn_at {
            Some(offset) => write!(f, ", then an incomplete write at offset {offset}"),
            None => Ok(()),
        }
    }
}

/// Decodes every record, prints a summary of each segment, and checks that the log is complete.
pub(crate) fn verify(out: &mut Output, dir: &Path) -> Result<bool, OfflineError> {
    let directory = inspect(dir)?;
    for_each_segment(&directory, |contents| {
        let file = contents.path.display().to_string();
        for (offset, record) in &contents.records {
            let line = Line::new(&file, *offset, record);
            line.map_err(|reason| undecodable(contents, *offset, reason))?;
        }
        out.print(&Segment {
            file,
            first: contents.first,
            last: contents.last(),
            records: contents.records.len(),
            bytes: contents.end,
            torn_at: matches!(contents.rest, Rest::Torn).then_some(contents.end),
        })
    })?;
    check_ends(&directory)?;
    Ok(true)
}
