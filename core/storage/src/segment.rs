//! A single segment file of the write-ahead log.

use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::error::{Context, Error, Result};
use crate::filesystem::{File, FileSystem};
use crate::record::{self, Record, Salt};

const MAGIC: &[u8; 8] = b"PINFLOG1";

/// The size of the segment header that precedes the first record, in bytes.
pub(crate) const HEADER: u32 = 64;

/// The terminator, which is written after the last record. A reader sees it as a record length of
/// zero.
///
/// The rest of the file contains either zeros or, if the file was reused, stale data from an
/// earlier segment.
pub(crate) const TERMINATOR: [u8; 8] = [0; 8];

/// A preallocated file that can become a segment. The file has a temporary name, and recovery
/// deletes all temporary files at startup.
#[derive(Debug)]
pub(crate) struct Spare {
    path: PathBuf,
    file: Box<dyn File>,
    pub(crate) allocated: u64,
}

impl Spare {
    /// Creates a spare file and preallocates `size` bytes for it.
    pub(crate) fn new(fs: &dyn FileSystem, dir: &Path, number: u64, size: u64) -> Result<Self> {
        let path = dir.join(temporary_name(number));
        let file = fs.create(&path).context("create", &path)?;
        let allocated = size.max((HEADER as usize + TERMINATOR.len()) as u64);
        file.allocate(allocated).context("allocate space for", &path)?;
        Ok(Self { path, file, allocated })
    }
}

fn temporary_name(number: u64) -> String {
    format!("{number:016x}.tmp")
}

/// An open segment file that contains the records `first..first + offsets.len()`.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) first: u64,
    pub(crate) path: PathBuf,
    pub(crate) file: Box<dyn File>,
    /// The byte offset of each record in the file.
    pub(crate) offsets: Vec<u32>,
    /// The byte offset at which the next record will be written.
    pub(crate) end: u32,
    /// The length of the file in bytes, which is at least `end`.
    pub(crate) allocated: u64,
    cluster: u64,
}

impl Segment {
    pub(crate) fn name(number: u64) -> String {
        format!("{number:016x}.log")
    }

    pub(crate) fn parse_number(name: &str) -> Option<u64> {
        let digits = name.strip_suffix(".log")?;
        (digits.len() == 16).then(|| u64::from_str_radix(digits, 16).ok())?
    }

    /// Turns a spare file into an empty segment. The header is synced before the file is renamed,
    /// so a segment always has a valid header.
    pub(crate) fn create(
        fs: &dyn FileSystem,
        dir: &Path,
        cluster: u64,
        number: u64,
        first: u64,
        spare: Spare,
    ) -> Result<Self> {
        let Spare { path: temporary, file, allocated } = spare;
        let path = dir.join(Self::name(number));
        let mut prefix = header(cluster, number, first).to_vec();
        prefix.extend_from_slice(&TERMINATOR);
        file.write_at(&prefix, 0).context("write", &temporary)?;
        file.sync().context("sync", &temporary)?;
        fs.rename(&temporary, &path).context("rename", &temporary)?;
        fs.sync_dir(dir).context("sync", dir)?;
        Ok(Self { number, first, path, file, offsets: Vec::new(), end: HEADER, allocated, cluster })
    }

    /// Removes the segment from the log by durably renaming its file, and returns the file for
    /// reuse.
    pub(crate) fn retire(self, fs: &dyn FileSystem, dir: &Path) -> Result<Spare> {
        let Self { path: old, number, file, allocated, .. } = self;
        let path = dir.join(temporary_name(number));
        fs.rename(&old, &path).context("rename", &old)?;
        fs.sync_dir(dir).context("sync", dir)?;
        Ok(Spare { path, file, allocated })
    }

    /// Opens a segment and reads the entire file. The caller must run `recovery::scan` to locate
    /// the records.
    pub(crate) fn open(
        fs: &dyn FileSystem,
        dir: &Path,
        cluster: u64,
        number: u64,
    ) -> Result<(Self, Bytes)> {
        let path = dir.join(Self::name(number));
        let file = fs.open(&path).context("open", &path)?;
        let (mut segment, bytes) = Self::read_whole(path, file, cluster, number)?;
        segment.check_header(&bytes)?;
        Ok((segment, bytes))
    }

    /// Returns the index of a segment's first record. Only the header is read.
    pub(crate) fn first_index(
        fs: &dyn FileSystem,
        dir: &Path,
        cluster: u64,
        number: u64,
    ) -> Result<u64> {
        let path = dir.join(Self::name(number));
        let mut bytes = [0; HEADER as usize];
        let file = fs.open_to_read(&path).context("open", &path)?;
        file.read_at(&mut bytes, 0).context("read", &path)?;
        read_header(&path, &bytes, cluster, number)
    }

    /// Returns the cluster of the segment `number` at `path`, if its header is intact.
    pub(crate) fn read_cluster(fs: &dyn FileSystem, path: &Path, number: u64) -> Option<u64> {
        let mut bytes = [0; HEADER as usize];
        fs.open_to_read(path).and_then(|file| file.read_at(&mut bytes, 0)).ok()?;
        let cluster = u64::from_le_bytes(*bytes[MAGIC.len()..].first_chunk()?);
        read_header(path, &bytes, cluster, number).ok().map(|_| cluster)
    }

    /// Validates the header of a segment that [`Segment::inspect`] returned, and sets `first`.
    pub(crate) fn check_header(&mut self, bytes: &Bytes) -> Result<()> {
        self.first = read_header(&self.path, bytes, self.cluster, self.number)?;
        Ok(())
    }

    /// Opens a segment like [`Segment::open`], but without write access and without reading the
    /// header.
    pub(crate) fn inspect(
        fs: &dyn FileSystem,
        dir: &Path,
        cluster: u64,
        number: u64,
    ) -> Result<(Self, Bytes)> {
        let path = dir.join(Self::name(number));
        let file = fs.open_to_read(&path).context("open", &path)?;
        Self::read_whole(path, file, cluster, number)
    }

    fn read_whole(
        path: PathBuf,
        file: Box<dyn File>,
        cluster: u64,
        number: u64,
    ) -> Result<(Self, Bytes)> {
        let allocated = file.size().context("read the size of", &path)?;
        let length = usize::try_from(allocated).unwrap_or(0);
        let mut bytes = vec![0; length];
        file.read_at(&mut bytes, 0).context("read", &path)?;
        let bytes = Bytes::from(bytes);
        let segment = Self {
            number,
            first: 1,
            path,
            file,
            offsets: Vec::new(),
            end: HEADER,
            allocated,
            cluster,
        };
        Ok((segment, bytes))
    }

    pub(crate) fn salt(&self) -> Salt {
        Salt { cluster: self.cluster, segment: self.number }
    }

    /// Returns the index of the last record, or `first - 1` if the segment is empty.
    pub(crate) fn last(&self) -> u64 {
        self.first + self.offsets.len() as u64 - 1
    }

    /// Returns the byte offset of the record at `index`, or `end` if `index` is past the last
    /// record.
    pub(crate) fn offset(&self, index: u64) -> u32 {
        self.offsets.get((index - self.first) as usize).copied().unwrap_or(self.end)
    }

    /// Reads the records in `low..high` with a single read. The segment must contain the whole
    /// range.
    ///
    /// Reading stops once the encoded records exceed `max_bytes`, but at least one record is always
    /// returned.
    pub(crate) fn read(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<Record>> {
        let from = self.offset(low);
        let mut until = low + 1;
        while until < high && u64::from(self.offset(until) - from) <= max_bytes {
            until += 1;
        }
        read_records(&*self.file, &self.path, self.salt(), low..until, from..self.offset(until))
    }

    /// Decodes every record and pairs it with its byte offset. `bytes` must contain the entire
    /// file.
    pub(crate) fn records(&self, bytes: &Bytes) -> Vec<(u64, Record)> {
        let found = self.offsets.iter().filter_map(|offset| {
            let found = record::decode(bytes, *offset as usize, 0, self.salt())?;
            Some((u64::from(*offset), found.record))
        });
        found.collect()
    }

    /// Returns `true` if the segment ends cleanly. In a clean segment, the last record is followed
    /// by either the terminator or nothing but zeros. This is the normal state of an active or
    /// cleanly closed segment. `bytes` must contain the entire file.
    pub(crate) fn has_clean_end(&self, bytes: &Bytes) -> bool {
        let rest = &bytes[self.end as usize..];
        rest.starts_with(&TERMINATOR) || rest.iter().all(|byte| *byte == 0)
    }

    /// Truncates the file at `end` and syncs it, so that no leftover bytes can be mistaken for a
    /// record.
    pub(crate) fn truncate(&mut self, end: u32) -> Result<()> {
        self.file.truncate(u64::from(end)).context("truncate", &self.path)?;
        self.file.sync().context("sync", &self.path)?;
        self.offsets.truncate(self.offsets.partition_point(|offset| *offset < end));
        self.end = end;
        self.allocated = u64::from(end);
        Ok(())
    }
}

/// Reads the records with the given `indexes`, which occupy the byte `offsets` of a segment file.
pub(crate) fn read_records(
    file: &dyn File,
    path: &Path,
    salt: Salt,
    indexes: Range<u64>,
    offsets: Range<u32>,
) -> Result<Vec<Record>> {
    let from = u64::from(offsets.start);
    let mut bytes = vec![0; offsets.len()];
    file.read_at(&mut bytes, from).context("read", path)?;
    let bytes = Bytes::from(bytes);
    let mut records = Vec::with_capacity((indexes.end - indexes.start) as usize);
    let mut at = 0;
    for index in indexes {
        let found =
            record::decode(&bytes, at, from, salt).filter(|found| found.record.index == index);
        let Some(found) = found else {
            let reason = format!("record {index} is unreadable");
            return Err(Error::corrupt(path, from + at as u64, reason));
        };
        at = found.end;
        records.push(found.record);
    }
    Ok(records)
}

/// Encodes the header of the segment `number`, whose first record has the index `first`.
pub(crate) fn header(cluster: u64, number: u64, first: u64) -> [u8; HEADER as usize] {
    let mut header = [0; HEADER as usize];
    header[..8].copy_from_slice(MAGIC);
    header[8..16].copy_from_slice(&cluster.to_le_bytes());
    header[16..24].copy_from_slice(&number.to_le_bytes());
    header[24..32].copy_from_slice(&first.to_le_bytes());
    let checksum = crc32fast::hash(&header[..32]);
    header[32..36].copy_from_slice(&checksum.to_le_bytes());
    header
}

pub(crate) fn read_header(path: &Path, bytes: &[u8], cluster: u64, number: u64) -> Result<u64> {
    let corrupt = |offset, reason: &str| Err(Error::corrupt(path, offset, reason));
    let Some(found) = bytes.get(..HEADER as usize) else {
        return corrupt(bytes.len() as u64, "the segment header is truncated");
    };
    if &found[..8] != MAGIC {
        return corrupt(0, "the file is not a log segment");
    }
    let mut first = [0; 8];
    first.copy_from_slice(&found[24..32]);
    let first = u64::from_le_bytes(first);
    if found[32..36] != crc32fast::hash(&found[..32]).to_le_bytes() || found[36..] != [0; 28] {
        return corrupt(0, "the checksum of the segment header does not match");
    }
    if found != header(cluster, number, first) {
        return corrupt(8, "the segment belongs to another data directory or was renamed");
    }
    Ok(first)
}
