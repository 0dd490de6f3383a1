//! Replays a ZooKeeper server's logs onto its snapshot, and checks that no write is missing.

use std::fs;
use std::path::PathBuf;

use pinfold_state::zookeeper::{History, read_log};

use super::compression;
use super::files::Files;
use crate::offline::output::{OfflineError, error_at};

/// The zxids of the first transaction of a standalone server and of an ensemble. ZooKeeper 3.4 can
/// have a log that starts there and no snapshot.
const FIRST_ZXIDS: [i64; 2] = [1, (1 << 32) + 1];

/// Loads the newest intact snapshot and replays the transaction logs that follow it.
pub(super) fn replay(files: &Files, allows_missing_logs: bool) -> Result<History, OfflineError> {
    let mut history = load_newest_snapshot(files)?;
    // A log's name shows that the transaction before its first one exists.
    for (first, _) in &files.logs {
        history.expect_zxid(first.saturating_sub(1));
    }
    let mut has_transactions = false;
    let start = first_needed_log(files, history.last_zxid());
    for (_, path) in &files.logs[start..] {
        tracing::info!("replaying the log {}", path.display());
        let bytes = fs::read(path).map_err(|error| error_at(path, error))?;
        let log = read_log(&bytes).map_err(|error| error_at(path, error))?;
        has_transactions |= !log.transactions.is_empty();
        for (offset, transaction) in log.transactions {
            let applied = history.apply(transaction);
            applied.map_err(|error| error_at(path, format_args!("offset {offset}: {error}")))?;
        }
        if let Some(offset) = log.torn_at {
            let display_path = path.display();
            crate::print_error(format_args!(
                "{display_path}: ignoring an incomplete write at offset {offset}"
            ));
        }
    }
    let last = history.logged_zxid();
    let problem = match history.missing_zxid() {
        _ if is_export(files, &history) && !files.may_have_logs_elsewhere() => return Ok(history),
        _ if !has_transactions => format!("no transaction log follows the snapshot {last:#x}"),
        Some(zxid) => format!("the logs end at {last:#x}, but a snapshot has seen {zxid:#x}"),
        None => return Ok(history),
    };
    if !allows_missing_logs {
        let remedy = "pass ZooKeeper's current dataLogDir as --log-dir, or pass \
                      --allow-missing-logs to import without the later writes; nothing was \
                      changed";
        return Err(error_at(&files.log_dir, format_args!("{problem}; {remedy}")));
    }
    let directory = files.log_dir.display();
    crate::print_error(format_args!("{directory}: {problem}; later writes are not imported"));
    Ok(history)
}

/// Returns the index of the first log that is needed to continue from the transaction `zxid`, and
/// to find out where the logs end.
fn first_needed_log(files: &Files, zxid: i64) -> usize {
    // A crash can leave a log without transactions. The caller reports an unreadable log.
    let is_empty = |bytes: Vec<u8>| read_log(&bytes).is_ok_and(|log| log.transactions.is_empty());
    let is_start = |(first, path): &(i64, PathBuf)| {
        first.saturating_sub(1) <= zxid && !fs::read(path).is_ok_and(is_empty)
    };
    files.logs.iter().rposition(is_start).unwrap_or(0)
}

/// Returns `true` if `files` hold no other data than the output of `pinfold export`.
pub(super) fn is_export(files: &Files, history: &History) -> bool {
    history.is_from_pinfold() && files.snapshots.len() == 1 && files.logs.is_empty()
}

fn load_newest_snapshot(files: &Files) -> Result<History, OfflineError> {
    let Some((newest, _)) = files.snapshots.last() else {
        return match files.logs.first() {
            Some((first, _)) if !FIRST_ZXIDS.contains(first) => {
                let reason = format!(
                    "there is no snapshot, and the logs only start at {first:#x}; pass \
                     ZooKeeper's dataDir as --zookeeper and its dataLogDir as --log-dir"
                );
                Err(error_at(&files.data_dir, reason))
            }
            _ => Ok(History::default()),
        };
    };
    for (zxid, path) in files.snapshots.iter().rev() {
        tracing::info!("reading the snapshot {}", path.display());
        let read = fs::read(path).and_then(compression::decompress);
        let read = read.map_err(|error| error.to_string()).and_then(|bytes| {
            History::read_snapshot(&bytes, Some(*zxid)).map_err(|error| error.to_string())
        });
        match read {
            Ok(mut history) => {
                history.expect_zxid(*newest);
                return Ok(history);
            }
            // Try the next older snapshot. Replaying the logs from there produces the same state,
            // provided that those logs have not been purged.
            Err(error) => crate::print_error(format_args!("{}: {error}", path.display())),
        }
    }
    Err(error_at(&files.data_dir, "none of the snapshots is readable; nothing was changed"))
}
