//! Detects a log that is readable but ends too early.
//!
//! Checksums cannot reveal that whole files or the last records are gone. A backup's manifest, and
//! a server's sync mark and saved commit index, show how far the log must reach.

use std::fs::File;
use std::io::ErrorKind;

use pinfold_replication::HardState;
use pinfold_server::log_store::{REGISTER, decode_register};
use pinfold_storage::{Inspection, LogEnd, Marked, OsFileSystem, SnapshotId};
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use super::output::{OfflineError, retry_read};
use super::target::LOCK_FILE;

/// The evidence outside a log that shows how far the log must reach.
pub(super) struct Expectation<'a> {
    view: &'a Inspection,
    /// The saved consensus state, or `None` for a backup.
    saved: Option<HardState>,
    /// The index in the server's sync mark, or 0 if there is no valid mark.
    synced: u64,
    newest: SnapshotId,
    gaps: Vec<String>,
}

/// The end of a log that is not known to be incomplete.
pub(super) struct CheckedLog {
    /// The index of the last record.
    pub(super) last: u64,
    /// Warnings about files that may be missing.
    pub(super) gaps: Vec<String>,
    /// The warning about an incomplete last write, if there is one.
    pub(super) torn: Option<String>,
}

/// Returns `true` if `directory` belongs to a server, as opposed to being a backup.
pub(super) fn is_data_directory(directory: &Inspection) -> bool {
    directory.path().join(REGISTER).exists()
}

/// Returns whether a server holds the lock of `directory`, or `None` if the lock cannot be tested.
pub(super) fn has_running_server(directory: &Inspection) -> Option<bool> {
    let file = match File::open(directory.path().join(LOCK_FILE)) {
        Ok(file) => file,
        Err(error) => return (error.kind() == ErrorKind::NotFound).then_some(false),
    };
    match flock(file, FlockOperation::NonBlockingLockShared) {
        Ok(()) => Some(false),
        Err(errno) => (errno == Errno::AGAIN).then_some(true),
    }
}

impl<'a> Expectation<'a> {
    /// Reads the expectation. Call this before reading the log, which a running server extends.
    pub(super) fn read(view: &'a Inspection) -> Result<Self, OfflineError> {
        let mut gaps = Vec::new();
        let saved = match view.register(REGISTER) {
            Ok(bytes) => bytes.and_then(|bytes| decode_register(&bytes)),
            Err(error) if error.is_damage() => {
                let error = error.without_remedy();
                gaps.push(format!("cannot tell whether the log is complete: {error}"));
                None
            }
            Err(error) => return Err(error.into()),
        };
        let term = saved.map_or(0, |state| state.term);
        let synced = match Marked::read(&OsFileSystem, view.path()) {
            Ok(marked) => marked.must_reach(view.identity().cluster, term),
            // Backups and the directories of earlier releases have no mark.
            Err(pinfold_storage::Error::Incomplete { .. }) => 0,
            Err(error) => {
                let error = error.without_remedy();
                gaps.push(format!("cannot tell whether the end of the log is intact: {error}"));
                0
            }
        };
        if view.has_lost_manifest() {
            let path = view.path().display();
            gaps.push(format!("cannot tell whether {path} is complete: its manifest is missing"));
        }
        let newest = view.snapshots()?.last().copied().unwrap_or(SnapshotId::ORIGIN);
        Ok(Expectation { view, saved, synced, newest, gaps })
    }

    /// Returns the saved consensus state of a data directory.
    pub(super) fn hard_state(&self) -> Option<HardState> {
        self.saved
    }

    /// Returns an error if a log that ends with record `last` lacks records.
    pub(super) fn check(self, last: u64, end: &LogEnd) -> Result<CheckedLog, OfflineError> {
        let path = self.view.path().display();
        let committed = self.hard_state().map_or(0, |state| state.commit);
        let (needed, evidence) = match self.view.scope() {
            Some(range) => (range.last.index, "the manifest lists"),
            None if self.synced > committed.max(self.newest.index) => {
                (self.synced, "the server had synced")
            }
            None if committed > self.newest.index => (committed, "the server had committed"),
            None => (self.newest.index, "there is a snapshot of"),
        };
        let has_no_log = self.view.segments()?.is_empty();
        if has_no_log && !self.needs_no_log() {
            return Err(OfflineError::Damaged(format!("the log files of {path} are missing")));
        }
        if last < needed {
            return Err(OfflineError::Damaged(format!(
                "the log of {path} ends at record {last}, but {evidence} record {needed}"
            )));
        }
        let mut ending = CheckedLog { last, gaps: self.gaps, torn: None };
        match end {
            _ if has_no_log || self.view.scope().is_some() => {}
            LogEnd::Torn(file, offset) => {
                let file = file.display();
                ending.torn =
                    Some(format!("{file} ends in an incomplete write at offset {offset}"));
            }
            LogEnd::BeforeSnapshot => ending.gaps.push(format!(
                "the log of {path} does not reach the snapshot of record {last}; unless the \
                 server was catching up from that snapshot, later log files are missing"
            )),
            _ => {}
        }
        Ok(ending)
    }

    /// Returns `true` if the directory is complete without log files.
    ///
    /// A restore or an import writes only a snapshot of record 1, and the server creates the log at
    /// its first start.
    fn needs_no_log(&self) -> bool {
        let SnapshotId { index, term } = self.newest;
        let is_unused = |state: HardState| (state.commit, state.term) == (index, term);
        self.view.scope().is_some() || index == 1 && self.saved.is_none_or(is_unused)
    }
}

/// Reads the log after the newest snapshot, and returns an error if it is damaged or incomplete.
pub(super) fn check_log(view: &Inspection) -> Result<CheckedLog, OfflineError> {
    retry_read(|| {
        let expectation = Expectation::read(view)?;
        let mut last = expectation.newest.index;
        let mut records = view.records_after(expectation.newest)?;
        for stored in &mut records {
            last = stored?.record.index;
        }
        // A snapshot hides the end of a log that it covers, although later records may be lost too.
        if matches!(records.end(), LogEnd::BeforeSnapshot)
            && let Some(number) = view.segments()?.last()
        {
            let end = view.segment(*number, true, None)?.last();
            let synced = expectation.synced;
            if end < synced {
                return Err(OfflineError::Damaged(format!(
                    "the log of {} ends at record {end}, but the server had synced record {synced}",
                    view.path().display()
                )));
            }
        }
        expectation.check(last, records.end())
    })
}
