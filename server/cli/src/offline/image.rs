//! Rebuilds a state machine in memory from the snapshots and log on disk.

use std::path::Path;

use pinfold_replication::EntryKind;
use pinfold_state::{Entry, StateMachine};
use pinfold_storage::{
    Error, Inspection, LogEnd, OsFileSystem, SnapshotId, SnapshotReader, StoredRecord,
};

use super::completeness::Expectation;
use super::log::inspect;
use super::output::{OfflineError, error_at, retry_read, warn};
use super::ranges::select;
use crate::output::Progress;

/// The state machine as it was after a specific log record.
#[derive(Debug)]
pub(crate) struct Image {
    /// A description of where the state was loaded from, for use in output.
    pub(crate) source: String,
    pub(crate) index: u64,
    pub(crate) state: StateMachine,
}

impl Image {
    /// Loads the state from `source`, which is a snapshot file or a data directory.
    ///
    /// For a directory, this replays the log up to record `at`, or reads the newest snapshot if
    /// `at` is `None`.
    pub(crate) fn load(source: &Path, at: Option<u64>) -> Result<Image, OfflineError> {
        if !source.is_dir() {
            if at.is_some() {
                let display_path = source.display();
                let text = format!(
                    "--at needs a directory with a log, but {display_path} is not a directory"
                );
                return Err(OfflineError::Other(text));
            }
            return Image::restore(SnapshotReader::open(&OsFileSystem, source)?);
        }
        let view = select(&inspect(source)?, at, None)?.view;
        if at.is_some() {
            return Image::rebuild_and_warn(&view, at);
        }
        match retry_read(|| view.snapshots())?.last() {
            Some(newest) => Image::of_snapshot(&view, *newest),
            None => Err(OfflineError::Other(format!(
                "{} has no snapshot yet; use --at INDEX to rebuild the state from the log",
                source.display()
            ))),
        }
    }

    /// Loads the snapshot `id`, or returns the initial state for [`SnapshotId::ORIGIN`].
    pub(crate) fn of_snapshot(view: &Inspection, id: SnapshotId) -> Result<Image, OfflineError> {
        if id == SnapshotId::ORIGIN {
            return Ok(Image { source: String::new(), index: 0, state: StateMachine::new() });
        }
        Image::restore(retry_read(|| view.snapshot(id))?)
    }

    /// Reads all blocks of a snapshot and rebuilds the state from them.
    pub(crate) fn restore(mut reader: SnapshotReader) -> Result<Image, OfflineError> {
        let path = reader.path().to_owned();
        let index = reader.id().index;
        let _progress = Progress::timing("loading a snapshot");
        let mut failure = None;
        let mut offset = reader.offset();
        let blocks = std::iter::from_fn(|| {
            offset = reader.offset();
            match reader.next()? {
                Ok(block) => Some(block),
                Err(error) => {
                    failure = Some(error);
                    None
                }
            }
        });
        let restored = StateMachine::restore(blocks);
        if let Some(error) = failure {
            return Err(error.into());
        }
        let source = path.display().to_string();
        match restored {
            Ok(state) => Ok(Image { source, index, state }),
            Err(error) => {
                let reason = format!("cannot decode a block: {error}");
                Err(Error::Corrupt { path, offset, reason }.into())
            }
        }
    }

    /// Returns the state at the end of the log in the data directory or backup `source`.
    pub(crate) fn latest(source: &Path) -> Result<Image, OfflineError> {
        Image::rebuild_and_warn(&select(&inspect(source)?, None, None)?.view, None)
    }

    fn rebuild_and_warn(view: &Inspection, at: Option<u64>) -> Result<Image, OfflineError> {
        let (image, warnings) = retry_read(|| Image::rebuild(view, at))?;
        for warning in warnings {
            warn(warning);
        }
        Ok(image)
    }

    /// Rebuilds the state as of record `at`, or as of the end of the log if `at` is `None`. Returns
    /// the state and any warnings.
    ///
    /// This loads the newest intact snapshot that is not past that point, and replays the log from
    /// there. Damage anywhere else has no effect.
    pub(crate) fn rebuild(
        view: &Inspection,
        at: Option<u64>,
    ) -> Result<(Image, Vec<String>), OfflineError> {
        let expectation = Expectation::read(view)?;
        let mut warnings = Vec::new();
        let target = at.unwrap_or(u64::MAX);
        let (base, mut image) = Image::snapshot_before(view, target, &mut warnings)?;
        let replayed = image.replay(view, base, target).and_then(|end| {
            let Some(end) = end else { return Ok(()) };
            let ending = expectation.check(image.index, &end)?;
            warnings.extend(ending.gaps.into_iter().chain(ending.torn));
            Ok(())
        });
        let path = view.path().display();
        let index = image.index;
        match replayed {
            Ok(()) if at.is_some_and(|at| index < at) => Err(OfflineError::Other(format!(
                "cannot reach record {target}: the data in {path} ends at record {index}"
            ))),
            Ok(()) => {
                image.source = format!("{path} at record {index}");
                Ok((image, warnings))
            }
            Err(error) if error.is_damage() => Err(explain(view, at, index, error, warnings)),
            Err(error) => Err(error),
        }
    }

    /// Applies the records from `base` to `target`. Returns how the log ended if it ended first.
    fn replay(
        &mut self,
        view: &Inspection,
        base: SnapshotId,
        target: u64,
    ) -> Result<Option<LogEnd>, OfflineError> {
        if self.index == target {
            return Ok(None);
        }
        let mut records = view.records_after(base)?;
        let last = view.scope().map(|range| range.last.index);
        let progress = Progress::counting("replaying log records", None);
        while self.index < target {
            if Some(self.index) == last {
                return Ok(Some(LogEnd::Clean));
            }
            let Some(stored) = records.next() else { return Ok(Some(records.end().clone())) };
            self.apply(&stored?)?;
            progress.add(1);
        }
        Ok(None)
    }

    /// Applies the next log record.
    pub(crate) fn apply(&mut self, stored: &StoredRecord) -> Result<(), OfflineError> {
        if let Some(entry) = entry(stored)? {
            self.state.apply(&entry);
        }
        self.index = stored.record.index;
        Ok(())
    }

    fn snapshot_before(
        view: &Inspection,
        at: u64,
        warnings: &mut Vec<String>,
    ) -> Result<(SnapshotId, Image), OfflineError> {
        for id in view.snapshots()?.into_iter().rev().filter(|id| id.index <= at) {
            match Image::of_snapshot(view, id) {
                // Fall back to the previous snapshot if this one is damaged, as the server does.
                Err(failure) if failure.is_damage() => {
                    warnings.push(format!("skipped a snapshot: {failure}"));
                }
                found => return Ok((id, found?)),
            }
        }
        Ok((SnapshotId::ORIGIN, Image::of_snapshot(view, SnapshotId::ORIGIN)?))
    }
}

/// Adds the remedy to the `error` that stopped a replay after record `reached`.
fn explain(
    view: &Inspection,
    at: Option<u64>,
    reached: u64,
    error: OfflineError,
    warnings: Vec<String>,
) -> OfflineError {
    let list =
        format!("`pinfold backup --verify {}` lists what can be restored", view.path().display());
    let is_gap = matches!(error, OfflineError::Storage(Error::Incomplete { .. }));
    if let Some(at) = at.filter(|_| reached == 0 && is_gap && warnings.is_empty()) {
        return error_at(view.path(), format!("the log does not go back to record {at}; {list}"));
    }
    let remedy = match reached {
        0 => list,
        _ => format!("--at {reached} selects the last state before that, without the later writes"),
    };
    let parts: Vec<String> = warnings.into_iter().chain([error.to_string(), remedy]).collect();
    OfflineError::Damaged(parts.join("; "))
}

/// Decodes the state machine entry in a record. Returns `None` for empty records and membership
/// changes, which do not affect the state.
pub(crate) fn entry(stored: &StoredRecord) -> Result<Option<Entry>, OfflineError> {
    let StoredRecord { record, path, offset, .. } = stored;
    if record.kind != EntryKind::Normal as u8 || record.data.is_empty() {
        return Ok(None);
    }
    let corrupt = |error| Error::Corrupt {
        path: path.to_path_buf(),
        offset: *offset,
        reason: format!("record {}: {error}", record.index),
    };
    Ok(Some(Entry::decode(&record.data).map_err(corrupt)?))
}
