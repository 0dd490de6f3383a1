//! Commands that work on data directories without connecting to a server.
//!
//! They inspect logs and snapshots, create and restore backups, and convert data to and from Apache
//! ZooKeeper's format.

mod backup;
mod backup_metrics;
mod completeness;
mod entries;
mod freshness;
mod image;
mod log;
mod output;
mod permissions;
mod ranges;
mod restore;
mod snapshot;
mod target;
mod times;
mod verify;
mod znode;
pub(crate) mod zookeeper;

use std::path::PathBuf;
use std::process::ExitCode;

pub(crate) use backup::{BACKUP_HELP, BACKUP_USAGE, Backup};
use clap::{Args, Subcommand};
pub(crate) use output::OfflineError;
use output::Output;
pub(crate) use restore::{RESTORE_HELP, Restore};

/// Help text on concurrent use and exit statuses, shared by the `log` and `snapshot` commands.
pub(crate) const EXIT_HELP: &str = "\
This command does not modify, create or lock any file, so it is safe to use while a server is \
running. Records that the server writes in the meantime may be missing or be reported as an \
incomplete write.

Exit status:
  0    all data is readable and intact; for `diff`, both sides are the same
  1    a file is damaged or missing (its name is printed); for `diff`, the sides differ
  2    the command failed: invalid argument, not a data directory, or permission denied
  141  the output pipe was closed before `verify` or `diff` had finished";

/// The exit status that informational commands such as `dump` use if the reader closes the pipe
/// early. For these commands, incomplete output is not a failure.
const BROKEN_PIPE_OK: u8 = 0;
/// The exit status that checking commands use if the reader closes the pipe early. Status 0 would
/// wrongly suggest that the check passed. Instead, we use the status that a shell reports for
/// `SIGPIPE`.
const BROKEN_PIPE_FAILURE: u8 = 141;

/// Subcommands of `log`.
#[derive(Debug, Subcommand)]
pub(crate) enum LogCommand {
    /// Prints the log records, one per line.
    #[command(after_help = EXIT_HELP)]
    Dump(LogDump),
    /// Reads the entire log, summarizes each file, and reports any damage.
    ///
    /// Missing log files count as damage. An incomplete write at the very end of the log does not,
    /// because the server truncates it at startup.
    #[command(after_help = EXIT_HELP)]
    Verify(LogVerify),
}

/// Arguments of `log dump`.
#[derive(Debug, Args)]
pub(crate) struct LogDump {
    /// Names the data directory to read.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Starts at the record with this index.
    #[arg(long, value_name = "INDEX", default_value_t = 0)]
    from: u64,
    /// Stops after the record with this index [default: the last record].
    #[arg(long, value_name = "INDEX", default_value_t = u64::MAX, hide_default_value = true)]
    to: u64,
    /// Prints JSON, one object per record.
    #[arg(long)]
    json: bool,
}

/// Arguments of `log verify`.
#[derive(Debug, Args)]
pub(crate) struct LogVerify {
    /// Names the data directory to verify.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Prints JSON, one object per log file.
    #[arg(long)]
    json: bool,
}

/// Subcommands of `snapshot`.
#[derive(Debug, Subcommand)]
pub(crate) enum SnapshotCommand {
    /// Prints a summary of a snapshot, followed by its sessions and its znodes.
    #[command(after_help = EXIT_HELP)]
    Dump(SnapshotDump),
    /// Reads every block of every snapshot, summarizes each snapshot, and reports any damage.
    #[command(after_help = EXIT_HELP)]
    Verify(SnapshotVerify),
    /// Prints the znodes and sessions that differ between two states.
    ///
    /// The newest snapshots of two servers are rarely taken at the same log record. Use --at to
    /// replay both logs to the same record before comparing.
    #[command(after_help = EXIT_HELP)]
    Diff(SnapshotDiff),
}

/// Arguments of `snapshot dump`.
#[derive(Debug, Args)]
pub(crate) struct SnapshotDump {
    /// Names a snapshot file, or a data directory whose newest snapshot is used.
    #[arg(value_name = "DIR|FILE")]
    source: PathBuf,
    /// Prints the state after this log record instead, rebuilt from a snapshot and the log.
    #[arg(long, value_name = "INDEX")]
    at: Option<u64>,
    /// Prints JSON, one object per line.
    #[arg(long)]
    json: bool,
}

/// Arguments of `snapshot verify`.
#[derive(Debug, Args)]
pub(crate) struct SnapshotVerify {
    /// Names a snapshot file or a data directory. For a directory, all snapshots are verified.
    #[arg(value_name = "DIR|FILE")]
    source: PathBuf,
    /// Prints JSON, one object per snapshot.
    #[arg(long)]
    json: bool,
}

/// Arguments of `snapshot diff`.
#[derive(Debug, Args)]
pub(crate) struct SnapshotDiff {
    /// Names the left side: a snapshot file, or a data directory whose newest snapshot is used.
    #[arg(value_name = "DIR|FILE")]
    left: PathBuf,
    /// Names the right side: a snapshot file, or a data directory whose newest snapshot is used.
    #[arg(value_name = "DIR|FILE")]
    right: PathBuf,
    /// Compares the states after this log record instead, rebuilt from the snapshots and logs.
    #[arg(long, value_name = "INDEX")]
    at: Option<u64>,
    /// Prints JSON, one object per difference.
    #[arg(long)]
    json: bool,
}

/// Runs a `log` subcommand.
pub(crate) fn run_log(command: &LogCommand) -> ExitCode {
    match command {
        LogCommand::Dump(args) => run_with_output(args.json, BROKEN_PIPE_OK, |out| {
            log::dump(out, &args.directory, args.from, args.to)
        }),
        LogCommand::Verify(args) => {
            run_with_output(args.json, BROKEN_PIPE_FAILURE, |out| log::verify(out, &args.directory))
        }
    }
}

/// Runs `pinfold backup`.
pub(crate) fn run_backup(args: &Backup) -> ExitCode {
    let broken_pipe_status = if args.verify { BROKEN_PIPE_FAILURE } else { BROKEN_PIPE_OK };
    run_with_output(args.json, broken_pipe_status, |out| match &args.destination {
        Some(folder) => backup::backup(out, args, folder),
        None if args.verify => verify::verify(out, &args.directory),
        None => verify::list(out, &args.directory),
    })
}

/// Runs `pinfold restore`.
pub(crate) fn run_restore(args: &Restore) -> ExitCode {
    run_with_output(args.json, BROKEN_PIPE_OK, |out| restore::restore(out, args))
}

/// Runs a `snapshot` subcommand.
pub(crate) fn run_snapshot(command: &SnapshotCommand) -> ExitCode {
    match command {
        SnapshotCommand::Dump(args) => run_with_output(args.json, BROKEN_PIPE_OK, |out| {
            snapshot::dump(out, &args.source, args.at)
        }),
        SnapshotCommand::Verify(args) => run_with_output(args.json, BROKEN_PIPE_FAILURE, |out| {
            snapshot::verify(out, &args.source)
        }),
        SnapshotCommand::Diff(args) => {
            let SnapshotDiff { left, right, at, json } = args;
            run_with_output(*json, BROKEN_PIPE_FAILURE, |out| snapshot::diff(out, left, right, *at))
        }
    }
}

/// Runs `work` and converts its result to an exit code.
///
/// `work` returns `Ok(false)` if it read the data but found damage or differences.
/// `broken_pipe_status` is the exit status to use if the reader closes the output early.
fn run_with_output(
    json: bool,
    broken_pipe_status: u8,
    work: impl FnOnce(&mut Output) -> Result<bool, OfflineError>,
) -> ExitCode {
    let mut out = Output::new(json);
    let result = work(&mut out).and_then(|is_ok| out.flush().map(|()| is_ok));
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(OfflineError::BrokenPipe) => ExitCode::from(broken_pipe_status),
        Err(failure) => {
            // Flush the output produced so far. A flush error matters less than the original
            // failure.
            let _ = out.flush();
            crate::print_error(&failure);
            ExitCode::from(failure.exit_code())
        }
    }
}
