//! Append-only backups of a data directory, which can be taken while the server is running.
//!
//! A backup has `log` and `snapshots` directories like a data directory, and a [`Manifest`] that
//! lists its restorable ranges. A run adds files, reads them back, and then replaces the manifest.
//! It never changes an intact file that the manifest lists, so a run that fails at any point leaves
//! every range as it was. Only [`prune_backup`] deletes history.
//!
//! A run extends the latest range if the source continues that range. Otherwise it starts a new
//! range. The whole log is copied, including records that may not be committed, because the commit
//! index on disk lags behind the acknowledged writes.

mod folder;
mod manifest;
mod prune;

use std::cmp::Ordering;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use folder::Folder;
pub(crate) use manifest::Manifest;
pub use prune::prune_backup;

use crate::datadir::{Claim, DataDir, Purpose};
use crate::error::{Error, Result};
use crate::filesystem::FileSystem;
use crate::inspection::{Inspection, RestorableRange, StoredRecord, Stretch};
use crate::record::Record;
use crate::snapshot::SnapshotId;

/// The number of records that are compared to decide whether two logs have the same history.
///
/// Comparing terms is not enough, because a server that starts from an old copy of its directory
/// can use a term again. Records contain timestamps, so different histories have different records.
const COMPARED_RECORDS: u64 = 16;

/// The attempts of one run. A running server can purge or truncate what is being copied, so later
/// attempts ask for less.
const ATTEMPTS: [Extent; 6] = {
    use Extent::{Continuation, NewRange, NewestSnapshot};
    [Continuation, Continuation, NewRange, NewestSnapshot, NewestSnapshot, NewestSnapshot]
};
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// How much of the source an attempt tries to copy.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// Everything after the end of the backup, if the source has it.
    Continuation,
    /// Everything from the oldest usable snapshot on.
    NewRange,
    /// Everything from the newest snapshot on.
    NewestSnapshot,
}

/// The reason why an attempt failed.
enum Failure {
    /// The source could not be read, possibly because its server changed it.
    Source(Error),
    /// Another attempt would not help.
    Final(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Final(error)
    }
}

/// A summary of a completed backup run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backup {
    /// The index of the first restorable record in the latest range of the backup.
    pub first: u64,
    /// The index of the last record in the latest range of the backup.
    pub last: u64,
    /// The number of bytes that this run copied.
    pub copied: u64,
}

/// The effect of a backup run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BackupOutcome {
    /// The run created the first range.
    Created,
    /// The run added records or snapshots to the latest range.
    Extended,
    /// The source had nothing new.
    Unchanged,
    /// The latest range could not be extended, so the run started another one.
    NewRange,
    /// The source is older than the backup, so nothing was copied.
    SourceBehind,
}

impl BackupOutcome {
    /// Returns the name of the outcome in `snake_case`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Extended => "extended",
            Self::Unchanged => "unchanged",
            Self::NewRange => "new_range",
            Self::SourceBehind => "source_behind",
        }
    }
}

/// The detailed result of [`back_up`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BackupReport {
    /// The latest range and the amount of data copied.
    pub summary: Backup,
    /// The number of the latest range, counted from 1.
    pub range: usize,
    /// The effect of the run.
    pub outcome: BackupOutcome,
    /// Problems that did not prevent the backup, as messages for the operator.
    pub warnings: Vec<String>,
}

/// Backs up `source` into the folder at `path`, which is created if necessary.
///
/// If this function succeeds, the end of the reported range can be restored. Whether or not it
/// succeeds, everything that could be restored before can still be restored.
///
/// # Errors
///
/// - Returns [`Error::Unsuitable`] or [`Error::Foreign`] if `path` is a data directory, holds other
///   files or the backup of another ensemble, or has a history that conflicts with `source`.
/// - Returns [`Error::Locked`] if another run is writing to the folder.
/// - Returns [`Error::Corrupt`] or [`Error::Incomplete`] if the latest state of `source` cannot be
///   rebuilt.
/// - Returns [`Error::Unwritable`] or [`Error::Io`] if a file operation fails.
pub fn back_up(fs: Arc<dyn FileSystem>, source: &Inspection, path: &Path) -> Result<BackupReport> {
    Purpose::Backup.check(&*fs, path)?;
    folder::existing_backup(&fs, path, source)?;
    run(DataDir::claim_for(Purpose::Backup, fs, path, None)?, source)
}

impl Claim {
    /// Backs up `source` into the claimed directory, like [`back_up`].
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`back_up`], except that the backup of another ensemble causes
    /// [`Error::Foreign`].
    pub fn back_up(self, source: &Inspection) -> Result<Backup> {
        Purpose::Backup.check(&*self.fs, &self.path)?;
        if let Err(Error::Unsuitable { path, .. }) =
            folder::existing_backup(&self.fs, &self.path, source)
        {
            let found = "the backup of another data directory".to_owned();
            return Err(Error::Foreign { path, found });
        }
        Ok(run(self, source)?.summary)
    }
}

fn run(claim: Claim, source: &Inspection) -> Result<BackupReport> {
    let mut folder = Folder::open(claim, source)?;
    let mut attempts = ATTEMPTS.into_iter().peekable();
    loop {
        folder.remove_leftovers()?;
        let extent = attempts.next().unwrap_or(Extent::NewestSnapshot);
        let mut attempt = Attempt { folder: &mut folder, source, extent, warnings: Vec::new() };
        match attempt.copy() {
            Ok((outcome, range)) => return attempt.commit(outcome, range),
            Err(Failure::Source(_)) if attempts.peek().is_some() => thread::sleep(RETRY_PAUSE),
            Err(Failure::Source(error) | Failure::Final(error)) => {
                // Free the space, in case the disk is full. The next run does so if this fails.
                let _ = folder.remove_leftovers();
                return Err(error);
            }
        }
    }
}

/// One attempt to copy the source.
struct Attempt<'a> {
    folder: &'a mut Folder,
    source: &'a Inspection,
    extent: Extent,
    warnings: Vec<String>,
}

type Attempted<T> = std::result::Result<T, Failure>;

impl Attempt<'_> {
    /// Writes the missing files, and returns the range that the manifest should list last.
    fn copy(&mut self) -> Attempted<(BackupOutcome, RestorableRange)> {
        let tip = self.read_source().map_err(Failure::Source)?;
        let Some(latest) = self.folder.manifest.ranges.last().cloned() else {
            return Ok((BackupOutcome::Created, self.start_range(&tip)?));
        };

        let backup = self.folder.view(&latest);
        let theirs = tip.range.last;
        let ours = latest.last;
        let shared = shares_history(self.source, &tip, &backup, &latest);
        let order = (theirs.term, theirs.index).cmp(&(ours.term, ours.index));
        let conflicts = shared == Some(false) || theirs.index > ours.index && order.is_lt();

        // Only the leader of a later term may replace records. Any other conflict means that the
        // source has a different history.
        if conflicts && theirs.term <= ours.term {
            return Err(self.diverged(theirs, ours).into());
        }

        let reason = match (check_restorable(&backup, &latest), order) {
            (Err(error), _) if order.is_lt() || !error.is_damage() => return Err(error.into()),
            (Err(error), _) => format!("the latest range is damaged ({})", error.without_remedy()),
            (Ok(()), Ordering::Less) => {
                let source = self.source.path().display();
                let theirs = theirs.index;
                let ours = ours.index;
                self.warnings.push(format!(
                    "{source} ends at record {theirs} and the backup at record {ours}, so nothing \
                     was copied; back up a server that is up to date"
                ));
                return Ok((BackupOutcome::SourceBehind, latest));
            }
            (Ok(()), _) if conflicts => {
                "a later leader has replaced the last records of the backup".to_owned()
            }
            (Ok(()), _) if shared.is_some() && self.can_extend(&latest, theirs) => {
                let range = self.extend(latest.clone(), &tip)?;
                let is_same = range == latest;
                let outcome =
                    if is_same { BackupOutcome::Unchanged } else { BackupOutcome::Extended };
                return Ok((outcome, range));
            }
            (Ok(()), _) => {
                format!("the source cannot supply the records that follow record {}", ours.index)
            }
        };

        let range = self.start_range(&tip)?;
        self.warnings.push(format!(
            "started a new range at record {}, because {reason}; the earlier ranges are kept",
            range.first.index.max(1)
        ));
        Ok((BackupOutcome::NewRange, range))
    }

    /// Returns the range of the source that leads to its latest state.
    fn read_source(&mut self) -> Result<Stretch> {
        // List the snapshots first, so that the log that is read afterwards reaches all of them.
        let snapshots = self.source.snapshots()?;
        let newest = snapshots.last().copied().unwrap_or(SnapshotId::ORIGIN);
        let mut stretches = match self.extent {
            Extent::NewestSnapshot => vec![self.source.follow(newest, &snapshots)?],
            _ => self.source.stretches(SnapshotId::ORIGIN, &snapshots)?,
        };
        let mut tip = stretches.pop().expect("there is a stretch for the starting position");
        let cuts = stretches.into_iter().filter_map(|stretch| stretch.cut);
        if let Some(error) = cuts.into_iter().find(|cut| matches!(cut, Error::Corrupt { .. })) {
            self.warnings
                .push(format!("skipped an older part of the log: {}", error.without_remedy()));
        }
        tip.cut.take().map_or(Ok(tip), Err)
    }

    fn can_extend(&self, latest: &RestorableRange, to: SnapshotId) -> bool {
        let next = self.folder.manifest.next_segment;
        let has_room = latest.segments.is_empty() || latest.segments.end == next;
        latest.last == to || has_room && self.extent == Extent::Continuation
    }

    fn start_range(&mut self, tip: &Stretch) -> Attempted<RestorableRange> {
        let first = tip.range.first;
        let empty = RestorableRange { first, last: first, snapshots: Vec::new(), segments: 0..0 };
        self.copy_into(empty, tip, &tip.range.snapshots)
    }

    fn extend(&mut self, range: RestorableRange, tip: &Stretch) -> Attempted<RestorableRange> {
        let known = tip.range.snapshots.partition_point(|id| *id <= range.newest_base());
        self.copy_into(range, tip, &tip.range.snapshots[known..])
    }

    /// Adds `snapshots` and the records up to the end of `tip` to `range`, and reads them back.
    fn copy_into(
        &mut self,
        mut range: RestorableRange,
        tip: &Stretch,
        snapshots: &[SnapshotId],
    ) -> Attempted<RestorableRange> {
        let source = self.source;
        let base = range.last;
        let changed = || Error::incomplete(source.path(), "the log changed while it was copied");
        // If the server replaces the end of its log during a read, that read can mix old and new
        // records. The records are only consistent if both reads saw the same terms.
        let confirm = |stored: Result<StoredRecord>| -> Result<Record> {
            let record = stored?.record;
            let is_same = tip.term(record.index).is_none_or(|term| term == record.term);
            if is_same { Ok(record) } else { Err(changed()) }
        };
        let count = usize::try_from(tip.range.last.index - base.index).unwrap_or(usize::MAX);
        let records = source.records_after(base).map_err(Failure::Source)?;
        self.folder.append(&mut range, records.take(count).map(confirm))?;
        if range.last != tip.range.last {
            return Err(Failure::Source(changed()));
        }
        let mut failure = None;
        for id in snapshots {
            match self.folder.copy_snapshot(source, *id) {
                Ok(()) => range.snapshots.push(*id),
                Err(Failure::Source(error)) => {
                    // The server purges old snapshots at any time, which is no cause for a warning.
                    if source.snapshots().map_err(Failure::Source)?.contains(id) {
                        self.warnings
                            .push(format!("skipped a snapshot: {}", error.without_remedy()));
                    }
                    failure = Some(error);
                }
                Err(failure) => return Err(failure),
            }
        }
        if range.first != SnapshotId::ORIGIN {
            let no_base = || Failure::Source(failure.unwrap_or_else(changed));
            range.first = range.snapshots.first().copied().ok_or_else(no_base)?;
        }
        if range.last != base || !snapshots.is_empty() {
            check_restorable(&self.folder.view(&range), &range)?;
        }
        Ok(range)
    }

    fn commit(self, outcome: BackupOutcome, range: RestorableRange) -> Result<BackupReport> {
        let Attempt { folder, warnings, .. } = self;
        let first = range.first.index.max(1);
        let last = range.last.index;
        let mut manifest = folder.manifest.clone();
        if !matches!(outcome, BackupOutcome::Created | BackupOutcome::NewRange) {
            manifest.ranges.pop();
        }
        manifest.next_segment = manifest.next_segment.max(range.segments.end);
        manifest.ranges.push(range);
        if manifest != folder.manifest {
            folder.commit(manifest)?;
        }
        let summary = Backup { first, last, copied: folder.copied };
        Ok(BackupReport { summary, range: folder.manifest.ranges.len(), outcome, warnings })
    }

    fn diverged(&self, theirs: SnapshotId, ours: SnapshotId) -> Error {
        let reason = format!(
            "has a different history than the backup in {} and is not newer: it ends at record {} \
             of term {}, and the backup at record {} of term {}; if this server was cut off from \
             its ensemble, back up another one; if it was started from an old copy, choose a new \
             folder",
            self.folder.path.display(),
            theirs.index,
            theirs.term,
            ours.index,
            ours.term
        );
        Error::unsuitable(self.source.path(), reason)
    }
}

/// Returns whether the source and the backup agree up to the end of the shorter one, or `None` if
/// one of them no longer has that position.
fn shares_history(
    source: &Inspection,
    tip: &Stretch,
    backup: &Inspection,
    latest: &RestorableRange,
) -> Option<bool> {
    let index = tip.range.last.index.min(latest.last.index);
    let [theirs, ours] = [source, backup].map(|side| {
        let records = side.records_up_to(index, COMPARED_RECORDS).into_iter();
        records.map(|stored| stored.record).collect::<Vec<_>>()
    });
    let differs =
        |record: &Record| ours.iter().any(|own| own.index == record.index && own != record);
    if theirs.iter().any(differs) {
        return Some(false);
    }
    let term = |records: &[Record]| {
        records.last().filter(|last| last.index == index).map(|last| last.term)
    };
    let bounds = [latest.first, latest.last].into_iter().find(|id| id.index == index);
    let our_term = bounds.map(|id| id.term).or(term(&ours))?;
    Some(tip.term(index).or(term(&theirs))? == our_term)
}

/// Reads the newest snapshot of `range` and the records after it, which a restore would use.
fn check_restorable(view: &Inspection, range: &RestorableRange) -> Result<()> {
    let base = range.newest_base();
    if base != SnapshotId::ORIGIN {
        view.check_snapshot(base)?;
    }
    let Stretch { range: read, cut, .. } = view.follow(base, &[])?;
    match cut {
        Some(error) => Err(error),
        None if read.last == range.last => Ok(()),
        None => {
            let found = read.last.index;
            let listed = range.last.index;
            let reason = format!("the log ends at record {found} instead of record {listed}");
            Err(Error::incomplete(view.path(), reason))
        }
    }
}
