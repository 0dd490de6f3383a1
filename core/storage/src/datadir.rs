//! Creating, locking and opening a data directory.
//!
//! A data directory contains the identity file `pinfold.id`, the lock file `pinfold.lock`, the
//! `snapshots` directory and any registers. It also contains the `log` directory, unless
//! `dataLogDir` places the log elsewhere. The identity file is written last, so its presence shows
//! that the directory is fully initialized.

mod log_location;
mod obstacle;
mod purpose;
mod quarantine;
mod repair;
mod volume;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;

pub(crate) use log_location::LOG_SUBDIR;
pub use obstacle::Directories;
pub(crate) use obstacle::overwritten;
pub(crate) use purpose::Purpose;
pub use quarantine::Quarantine;
pub use repair::Upkeep;

use crate::error::{Context, Error, Result};
use crate::filesystem::{FileSystem, Lock};
use crate::segment::Segment;
use crate::synced_file::{Marked, SYNCED_FILE, SyncMark};
use crate::{Log, LogOptions, Register, SnapshotId, SnapshotStore};

/// The newest supported format version of a data directory and its files.
pub const FORMAT_VERSION: u32 = 2;

/// The format version of a data directory that contains its own log.
///
/// A data directory with an external log uses a newer format version. Releases without `dataLogDir`
/// support reject the newer version. This is deliberate: such a release would not find the external
/// log and would assume that the log is empty.
const INTERNAL_LOG_VERSION: u32 = 1;

const IDENTITY_FILE: &str = "pinfold.id";
pub(crate) const IDENTITY_TEMP_FILE: &str = "pinfold.tmp";
const LOCK_FILE: &str = "pinfold.lock";
const MYID_FILE: &str = "myid";
/// The file that marks an unfinished restore. It is renamed to the identity file, so a directory is
/// either marked or complete.
const RESTORING_FILE: &str = "pinfold.restoring";
pub(crate) const SNAPSHOTS_SUBDIR: &str = "snapshots";
const IDENTITY_HEADER: &str = "Pinfold data directory";
/// The subdirectory in which Apache ZooKeeper stores its data.
const ZOOKEEPER_DATA_DIR: &str = "version-2";

/// An open data directory.
///
/// Other processes cannot open the directory until this value is dropped.
pub struct DataDir {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    identity: Identity,
    log_dir: Option<PathBuf>,
    fresh: bool,
    _locks: Vec<Box<dyn Lock>>,
}

/// An exclusive lock on a data directory that may not be initialized yet.
#[derive(Debug)]
pub struct Claim {
    pub(crate) fs: Arc<dyn FileSystem>,
    pub(crate) path: PathBuf,
    /// The stored identity, or `None` if the directory is not initialized.
    identity: Option<Identity>,
    log_dir: Option<PathBuf>,
    locks: Vec<Box<dyn Lock>>,
}

/// The permanent identity of a data directory, which is assigned when the directory is initialized.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The cluster ID, a random number shared by all servers of an ensemble.
    pub cluster: u64,
    /// A single line of caller-defined text that must be available at startup. It may be empty.
    pub note: String,
}

impl fmt::Debug for DataDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, identity, .. } = self;
        f.debug_struct("DataDir").field("path", path).field("identity", identity).finish()
    }
}

impl DataDir {
    /// Opens a data directory, initializing it if it is missing or empty.
    ///
    /// A new directory gets the cluster ID `new_cluster`, which should be random.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`DataDir::open_or_found`].
    pub fn open(fs: Arc<dyn FileSystem>, path: &Path, new_cluster: u64) -> Result<Self> {
        let identity = Identity { cluster: new_cluster, note: String::new() };
        DataDir::open_or_found(fs, path, || identity)
    }

    /// Opens a data directory, calling `found` to obtain an identity if the directory is missing or
    /// empty.
    ///
    /// The directory is locked before `found` is called, so `found` may safely block.
    ///
    /// # Errors
    ///
    /// - Returns [`Error::Foreign`] if the directory contains unrelated files. Those files are not
    ///   modified.
    /// - Returns [`Error::Locked`] if another process is using the directory.
    /// - Returns [`Error::Format`] or [`Error::Corrupt`] if the identity file is unsupported or
    ///   corrupt.
    /// - Returns [`Error::Unwritable`] or [`Error::Io`] if a file operation fails.
    pub fn open_or_found(
        fs: Arc<dyn FileSystem>,
        path: &Path,
        found: impl FnOnce() -> Identity,
    ) -> Result<Self> {
        DataDir::claim(fs, path)?.open(found)
    }

    /// Locks the directory at `path` without initializing it. The directory is created if it does
    /// not exist. If it holds a backup, the claim can only be used for [`Claim::back_up`].
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`DataDir::claim_with_log`].
    pub fn claim(fs: Arc<dyn FileSystem>, path: &Path) -> Result<Claim> {
        let is_backup = purpose::has_manifest(&*fs, path);
        let purpose = if is_backup { Purpose::Backup } else { Purpose::Serve };
        DataDir::claim_for(purpose, fs, path, None)
    }

    /// Locks a new directory that will receive restored data, and marks it as unfinished.
    ///
    /// No server starts on the directory until [`Claim::make`] has succeeded. If the process dies
    /// before then, this function accepts the directory again.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Exists`] or [`Error::Unsuitable`] without changing anything if the
    /// directory holds data. Otherwise returns the same errors as [`DataDir::claim_with_log`].
    pub fn claim_to_restore(
        fs: Arc<dyn FileSystem>,
        path: &Path,
        log_dir: Option<&Path>,
    ) -> Result<Claim> {
        let claim = DataDir::claim_for(Purpose::Restore, fs, path, log_dir)?;
        let marker = path.join(RESTORING_FILE);
        claim.fs.create(&marker).context("create", &marker)?;
        claim.fs.sync_dir(path).context("sync", path)?;
        Ok(claim)
    }

    /// Locks the directory at `path` like [`DataDir::claim`], with an optional separate directory
    /// for the log.
    ///
    /// A new data directory stores its log under `log_dir`. An existing data directory keeps its
    /// log in the current location. It only switches to `log_dir` if an operator has moved the
    /// `log` directory there.
    ///
    /// # Errors
    ///
    /// - Returns [`Error::Foreign`] if the directory contains unrelated files.
    /// - Returns [`Error::Unsuitable`] if it holds a backup or an unfinished restore.
    /// - Returns [`Error::Unwritable`] if a directory cannot be created or written.
    /// - Returns [`Error::Locked`] if another process is using the data directory or the log.
    /// - Returns [`Error::LogPlace`] if the log is missing or `log_dir` cannot be used.
    /// - Returns [`Error::Format`], [`Error::Corrupt`] or [`Error::Io`] if an existing identity
    ///   file is unsupported, corrupt or inaccessible.
    pub fn claim_with_log(
        fs: Arc<dyn FileSystem>,
        path: &Path,
        log_dir: Option<&Path>,
    ) -> Result<Claim> {
        DataDir::claim_for(Purpose::Serve, fs, path, log_dir)
    }

    /// Locks the directory at `path` if its contents suit `purpose`.
    pub(crate) fn claim_for(
        purpose: Purpose,
        fs: Arc<dyn FileSystem>,
        path: &Path,
        log_dir: Option<&Path>,
    ) -> Result<Claim> {
        // Locking writes a file, so check first to leave a rejected directory untouched. Check
        // again under the lock, because another process may have filled the directory meanwhile.
        purpose.check(&*fs, path)?;
        let configured = log_location::configured_dir(path, log_dir);
        if let Some(dir) = configured.as_ref().filter(|_| purpose == Purpose::Restore) {
            reject_existing_log(&*fs, path, dir)?;
        }
        let unwritable = |source| Error::Unwritable { path: path.to_owned(), source };
        fs.create_private_dir(path).map_err(unwritable)?;
        let mut locks = vec![lock(&*fs, path)?];
        purpose.check(&*fs, path)?;
        if purpose == Purpose::Backup {
            return Ok(Claim { fs, path: path.to_owned(), identity: None, log_dir: None, locks });
        }
        let names = fs.list(path).map_err(unwritable)?;
        let is_initialized = names.iter().any(|name| name == IDENTITY_FILE);
        let (identity, log_dir) = if is_initialized {
            let (identity, recorded) = read_identity(&*fs, path)?;
            let resolved =
                log_location::resolve(&*fs, path, identity.cluster, recorded.clone(), configured)?;
            if resolved != recorded {
                write_identity(&*fs, path, &identity, resolved.as_deref())?;
            }
            (Some(identity), resolved)
        } else {
            (None, configured)
        };
        if let Some(dir) = &log_dir {
            let log_path = dir.join(LOG_SUBDIR);
            let unwritable = |source| Error::Unwritable { path: log_path.clone(), source };
            fs.create_private_dir(dir).map_err(unwritable)?;
            fs.create_dir_all(&log_path).map_err(unwritable)?;
            locks.push(lock(&*fs, &log_path)?);
            if !is_initialized {
                reject_existing_log(&*fs, path, dir)?;
            }
        }
        Ok(Claim { fs, path: path.to_owned(), identity, log_dir, locks })
    }

    /// Returns the path of the data directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns `true` if the log has at least one segment file.
    pub fn has_log(&self) -> bool {
        log_location::has_log(&*self.fs, self.log_dir.as_ref().unwrap_or(&self.path))
    }

    /// Returns the cluster ID, a random number shared by all servers of an ensemble.
    pub fn cluster(&self) -> u64 {
        self.identity.cluster
    }

    /// Returns the [`Identity::note`] that was stored when the directory was initialized.
    pub fn note(&self) -> &str {
        &self.identity.note
    }

    /// Returns `true` if the directory was initialized by the call that opened it.
    pub fn is_fresh(&self) -> bool {
        self.fresh
    }

    /// Closes the log and the snapshots to all users but their owner and their group. Releases up
    /// to 0.1.10 left them open. A failure is only logged.
    pub fn deny_others(&self) {
        deny_others(&*self.fs, &self.path, self.log_dir.as_deref());
    }

    /// Opens the write-ahead log and runs crash recovery on it.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Log::open`].
    pub fn log(&self, options: LogOptions) -> Result<Log> {
        let log_path = self.log_dir.as_ref().unwrap_or(&self.path).join(LOG_SUBDIR);
        let mut log = Log::open(Arc::clone(&self.fs), &log_path, self.identity.cluster, options)?;
        log.data_dir = Some(self.path.clone());
        Ok(log)
    }

    /// Opens the snapshot store.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if the snapshot directory cannot be created or cleaned up.
    pub fn snapshots(&self) -> Result<SnapshotStore> {
        SnapshotStore::open(
            Arc::clone(&self.fs),
            &self.path.join(SNAPSHOTS_SUBDIR),
            self.identity.cluster,
        )
    }

    /// Returns the [`Register`] that is stored in the file `name` in the data directory.
    pub fn register(&self, name: &str) -> Register {
        Register::new(Arc::clone(&self.fs), &self.path, name)
    }

    /// Opens the sync mark and durably sets it to `value`.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if the file cannot be written.
    pub fn mark(&self, value: Marked) -> Result<SyncMark> {
        SyncMark::open(Arc::clone(&self.fs), &self.path, value)
    }
}

impl Claim {
    /// Returns `true` if the directory has not been initialized yet.
    pub fn is_new(&self) -> bool {
        self.identity.is_none()
    }

    /// Returns the external directory that contains the `log` directory, or `None` if the log is in
    /// its default location.
    pub fn log_dir(&self) -> Option<&Path> {
        self.log_dir.as_deref()
    }

    /// Opens the claimed directory. If the directory is new, this method first calls `found` to get
    /// an identity and initializes the directory with that identity.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unwritable`] or [`Error::Io`] if a new directory cannot be initialized.
    pub fn open(self, found: impl FnOnce() -> Identity) -> Result<DataDir> {
        if self.is_new() {
            return self.make(found(), |_| Ok::<_, Error>(()));
        }
        let Claim { fs, path, identity, log_dir, locks } = self;
        let identity = identity.unwrap_or_default();
        Ok(DataDir { fs, path, identity, log_dir, fresh: false, _locks: locks })
    }

    /// Initializes the claimed directory and calls `fill` to write its initial contents.
    ///
    /// The identity file is only written after `fill` has stored the contents durably. If the
    /// process crashes before then, the directory is still considered new.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Exists`] if the directory is already initialized, [`Error::Unsuitable`] if
    /// it holds a backup, and [`Error::Unwritable`] or [`Error::Io`] if a file operation fails. Any
    /// error from `fill` is passed through.
    pub fn make<E: From<Error>>(
        self,
        identity: Identity,
        fill: impl FnOnce(&DataDir) -> std::result::Result<(), E>,
    ) -> std::result::Result<DataDir, E> {
        let Claim { fs, path, identity: existing, log_dir, locks } = self;
        if existing.is_some() {
            return Err(Error::Exists { path }.into());
        }
        purpose::reject_backup(&*fs, &path)?;
        create_subdirs(&*fs, &path, log_dir.as_deref())?;
        let directory = DataDir { fs, path, identity, log_dir, fresh: true, _locks: locks };
        fill(&directory)?;
        let DataDir { fs, path, identity, log_dir, .. } = &directory;
        write_identity(&**fs, path, identity, log_dir.as_deref())?;
        sync_parents(&**fs, path);
        Ok(directory)
    }
}

/// Returns `true` if a file with this name holds a part of a server's data.
fn is_data_file(name: &str) -> bool {
    [IDENTITY_FILE, purpose::VOTE_REGISTER, SYNCED_FILE].contains(&name)
        || Segment::parse_number(name).is_some()
        || SnapshotId::parse(name).is_some()
}

/// Returns `true` if a file with this name is commonly kept in a server's data directory.
fn is_expected_file(name: &str) -> bool {
    // An interrupted initialization can leave these files and directories behind without an
    // identity file. A sync mark means nothing without the log that it describes.
    let leftovers = [LOCK_FILE, LOG_SUBDIR, SNAPSHOTS_SUBDIR, IDENTITY_TEMP_FILE, SYNCED_FILE];
    // Operators often keep configuration files (`zoo.cfg`, `zoo.cfg.dynamic.100000000`), TLS key
    // stores and the output of start scripts next to the data.
    let known_names = ["lost+found", MYID_FILE, "initialize", "join"];
    let suffixes =
        [".cfg", ".conf", ".properties", ".xml", ".pem", ".p12", ".jks", ".pid", ".log", ".out"];
    leftovers.contains(&name)
        || known_names.contains(&name)
        || name.starts_with('.')
        || name.contains(".cfg.")
        || suffixes.iter().any(|suffix| name.ends_with(suffix))
}

/// Returns `true` if `dir` contains Apache ZooKeeper data.
fn has_zookeeper_data(fs: &dyn FileSystem, dir: &Path) -> bool {
    match fs.list(&dir.join(ZOOKEEPER_DATA_DIR)) {
        Ok(names) => !names.is_empty(),
        // An unreadable directory may contain data, so do not treat it as empty.
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

/// Returns `true` if the entry `name` in `dir` is foreign. A foreign entry means that `dir` is not
/// a Pinfold data directory.
///
/// A subdirectory with ZooKeeper data is foreign. Other subdirectories are allowed, because
/// operators often keep logs and configuration in them.
fn is_foreign(fs: &dyn FileSystem, dir: &Path, name: &str) -> bool {
    let is_file = || {
        let listed = fs.list(&dir.join(name));
        listed.is_err_and(|error| error.kind() == io::ErrorKind::NotADirectory)
    };
    match name {
        ZOOKEEPER_DATA_DIR => has_zookeeper_data(fs, dir),
        _ => !is_expected_file(name) && is_file(),
    }
}

fn reject_foreign_files(fs: &dyn FileSystem, path: &Path, names: &[String]) -> Result<()> {
    let names = names.iter().map(String::as_str);
    let mut foreign: Vec<&str> = names.filter(|name| is_foreign(fs, path, name)).collect();
    foreign.sort_unstable();
    let Some(first) = foreign.first() else { return Ok(()) };
    let found = match foreign.len() {
        1 => format!("\"{first}\""),
        2 => format!("\"{first}\" and \"{}\"", foreign[1]),
        count => format!("\"{first}\", \"{}\" and {} more", foreign[1], count - 2),
    };
    let found = if foreign.contains(&ZOOKEEPER_DATA_DIR) {
        let path = path.display();
        format!(
            "{found}, including Apache ZooKeeper data (see `pinfold import --zookeeper {path}`)"
        )
    } else {
        found
    };
    Err(Error::Foreign { path: path.to_owned(), found })
}

/// Returns an error if `log_dir` already contains a log. A new data directory must not reuse an
/// existing log.
fn reject_existing_log(fs: &dyn FileSystem, path: &Path, log_dir: &Path) -> Result<()> {
    let owner = if has_zookeeper_data(fs, log_dir) {
        "Apache ZooKeeper"
    } else if log_location::has_log(fs, log_dir) {
        "another data directory"
    } else {
        return Ok(());
    };
    let dir = log_dir.display();
    let reason = format!(
        "cannot be created in {dir}, which already contains the log of {owner}; choose a \
         different dataLogDir, or move the existing log elsewhere"
    );
    Err(Error::LogPlace { path: path.to_owned(), reason })
}

fn lock(fs: &dyn FileSystem, dir: &Path) -> Result<Box<dyn Lock>> {
    let path = dir.join(LOCK_FILE);
    fs.lock(&path).map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => {
            Error::Locked { path: dir.to_owned(), holder: holder(fs, &path) }
        }
        _ => Error::Unwritable { path: dir.to_owned(), source },
    })
}

fn holder(fs: &dyn FileSystem, lock: &Path) -> String {
    let read = || -> io::Result<String> {
        let file = fs.open(lock)?;
        let mut bytes = vec![0; file.size()?.min(32) as usize];
        file.read_at(&mut bytes, 0)?;
        Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
    };
    match read() {
        Ok(pid) if !pid.is_empty() => format!(" (process {pid})"),
        _ => String::new(),
    }
}

/// Creates the subdirectories of a new data directory. The caller writes the identity file
/// afterwards to mark the directory as complete.
pub(crate) fn create_subdirs(
    fs: &dyn FileSystem,
    path: &Path,
    log_dir: Option<&Path>,
) -> Result<()> {
    let unwritable = |source| Error::Unwritable { path: path.to_owned(), source };
    fs.create_dir_all(&path.join(SNAPSHOTS_SUBDIR)).map_err(unwritable)?;
    match log_dir {
        Some(dir) => {
            fs.sync_dir(dir).context("sync", dir)?;
            sync_parents(fs, dir);
        }
        None => fs.create_dir_all(&path.join(LOG_SUBDIR)).map_err(unwritable)?,
    }
    Ok(())
}

/// Implements [`DataDir::deny_others`] for the data directory or the backup at `path`.
pub(crate) fn deny_others(fs: &dyn FileSystem, path: &Path, log_dir: Option<&Path>) {
    for dir in [log_dir.unwrap_or(path).join(LOG_SUBDIR), path.join(SNAPSHOTS_SUBDIR)] {
        if let Err(error) = fs.deny_others(&dir) {
            let dir = dir.display();
            tracing::warn!(%error, "cannot close {dir} to other users; run `chmod o-rwx` on it");
        }
    }
}

/// Syncs every ancestor of `path`, so that the directory entries leading to `path` are durable.
pub(crate) fn sync_parents(fs: &dyn FileSystem, path: &Path) {
    // We sync all ancestors because we may have just created any of them. Errors are ignored. An
    // ancestor may be unreadable because it belongs to another user, and that user is responsible
    // for syncing it.
    for parent in path.ancestors().skip(1) {
        let is_current_dir = parent.as_os_str().is_empty();
        let _ = fs.sync_dir(if is_current_dir { Path::new(".") } else { parent });
    }
}

/// Replaces the identity file atomically.
pub(crate) fn write_identity(
    fs: &dyn FileSystem,
    path: &Path,
    identity: &Identity,
    log_dir: Option<&Path>,
) -> Result<()> {
    let unwritable = |source| Error::Unwritable { path: path.to_owned(), source };
    let names = fs.list(path).map_err(unwritable)?;
    let is_restoring = names.iter().any(|name| name == RESTORING_FILE);
    let temporary = path.join(if is_restoring { RESTORING_FILE } else { IDENTITY_TEMP_FILE });
    let Identity { cluster, note } = identity;
    let format = if log_dir.is_some() { FORMAT_VERSION } else { INTERNAL_LOG_VERSION };
    let mut body = format!("{IDENTITY_HEADER}\nformat {format}\ncluster {cluster:016x}\n");
    if !note.is_empty() {
        body.push_str(&format!("note {}\n", note.replace('\n', " ")));
    }
    if let Some(log_dir) = log_dir {
        body.push_str(&format!("log {}\n", log_location::format_recorded(path, log_dir)));
    }
    let text = format!("{body}checksum {:08x}\n", crc32fast::hash(body.as_bytes()));
    let file = fs.create(&temporary).map_err(unwritable)?;
    file.write_at(text.as_bytes(), 0).context("write", &temporary)?;
    file.sync().context("sync", &temporary)?;
    drop(file);
    fs.rename(&temporary, &path.join(IDENTITY_FILE)).context("rename", &temporary)?;
    fs.sync_dir(path).context("sync", path)
}

fn read_text(fs: &dyn FileSystem, path: &Path) -> Result<String> {
    let file = fs.open_to_read(path).context("open", path)?;
    let size = file.size().context("read the size of", path)?.min(4096);
    let mut bytes = vec![0; size as usize];
    file.read_at(&mut bytes, 0).context("read", path)?;
    String::from_utf8(bytes).map_err(|_| Error::corrupt(path, 0, "the file is not valid UTF-8"))
}

/// Returns `true` if the text of an identity file ends with the checksum of its other lines.
fn has_valid_checksum(text: &str) -> bool {
    text.rsplit_once("checksum ").is_some_and(|(body, checksum)| {
        checksum.trim() == format!("{:08x}", crc32fast::hash(body.as_bytes()))
    })
}

/// Reads the identity file in `dir`. Returns the identity and the external log directory, if there
/// is one.
pub(crate) fn read_identity(
    fs: &dyn FileSystem,
    dir: &Path,
) -> Result<(Identity, Option<PathBuf>)> {
    let path = &dir.join(IDENTITY_FILE);
    let text = read_text(fs, path)?;
    let corrupt = |reason: &str| Error::corrupt(path, 0, reason);
    let mut lines = text.lines();
    if lines.next() != Some(IDENTITY_HEADER) {
        return Err(corrupt("invalid identity file header"));
    }
    let field = |line: Option<&str>, name: &str| {
        line.and_then(|line| line.strip_prefix(name)).map(|value| value.trim().to_owned())
    };
    let format = field(lines.next(), "format ").and_then(|value| value.parse().ok());
    let format: u32 = format.ok_or_else(|| corrupt("missing or invalid format version"))?;
    if !(INTERNAL_LOG_VERSION..=FORMAT_VERSION).contains(&format) {
        return Err(Error::Format {
            path: path.to_owned(),
            found: format,
            supported: FORMAT_VERSION,
        });
    }
    let cluster = field(lines.next(), "cluster ");
    let cluster = cluster.and_then(|value| u64::from_str_radix(&value, 16).ok());
    let mut next = lines.next();
    let mut optional = |name: &str| {
        let found = field(next, name);
        if found.is_some() {
            next = lines.next();
        }
        found
    };
    let note = optional("note ");
    let log = optional("log ");
    if !has_valid_checksum(&text) {
        return Err(corrupt("checksum mismatch"));
    }
    let cluster = cluster.ok_or_else(|| corrupt("missing or invalid cluster ID"))?;
    let log_dir = log.map(|log| absolute(dir).unwrap_or_else(|_| dir.to_owned()).join(log));
    Ok((Identity { cluster, note: note.unwrap_or_default() }, log_dir))
}
