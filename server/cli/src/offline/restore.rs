//! `pinfold restore`, which creates a data directory from a backup, from the directory of a stopped
//! server or from a snapshot file.

use std::fmt;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use clap::Args;
use jiff::Timestamp;
use pinfold_recipes::internal::discard_skipped;
use pinfold_state::StateMachine;
use pinfold_storage::Inspection;
use serde::Serialize;

use super::completeness::{Expectation, has_running_server, is_data_directory};
use super::image::Image;
use super::log::inspect_despite_identity;
use super::output::{OfflineError, Output, error_at, warn};
use super::ranges::select;
use super::target::NewDataDir;
use super::times::{find_point, time_at};
use super::zookeeper::{is_snapshot, load_snapshot};

/// The procedure and the exit statuses of `restore`.
pub(crate) const RESTORE_HELP: &str = "\
To restore an ensemble, stop all of its servers and restore on one of them. Give every other \
server a data directory that contains only its myid file. Start the restored server first, then \
the others. Clients are served once a majority of the voters has the data.

If a majority of the disks is lost, use the data directory of a surviving server as the source. \
All of its log is kept, including records that it did not know to be committed. Writes that only \
the lost servers had received are lost.

Exit status:
  0    the directory is complete
  1    the source is damaged or incomplete before the requested point
  2    the command was refused or failed";

/// Arguments of `restore`.
#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// Names a backup, the data directory of a stopped server, or a snapshot file, including one
    /// downloaded from the admin server.
    #[arg(value_name = "FOLDER|FILE")]
    source: PathBuf,
    /// Names the data directory to create. It may already contain myid and configuration files.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Restores the state after this log record, as listed by `pinfold log dump` [default: the last
    /// record].
    #[arg(long, value_name = "INDEX", conflicts_with = "before")]
    at: Option<u64>,
    /// Restores the state at this time, such as 2026-05-31T12:00:00Z.
    #[arg(long, value_name = "TIME")]
    before: Option<Timestamp>,
    /// Restores from this range, as listed by `pinfold backup --list` [default: the newest range
    /// that has the requested point].
    #[arg(long, value_name = "NUMBER")]
    range: Option<usize>,
    /// Names the dataLogDir of the new directory [default: the log is stored in DIR].
    #[arg(long, value_name = "DIR")]
    data_log_dir: Option<PathBuf>,
    /// Ends all sessions and deletes their ephemeral znodes, which frees every lock [default: a
    /// session ends if its client has seen a discarded write or does not return].
    #[arg(long)]
    expire_sessions: bool,
    /// Advances every sequence counter by this much, so that no number or task ID is issued twice
    /// [default: 1 million to 1 billion, depending on the age of the data].
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(0..))]
    skip_sequences: Option<i32>,
    /// Prints the summary as a JSON object.
    #[arg(long)]
    pub(super) json: bool,
}

/// The point that a restore reached.
#[derive(Debug, Default, Serialize)]
struct RestorePoint {
    from: String,
    /// The index of the last restored record. A snapshot in ZooKeeper's format has none.
    index: Option<u64>,
    time: Option<String>,
    range: Option<usize>,
    /// The last record that the source knew to be committed, if it is a data directory.
    committed: Option<u64>,
    warnings: Vec<String>,
}

/// The summary that `restore` prints.
#[derive(Debug, Serialize)]
struct RestoreSummary {
    directory: String,
    znodes: usize,
    sessions: usize,
    zxid: String,
    skipped_sequences: i32,
    #[serde(flatten)]
    point: RestorePoint,
}

impl fmt::Display for RestoreSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RestoreSummary { directory, znodes, sessions, zxid, skipped_sequences, point } = self;
        let from = &point.from;
        let time = point.time.as_deref().unwrap_or("unknown");
        write!(f, "{directory}: {from}, {znodes} znodes, {sessions} sessions, ")?;
        writeln!(f, "zxid {zxid}, time {time}")?;
        writeln!(f, "Any write after zxid {zxid} is lost, even if it was acknowledged.")?;
        write!(f, "Sequence numbers and task IDs skip {skipped_sequences} values, ")?;
        writeln!(f, "or half of what a counter has left below 2^31 if that is less.")?;
        if let Some(committed) = point.committed
            && let Some(index) = point.index
        {
            writeln!(
                f,
                "Other servers may have had such writes. If several survived, restore the one \
                 whose last record (see `pinfold log dump`) has the highest term, then the highest \
                 index."
            )?;
            if committed < index {
                let first = committed + 1;
                writeln!(
                    f,
                    "Records {first} to {index} may not have been committed. They are kept, \
                     because they may have been acknowledged."
                )?;
            }
        }
        write!(
            f,
            "To restore an ensemble: stop all servers, leave only myid in the other data \
             directories, and start this server first."
        )
    }
}

/// Creates a data directory from a backup, a data directory or a snapshot file.
pub(super) fn restore(out: &mut Output, args: &Restore) -> Result<bool, OfflineError> {
    let Restore { source, directory, .. } = args;
    let opened = source.is_dir().then(|| open_source(source)).transpose()?;
    if opened.is_none() {
        fs::metadata(source).map_err(|error| error_at(source, error))?;
        if args.at.is_some() || args.before.is_some() || args.range.is_some() {
            let problem = "--at, --before and --range need a directory with a log, not a file";
            return Err(error_at(source, problem));
        }
    }

    // Claim the target before the slow replay, to fail early and to keep servers from starting on
    // the empty directory.
    let target = NewDataDir::claim(directory, args.data_log_dir.as_deref(), &[source])?;
    let (mut state, point) = match &opened {
        Some(opened) => load_directory(opened, args)?,
        None => load_snapshot_file(source)?,
    };
    for warning in &point.warnings {
        warn(warning);
    }

    // The summary names the source's last write, so the zxid is read before the state changes.
    let zxid = format!("{:#x}", state.last_zxid());
    if args.expire_sessions {
        state.close_all_sessions();
    }

    // The lost writes may have issued sequence numbers and task IDs, which must not recur.
    let skipped_sequences = args.skip_sequences.unwrap_or_else(|| {
        let written = point.time.as_ref().and_then(|time| time.parse().ok());
        let now_ms = Timestamp::now().as_millisecond();
        state.sequences_to_skip(written.map(Timestamp::as_millisecond), now_ms)
    });
    state.skip_in_queues(discard_skipped, |state| state.skip_sequences(skipped_sequences));

    let id = target.fill(source, &state)?;
    tracing::info!(
        "{} has server ID {id}; to restore for another server, first write its ID to myid in an \
         empty directory",
        directory.display()
    );

    out.print(&RestoreSummary {
        directory: directory.display().to_string(),
        znodes: state.node_count(),
        sessions: state.sessions().len(),
        zxid,
        skipped_sequences,
        point,
    })?;
    Ok(true)
}

/// Opens the source directory. The directory of a running server is rejected, because that server
/// can still acknowledge writes that the restored directory would lack.
fn open_source(source: &Path) -> Result<Inspection, OfflineError> {
    let opened = inspect_despite_identity(source)?;
    if is_data_directory(&opened) && has_running_server(&opened) == Some(true) {
        let problem = "a server is running on this data directory; stop it first, or copy its \
                       data with `pinfold backup` and restore from the backup";
        return Err(error_at(source, problem));
    }
    Ok(opened)
}

/// Rebuilds the state of `directory` at the requested point.
fn load_directory(
    directory: &Inspection,
    args: &Restore,
) -> Result<(StateMachine, RestorePoint), OfflineError> {
    let (selection, at) = match args.before {
        Some(time) => find_point(directory, time, args.range)?,
        None => (select(directory, args.at, args.range)?, args.at),
    };
    let (Image { state, index, source }, mut warnings) = Image::rebuild(&selection.view, at)?;
    let time = time_at(&selection.view, index).map(|time| time.to_string());
    let path = directory.path().display();
    if let Some(wanted) = args.before.filter(|_| at.is_none()) {
        let last = time.as_deref().unwrap_or("an unknown time");
        warnings.push(format!(
            "the log of {path} ends at {last}; any writes between then and {wanted} are missing"
        ));
    }

    let saved = Expectation::read(directory)?.hard_state();
    if saved.is_some_and(|saved| saved.abstains) {
        warnings.push(format!(
            "the server of {path} had lost data or joined late, and had not caught up; prefer \
             another server or a recent backup"
        ));
    }

    // A snapshot contains only committed records.
    let snapshot = directory.snapshots()?.last().map_or(0, |id| id.index);
    let committed = saved.map(|saved| saved.commit.max(snapshot).min(index));
    let point = RestorePoint {
        from: source,
        index: Some(index),
        time,
        range: selection.number,
        committed,
        warnings,
    };
    Ok((state, point))
}

/// Loads the state from a snapshot file in Pinfold's or ZooKeeper's format.
fn load_snapshot_file(file: &Path) -> Result<(StateMachine, RestorePoint), OfflineError> {
    /// The number of bytes that identify the format of a file.
    const HEAD_BYTES: u64 = 8;
    let point = RestorePoint { from: file.display().to_string(), ..RestorePoint::default() };
    let failed = |error| error_at(file, error);
    let mut input = fs::File::open(file).map_err(failed)?;
    let mut bytes = Vec::new();
    (&mut input).take(HEAD_BYTES).read_to_end(&mut bytes).map_err(failed)?;
    if !is_snapshot(&bytes) {
        let Image { state, index, .. } = Image::load(file, None)?;
        let from = format!("{} at record {index}", point.from);
        return Ok((state, RestorePoint { from, index: Some(index), ..point }));
    }
    input.read_to_end(&mut bytes).map_err(failed)?;
    Ok((load_snapshot(file, bytes)?, point))
}
