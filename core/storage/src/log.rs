//! The segmented write-ahead log.
//!
//! The log is a sequence of numbered segment files, and records are appended to the last one. A
//! segment is synced before the next one is created, so only the last segment can end in a torn
//! write. Old records are purged by removing whole segments.

mod check;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::{self, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
pub use check::LogCheck;

use crate::error::{Context, Error, Result};
use crate::filesystem::FileSystem;
use crate::record::{self, MAX_RECORD_DATA, Record};
use crate::recovery::{self, TermRun};
use crate::segment::{HEADER, Segment, Spare, TERMINATOR};
use crate::synced_file::{Marked, SyncMark};

/// Maximum number of purged segment files that are kept for reuse.
///
/// Overwriting a file is up to twice as fast as writing to newly allocated space, and reusing a
/// file avoids the cost of freeing its blocks.
const MAX_SPARES: usize = 3;

/// The minimum preallocation size, in bytes. A new log starts with this much space, and a segment
/// grows by at least this amount.
///
/// The value is small because startup reads the entire file and most logs stay small.
const MIN_PREALLOCATION: u32 = 256 << 10;

/// The maximum capacity that the write buffer keeps between batches, in bytes. A typical batch on a
/// busy server fits in this capacity. A larger buffer is freed.
const MAX_RETAINED_BUFFER: usize = 2 << 20;

/// Options for opening a [`Log`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// The maximum size of a segment, in bytes. Defaults to 64 MiB.
    ///
    /// The log starts a new segment when the next record would exceed this size. A record that is
    /// larger than the limit gets a segment of its own.
    pub segment_bytes: u32,
    /// The maximum amount of disk space that is preallocated in one step, in bytes. Defaults to 4
    /// MiB.
    pub room_bytes: u32,
    /// The index of a record that the caller knows was synced, or 0 (the default) if no such index
    /// is known.
    ///
    /// If the readable records end before this index, recovery reports corruption instead of
    /// assuming a torn write.
    pub must_reach: u64,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self { segment_bytes: 64 << 20, room_bytes: 4 << 20, must_reach: 0 }
    }
}

/// A write-ahead log that stores consecutive records in segment files.
///
/// Records are written by [`append`](Self::append) and become durable after [`sync`](Self::sync).
/// Once a write, truncation or sync has failed, every method that modifies the log returns
/// [`Error::Poisoned`].
pub struct Log {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    cluster: u64,
    options: LogOptions,
    // The segments, oldest first. There is always at least one, and records are appended to the
    // last.
    segments: Vec<Segment>,
    // The number of the segment that was created last. It is known even if `set_aside` has failed.
    last_number: u64,
    spares: Vec<Spare>,
    // The terms of the records, oldest first.
    terms: Vec<TermRun>,
    // The offset up to which the last segment is known to be durable.
    durable: u32,
    syncing: Option<RunningSync>,
    // The data directory that the log belongs to, and its sync mark once the server has opened it.
    pub(crate) data_dir: Option<PathBuf>,
    synced_file: Option<Arc<SyncMark>>,
    buffer: BytesMut,
    is_poisoned: bool,
}

/// The end of the log at the start of a background sync. The sync covers nothing after it.
#[derive(Clone, Copy)]
struct RunningSync {
    /// The offset in the last segment.
    end: u32,
    /// The index of the last record.
    index: u64,
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log")
            .field("dir", &self.dir)
            .field("first", &self.first_index())
            .field("last", &self.last_index())
            .finish_non_exhaustive()
    }
}

impl Log {
    /// Opens the log in `dir` and runs crash recovery. The directory is created if necessary.
    ///
    /// Recovery truncates a torn write at the end of the log and makes the remaining records
    /// durable. A new log starts at index 1.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Corrupt`] if the log is corrupt in a way that a crash cannot explain. No
    /// segment is modified in that case. Returns [`Error::Io`] if a file operation fails.
    pub fn open(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        cluster: u64,
        options: LogOptions,
    ) -> Result<Self> {
        fs.create_dir_all(dir).context("create", dir)?;
        let recovered = recovery::recover(&*fs, dir, cluster, options.must_reach)?;
        fs.sync_dir(dir).context("sync", dir)?;
        let mut log = Self {
            fs,
            dir: dir.to_owned(),
            cluster,
            options,
            last_number: recovered.segments.last().map_or(0, |segment| segment.number),
            segments: recovered.segments,
            spares: Vec::new(),
            terms: recovered.terms,
            durable: HEADER,
            syncing: None,
            data_dir: None,
            synced_file: None,
            buffer: BytesMut::new(),
            is_poisoned: false,
        };
        match log.segments.last() {
            Some(last) => log.durable = last.end,
            None => log.add_segment(1, 1)?,
        }
        Ok(log)
    }

    /// Makes every later sync advance `mark`.
    pub fn set_mark(&mut self, mark: Arc<SyncMark>) {
        self.synced_file = Some(mark);
    }

    /// Returns the index of the first record. If the log is empty, returns the index that the next
    /// record will have.
    pub fn first_index(&self) -> u64 {
        self.segments.first().map_or(1, |segment| segment.first)
    }

    /// Returns the index of the last record, or `first_index() - 1` if the log is empty.
    pub fn last_index(&self) -> u64 {
        self.segments.last().map_or(0, Segment::last)
    }

    /// Returns the term of the record at `index`, or `None` if the log does not contain that
    /// record.
    pub fn term(&self, index: u64) -> Option<u64> {
        if index < self.first_index() || index > self.last_index() {
            return None;
        }
        let run = self.terms.partition_point(|run| run.first <= index);
        run.checked_sub(1).map(|run| self.terms[run].term)
    }

    /// Appends records to the log, using one write per segment.
    ///
    /// The records are not durable until [`sync`](Self::sync) returns.
    ///
    /// # Errors
    ///
    /// Returns [`Error::TooLarge`] or [`Error::OutOfOrder`] if a record is invalid, in which case
    /// nothing is written. Returns [`Error::Io`] and poisons the log if a write fails.
    pub fn append(&mut self, records: &[Record]) -> Result<()> {
        self.check_not_poisoned()?;
        let mut last = self.last_index();
        for record in records {
            let size = record.data.len();
            let limit = MAX_RECORD_DATA;
            if size > limit {
                return Err(Error::TooLarge { what: "a log record", size, limit });
            }
            if record.index != last + 1 {
                return Err(Error::OutOfOrder { index: record.index, last });
            }
            last = record.index;
        }
        self.poison_on_error(|log| log.write(records))
    }

    /// Starts syncing in the background, so that the caller can do other work before it calls
    /// [`sync`](Self::sync).
    pub fn begin_sync(&mut self) {
        // A failed `reset` can leave the log without a segment. `sync` reports the failure.
        if self.is_poisoned || self.syncing.is_some() {
            return;
        }
        let durable = self.durable;
        let segment = self.last_segment();
        if segment.end > durable {
            segment.file.begin_sync();
            self.syncing = Some(RunningSync { end: segment.end, index: segment.last() });
        }
    }

    /// Polls the sync that [`begin_sync`](Self::begin_sync) has started, and returns its duration.
    /// Records that were appended after its start are not durable yet.
    ///
    /// # Errors
    ///
    /// See [`sync`](Self::sync).
    pub fn poll_sync(&mut self, context: &mut task::Context<'_>) -> Poll<Result<Duration>> {
        self.check_not_poisoned()?;
        let Some(RunningSync { end, index }) = self.syncing else {
            return Poll::Ready(Ok(Duration::ZERO));
        };
        let segment = self.last_segment();
        let synced = ready!(segment.file.poll_sync(context)).context("sync", &segment.path);
        let elapsed = self.poison_on_error(|_| synced)?;

        // The sync mark may only rise after the sync. Otherwise, recovery would take a torn write
        // for the loss of durable records.
        self.set_durable(end);
        if let Some(synced_file) = &self.synced_file {
            synced_file.advance(index);
        }
        Poll::Ready(Ok(elapsed))
    }

    /// Waits until all appended records are durable, and returns the duration of the sync. This
    /// takes at most one `fdatasync`.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] and poisons the log if the sync fails. A failed sync is never retried,
    /// because the operating system may have discarded the unwritten data.
    pub fn sync(&mut self) -> Result<Duration> {
        self.check_not_poisoned()?;
        let elapsed = self.poison_on_error(Self::sync_last)?;
        if let Some(synced_file) = &self.synced_file {
            synced_file.advance(self.last_index());
        }
        Ok(elapsed)
    }

    /// Reads the records in `low..high`.
    ///
    /// Reading stops early once the encoded records exceed `max_bytes`, but a non-empty range
    /// always yields at least one record.
    ///
    /// # Errors
    ///
    /// Returns [`Error::OutOfRange`] if the log does not contain the whole range,
    /// [`Error::Corrupt`] if a record is corrupt, and [`Error::Io`] if a read fails.
    pub fn read(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<Record>> {
        let first = self.first_index();
        let last = self.last_index();
        if low >= high {
            return Ok(Vec::new());
        }
        if low < first || high > last + 1 {
            let index = if low < first { low } else { high - 1 };
            return Err(Error::OutOfRange { index, first, last });
        }
        let mut out: Vec<Record> = Vec::new();
        let mut bytes = 0;
        while (out.len() as u64) < high - low && (out.is_empty() || bytes < max_bytes) {
            let next = low + out.len() as u64;
            let at = self.segments.partition_point(|segment| segment.first <= next) - 1;
            let segment = &self.segments[at];
            let until = high.min(segment.last() + 1);
            let part = segment.read(next, until, max_bytes - bytes)?;
            bytes += part.iter().map(|record| record.size() as u64).sum::<u64>();
            bytes = bytes.min(max_bytes);
            out.extend(part);
        }
        Ok(out)
    }

    /// Removes all records after `index`. The removal is durable when this method returns.
    ///
    /// # Errors
    ///
    /// Returns [`Error::OutOfRange`] if `index` is less than `first_index() - 1`. Returns
    /// [`Error::Io`] and poisons the log if a file operation fails.
    pub fn truncate_after(&mut self, index: u64) -> Result<()> {
        self.check_not_poisoned()?;
        let first = self.first_index();
        let last = self.last_index();
        if index + 1 < first {
            return Err(Error::OutOfRange { index, first, last });
        }
        if index >= last {
            return Ok(());
        }
        self.poison_on_error(|log| {
            log.lower_synced_index(index)?;
            log.truncate_segments_after(index)
        })
    }

    /// Removes every segment whose records all come before `index`.
    ///
    /// Only whole segments are removed, so some records before `index` may remain.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] and poisons the log if a file operation fails.
    pub fn purge_before(&mut self, index: u64) -> Result<()> {
        self.check_not_poisoned()?;
        self.poison_on_error(|log| {
            // Remove the oldest segment first and sync each removal, so that a crash cannot leave a
            // gap.
            while log.segments.len() > 1 && log.segments[1].first <= index {
                let segment = log.segments.remove(0);
                if log.spares.len() < MAX_SPARES && !segment.file.has_other_links() {
                    log.spares.push(segment.retire(&*log.fs, &log.dir)?);
                } else {
                    log.remove_segment(segment)?;
                }
            }
            let first = log.first_index();
            let obsolete = log.terms.partition_point(|run| run.first <= first).saturating_sub(1);
            log.terms.drain(..obsolete);
            Ok(())
        })
    }

    /// Removes all records and restarts the log at index `next`.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] and poisons the log if a file operation fails.
    pub fn reset(&mut self, next: u64) -> Result<()> {
        self.check_not_poisoned()?;
        self.poison_on_error(|log| {
            // A crash can leave any prefix of the old log.
            log.lower_synced_index(0)?;
            let number = log.segments.last().map_or(0, |segment| segment.number);
            // Remove the newest segment first, so that a crash leaves a valid prefix of the log.
            while let Some(segment) = log.segments.pop() {
                log.remove_segment(segment)?;
            }
            log.terms.clear();
            log.add_segment(number + 1, next)
        })
    }

    /// Returns the disk space used by the log, in bytes. This includes preallocated space and spare
    /// segment files.
    pub fn disk_bytes(&self) -> u64 {
        let segments = self.segments.iter().map(|segment| segment.allocated);
        segments.chain(self.spares.iter().map(|spare| spare.allocated)).sum()
    }

    /// Durably limits the sync mark to `index`, so that removing the later records does not look
    /// like damage.
    fn lower_synced_index(&self, index: u64) -> Result<()> {
        if let Some(synced_file) = &self.synced_file {
            return synced_file.lower(index);
        }
        if let Some(dir) = &self.data_dir
            && let Ok(recorded) = Marked::read(&*self.fs, dir)
            && recorded.synced > index
        {
            SyncMark::open(Arc::clone(&self.fs), dir, Marked { synced: index, ..recorded })?;
        }
        Ok(())
    }

    fn check_not_poisoned(&self) -> Result<()> {
        if self.is_poisoned { Err(Error::Poisoned { path: self.dir.clone() }) } else { Ok(()) }
    }

    fn poison_on_error<T>(&mut self, operation: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let result = operation(self);
        self.is_poisoned = result.is_err();
        result
    }

    fn write(&mut self, records: &[Record]) -> Result<()> {
        let size: usize = records.iter().map(Record::size).sum();
        self.buffer.reserve(size.min(self.options.segment_bytes as usize) + TERMINATOR.len());
        for record in records {
            let segment = self.last_segment();
            let used = segment.end as usize + self.buffer.len();
            let limit = self.options.segment_bytes as usize;
            let has_records = used > HEADER as usize;
            if has_records && used + record.size() > limit {
                self.roll(record.index)?;
            }

            let durable = self.durable;
            let buffered = self.buffer.len();
            let last = self.segments.len() - 1;
            let segment = &mut self.segments[last];
            let offset = segment.end + buffered as u32;
            let salt = segment.salt();
            segment.offsets.push(offset);
            // Each record stores how much of the segment was synced before it was written, which
            // lets recovery tell damage in that part from a torn write.
            record::encode(record, salt, u64::from(offset), durable, &mut self.buffer);
            if self.terms.last().is_none_or(|run| run.term != record.term) {
                self.terms.push(TermRun { first: record.index, term: record.term });
            }
        }
        self.flush()
    }

    fn last_segment(&mut self) -> &mut Segment {
        // The list is never empty, because `open` and `reset` both finish by adding a segment.
        let last = self.segments.len() - 1;
        &mut self.segments[last]
    }

    /// Writes the buffered records to the last segment, preallocating more space if necessary.
    fn flush(&mut self) -> Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let mut buffer = std::mem::take(&mut self.buffer);
        let written = buffer.len() as u32;
        buffer.extend_from_slice(&TERMINATOR);

        let preallocation = u64::from(self.options.room_bytes);
        let limit = self.options.segment_bytes;
        let segment = self.last_segment();
        let needed = u64::from(segment.end) + buffer.len() as u64;
        if needed > segment.allocated {
            let step = preallocation.min(segment.allocated.max(u64::from(MIN_PREALLOCATION)));
            let new_size = (segment.allocated + step).min(u64::from(limit)).max(needed);
            segment.file.allocate(new_size).context("allocate space for", &segment.path)?;
            segment.allocated = new_size;
        }

        let end = u64::from(segment.end);
        segment.file.write_at(&buffer, end).context("write", &segment.path)?;
        // `written` excludes the terminator, so the next append overwrites it.
        segment.end += written;
        if buffer.capacity() <= MAX_RETAINED_BUFFER {
            buffer.clear();
            self.buffer = buffer;
        }
        Ok(())
    }

    fn sync_last(&mut self) -> Result<Duration> {
        let durable = self.durable;
        let segment = self.last_segment();
        if segment.end <= durable {
            return Ok(Duration::ZERO);
        }
        let elapsed = segment.file.sync().context("sync", &segment.path)?;
        let end = segment.end;
        self.set_durable(end);
        Ok(elapsed)
    }

    /// Records a completed sync of the last segment, which supersedes any background sync.
    fn set_durable(&mut self, end: u32) {
        self.durable = end;
        self.syncing = None;
    }

    /// Closes the last segment and starts a new one at index `next`.
    ///
    /// The old segment is truncated to its records and synced before the new one is created, so
    /// only the last segment can end in a torn write.
    fn roll(&mut self, next: u64) -> Result<()> {
        self.flush()?;
        let segment = self.last_segment();
        let end = segment.end;
        segment.truncate(end)?;
        let number = segment.number + 1;
        self.add_segment(number, next)
    }

    fn add_segment(&mut self, number: u64, first: u64) -> Result<()> {
        let fs = &*self.fs;
        let dir = &self.dir;
        let spare = match self.spares.pop() {
            Some(spare) => spare,
            None => {
                let cap = if self.segments.is_empty() { MIN_PREALLOCATION } else { u32::MAX };
                let preallocation =
                    self.options.room_bytes.min(self.options.segment_bytes).min(cap);
                Spare::new(fs, dir, number, u64::from(preallocation))?
            }
        };
        let segment = Segment::create(fs, dir, self.cluster, number, first, spare)?;
        self.segments.push(segment);
        self.last_number = number;
        self.set_durable(HEADER);
        Ok(())
    }

    fn truncate_segments_after(&mut self, index: u64) -> Result<()> {
        // Remove the newest segment first and sync each removal, so that a crash cannot leave a
        // gap.
        while self.segments.len() > 1 && self.last_segment().first > index {
            if let Some(segment) = self.segments.pop() {
                self.remove_segment(segment)?;
            }
        }
        let segment = self.last_segment();
        let end = segment.offset(index + 1);
        segment.truncate(end)?;
        self.set_durable(end);
        let kept = self.terms.partition_point(|run| run.first <= index);
        self.terms.truncate(kept);
        Ok(())
    }

    fn remove_segment(&self, segment: Segment) -> Result<()> {
        // Close the file first, so that the file system can free its space in the background.
        let Segment { path, file, .. } = segment;
        drop(file);
        self.fs.remove(&path).context("remove", &path)?;
        self.fs.sync_dir(&self.dir).context("sync", &self.dir)
    }
}
