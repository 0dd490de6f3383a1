//! A small value on disk that is replaced atomically.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use crate::error::{Context, Error, Result};
use crate::filesystem::FileSystem;

const MAGIC: &[u8; 8] = b"PINFREG1";
const HEADER: usize = 16;
/// The maximum size of a register file, in bytes.
const MAX_FILE: usize = 1 << 20;

/// A small byte string that is stored in its own file.
///
/// Updates are atomic. After a crash, the register contains either the old value or the new value.
pub struct Register {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    path: PathBuf,
    is_poisoned: bool,
}

impl fmt::Debug for Register {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Register").field("path", &self.path).finish_non_exhaustive()
    }
}

impl Register {
    pub(crate) fn new(fs: Arc<dyn FileSystem>, dir: &Path, name: &str) -> Self {
        Self { fs, dir: dir.to_owned(), path: dir.join(name), is_poisoned: false }
    }

    /// Reads the stored value. Returns `None` if no value has been written yet.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Corrupt`] if the file is corrupt, or [`Error::Io`] if it cannot be read.
    pub fn read(&self) -> Result<Option<Bytes>> {
        let file = match self.fs.open_to_read(&self.path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error).context("open", &self.path),
        };
        let size = file.size().context("read the size of", &self.path)?;
        let mut bytes = vec![0; size.min(MAX_FILE as u64) as usize];
        file.read_at(&mut bytes, 0).context("read", &self.path)?;
        if bytes.len() < HEADER || &bytes[..8] != MAGIC {
            return Err(Error::corrupt(&self.path, 0, "invalid register file header"));
        }
        let value = Bytes::from(bytes).slice(HEADER..);
        if header(&value)[..] != self.read_header(&*file)?[..] {
            return Err(Error::corrupt(&self.path, 8, "checksum mismatch"));
        }
        Ok(Some(value))
    }

    fn read_header(&self, file: &dyn crate::filesystem::File) -> Result<[u8; HEADER]> {
        let mut header = [0; HEADER];
        file.read_at(&mut header, 0).context("read", &self.path)?;
        Ok(header)
    }

    /// Replaces the stored value. The new value is durable when this method returns.
    ///
    /// # Errors
    ///
    /// Returns [`Error::TooLarge`] if the file would exceed 1 MiB. Returns [`Error::Io`] if a file
    /// operation fails, and every later write then returns [`Error::Poisoned`].
    pub fn write(&mut self, value: &[u8]) -> Result<()> {
        if self.is_poisoned {
            return Err(Error::Poisoned { path: self.path.clone() });
        }
        let size = value.len();
        let limit = MAX_FILE - HEADER;
        if size > limit {
            return Err(Error::TooLarge { what: "a register value", size, limit });
        }
        self.is_poisoned = true;
        let temporary = self.path.with_extension("tmp");
        let file = self.fs.create(&temporary).context("create", &temporary)?;
        let mut bytes = header(value).to_vec();
        bytes.extend_from_slice(value);
        file.write_at(&bytes, 0).context("write", &temporary)?;
        file.sync().context("sync", &temporary)?;
        drop(file);
        self.fs.rename(&temporary, &self.path).context("rename", &temporary)?;
        self.fs.sync_dir(&self.dir).context("sync", &self.dir)?;
        self.is_poisoned = false;
        Ok(())
    }
}

fn header(value: &[u8]) -> [u8; HEADER] {
    let mut header = [0; HEADER];
    header[..8].copy_from_slice(MAGIC);
    header[8..12].copy_from_slice(&(value.len() as u32).to_le_bytes());
    let mut checksum = crc32fast::Hasher::new();
    checksum.update(&header[8..12]);
    checksum.update(value);
    header[12..].copy_from_slice(&checksum.finalize().to_le_bytes());
    header
}
