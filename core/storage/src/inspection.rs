//! Read-only access to a data directory.
//!
//! This module never locks, creates, repairs or removes a file. It is safe to use while a server is
//! running, because a finished snapshot never changes and the log grows at its end. Note that the
//! server may append records while we read the last segment. Those records may be omitted or
//! reported as a torn write.

mod lost_identity;
mod records;
mod survey;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
pub use records::{LogEnd, Records, StoredRecord};
pub use survey::RestorableRange;
pub(crate) use survey::Stretch;

use crate::backup::Manifest;
use crate::datadir::{self, Identity};
use crate::error::{Context, Error, Result};
use crate::filesystem::FileSystem;
use crate::record::{self, Record};
use crate::recovery::{self, PreviousSegment};
use crate::register::Register;
use crate::segment::{HEADER, Segment};
use crate::snapshot::{SnapshotId, SnapshotReader};

/// A read-only view of a data directory or a backup.
#[derive(Clone)]
pub struct Inspection {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    identity: Identity,
    /// The directory that contains the log segments.
    log: PathBuf,
    manifest: Option<Arc<Manifest>>,
    /// The range whose files this view is limited to.
    scope: Option<RestorableRange>,
}

impl fmt::Debug for Inspection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, identity, .. } = self;
        f.debug_struct("Inspection").field("path", path).field("identity", identity).finish()
    }
}

/// The readable contents of a log segment.
#[derive(Debug)]
pub struct SegmentContents {
    /// The path of the segment file.
    pub path: PathBuf,
    /// The sequence number of the segment.
    pub number: u64,
    /// The index of the first record. If the segment is empty, this is the index that its first
    /// record will have.
    pub first: u64,
    /// The readable records, each paired with its byte offset in the file.
    pub records: Vec<(u64, Record)>,
    /// The end of the last readable record, in bytes from the start of the file.
    pub end: u64,
    /// The state of the file after the last readable record.
    pub rest: Rest,
}

/// The state of a segment file after its last readable record.
#[derive(Debug)]
pub enum Rest {
    /// The file ends, or the remainder is unused space.
    Nothing,
    /// The file contains an incomplete write, which was either interrupted by a crash or is still
    /// in progress. A server truncates it at startup.
    Torn,
    /// The file is corrupt in a way that a crash cannot explain. A server refuses to start from
    /// this directory.
    Damaged(Error),
}

impl Inspection {
    /// Opens a data directory or a backup for reading.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if `path` does not exist or is not a data directory. Returns
    /// [`Error::Corrupt`], [`Error::Incomplete`] or [`Error::Format`] if the identity file or the
    /// manifest is damaged or unsupported.
    pub fn open(fs: Arc<dyn FileSystem>, path: &Path) -> Result<Self> {
        if let Some(manifest) = Manifest::read(&*fs, path)? {
            return Ok(Self::of_backup(fs, path, manifest));
        }
        let (identity, log_dir) = datadir::read_identity(&*fs, path)?;
        let log = log_dir.as_deref().unwrap_or(path).join(datadir::LOG_SUBDIR);
        Ok(Self { fs, path: path.to_owned(), identity, log, manifest: None, scope: None })
    }

    /// Returns a view of the backup at `path`, as `manifest` describes it.
    pub(crate) fn of_backup(fs: Arc<dyn FileSystem>, path: &Path, manifest: Manifest) -> Self {
        Self {
            fs,
            path: path.to_owned(),
            identity: manifest.identity(),
            log: path.join(datadir::LOG_SUBDIR),
            manifest: Some(Arc::new(manifest)),
            scope: None,
        }
    }

    /// Returns the ranges that the manifest of a backup lists, oldest first. Returns `None` if the
    /// directory has no manifest.
    pub fn listed_ranges(&self) -> Option<&[RestorableRange]> {
        self.manifest.as_ref().map(|manifest| &manifest.ranges[..])
    }

    /// Returns a view that contains only the snapshots and log segments of `range`.
    pub fn within(&self, range: &RestorableRange) -> Inspection {
        Inspection { scope: Some(range.clone()), ..self.clone() }
    }

    /// Returns the range that was passed to [`Inspection::within`].
    pub fn scope(&self) -> Option<&RestorableRange> {
        self.scope.as_ref()
    }

    /// Returns `true` if the directory is a backup that had a manifest and has lost it.
    pub fn has_lost_manifest(&self) -> bool {
        self.manifest.is_none() && self.identity.note == Manifest::NOTE
    }

    /// Reads the [`Register`] in the file `name`. Returns `None` if the file does not exist.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Register::read`].
    pub fn register(&self, name: &str) -> Result<Option<Bytes>> {
        Register::new(Arc::clone(&self.fs), &self.path, name).read()
    }

    /// Returns the path of the data directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the identity of the data directory.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Returns the numbers of the log segments, in ascending order.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Incomplete`] if the log directory is missing, and [`Error::Io`] if it
    /// cannot be listed.
    pub fn segments(&self) -> Result<Vec<u64>> {
        if let Some(scope) = &self.scope {
            return Ok(scope.segments.clone().collect());
        }
        let names = self.fs.list(&self.log).context("list", &self.log);
        let names = names.map_err(Error::missing_as_damage)?;
        let mut numbers: Vec<u64> =
            names.iter().filter_map(|name| Segment::parse_number(name)).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// Reads the log segment with the given number.
    ///
    /// `before` is the preceding segment. If it is provided, this method checks that the two
    /// segments are consecutive. An incomplete write is only reported as [`Rest::Torn`] if
    /// `is_last` is `true`, because earlier segments are always complete.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Incomplete`] if the file is missing, and [`Error::Io`] if it cannot be
    /// read. Returns [`Error::Corrupt`] if its header is invalid or the segment does not follow
    /// `before`.
    pub fn segment(
        &self,
        number: u64,
        is_last: bool,
        before: Option<&SegmentContents>,
    ) -> Result<SegmentContents> {
        let (mut segment, bytes) = self.read_segment(number)?;
        segment.check_header(&bytes)?;
        if let Some(before) = before {
            let path = &*before.path;
            let number = before.number;
            let last = before.last();
            recovery::check_continuity(&segment, Some(PreviousSegment { path, number, last }))?;
        }
        contents(segment, &bytes, is_last)
    }

    /// Reads a damaged segment from record `index` or its predecessor on, ignoring everything
    /// before that record. Returns `None` if neither record is readable.
    ///
    /// A checksum covers the record's segment and offset, so stale bytes cannot pass as a record.
    fn salvage(&self, number: u64, is_last: bool, index: u64) -> Result<Option<SegmentContents>> {
        let (mut segment, bytes) = self.read_segment(number)?;
        let found =
            record::candidates(&bytes, HEADER as usize, index - 1..=index).find_map(|candidate| {
                record::decode(&bytes, candidate.at, 0, segment.salt())
                    .map(|_| (candidate.index, candidate.at as u32))
            });
        let Some(found) = found else { return Ok(None) };
        (segment.first, segment.end) = found;
        contents(segment, &bytes, is_last).map(Some)
    }

    fn read_segment(&self, number: u64) -> Result<(Segment, Bytes)> {
        Segment::inspect(&*self.fs, &self.log, self.identity.cluster, number)
            .map_err(Error::missing_as_damage)
    }

    /// Returns the IDs of all finished snapshots, oldest first, without validating the files.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if the snapshot directory cannot be listed.
    pub fn snapshots(&self) -> Result<Vec<SnapshotId>> {
        if let Some(scope) = &self.scope {
            return Ok(scope.snapshots.clone());
        }
        let dir = self.path.join(datadir::SNAPSHOTS_SUBDIR);
        let names = self.fs.list(&dir).context("list", &dir)?;
        let mut found: Vec<_> = names.iter().filter_map(|name| SnapshotId::parse(name)).collect();
        found.sort_unstable();
        Ok(found)
    }

    /// Opens a snapshot for reading. Each block is verified as it is read.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Corrupt`] if the header is invalid or does not match this directory and
    /// `id`. Returns [`Error::Incomplete`] if the file is missing, and [`Error::Io`] if it cannot
    /// be read.
    pub fn snapshot(&self, id: SnapshotId) -> Result<SnapshotReader> {
        let path = self.snapshot_path(id);
        let reader = SnapshotReader::open(&*self.fs, &path).map_err(Error::missing_as_damage)?;
        if reader.id() == id && reader.cluster() == self.identity.cluster {
            Ok(reader)
        } else {
            Err(Error::corrupt(
                &path,
                8,
                "the snapshot belongs to another data directory or was renamed",
            ))
        }
    }

    /// Reads and verifies every block of a snapshot.
    pub(crate) fn check_snapshot(&self, id: SnapshotId) -> Result<()> {
        self.snapshot(id)?.try_for_each(|block| block.map(drop))
    }

    /// Returns the path of the file for snapshot `id`.
    pub fn snapshot_path(&self, id: SnapshotId) -> PathBuf {
        self.path.join(datadir::SNAPSHOTS_SUBDIR).join(id.name())
    }
}

/// Decodes the records of `segment` from `segment.end` on, and classifies the rest of the file.
fn contents(mut segment: Segment, bytes: &Bytes, is_last: bool) -> Result<SegmentContents> {
    recovery::scan(&mut segment, bytes, &mut Vec::new());
    let is_clean = bytes[segment.end as usize..].iter().all(|byte| *byte == 0);
    let rest = if is_clean {
        Rest::Nothing
    } else if !is_last {
        Rest::Damaged(recovery::corruption_error(&segment, recovery::UNREADABLE_IN_CLOSED_SEGMENT))
    } else {
        match recovery::check_torn_tail(&segment, bytes) {
            Ok(()) if segment.has_clean_end(bytes) => Rest::Nothing,
            Ok(()) => Rest::Torn,
            Err(_) if was_appended_concurrently(&segment)? => Rest::Nothing,
            Err(error) => Rest::Damaged(error),
        }
    };
    let records = segment.records(bytes);
    let Segment { path, number, first, end, .. } = segment;
    Ok(SegmentContents { path, number, first, records, end: end.into(), rest })
}

/// Reads the end of the segment again and returns `true` if the next record has become readable.
///
/// A running server may append records while we read the file. Our first read can then miss a
/// record but include the records after it. Such a gap looks like corruption.
fn was_appended_concurrently(segment: &Segment) -> Result<bool> {
    let from = u64::from(segment.end);
    let path = &segment.path;
    let size = segment.file.size().context("read the size of", path)?.saturating_sub(from);
    let mut bytes = vec![0; usize::try_from(size).unwrap_or(0)];
    segment.file.read_at(&mut bytes, from).context("read", path)?;
    let found = record::decode(&Bytes::from(bytes), 0, from, segment.salt());
    Ok(found.is_some_and(|found| found.record.index == segment.last() + 1))
}

impl SegmentContents {
    /// Returns the index of the last record, or `first - 1` if the segment is empty.
    pub fn last(&self) -> u64 {
        self.first + self.records.len() as u64 - 1
    }
}
