//! `pinfold backup`, which adds the contents of a data directory to a backup folder.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use pinfold_storage::{
    BackupOutcome, BackupReport, Inspection, OsFileSystem, RestorableRange, back_up, prune_backup,
};
use serde::Serialize;

use super::backup_metrics::{MetricsFile, record_failure};
use super::completeness::{CheckedLog, check_log, is_data_directory};
use super::freshness::Freshness;
use super::log::inspect;
use super::output::{OfflineError, Output, error_at, other_error, warn};
use super::permissions::restrict_backup;
use super::ranges::{all_ranges, select};
use super::target::{copy_id, reject_inside_data, resolve};
use super::times::{time_after, time_at};
use crate::commands::parse_duration;
use crate::output::Progress;

/// The three forms of the command. `--list` and `--verify` are flags rather than subcommands, so
/// that a data directory can have any name.
pub(crate) const BACKUP_USAGE: &str = "\
pinfold backup [OPTIONS] <DIR> <FOLDER>
       pinfold backup [OPTIONS] --list <FOLDER>
       pinfold backup [OPTIONS] --verify <FOLDER>";

/// The exit statuses of `backup`.
pub(crate) const BACKUP_HELP: &str = "\
Exit status:
  0    the reported records can be restored; for --verify, every log and snapshot is intact
  1    data is damaged or missing
  2    the command was refused or failed, for example because the disk is full
  3    the data was copied, but DIR belongs to a stopped or cut-off member of an ensemble
  141  the output pipe was closed before --verify had finished";

/// Arguments of `backup`.
#[derive(Debug, Args)]
pub(crate) struct Backup {
    /// Names the data directory to back up, or a backup to copy. The server may be running. With
    /// --list or --verify, names the backup.
    #[arg(value_name = "DIR")]
    pub(super) directory: PathBuf,
    /// Names the folder that receives the backup. An existing backup there is extended. Only its
    /// owner can enter a new folder, unless its parent is set-group-ID.
    #[arg(value_name = "FOLDER", required_unless_present_any = ["list", "verify"])]
    pub(super) destination: Option<PathBuf>,
    /// Prints the ranges of records that the backup holds, without checking its files.
    #[arg(long, conflicts_with_all = ["destination", "verify"])]
    list: bool,
    /// Reads and replays the whole backup, then prints the restorable ranges and any damage.
    #[arg(long, conflicts_with = "destination")]
    pub(super) verify: bool,
    /// Deletes old history from FOLDER before the copy: all that precedes the newest intact
    /// snapshot older than this duration, such as 7d. 0 deletes nothing [default: keep
    /// everything].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    #[arg(conflicts_with_all = ["list", "verify"])]
    keep: Option<Duration>,
    /// Replaces this file after a completed copy with its time, position and freshness, for the
    /// textfile collector of Prometheus's node exporter. A failed copy only creates it, with the
    /// time 0.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["list", "verify"])]
    metrics_file: Option<PathBuf>,
    /// Prints JSON, one object per line.
    #[arg(long)]
    pub(super) json: bool,
}

/// The summary that `backup` prints.
#[derive(Debug, Serialize)]
struct BackupSummary {
    folder: String,
    first: u64,
    last: u64,
    copied_bytes: u64,
    range: usize,
    outcome: &'static str,
    /// The time up to which the backup is known to have every write.
    data_time: Option<String>,
}

impl fmt::Display for BackupSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let BackupSummary { folder, first, last, copied_bytes, range, .. } = self;
        write!(f, "{folder}: records {first} to {last} (range {range}), ")?;
        write!(f, "{copied_bytes} bytes are new")
    }
}

/// Runs the backup into `folder`, and records a failure in the metrics.
pub(super) fn backup(out: &mut Output, args: &Backup, folder: &Path) -> Result<bool, OfflineError> {
    restrict_backup(&args.directory, folder);
    extend(out, args, folder).inspect_err(|_| {
        if let Some(path) = &args.metrics_file {
            record_failure(folder, path);
        }
    })
}

/// Copies any data of `directory` that is missing from the backup in `folder`.
fn extend(
    out: &mut Output,
    Backup { directory, keep, metrics_file, .. }: &Backup,
    folder: &Path,
) -> Result<bool, OfflineError> {
    let source = open_source(directory)?;
    reject_inside_data(folder)?;

    // The copy starts after this observation, so it has every write that the source had served.
    let freshness = Freshness::observe(&source);
    let log = check_source(&source, directory)?;
    match *keep {
        // In zoo.cfg and in many backup tools, 0 turns deletion off.
        Some(Duration::ZERO) => {
            warn("--keep 0 deletes nothing; to keep only the latest snapshot, pass --keep 1ms");
        }
        Some(keep) => prune(&source, folder, keep)?,
        None => {}
    }

    let copying = show_size(folder.to_owned());
    let report = if is_data_directory(&source) {
        back_up(Arc::new(OsFileSystem), &source, folder)?
    } else {
        copy_backup(&source, folder)?
    };
    drop(copying);
    copy_id(directory, folder)?;
    for warning in log.gaps.into_iter().chain(report.warnings) {
        warn(warning);
    }

    // The last entry of an idle server is old even if the backup is current, so the later of both
    // times counts. A clock that was ahead must not date the backup in the future.
    let written = time_at(&select(&inspect(folder)?, None, None)?.view, report.summary.last);
    let data_time = freshness.last_served.max(written).map(|time| time.min(Timestamp::now()));
    if resolve(folder).starts_with(resolve(directory)) {
        let folder = folder.display();
        let directory = directory.display();
        warn(format_args!("{folder} is inside {directory} and is lost with it"));
    }

    out.print(&BackupSummary {
        folder: folder.display().to_string(),
        first: report.summary.first,
        last: report.summary.last,
        copied_bytes: report.summary.copied,
        range: report.range,
        outcome: report.outcome.name(),
        data_time: data_time.map(|time| format!("{time:.3}")),
    })?;

    // The metrics come last, so that they only report a copy whose every step has succeeded.
    match metrics_file {
        // Nothing was backed up, so this run does not count as a success.
        Some(path) if report.outcome == BackupOutcome::SourceBehind => record_failure(folder, path),
        Some(path) => {
            let is_running = freshness.is_running;
            MetricsFile { folder, last: report.summary.last, data_time, is_running }.write(path)?;
        }
        None => {}
    }
    freshness.check(data_time)?;
    Ok(true)
}

/// Deletes the history in `folder` that no restore of the last `keep` needs.
fn prune(source: &Inspection, folder: &Path, keep: Duration) -> Result<(), OfflineError> {
    let Ok(cutoff) = Timestamp::now().checked_sub(keep) else { return Ok(()) };
    // A range starts after the record of its first snapshot, which is no newer than the next one.
    let pruned = prune_backup(Arc::new(OsFileSystem), source, folder, |view, snapshot| {
        let time = time_at(view, snapshot.index).or_else(|| time_after(view, snapshot))?;
        Some(time < cutoff)
    })?;
    if let Some(base) = pruned {
        let folder = folder.display();
        tracing::info!("deleted the files of {folder} that precede record {}", base.index);
    }
    Ok(())
}

/// Opens the directory to back up. The error has a hint if its name looks like a mistyped flag.
fn open_source(directory: &Path) -> Result<Inspection, OfflineError> {
    inspect(directory).map_err(|error| match directory.to_str() {
        Some(word @ ("list" | "verify")) if !directory.exists() => {
            other_error(format!("{error}; did you mean `pinfold backup --{word}`?"))
        }
        _ => error,
    })
}

/// Fails if the log of `source` is damaged or empty.
fn check_source(source: &Inspection, directory: &Path) -> Result<CheckedLog, OfflineError> {
    let checking = Progress::timing("checking the log");
    let log = check_log(&select(source, None, None)?.view)?;
    drop(checking);
    if log.last == 0 {
        return Err(error_at(
            directory,
            "the server has no data yet; wait until it serves clients",
        ));
    }
    Ok(log)
}

/// Shows the size of `folder` while the backup grows.
fn show_size(folder: PathBuf) -> Progress {
    fn size(dir: &Path) -> u64 {
        let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
        let sizes = entries.map(|entry| match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => size(&entry.path()),
            metadata => metadata.map_or(0, |metadata| metadata.len()),
        });
        sizes.sum()
    }
    Progress::start(move |_| format!("backing up: the folder has {} MiB", size(&folder) >> 20))
}

/// Adds the ranges of the backup `source` to the backup in `folder`, oldest first.
///
/// A backup only grows at its end, so this skips the ranges that end before `folder` does.
fn copy_backup(source: &Inspection, folder: &Path) -> Result<BackupReport, OfflineError> {
    let mut earlier = all_ranges(source)?;
    let latest = earlier.pop().map_or_else(|| source.clone(), |range| source.within(&range));
    // If `folder` is unusable, `back_up` reports the reason.
    let existing = inspect(folder).and_then(|copy| all_ranges(&copy)).unwrap_or_default();
    let end = |range: &RestorableRange| (range.last.term, range.last.index);
    let copied_end = existing.last().map(end);

    let mut copied = 0;
    let mut warnings = Vec::new();
    for range in earlier.iter().filter(|range| Some(end(range)) > copied_end) {
        match back_up(Arc::new(OsFileSystem), &source.within(range), folder) {
            Ok(report) => {
                copied += report.summary.copied;
                warnings.extend(report.warnings);
            }
            Err(error) if error.is_damage() => {
                warnings.push(format!("skipped an older range: {}", error.without_remedy()));
            }
            Err(error) => return Err(error.into()),
        }
    }

    // Damage only skips an older range, but in the latest range it fails the backup.
    let mut report = back_up(Arc::new(OsFileSystem), &latest, folder)?;
    report.summary.copied += copied;
    warnings.append(&mut report.warnings);
    if existing.is_empty() {
        warnings.push(format!(
            "{} is a backup, so {} is a backup too; to create a data directory for a server, use \
             `pinfold restore`",
            source.path().display(),
            folder.display()
        ));
    }
    report.warnings = warnings;
    Ok(report)
}
