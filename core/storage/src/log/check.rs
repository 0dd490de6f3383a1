//! Checks the files of an open log, and replaces them if they are damaged.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use super::Log;
use crate::datadir::{Quarantine, sync_parents};
use crate::error::{Context, Error, Result};
use crate::filesystem::FileSystem;
use crate::record::Salt;
use crate::segment::{self, HEADER, Segment};

/// A description of what the files of a log must contain, which any thread can verify.
///
/// The files are opened by name, so the check notices a deleted file that the log still has open.
/// It may fail by mistake if the log is truncated or purged in the meantime.
#[derive(Debug)]
pub struct LogCheck {
    fs: Arc<dyn FileSystem>,
    segments: Vec<Expected>,
    next: u64,
}

#[derive(Debug)]
struct Expected {
    path: PathBuf,
    salt: Salt,
    end: u32,
    /// The indexes of the records to read, and their byte offsets.
    records: Option<(Range<u64>, Range<u32>)>,
}

impl LogCheck {
    /// Returns the index of the first record after those that this check reads.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// Runs the check.
    ///
    /// # Errors
    ///
    /// Returns an error for which [`Error::is_unreadable`] holds if a file is damaged or missing,
    /// and [`Error::Io`] if it cannot be checked.
    pub fn run(&self) -> Result<()> {
        for Expected { path, salt, end, records } in &self.segments {
            let file = self.fs.open_to_read(path).context("open", path);
            let file = file.map_err(Error::missing_as_damage)?;
            let size = file.size().context("read the size of", path)?;
            if size < u64::from(*end) {
                let reason = format!("the file ends, but {end} bytes were written");
                return Err(Error::corrupt(path, size, reason));
            }
            let mut header = [0; HEADER as usize];
            file.read_at(&mut header, 0).context("read", path)?;
            segment::read_header(path, &header, salt.cluster, salt.segment)?;
            if let Some((indexes, offsets)) = records.clone() {
                segment::read_records(&*file, path, *salt, indexes, offsets)?;
            }
        }
        Ok(())
    }
}

impl Log {
    /// Returns a check of every segment's header and length, and of about `max_bytes` of records
    /// from index `from` on.
    pub fn check(&self, from: u64, mut max_bytes: u32) -> LogCheck {
        let mut next = from.max(self.first_index());
        let expect = |segment: &Segment| {
            let is_next = max_bytes > 0 && (segment.first..=segment.last()).contains(&next);
            let records = is_next.then(|| {
                let low = next;
                let start = segment.offset(next);
                let limit = start.saturating_add(max_bytes);
                next = segment.first + segment.offsets.partition_point(|at| *at < limit) as u64;
                max_bytes = limit.saturating_sub(segment.offset(next));
                (low..next, start..segment.offset(next))
            });
            Expected { path: segment.path.clone(), salt: segment.salt(), end: segment.end, records }
        };
        let segments = self.segments.iter().map(expect).collect();
        LogCheck { fs: self.fs.clone(), segments, next }
    }

    /// Restarts the log at index `next` like [`reset`](Self::reset), but moves the segments that
    /// still exist into `quarantine`. The new log relies on no earlier write, so this also revives
    /// a poisoned log.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] and poisons the log if a file operation fails.
    pub fn set_aside(&mut self, quarantine: &mut Quarantine, next: u64) -> Result<()> {
        self.poison_on_error(|log| {
            log.buffer.clear();
            // The spare files may have been deleted too. Startup removes those that remain.
            log.spares.clear();
            log.segments.clear();
            log.terms.clear();
            quarantine.take(&log.dir, |name| Segment::parse_number(name).is_some())?;
            log.fs.create_dir_all(&log.dir).context("create", &log.dir)?;
            sync_parents(&*log.fs, &log.dir);
            log.add_segment(log.last_number + 1, next)
        })
    }
}
