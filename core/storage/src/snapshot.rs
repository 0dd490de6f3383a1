//! Snapshot files, which store the state machine as a sequence of checksummed blocks.
//!
//! ```text
//! header:  magic 8 | cluster u64 | index u64 | term u64 | note length u32 | checksum u32 | note
//! block:   length u32 | checksum u32 | data          (repeated)
//! trailer: u32::MAX   | checksum u32 | blocks u64 | bytes u64
//! ```
//!
//! Each block checksum is salted with the block number and with the index and term of the snapshot.
//! A snapshot is written to a temporary file and only renamed to its final name once it is durable.
//!
//! In version 2, the highest bit of a block's length marks its data as compressed with Snappy. The
//! lengths, checksums and totals describe the stored bytes. A file without such a block has
//! version 1.

mod compression;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use compression::{COMPRESSED, Compressor, decompress};
use pinfold_system::internal::lock;

use crate::datadir::Quarantine;
use crate::error::{Context, Error, Result};
use crate::filesystem::{File, FileSystem};

/// The default and minimum number of snapshots that a server retains.
pub const KEPT_SNAPSHOTS: usize = 3;

/// The maximum size of a snapshot block, in bytes.
pub const MAX_BLOCK: usize = 64 << 20;

const MAGIC: &[u8; 8] = b"PINFSNP2";
const MAGIC_UNCOMPRESSED: &[u8; 8] = b"PINFSNP1";
const HEADER: usize = 40;
const BLOCK_HEADER: usize = 8;
const TRAILER: usize = 24;
const TRAILER_TAG: u32 = u32::MAX;
const MAX_NOTE: usize = 1 << 20;
/// The snapshot writer syncs the file whenever it has buffered this many bytes.
///
/// After each sync, the writer sleeps for as long as the sync took. If the log is on the same disk,
/// log syncs have to wait for pending snapshot writes. The pause keeps the snapshot from delaying
/// the log.
const FLUSH_THRESHOLD: usize = 256 << 10;

/// Identifies a snapshot by its position in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SnapshotId {
    /// The index of the last log record that the snapshot covers.
    pub index: u64,
    /// The term of the last log record that the snapshot covers.
    pub term: u64,
}

impl SnapshotId {
    /// The position before the first log record, where the state is empty. It has no file.
    pub const ORIGIN: SnapshotId = SnapshotId { index: 0, term: 0 };

    /// Returns the file name of the snapshot.
    pub(crate) fn name(self) -> String {
        format!("{:016x}-{:016x}.snapshot", self.index, self.term)
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (index, term) = name.strip_suffix(".snapshot")?.split_once('-')?;
        if index.len() != 16 || term.len() != 16 {
            return None;
        }
        let index = u64::from_str_radix(index, 16).ok()?;
        Some(Self { index, term: u64::from_str_radix(term, 16).ok()? })
    }
}

/// A directory of snapshot files.
///
/// Clones refer to the same directory and can be sent to other threads, so a snapshot can be
/// written while the log accepts new records.
#[derive(Clone)]
pub struct SnapshotStore {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    cluster: u64,
    /// A counter that gives each writer its own temporary file, even if two writers have the same
    /// snapshot ID.
    next_writer_id: Arc<AtomicU64>,
    /// The ID of each live [`SnapshotPin`].
    pins: Arc<Mutex<Vec<SnapshotId>>>,
}

/// A guard that keeps a snapshot from being purged.
#[derive(Debug)]
pub struct SnapshotPin(SnapshotStore, SnapshotId);

impl Drop for SnapshotPin {
    fn drop(&mut self) {
        let mut pins = self.0.pins();
        if let Some(at) = pins.iter().position(|id| *id == self.1) {
            pins.swap_remove(at);
        }
    }
}

impl fmt::Debug for SnapshotStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotStore").field("dir", &self.dir).finish_non_exhaustive()
    }
}

impl SnapshotStore {
    /// Opens the snapshot store in `dir` and deletes any unfinished snapshots. The directory is
    /// created if necessary.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if a file operation fails.
    pub fn open(fs: Arc<dyn FileSystem>, dir: &Path, cluster: u64) -> Result<Self> {
        fs.create_dir_all(dir).context("create", dir)?;
        for name in fs.list(dir).context("list", dir)? {
            if name.ends_with(".tmp") {
                let path = dir.join(name);
                fs.remove(&path).context("remove", &path)?;
            }
        }
        fs.sync_dir(dir).context("sync", dir)?;
        let (next_writer_id, pins) = Default::default();
        Ok(Self { fs, dir: dir.to_owned(), cluster, next_writer_id, pins })
    }

    /// Returns the IDs of all finished snapshots, oldest first, without validating the files.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if the directory cannot be listed.
    pub fn list(&self) -> Result<Vec<SnapshotId>> {
        let names = self.fs.list(&self.dir).context("list", &self.dir)?;
        let mut found: Vec<_> = names.iter().filter_map(|name| SnapshotId::parse(name)).collect();
        found.sort_unstable();
        Ok(found)
    }

    /// Starts writing a snapshot. `note` is stored in the header and can be read with
    /// [`SnapshotReader::note`].
    ///
    /// # Errors
    ///
    /// Returns [`Error::TooLarge`] if `note` exceeds 1 MiB, or [`Error::Io`] if the file cannot be
    /// created.
    pub fn create(&self, id: SnapshotId, note: &[u8]) -> Result<SnapshotWriter> {
        if note.len() > MAX_NOTE {
            let size = note.len();
            return Err(Error::TooLarge { what: "a snapshot note", size, limit: MAX_NOTE });
        }
        let number = self.next_writer_id.fetch_add(1, Ordering::Relaxed);
        let temporary = self.dir.join(id.name()).with_extension(format!("{number}.tmp"));
        let file = self.fs.create(&temporary).context("create", &temporary)?;
        let mut buffer = BytesMut::with_capacity(FLUSH_THRESHOLD);
        buffer.put_slice(&header(MAGIC_UNCOMPRESSED, self.cluster, id, note));
        buffer.put_slice(note);
        Ok(SnapshotWriter {
            store: self.clone(),
            id,
            temporary,
            file,
            buffer,
            compressor: Compressor::new(),
            compressed_header: Some(header(MAGIC, self.cluster, id, note)),
            written: 0,
            blocks: 0,
            bytes: 0,
            is_finished: false,
        })
    }

    /// Opens the newest snapshot in which every block is valid.
    ///
    /// The returned list contains an error for each newer snapshot that was skipped. The reader is
    /// `None` if no snapshot is valid.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if the directory cannot be listed.
    pub fn latest_valid(&self) -> Result<(Option<SnapshotReader>, Vec<Error>)> {
        let mut errors = Vec::new();
        for id in self.list()?.into_iter().rev() {
            match self.open_checked(id) {
                Ok(reader) => return Ok((Some(reader), errors)),
                Err(error) => {
                    let cause = error.without_remedy();
                    tracing::warn!(error = %cause, "skipping an unreadable snapshot");
                    errors.push(error);
                }
            }
        }
        Ok((None, errors))
    }

    /// Verifies every block of a snapshot, then returns a reader positioned at the first block.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Corrupt`] if the snapshot is corrupt, or [`Error::Io`] if it cannot be
    /// read.
    pub fn open_checked(&self, id: SnapshotId) -> Result<SnapshotReader> {
        let mut reader = self.open_unchecked(id)?;
        while reader.next_stored()?.is_some() {}
        self.open_unchecked(id)
    }

    /// Deletes all but the newest `keep` snapshots, and returns the IDs of the remaining snapshots,
    /// oldest first. A snapshot that the server has pinned is not deleted.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if a file operation fails.
    pub fn purge(&self, keep: usize) -> Result<Vec<SnapshotId>> {
        let mut found = self.list()?;
        let excess = found.len().saturating_sub(keep);
        let pinned = self.pins().clone();
        for id in found.extract_if(..excess, |id| !pinned.contains(id)) {
            let path = self.dir.join(id.name());
            self.fs.remove(&path).context("remove", &path)?;
        }
        if excess > 0 {
            self.fs.sync_dir(&self.dir).context("sync", &self.dir)?;
        }
        Ok(found)
    }

    fn pins(&self) -> MutexGuard<'_, Vec<SnapshotId>> {
        lock(&self.pins)
    }
}

impl SnapshotStore {
    /// Keeps the snapshot `id` until the returned guard is dropped.
    pub fn pin(&self, id: SnapshotId) -> SnapshotPin {
        self.pins().push(id);
        SnapshotPin(self.clone(), id)
    }

    /// Returns the oldest pinned snapshot.
    pub fn oldest_pinned(&self) -> Option<SnapshotId> {
        self.pins().iter().min().copied()
    }

    /// Creates the directory again if it has been deleted.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if it cannot be created.
    pub fn recreate_directory(&self) -> Result<()> {
        self.fs.create_dir_all(&self.dir).context("create", &self.dir)?;
        crate::datadir::sync_parents(&*self.fs, &self.dir);
        Ok(())
    }

    /// Moves the snapshot `id` into `quarantine` if it exists, and recreates the directory if that
    /// is missing.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if a file operation fails.
    pub fn set_aside(&self, id: SnapshotId, quarantine: &mut Quarantine) -> Result<()> {
        self.recreate_directory()?;
        quarantine.take(&self.dir, |name| name == id.name())
    }

    /// Opens a snapshot and verifies only its header.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`SnapshotStore::open_checked`].
    pub fn open_unchecked(&self, id: SnapshotId) -> Result<SnapshotReader> {
        let reader = SnapshotReader::open(&*self.fs, &self.dir.join(id.name()))?;
        if reader.id == id && reader.cluster == self.cluster {
            Ok(reader)
        } else {
            Err(Error::corrupt(
                &reader.path,
                8,
                "the snapshot belongs to another data directory or was renamed",
            ))
        }
    }
}

/// Writes a new snapshot block by block.
///
/// Dropping the writer without calling [`finish`](Self::finish) deletes its temporary file. After a
/// crash, [`SnapshotStore::open`] deletes the file instead.
#[derive(Debug)]
pub struct SnapshotWriter {
    store: SnapshotStore,
    id: SnapshotId,
    temporary: PathBuf,
    file: Box<dyn File>,
    buffer: BytesMut,
    compressor: Compressor,
    /// The header of version 2, until the first compressed block makes it replace the other one.
    compressed_header: Option<[u8; HEADER]>,
    written: u64,
    blocks: u64,
    bytes: u64,
    is_finished: bool,
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        if !self.is_finished
            && let Err(error) = self.store.fs.remove(&self.temporary)
        {
            let path = self.temporary.display();
            tracing::warn!(%error, "cannot delete unfinished snapshot {path} until the next start");
        }
    }
}

impl SnapshotWriter {
    /// Appends a block to the snapshot.
    ///
    /// # Errors
    ///
    /// Returns [`Error::TooLarge`] if `data` exceeds [`MAX_BLOCK`] bytes, or [`Error::Io`] if a
    /// write or sync fails.
    pub fn write_block(&mut self, data: &[u8]) -> Result<()> {
        let size = data.len();
        let limit = MAX_BLOCK;
        if size > limit {
            return Err(Error::TooLarge { what: "a snapshot block", size, limit });
        }
        let (length, data) = self.compressor.encode(data, self.written);
        if let Some(header) = self.compressed_header.take_if(|_| length & COMPRESSED != 0) {
            self.file.write_at(&header, 0).context("write", &self.temporary)?;
        }
        self.buffer.put_u32_le(length);
        self.buffer.put_u32_le(checksum(self.id, self.blocks, length, data));
        self.buffer.put_slice(data);
        self.blocks += 1;
        self.bytes += data.len() as u64;
        if self.buffer.len() >= FLUSH_THRESHOLD {
            thread::sleep(self.flush()?);
        }
        Ok(())
    }

    /// Syncs the snapshot and renames it to its final name.
    ///
    /// Older snapshots are kept until [`SnapshotStore::purge`] is called.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if a file operation fails. The caller must not rely on the snapshot in
    /// that case.
    pub fn finish(mut self) -> Result<SnapshotId> {
        let mut tail = [0; 16];
        tail[..8].copy_from_slice(&self.blocks.to_le_bytes());
        tail[8..].copy_from_slice(&self.bytes.to_le_bytes());
        self.buffer.put_u32_le(TRAILER_TAG);
        self.buffer.put_u32_le(checksum(self.id, self.blocks, TRAILER_TAG, &tail));
        self.buffer.put_slice(&tail);
        self.flush()?;
        let SnapshotStore { fs, dir, .. } = &self.store;
        let path = dir.join(self.id.name());
        fs.rename(&self.temporary, &path).context("rename", &self.temporary)?;
        self.is_finished = true;
        fs.sync_dir(dir).context("sync", dir)?;
        Ok(self.id)
    }

    /// Writes and syncs the buffered data, and returns the duration of the sync.
    fn flush(&mut self) -> Result<Duration> {
        let result = self.file.write_at(&self.buffer, self.written);
        result.context("write", &self.temporary)?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        self.file.sync().context("sync", &self.temporary)
    }
}

/// A block as it is stored in the file.
struct StoredBlock {
    data: Bytes,
    is_compressed: bool,
}

/// An iterator over the blocks of a snapshot.
///
/// Each block is verified as it is read. The iterator ends after the first error.
#[derive(Debug)]
pub struct SnapshotReader {
    id: SnapshotId,
    cluster: u64,
    note: Bytes,
    path: PathBuf,
    file: Box<dyn File>,
    size: u64,
    at: u64,
    blocks: u64,
    bytes: u64,
    ended: bool,
}

impl SnapshotReader {
    /// Opens the snapshot file at `path` for reading. The file does not have to be in a data
    /// directory.
    ///
    /// Only the header is verified by this call.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Corrupt`] if the header is invalid, or [`Error::Io`] if the file cannot be
    /// read.
    pub fn open(fs: &dyn FileSystem, path: &Path) -> Result<Self> {
        let file = fs.open_to_read(path).context("open", path)?;
        let size = file.size().context("read the size of", path)?;
        let mut head = [0; HEADER];
        if size < HEADER as u64 {
            return Err(Error::corrupt(path, size, "the snapshot header is truncated"));
        }
        file.read_at(&mut head, 0).context("read", path)?;
        let length = u32::from_le_bytes([head[32], head[33], head[34], head[35]]) as usize;
        let magic = [MAGIC, MAGIC_UNCOMPRESSED].into_iter().find(|magic| head.starts_with(*magic));
        let has_note = length <= MAX_NOTE && size >= (HEADER + length) as u64;
        let (Some(magic), true) = (magic, has_note) else {
            return Err(Error::corrupt(path, 0, "invalid snapshot header"));
        };
        let mut note = vec![0; length];
        file.read_at(&mut note, HEADER as u64).context("read", path)?;
        let number = |at: usize| {
            let mut bytes = [0; 8];
            bytes.copy_from_slice(&head[at..at + 8]);
            u64::from_le_bytes(bytes)
        };
        let cluster = number(8);
        let id = SnapshotId { index: number(16), term: number(24) };
        if head != header(magic, cluster, id, &note) {
            return Err(Error::corrupt(
                path,
                8,
                "the checksum of the snapshot header does not match",
            ));
        }
        let at = (HEADER + length) as u64;
        let note = note.into();
        Ok(Self {
            id,
            cluster,
            note,
            path: path.to_owned(),
            file,
            size,
            at,
            blocks: 0,
            bytes: 0,
            ended: false,
        })
    }

    /// Returns the ID of the cluster that the snapshot belongs to.
    pub fn cluster(&self) -> u64 {
        self.cluster
    }

    /// Returns the path of the snapshot file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the position of the next block, in bytes from the start of the file.
    pub fn offset(&self) -> u64 {
        self.at
    }

    /// Returns the ID of the snapshot.
    pub fn id(&self) -> SnapshotId {
        self.id
    }

    /// Returns the note that was passed to [`SnapshotStore::create`].
    pub fn note(&self) -> &Bytes {
        &self.note
    }

    /// Returns the size of the snapshot file, in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Reads bytes of the file without verifying them.
    pub(crate) fn read_raw(&self, buffer: &mut [u8], offset: u64) -> Result<()> {
        self.file.read_at(buffer, offset).context("read", &self.path)
    }

    fn read(&mut self, length: usize) -> Result<Bytes> {
        if self.size - self.at < length as u64 {
            return Err(Error::corrupt(
                &self.path,
                self.at,
                "the file ends before the snapshot trailer",
            ));
        }
        let mut bytes = vec![0; length];
        self.file.read_at(&mut bytes, self.at).context("read", &self.path)?;
        self.at += length as u64;
        Ok(bytes.into())
    }

    fn next_block(&mut self) -> Result<Option<Bytes>> {
        let start = self.at;
        let Some(StoredBlock { data, is_compressed }) = self.next_stored()? else {
            return Ok(None);
        };
        let block = if is_compressed { decompress(&data) } else { Ok(data) };
        block.map(Some).map_err(|error| {
            Error::corrupt(&self.path, start, format!("cannot decompress a block: {error}"))
        })
    }

    /// Returns the verified bytes of the next block, and whether they are compressed.
    fn next_stored(&mut self) -> Result<Option<StoredBlock>> {
        let start = self.at;
        let head = self.read(BLOCK_HEADER)?;
        let length = u32::from_le_bytes([head[0], head[1], head[2], head[3]]);
        let is_end = length == TRAILER_TAG;
        let size = if is_end { TRAILER - BLOCK_HEADER } else { (length & !COMPRESSED) as usize };
        if size > MAX_BLOCK {
            return Err(Error::corrupt(&self.path, start, "a block length exceeds the maximum"));
        }
        let data = self.read(size)?;
        if head[4..] != checksum(self.id, self.blocks, length, &data).to_le_bytes() {
            let reason = format!("the checksum of block {} does not match", self.blocks);
            return Err(Error::corrupt(&self.path, start, reason));
        }
        if !is_end {
            self.blocks += 1;
            self.bytes += size as u64;
            return Ok(Some(StoredBlock { data, is_compressed: length & COMPRESSED != 0 }));
        }
        let totals = [self.blocks.to_le_bytes(), self.bytes.to_le_bytes()].concat();
        if data[..] != totals || self.at != self.size {
            return Err(Error::corrupt(&self.path, start, "the trailer does not match the blocks"));
        }
        Ok(None)
    }
}

impl Iterator for SnapshotReader {
    type Item = Result<Bytes>;

    fn next(&mut self) -> Option<Result<Bytes>> {
        if self.ended {
            return None;
        }
        let block = self.next_block();
        self.ended = !matches!(block, Ok(Some(_)));
        block.transpose()
    }
}

fn header(magic: &[u8; 8], cluster: u64, id: SnapshotId, note: &[u8]) -> [u8; HEADER] {
    let mut header = [0; HEADER];
    header[..8].copy_from_slice(magic);
    header[8..16].copy_from_slice(&cluster.to_le_bytes());
    header[16..24].copy_from_slice(&id.index.to_le_bytes());
    header[24..32].copy_from_slice(&id.term.to_le_bytes());
    header[32..36].copy_from_slice(&(note.len() as u32).to_le_bytes());
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&header[..36]);
    hasher.update(note);
    header[36..].copy_from_slice(&hasher.finalize().to_le_bytes());
    header
}

fn checksum(id: SnapshotId, block: u64, length: u32, data: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    for number in [id.index, id.term, block] {
        hasher.update(&number.to_le_bytes());
    }
    hasher.update(&length.to_le_bytes());
    hasher.update(data);
    hasher.finalize()
}
