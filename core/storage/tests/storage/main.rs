//! Tests the data directory, backups and crash recovery.

mod directory;
mod recovery;
