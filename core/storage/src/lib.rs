//! Write-ahead log, snapshots and crash recovery for the Pinfold server.
//!
//! [`DataDir`] locks a data directory, verifies its identity and provides access to its contents:
//!
//! - [`Log`] is the segmented write-ahead log.
//! - [`SnapshotStore`] manages the snapshot files.
//! - [`Register`] stores a small value that is replaced atomically.
//!
//! [`Inspection`] reads a data directory or a backup without locking it, and [`back_up`] adds the
//! contents of a data directory to a backup. [`prune_backup`] deletes a backup's old history.
//!
//! All disk access goes through the [`FileSystem`] trait, so tests can substitute a file system
//! that tears writes, loses data or returns errors.
//!
//! Every operation blocks, and each type is meant to be used by one thread unless its documentation
//! states otherwise. A failed write or sync is fatal. The affected component rejects all further
//! writes, because the state on disk is unknown.

mod backup;
mod datadir;
mod disk;
mod error;
mod faulty;
mod filesystem;
mod inspection;
mod log;
mod record;
mod recovery;
mod register;
mod segment;
mod snapshot;
mod synced_file;
mod syncer;

pub use backup::{Backup, BackupOutcome, BackupReport, back_up, prune_backup};
pub use datadir::{Claim, DataDir, Directories, FORMAT_VERSION, Identity, Quarantine, Upkeep};
pub use disk::OsFileSystem;
pub use error::{Error, Result};
pub use faulty::FaultyFileSystem;
pub use filesystem::{File, FileStatus, FileSystem, Lock};
pub use inspection::{
    Inspection, LogEnd, Records, Rest, RestorableRange, SegmentContents, StoredRecord,
};
pub use log::{Log, LogCheck, LogOptions};
pub use record::{MAX_RECORD_DATA, Record};
pub use register::Register;
pub use snapshot::{
    KEPT_SNAPSHOTS, MAX_BLOCK, SnapshotId, SnapshotPin, SnapshotReader, SnapshotStore,
    SnapshotWriter,
};
pub use synced_file::{Marked, SyncMark};
