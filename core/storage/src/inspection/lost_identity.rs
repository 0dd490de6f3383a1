//! Opens a data directory whose identity file is damaged or missing.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Inspection;
use crate::datadir::{Identity, LOG_SUBDIR};
use crate::filesystem::FileSystem;
use crate::segment::Segment;
use crate::snapshot::SnapshotReader;

impl Inspection {
    /// Opens a directory for which [`Inspection::open`] fails because of its identity file.
    ///
    /// The cluster ID comes from the header of the newest intact log segment or snapshot. Returns
    /// `None` if there is no such file, or if the identity file is intact.
    pub fn open_without_identity(fs: Arc<dyn FileSystem>, path: &Path) -> Option<Self> {
        let start = read_start(&*fs, &path.join("pinfold.id")).unwrap_or_default();
        let text = String::from_utf8_lossy(&start);
        if let Some((body, sum)) = text.rsplit_once("checksum ")
            && sum.trim() == format!("{:08x}", crc32fast::hash(body.as_bytes()))
        {
            return None;
        }
        // The line that names a separate log directory may have survived.
        let named = text.lines().filter_map(|line| line.strip_prefix("log "));
        let mut logs = named.chain([""]).map(|dir| path.join(dir).join(LOG_SUBDIR));
        let log: PathBuf = logs.find(|log| fs.list(log).is_ok())?;
        let identity = Identity { cluster: 0, note: String::new() };
        let mut view =
            Self { fs, path: path.to_owned(), identity, log, manifest: None, scope: None };
        view.identity.cluster = view.cluster_of_log().or_else(|| view.cluster_of_snapshots())?;
        Some(view)
    }

    fn cluster_of_log(&self) -> Option<u64> {
        self.segments().ok()?.into_iter().rev().find_map(|number| {
            let header = read_start(&*self.fs, &self.log.join(Segment::name(number)))?;
            let cluster = u64::from_le_bytes(*header.get(8..)?.first_chunk()?);
            // This verifies the checksum of the header.
            Segment::first_index(&*self.fs, &self.log, cluster, number).ok().map(|_| cluster)
        })
    }

    fn cluster_of_snapshots(&self) -> Option<u64> {
        let open = |id| SnapshotReader::open(&*self.fs, &self.snapshot_path(id)).ok();
        self.snapshots().ok()?.into_iter().rev().find_map(open).map(|reader| reader.cluster())
    }
}

/// Returns up to 4 KiB from the start of a file.
fn read_start(fs: &dyn FileSystem, path: &Path) -> Option<Vec<u8>> {
    let file = fs.open_to_read(path).ok()?;
    let mut bytes = vec![0; file.size().ok()?.min(4096) as usize];
    file.read_at(&mut bytes, 0).ok()?;
    Some(bytes)
}
