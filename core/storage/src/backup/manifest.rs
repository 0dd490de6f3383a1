//! The manifest of a backup, a text file that names the ensemble and the restorable ranges.
//!
//! ```text
//! Pinfold backup
//! format 2
//! ensemble 9c3a5e0b7d2f4a61
//! next-segment 5
//! range 0 term 0 to 561 term 1 segments 1 to 3
//! snapshot 351 term 1
//! range 9000 term 2 to 9120 term 3 segments 4 to 5
//! snapshot 9000 term 2
//! checksum 5d41402a
//! ```
//!
//! A snapshot belongs to the range above it. The upper bound of the segment numbers is exclusive.
//! The checksum covers the words of each line, so a transfer that changes line endings is harmless.

use std::io;
use std::path::Path;

use crate::datadir::Identity;
use crate::error::{Context, Error, Result};
use crate::filesystem::FileSystem;
use crate::inspection::RestorableRange;
use crate::snapshot::SnapshotId;

/// The format version of a backup. Version 1 has no manifest.
const FORMAT: u32 = 2;
const HEADER: &str = "Pinfold backup";
/// The size above which a file cannot be a manifest, in bytes.
const MAX_SIZE: u64 = 256 << 20;

/// The description of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub(crate) cluster: u64,
    /// The lowest unused segment number. Segments from this number on belong to an unfinished run.
    pub(crate) next_segment: u64,
    /// The ranges, oldest first.
    pub(crate) ranges: Vec<RestorableRange>,
}

impl Manifest {
    pub(crate) const FILE: &str = "pinfold.manifest";
    /// The note in the identity file of a backup. A release that knows no manifests takes such a
    /// backup for that of another server, and does not overwrite it.
    pub(crate) const NOTE: &str = "backup";

    pub(crate) fn identity(&self) -> Identity {
        Identity { cluster: self.cluster, note: Self::NOTE.to_owned() }
    }

    /// Reads the manifest in `dir`. Returns `None` if there is none.
    pub(crate) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Manifest>> {
        let path = dir.join(Self::FILE);
        let file = match fs.open_to_read(&path) {
            Ok(file) => file,
            Err(error) => match error.kind() {
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => return Ok(None),
                _ => return Err(error).context("open", &path),
            },
        };
        let size = file.size().context("read the size of", &path)?.min(MAX_SIZE);
        let mut bytes = vec![0; size as usize];
        file.read_at(&mut bytes, 0).context("read", &path)?;
        let text = String::from_utf8_lossy(&bytes);
        let lines = text.trim_start_matches('\u{feff}').lines();
        let lines = lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
        let lines: Vec<String> = lines.filter(|line| !line.is_empty()).collect();
        let format = lines.get(1).and_then(|line| line.strip_prefix("format ")?.parse().ok());
        if let Some(found) = format.filter(|found| *found > FORMAT) {
            return Err(Error::Format { path, found, supported: FORMAT });
        }
        // Encoding the result again verifies the header, the version and the checksum.
        match parse(&lines).filter(|manifest| manifest.encode().lines().eq(&lines)) {
            Some(manifest) => Ok(Some(manifest)),
            None => Err(Error::incomplete(
                dir,
                format!(
                    "{} is damaged; move that file out of the folder to use the backup without \
                     it, and the next backup writes a new one",
                    Self::FILE
                ),
            )),
        }
    }

    pub(crate) fn encode(&self) -> String {
        let Manifest { cluster, next_segment, ranges } = self;
        let position = |id: &SnapshotId| format!("{} term {}", id.index, id.term);
        let mut text = format!(
            "{HEADER}\nformat {FORMAT}\nensemble {cluster:016x}\nnext-segment {next_segment}\n"
        );
        for RestorableRange { first, last, snapshots, segments } in ranges {
            let first = position(first);
            let last = position(last);
            let low = segments.start;
            let high = segments.end;
            text += &format!("range {first} to {last} segments {low} to {high}\n");
            text.extend(snapshots.iter().map(|id| format!("snapshot {}\n", position(id))));
        }
        format!("{text}checksum {:08x}\n", crc32fast::hash(text.as_bytes()))
    }
}

fn parse(lines: &[String]) -> Option<Manifest> {
    let position = |index: &str, term: &str| {
        Some(SnapshotId { index: index.parse().ok()?, term: term.parse().ok()? })
    };
    let mut manifest = Manifest { cluster: 0, next_segment: 0, ranges: Vec::new() };
    for line in lines {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["ensemble", id] => manifest.cluster = u64::from_str_radix(id, 16).ok()?,
            ["next-segment", number] => manifest.next_segment = number.parse().ok()?,
            ["range", first, _, first_term, _, last, _, last_term, _, low, _, high] => {
                manifest.ranges.push(RestorableRange {
                    first: position(first, first_term)?,
                    last: position(last, last_term)?,
                    snapshots: Vec::new(),
                    segments: low.parse().ok()?..high.parse().ok()?,
                });
            }
            ["snapshot", index, _, term] => {
                manifest.ranges.last_mut()?.snapshots.push(position(index, term)?);
            }
            _ => {}
        }
    }
    Some(manifest)
}
