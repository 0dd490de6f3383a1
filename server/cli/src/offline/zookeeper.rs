//! `pinfold import --zookeeper` and `pinfold export --zookeeper`, which convert data directories
//! from and to Apache ZooKeeper's format.

mod compression;
mod files;
mod replay;
mod requirements;
mod running;

use std::fs;
use std::io::{BufWriter, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use clap::Args;
pub(super) use compression::is_snapshot;
use files::Files;
use pinfold_state::StateMachine;
use pinfold_state::zookeeper::{Adopted, History, password, write_snapshot};
use pinfold_storage::{FileSystem, OsFileSystem};
use rustix::process::geteuid;
use serde_json::json;

use super::image::Image;
use super::output::{OfflineError, error_at, other_error, warn};
use super::permissions::{create_ancestors, hand_over, names_server_user, restrict_data_dir};
use super::target::{IDENTITY_FILE, LOCK_FILE, NewDataDir, resolve};
use crate::output::print;

const RANDOM_DEVICE: &str = "/dev/urandom";

/// The ZooKeeper and Pinfold directories of a conversion.
#[derive(Debug, Args)]
#[command(next_help_heading = "Data of a stopped Apache ZooKeeper server (3.4 to 3.10)")]
pub(crate) struct Transfer {
    /// Converts a whole data directory instead of a subtree. Names the ZooKeeper dataDir that
    /// `import` reads or `export` writes.
    #[arg(long, value_name = "DIR")]
    pub(crate) zookeeper: Option<PathBuf>,
    /// Names the Pinfold data directory that `import` creates or `export` reads.
    #[arg(long, value_name = "DIR", default_value = "pinfold-data", requires = "zookeeper")]
    data_dir: PathBuf,
}

/// The options of `import --zookeeper`.
#[derive(Debug, Args)]
pub(crate) struct ImportOptions {
    /// Reads ZooKeeper's transaction logs from this dataLogDir [default: the --zookeeper
    /// directory].
    #[arg(long, value_name = "DIR", requires = "zookeeper")]
    log_dir: Option<PathBuf>,
    /// Imports the snapshot even if the logs that follow it are missing. The writes in those logs
    /// are lost.
    #[arg(long, requires = "zookeeper")]
    allow_missing_logs: bool,
    /// Lets ZooKeeper's sessions expire. Otherwise they keep their passwords, which anyone can
    /// compute from a session's ID.
    #[arg(long, requires = "zookeeper")]
    expire_sessions: bool,
}

/// Creates a Pinfold data directory from the files of a stopped ZooKeeper server.
pub(crate) fn import(
    source: &Path,
    transfer: &Transfer,
    options: &ImportOptions,
    json: bool,
) -> Result<(), OfflineError> {
    let target = &transfer.data_dir;
    let files = Files::find(source, options.log_dir.as_deref())?;
    if let Some(process) = running::find_server(&files) {
        let display_path = source.display();
        return Err(other_error(format!(
            "process {process} is using {display_path}; stop that server first"
        )));
    }
    // Claim the target before the slow conversion, to fail early and to keep servers from starting
    // on the empty directory.
    let new_dir = NewDataDir::claim(target, None, &files.paths())?;
    let history = replay::replay(&files, options.allow_missing_logs)?;
    // The clients of an exported session have a random password, which the snapshot does not store.
    let keeps_passwords = !options.expire_sessions && !replay::is_export(&files, &history);
    let epoch_change = history.epoch_change();
    let renumbered = history.renumbered_sessions();
    let adopted = history.adopt_fuzzy().map_err(|error| error_at(source, error));
    let Adopted { mut state, digest } = adopted?;
    if let Some((from, to)) = epoch_change.filter(|_| digest.is_none()) {
        warn(format_args!(
            "the logs go from {from:#x} to {to:#x} in a new epoch, and have no digest to prove \
             that no log is missing in between; compare the files with another server's"
        ));
    }
    if !keeps_passwords {
        randomize_passwords(&mut state)?;
    } else if let Some(id) = renumbered.first() {
        warn(format_args!(
            "{} sessions of server 255, such as {id:#x}, cannot be resumed, because their IDs look \
             like TTLs; their ephemeral znodes are deleted after the session timeout",
            renumbered.len()
        ));
    }
    new_dir.fill(source, &state)?;
    print_import_summary(target, &state, digest, json)
}

/// Loads a single snapshot in ZooKeeper's format, which may have been taken during writes. Its
/// sessions cannot be resumed, and expire after their timeout.
pub(super) fn load_snapshot(file: &Path, bytes: Vec<u8>) -> Result<StateMachine, OfflineError> {
    let bytes = compression::decompress(bytes).map_err(|error| error_at(file, error))?;
    let history = History::read_snapshot(&bytes, None).map_err(|error| error_at(file, error))?;
    let mut state = history.adopt_fuzzy().map_err(|error| error_at(file, error))?.state;
    randomize_passwords(&mut state)?;
    Ok(state)
}

/// Replaces the passwords that were derived from the session IDs.
fn randomize_passwords(state: &mut StateMachine) -> Result<(), OfflineError> {
    let replaced = fs::File::open(RANDOM_DEVICE).and_then(|mut random| {
        state.replace_passwords(|| {
            let mut password = [0; 16];
            random.read_exact(&mut password).map(|()| password)
        })
    });
    replaced.map_err(|error| error_at(Path::new(RANDOM_DEVICE), error))
}

fn print_import_summary(
    target: &Path,
    state: &StateMachine,
    digest: Option<i64>,
    json: bool,
) -> Result<(), OfflineError> {
    let znodes = state.node_count();
    let sessions = state.sessions().len();
    let zxid = format!("{:#x}", state.last_zxid());
    let target = target.display().to_string();
    if json {
        let digest = digest.map(|digest| format!("{digest:x}"));
        let summary = json!({
            "data_dir": target, "znodes": znodes, "sessions": sessions, "zxid": zxid,
            "digest": digest,
        });
        return Ok(print(&format!("{summary}\n"))?);
    }
    let compared = match digest {
        Some(digest) => format!("the tree matches ZooKeeper's digest {digest:x}"),
        None => "ZooKeeper recorded no usable digest to compare the tree with".to_owned(),
    };
    print(&format!("{target}: {znodes} znodes, {sessions} sessions, zxid {zxid}; {compared}\n"))?;
    Ok(())
}

/// Writes the state of a Pinfold data directory as a snapshot that ZooKeeper can load.
pub(crate) fn export(
    directory: &Path,
    transfer: &Transfer,
    json: bool,
) -> Result<(), OfflineError> {
    if directory.join(IDENTITY_FILE).exists() {
        let reason = "this is a Pinfold data directory; --zookeeper names the directory to create";
        return Err(error_at(directory, reason));
    }
    let state = Image::latest(&transfer.data_dir)?.state;
    if let Ok(lock) = transfer.data_dir.join(LOCK_FILE).canonicalize()
        && let Some(process) = pinfold_system::find_process_using(&[&lock])
    {
        warn(format_args!(
            "process {process} is using {}; its later writes are not exported",
            transfer.data_dir.display()
        ));
    }

    let version_dir = directory.join(files::VERSION_DIR);
    // An interrupted export leaves only the temporary file, which this run replaces.
    let temporary = version_dir.join("snapshot.tmp");
    if fs::read_dir(&version_dir)
        .into_iter()
        .flatten()
        .flatten()
        .any(|entry| entry.path() != temporary)
    {
        return Err(other_error(format!(
            "{} is not empty; choose another directory",
            version_dir.display()
        )));
    }

    let snapshot = state.snapshot();
    let digest = snapshot.zookeeper_digest();
    let path = version_dir.join(format!("snapshot.{:x}", state.last_zxid()));
    let missing = path.ancestors().filter(|ancestor| !ancestor.exists());
    let created: Vec<PathBuf> = missing.map(Path::to_owned).collect();
    let owner = resolve(&version_dir).metadata().ok().filter(names_server_user);
    create_ancestors(directory)?;
    restrict_export(&transfer.data_dir, directory, owner.as_ref());

    // The snapshot gets its final name only once it is complete and synced.
    tracing::info!("writing the snapshot {}", path.display());
    let written = OsFileSystem.create_private_dir(directory).and_then(|()| {
        fs::create_dir_all(&version_dir)?;
        // A leftover file would keep its permissions.
        if temporary.symlink_metadata().is_ok() {
            fs::remove_file(&temporary)?;
        }
        let mut file = BufWriter::new(fs::File::create_new(&temporary)?);
        write_snapshot(&snapshot, &mut file)?;
        file.into_inner().map_err(|error| error.into_error())?.sync_all()?;
        fs::rename(&temporary, &path)?;
        fs::File::open(&version_dir)?.sync_all()
    });
    written.map_err(|error| error_at(&path, error))?;
    hand_over(directory, &created, owner.as_ref())?;

    for warning in requirements::warnings(&state) {
        warn(warning);
    }
    print_export_summary(&state, &path, &format!("{digest:x}"), json)
}

fn print_export_summary(
    state: &StateMachine,
    path: &Path,
    digest: &str,
    json: bool,
) -> Result<(), OfflineError> {
    let is_resumable =
        |(id, session): &(i64, &pinfold_state::Session)| session.password == password(*id);
    let sessions = state.sessions().len();
    let resumable = state.sessions().iter().filter(is_resumable).count();
    let znodes = state.node_count();
    let zxid = format!("{:#x}", state.last_zxid());
    let path = path.display();
    if json {
        let summary = json!({
            "snapshot": path.to_string(), "znodes": znodes, "sessions": sessions,
            "sessions_that_go_on": resumable, "zxid": zxid, "digest": digest,
        });
        return Ok(print(&format!("{summary}\n"))?);
    }
    print(&format!("{path}: {znodes} znodes, zxid {zxid}, digest {digest}\n"))?;
    if resumable < sessions {
        // ZooKeeper derives a session's password from its ID and rejects any other password.
        print(&format!(
            "{} sessions cannot be resumed on ZooKeeper because their passwords are random\n",
            sessions - resumable
        ))?;
    }
    Ok(())
}

/// Makes the export in `directory` as private as `source`, and warns if that locks out ZooKeeper,
/// whose user `owner` shows. Only root can give files to another user.
fn restrict_export(source: &Path, directory: &Path, owner: Option<&fs::Metadata>) {
    restrict_data_dir(&[source], directory, owner);
    let user = geteuid();
    if !user.is_root() && owner.is_some_and(|owner| owner.uid() != user.as_raw()) {
        warn(format_args!(
            "{} belongs to another user, who may be unable to read the snapshot; give the files to \
             that user with `chown -R`, or export as root",
            directory.display()
        ));
    }
}
