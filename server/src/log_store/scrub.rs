//! Rereads the files of a running server in the background, so that damage is found while the
//! server can still repair it from memory.
//!
//! Each step checks that every needed file exists, and reads the next part of the log and of the
//! snapshots. A step runs concurrently with writes and purges, so it only reports suspects. The
//! pipeline confirms them before it repairs anything.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Mutex, TryLockError};
use std::time::Duration;

use bytes::Bytes;
use pinfold_replication::StoreError;
use pinfold_storage::{
    Error, LogCheck, SnapshotId, SnapshotReader, SnapshotStore, SyncMark, Upkeep,
};
use pinfold_system::internal::lock;
use tokio::time::Instant;

use super::{DiskLog, classify};

const STEP_INTERVAL: Duration = Duration::from_secs(1);
/// The number of bytes that one step reads from the log, and again from the snapshots.
pub(super) const STEP_BYTES: u32 = 4 << 20;
/// The shortest pause between two passes over all data. A long pass is followed by a pause of twice
/// its duration.
const MIN_PAUSE: Duration = Duration::from_secs(10);

/// A file that may be damaged or missing.
#[derive(Debug)]
pub(crate) enum Suspect {
    /// The check of the log that starts at this index has failed.
    Log(u64),
    /// The log has failed to return a record.
    Record(StoreError),
    Snapshot(SnapshotId, StoreError),
    /// The identity file, the vote register or the sync mark.
    SmallFile,
    /// A directory is detached, replaced or unreadable.
    Directory,
}

/// The suspects that await the pipeline. Clones share the list.
#[derive(Clone, Debug, Default)]
pub(crate) struct Suspects(Arc<Mutex<Vec<Suspect>>>);

impl Suspects {
    /// Reports that reading the snapshot `id` has failed, unless `error` has a harmless cause.
    pub(crate) fn report_snapshot(&self, id: SnapshotId, error: Error) -> StoreError {
        let error = classify(error);
        if error.is_damage() {
            self.report(Suspect::Snapshot(id, StoreError::damage(error.to_string())));
        }
        error
    }

    pub(super) fn report(&self, suspect: Suspect) {
        let is_same = |known: &Suspect| match (known, &suspect) {
            (Suspect::Snapshot(known, _), Suspect::Snapshot(id, _)) => known == id,
            _ => std::mem::discriminant(known) == std::mem::discriminant(&suspect),
        };
        let mut suspects = lock(&self.0);
        if !suspects.iter().any(is_same) {
            suspects.push(suspect);
        }
    }

    /// Removes and returns all suspects.
    pub(crate) fn take(&self) -> Vec<Suspect> {
        std::mem::take(&mut lock(&self.0))
    }
}

/// Decides what the next step reads.
#[derive(Debug)]
pub(super) struct Scrubber {
    next_step: Instant,
    /// The start of the current pass, or of the next one if it lies in the future.
    pass: Instant,
    /// The indexes of the records that the current pass has yet to read, or `None` between passes.
    records: Option<Range<u64>>,
    /// A running step holds this lock. The pipeline never waits for it.
    snapshots: Arc<Mutex<SnapshotCursor>>,
}

#[derive(Debug, Default)]
struct SnapshotCursor {
    /// The snapshots that the current pass has yet to read, or `None` if it has yet to list them.
    remaining: Option<VecDeque<SnapshotId>>,
    reader: Option<SnapshotReader>,
}

impl Scrubber {
    /// Creates a scrubber for files that startup has just verified.
    pub(super) fn new() -> Scrubber {
        let now = Instant::now();
        let cursor = SnapshotCursor { remaining: Some(VecDeque::new()), reader: None };
        let snapshots = Arc::new(Mutex::new(cursor));
        Scrubber { next_step: now + STEP_INTERVAL, pass: now + MIN_PAUSE, records: None, snapshots }
    }
}

/// One step of the scrubber, which blocks on the disk.
pub(crate) struct Step {
    log: LogCheck,
    /// The index from which `log` checks the records.
    log_from: u64,
    newest: Option<SnapshotId>,
    cursor: Arc<Mutex<SnapshotCursor>>,
    store: SnapshotStore,
    upkeep: Upkeep,
    /// The value that the vote register should hold.
    register: Bytes,
    synced_file: Arc<SyncMark>,
    suspects: Suspects,
}

impl DiskLog {
    /// Returns the files that may be damaged.
    pub(crate) fn suspects(&self) -> &Suspects {
        &self.suspects
    }

    /// Returns the next step of the scrubber, if one is due and the previous one has finished.
    pub(crate) fn next_scrub_step(&mut self, now: Instant) -> Option<Step> {
        let scrubber = &mut self.scrubber;
        if now < scrubber.next_step {
            return None;
        }
        let mut cursor = match scrubber.snapshots.try_lock() {
            Ok(cursor) => cursor,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            // The previous step is still running.
            Err(TryLockError::WouldBlock) => return None,
        };
        scrubber.next_step = now + STEP_INTERVAL;

        let has_read_snapshots = cursor.remaining.as_ref().is_some_and(VecDeque::is_empty);
        match &scrubber.records {
            None if now >= scrubber.pass => {
                scrubber.pass = now;
                cursor.remaining = None;
                scrubber.records = Some(0..self.log.last_index() + 1);
            }
            Some(records) if records.is_empty() && has_read_snapshots => {
                scrubber.pass = now + MIN_PAUSE.max(2 * (now - scrubber.pass));
                scrubber.records = None;
            }
            _ => {}
        }

        let (log_from, log) = match scrubber.records.as_mut().filter(|records| !records.is_empty())
        {
            Some(records) => {
                let from = records.start;
                let check = self.log.check(records.start, STEP_BYTES);
                // The log may have been truncated since the pass began.
                *records = check.next()..records.end.min(self.log.last_index() + 1);
                (from, check)
            }
            None => (0, self.log.check(0, 0)),
        };
        Some(Step {
            log,
            log_from,
            newest: self.newest.as_ref().map(super::snapshot_id),
            cursor: scrubber.snapshots.clone(),
            store: self.snapshots.clone(),
            upkeep: self.upkeep.clone(),
            register: self.stored.clone(),
            synced_file: self.synced_file.clone(),
            suspects: self.suspects.clone(),
        })
    }
}

impl Step {
    pub(crate) fn run(self) {
        let mut cursor = lock(&self.cursor);
        if self.upkeep.directories().verify_access().is_err() {
            return self.suspects.report(Suspect::Directory);
        }
        let is_damaged = |result: Result<(), Error>| {
            result.is_err_and(|error| {
                error.is_unreadable() || matches!(error, Error::Unsuitable { .. })
            })
        };
        let small = [
            self.upkeep.verify_identity(),
            self.upkeep.verify_register(),
            self.upkeep.verify_not_overwritten(&self.register),
            self.synced_file.verify(),
        ];
        if small.into_iter().any(is_damaged) {
            self.suspects.report(Suspect::SmallFile);
        }
        let newest = match self.newest {
            Some(id) => self.store.open_unchecked(id).map(drop),
            None => self.store.list().map(drop),
        };
        if let Err(error) = newest {
            self.suspects.report_snapshot(self.newest.unwrap_or(SnapshotId::ORIGIN), error);
        }
        if is_damaged(self.log.run()) {
            self.suspects.report(Suspect::Log(self.log_from));
        }
        self.read_snapshots(&mut cursor);
    }

    fn read_snapshots(&self, cursor: &mut SnapshotCursor) {
        let newest_first = || self.store.list().into_iter().flatten().rev().collect();
        let remaining = cursor.remaining.get_or_insert_with(newest_first);
        let mut bytes = 0;
        while bytes < STEP_BYTES as usize
            && let Some(&id) = remaining.front()
        {
            let reader = cursor.reader.take().map_or_else(|| self.store.open_unchecked(id), Ok);
            let read = reader.and_then(|mut reader| Ok((reader.next().transpose()?, reader)));
            match read {
                Ok((Some(block), reader)) => {
                    bytes += block.len();
                    cursor.reader = Some(reader);
                    continue;
                }
                Ok((None, _)) => {}
                Err(error) => {
                    self.suspects.report_snapshot(id, error);
                }
            }
            remaining.pop_front();
        }
    }
}
