//! Support for the snapshot and transaction log formats of Apache ZooKeeper 3.4 to 3.10.
//!
//! The caller is responsible for opening and decompressing the files. To import data, load a
//! snapshot into a [`History`], apply the transactions that follow it, and convert the result into
//! a [`StateMachine`](crate::StateMachine). To export data, use [`write_snapshot`].

mod digest;
mod history;
mod log;
mod snapshot;

pub use history::{Adopted, History};
pub use log::{Log, read_log};
pub use snapshot::{snapshot_size, write_snapshot};
use thiserror::Error;

/// Error returned when a ZooKeeper snapshot or transaction log is malformed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("offset {offset}: {reason}")]
pub struct FileError {
    /// The byte offset of the problem in the uncompressed file.
    pub offset: usize,
    /// A description of the problem.
    pub reason: String,
}

impl FileError {
    fn new(offset: usize, reason: impl Into<String>) -> FileError {
        FileError { offset, reason: reason.into() }
    }
}

/// ZooKeeper XORs a session ID with this constant, and uses the result as the seed for the
/// session's password.
const SESSION_SECRET: i64 = 0xb341_5c00;

/// Returns the password for a session, derived from its ID with `java.util.Random` in the same way
/// as ZooKeeper.
pub fn password(session_id: i64) -> [u8; 16] {
    const MULTIPLIER: u64 = 0x5_deec_e66d;
    const MASK: u64 = (1 << 48) - 1;
    let mut seed = ((session_id ^ SESSION_SECRET) as u64 ^ MULTIPLIER) & MASK;
    let mut password = [0; 16];
    for word in password.as_chunks_mut::<4>().0 {
        seed = (seed.wrapping_mul(MULTIPLIER) + 0xb) & MASK;
        *word = ((seed >> 16) as u32).to_le_bytes();
    }
    password
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_match_java_random() {
        // The expected value is the first 8 bytes from `new java.util.Random(0).nextBytes`.
        let from_seed_0 = password(SESSION_SECRET);
        assert_eq!(from_seed_0[..8], [0x60, 0xb4, 0x20, 0xbb, 0x38, 0x51, 0xd9, 0xd4]);
        assert_ne!(password(1), password(2));
    }
}
