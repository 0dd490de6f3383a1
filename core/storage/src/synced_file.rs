//! The sync mark, which records outside the log how much of the log is synced.
//!
//! A damaged end of the log looks like a write that a crash has torn. The sync mark tells them
//! apart: a log that ends before the sync mark has lost synced records. The sync mark also holds a
//! second copy of the server's vote.
//!
//! ```text
//! slot: magic 8 | cluster u64 | term u64 | vote u64 | synced u64 | checksum u32
//! ```
//!
//! The file is updated in place. It has two slots with the same value in different blocks, so that
//! an interrupted update leaves one of them readable.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bytes::{Buf, BufMut};
use pinfold_system::internal::lock;

use crate::datadir::{overwritten, sync_parents};
use crate::error::{Context, Error, Result};
use crate::filesystem::{File, FileSystem};

pub(crate) const SYNCED_FILE: &str = "pinfold.synced";
const MAGIC: &[u8; 8] = b"PINFMRK1";
const SLOT_BYTES: usize = 44;
const SLOT_OFFSETS: [u64; 2] = [0, 4096];

/// The value of a [`SyncMark`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marked {
    /// The ID of the cluster that the server belongs to.
    pub cluster: u64,
    /// The highest term that the server has seen.
    pub term: u64,
    /// The server's vote in `term`.
    pub vote: u64,
    /// The index of a record up to which the log is durable.
    pub synced: u64,
}

impl Marked {
    /// Reads the sync mark of the data directory `dir`.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Incomplete`] if the file is missing, as it is in a directory of an earlier
    /// release. Returns [`Error::Corrupt`] if both slots are damaged, and [`Error::Io`] if the file
    /// cannot be opened.
    pub fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Marked> {
        let slots = read_slots(fs, dir)?;
        slots.into_iter().flatten().next().ok_or_else(|| unreadable(dir))
    }

    /// Returns the index that the log must reach, given the term in the vote register.
    ///
    /// The sync mark is updated before the register. If the register is ahead, an earlier release
    /// has used the directory since, and may have truncated the log without lowering the sync mark.
    pub fn must_reach(&self, cluster: u64, term: u64) -> u64 {
        if self.cluster == cluster && self.term >= term { self.synced } else { 0 }
    }

    fn encode(&self) -> Vec<u8> {
        let mut slot = MAGIC.to_vec();
        for number in [self.cluster, self.term, self.vote, self.synced] {
            slot.put_u64_le(number);
        }
        slot.put_u32_le(crc32fast::hash(&slot));
        slot
    }

    fn decode(slot: &[u8; SLOT_BYTES]) -> Option<Marked> {
        let mut numbers = &slot[MAGIC.len()..];
        let [cluster, term, vote, synced] = [(); 4].map(|()| numbers.get_u64_le());
        Some(Marked { cluster, term, vote, synced }).filter(|recorded| recorded.encode() == slot)
    }
}

/// The open sync mark of a data directory. It can be shared between threads.
///
/// Every write replaces the whole value, so a failed one may be retried.
#[derive(Debug)]
pub struct SyncMark {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    /// The current value. This lock is never held during I/O, because the write path takes it.
    current: Mutex<Marked>,
    /// The value that is durable, or `None` if that is unknown. This lock orders the writes.
    durable: Mutex<Option<Marked>>,
    file: Mutex<Box<dyn File>>,
}

impl SyncMark {
    /// Durably sets the sync mark of the data directory `dir` to `value`.
    pub(crate) fn open(fs: Arc<dyn FileSystem>, dir: &Path, value: Marked) -> Result<SyncMark> {
        let file = Mutex::new(open_or_create(&*fs, dir)?);
        let current = Mutex::new(value);
        let synced_file =
            SyncMark { fs, dir: dir.to_owned(), current, durable: Mutex::new(None), file };
        synced_file.flush()?;
        Ok(synced_file)
    }

    /// Records that the log is durable up to `index`. This performs no I/O, and takes effect at the
    /// next [`flush`](Self::flush).
    pub(crate) fn advance(&self, index: u64) {
        lock(&self.current).synced = index;
    }

    /// Durably limits the sync mark to `index`. Call this before removing the records after
    /// `index`.
    pub(crate) fn lower(&self, index: u64) -> Result<()> {
        let mut current = lock(&self.current);
        current.synced = current.synced.min(index);
        drop(current);
        self.flush()
    }

    /// Durably stores a vote. Does nothing if the term and the vote are unchanged.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if the file cannot be written.
    pub fn save_vote(&self, term: u64, vote: u64) -> Result<()> {
        let mut current = lock(&self.current);
        if (current.term, current.vote) == (term, vote) {
            return Ok(());
        }
        current.term = term;
        current.vote = vote;
        drop(current);
        self.flush()
    }

    /// Makes the current value durable, unless it already is.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if the file cannot be written.
    pub fn flush(&self) -> Result<()> {
        let mut durable = lock(&self.durable);
        let value = *lock(&self.current);
        if *durable == Some(value) {
            return Ok(());
        }
        *durable = None;
        let file = lock(&self.file);
        let path = self.dir.join(SYNCED_FILE);
        let slot = value.encode();
        for offset in SLOT_OFFSETS {
            file.write_at(&slot, offset).context("write", &path)?;
        }
        file.sync().context("sync", &path)?;
        *durable = Some(value);
        Ok(())
    }

    /// Checks that the file still holds the value that was written last.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Marked::read`], also if only one slot is damaged. Returns
    /// [`Error::Unsuitable`] if the file is intact but holds another value.
    pub fn verify(&self) -> Result<()> {
        let durable = lock(&self.durable);
        let slots = read_slots(&*self.fs, &self.dir)?;
        match slots {
            _ if durable.is_none() || slots == [*durable; 2] => Ok(()),
            [Some(first), Some(second)] if first == second => {
                Err(overwritten(&self.dir.join(SYNCED_FILE)))
            }
            _ => Err(unreadable(&self.dir)),
        }
    }

    /// Writes the file again after [`verify`](Self::verify) has failed. Also recreates the data
    /// directory if it has been deleted.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if the file cannot be created or written.
    pub fn rewrite(&self) -> Result<()> {
        self.fs.create_dir_all(&self.dir).context("create", &self.dir)?;
        sync_parents(&*self.fs, &self.dir);
        let mut durable = lock(&self.durable);
        *lock(&self.file) = open_or_create(&*self.fs, &self.dir)?;
        *durable = None;
        drop(durable);
        self.flush()
    }
}

fn open_or_create(fs: &dyn FileSystem, dir: &Path) -> Result<Box<dyn File>> {
    let path = dir.join(SYNCED_FILE);
    let file = match fs.open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => fs.create(&path),
        // Writing in place would also change a hard-linked copy of the directory.
        Ok(file) if file.has_other_links() => fs.remove(&path).and_then(|()| fs.create(&path)),
        opened => return opened.context("open", &path),
    };
    let file = file.context("create", &path)?;
    fs.sync_dir(dir).context("sync", dir)?;
    Ok(file)
}

fn read_slots(fs: &dyn FileSystem, dir: &Path) -> Result<[Option<Marked>; 2]> {
    let path = dir.join(SYNCED_FILE);
    let file = fs.open_to_read(&path).context("open", &path).map_err(Error::missing_as_damage)?;
    Ok(SLOT_OFFSETS.map(|offset| {
        let mut slot = [0; SLOT_BYTES];
        file.read_at(&mut slot, offset).ok().and_then(|()| Marked::decode(&slot))
    }))
}

fn unreadable(dir: &Path) -> Error {
    Error::corrupt(&dir.join(SYNCED_FILE), 0, "the sync mark is unreadable")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::OsFileSystem;

    const VALUE: Marked = Marked { cluster: 9, term: 2, vote: 1, synced: 10 };

    #[test]
    fn synced_index_rises_at_a_flush_and_falls_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let synced_file = SyncMark::open(Arc::new(OsFileSystem), dir.path(), VALUE).unwrap();
        let synced = || Marked::read(&OsFileSystem, dir.path()).unwrap().synced;
        synced_file.advance(20);
        synced_file.save_vote(2, 1).unwrap();
        assert_eq!(synced(), 10);
        synced_file.flush().unwrap();
        assert_eq!(synced(), 20);
        synced_file.lower(15).unwrap();
        synced_file.lower(17).unwrap();
        assert_eq!(synced(), 15);
    }

    #[test]
    fn one_damaged_slot_is_noticed_and_loses_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let synced_file = SyncMark::open(Arc::new(OsFileSystem), dir.path(), VALUE).unwrap();
        let file = OsFileSystem.open(&dir.path().join(SYNCED_FILE)).unwrap();
        for offset in SLOT_OFFSETS {
            file.write_at(&[0xff], offset + 33).unwrap();
            assert_eq!(Marked::read(&OsFileSystem, dir.path()).unwrap(), VALUE);
            assert!(synced_file.verify().unwrap_err().is_damage());
            synced_file.rewrite().unwrap();
            synced_file.verify().unwrap();
        }
    }

    #[test]
    fn synced_index_is_void_after_an_earlier_release_has_entered_a_new_term() {
        assert_eq!(VALUE.must_reach(9, 2), 10);
        assert_eq!(VALUE.must_reach(9, 3), 0);
        assert_eq!(VALUE.must_reach(8, 2), 0);
    }
}
