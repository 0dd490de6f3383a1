//! Claims a damaged data directory, and replaces its files.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use super::purpose::{self, Purpose, VOTE_REGISTER};
use super::volume::Volume;
use super::{
    Claim, DataDir, Directories, IDENTITY_FILE, Identity, LOCK_FILE, LOG_SUBDIR, MYID_FILE,
    Quarantine, RESTORING_FILE, SNAPSHOTS_SUBDIR, create_subdirs, has_valid_checksum, lock,
    log_location, overwritten, read_identity, read_text, write_identity,
};
use crate::error::{Context, Error, Result};
use crate::filesystem::{FileSystem, Lock};
use crate::register::Register;
use crate::segment::Segment;
use crate::snapshot::SnapshotId;
use crate::synced_file::Marked;

impl DataDir {
    /// Locks the directory like [`DataDir::claim_with_log`], even if its identity file or its `log`
    /// directory is damaged or missing. In that case the error is returned next to the claim, and
    /// the claim can only be used for [`Claim::start_over`].
    ///
    /// The claim is tied to the directories that the paths lead to now. If a volume is mounted or
    /// detached there later, every operation on a path fails.
    ///
    /// # Errors
    ///
    /// Returns all other errors of [`DataDir::claim_with_log`].
    pub fn claim_to_repair(
        fs: Arc<dyn FileSystem>,
        path: &Path,
        log_dir: Option<&Path>,
    ) -> Result<(Claim, Option<Error>)> {
        // The guard needs the directory to exist. If this fails, claiming it reports the error.
        let _ = fs.create_private_dir(path);
        let (mut claim, damage) = DataDir::claim_damaged(Volume::guard(fs, path), path, log_dir)?;
        if let Some(dir) = &claim.log_dir {
            claim.fs = Volume::guard(claim.fs, dir);
        }
        claim.directories().verify_access()?;
        Ok((claim, damage))
    }

    /// Returns `true` if `path` is missing, or holds neither a server's data nor a part of it.
    pub fn is_blank(fs: &dyn FileSystem, path: &Path) -> bool {
        match fs.list(path) {
            Ok(names) => !names.iter().any(|name| name == IDENTITY_FILE) && !has_data(fs, path),
            Err(error) => error.kind() == std::io::ErrorKind::NotFound,
        }
    }

    fn claim_damaged(
        fs: Arc<dyn FileSystem>,
        path: &Path,
        log_dir: Option<&Path>,
    ) -> Result<(Claim, Option<Error>)> {
        let configured = log_location::configured_dir(path, log_dir);
        let (identity, damage) = if has_lost_identity(&*fs, path) {
            (None, Error::incomplete(path, format!("{IDENTITY_FILE} is missing")))
        } else {
            let error = match DataDir::claim_for(Purpose::Serve, fs.clone(), path, log_dir) {
                Ok(claim) => return Ok((claim, None)),
                Err(error) => error,
            };
            match (read_identity(&*fs, path), &error) {
                // A log that belongs in another directory may be intact, but not mounted.
                (Ok((identity, None)), Error::LogPlace { .. }) if configured.is_none() => {
                    (Some(identity), error)
                }
                (Err(_), Error::Format { path: file, .. })
                    if read_text(&*fs, file).is_ok_and(|text| !has_valid_checksum(&text)) =>
                {
                    (None, error)
                }
                (Err(_), _) if error.is_unreadable() => (None, error),
                _ => return Err(error),
            }
        };
        if let Some(dir) = configured.as_ref().filter(|_| !log_location::has_log(&*fs, path)) {
            log_location::verify_present(&*fs, path, dir)?;
        }
        let locks = vec![lock(&*fs, path)?];
        let claim = Claim { fs, path: path.to_owned(), identity, log_dir: configured, locks };
        Ok((claim, Some(damage)))
    }

    /// Closes the directory, but keeps it locked.
    pub fn into_claim(self) -> Claim {
        let DataDir { fs, path, identity, log_dir, _locks: locks, .. } = self;
        Claim { fs, path, identity: Some(identity), log_dir, locks }
    }

    /// Returns a handle with which any thread can check the directory's small files.
    pub fn upkeep(&self) -> Upkeep {
        let DataDir { fs, path, identity, log_dir, .. } = self;
        let identity = identity.clone();
        let log_dir = log_dir.clone();
        let myid = read_text(&**fs, &path.join(MYID_FILE)).ok();
        let has_lock_file = fs.list(path).is_ok_and(|names| names.contains(&LOCK_FILE.into()));
        Upkeep {
            fs: fs.clone(),
            path: path.clone(),
            identity,
            log_dir,
            myid,
            has_lock_file,
            new_lock: Arc::default(),
        }
    }
}

impl Claim {
    /// Returns the stored identity, or `None` if the directory is new or has lost it.
    pub fn identity(&self) -> Option<&Identity> {
        self.identity.as_ref()
    }

    /// Returns the directories of this claim.
    pub fn directories(&self) -> Directories<'_> {
        Directories { fs: &*self.fs, data_dir: &self.path, log_dir: self.log_dir.as_deref() }
    }

    /// Returns the destination for the files of a new repair.
    pub fn quarantine(&self) -> Quarantine {
        Quarantine::new(self.fs.clone(), &self.path, self.log_dir.as_deref())
    }

    /// Reads the sync mark.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Marked::read`].
    pub fn marked(&self) -> Result<Marked> {
        Marked::read(&*self.fs, &self.path)
    }

    /// Returns the vote register.
    pub fn vote_register(&self) -> Register {
        Register::new(self.fs.clone(), &self.path, VOTE_REGISTER)
    }

    /// Treats the directory as new if it holds nothing but an identity.
    ///
    /// The first start may have been interrupted, or every other file may have been deleted. In the
    /// second case the server must rejoin as cautiously as one that has lost its disk.
    pub fn forget_unused_identity(&mut self) {
        let fs = &*self.fs;
        let has_log = self.log_dir.as_ref().is_some_and(|dir| log_location::has_log(fs, dir));
        let has_voted = self.marked().is_ok_and(|recorded| recorded.term > 0);
        if !has_log && !has_voted && !has_data(fs, &self.path) {
            self.identity = None;
        }
    }

    /// Moves all data into `quarantine`, and initializes the directory with `identity`, the vote
    /// `register` and the sync `mark`.
    ///
    /// The identity file is moved first and written last, and the register is replaced atomically.
    /// After a crash, every release therefore finds a damaged directory that still has its vote.
    /// After an error, the call can be repeated.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Locked`] if another process uses the log, and [`Error::Unwritable`] or
    /// [`Error::Io`] if a file operation fails.
    pub fn start_over(
        &mut self,
        identity: Identity,
        register: &[u8],
        mark: Marked,
        quarantine: &mut Quarantine,
    ) -> Result<()> {
        let external_log = self.log_dir.as_ref().map(|dir| dir.join(LOG_SUBDIR));
        if let Some(log) = external_log.as_ref().filter(|_| self.locks.len() == 1) {
            self.fs.create_dir_all(log).context("create", log)?;
            self.locks.push(lock(&*self.fs, log)?);
        }
        let fs = self.fs.clone();
        let path = self.path.clone();
        let log_dir = self.log_dir.clone();
        let directory = DataDir { fs, path, identity, log_dir, fresh: false, _locks: Vec::new() };
        let DataDir { fs, path, identity, log_dir, .. } = &directory;
        // The copy needs space, so on a full disk it fails before anything has been moved.
        quarantine.copy(VOTE_REGISTER)?;
        quarantine.take(path, |name| name == IDENTITY_FILE)?;
        directory.mark(mark)?;
        directory.register(VOTE_REGISTER).write(register)?;
        for log in external_log.iter().chain([&path.join(LOG_SUBDIR)]) {
            quarantine.take(log, is_segment)?;
        }
        quarantine.take(&path.join(SNAPSHOTS_SUBDIR), is_snapshot)?;
        create_subdirs(&**fs, path, log_dir.as_deref())?;
        // A directory that has a register must also have a log.
        directory.log(crate::LogOptions::default())?;
        write_identity(&**fs, path, identity, log_dir.as_deref())?;
        self.identity = Some(directory.identity);
        Ok(())
    }
}

/// Checks and rewrites the small files of an open data directory.
#[derive(Clone, Debug)]
pub struct Upkeep {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    identity: Identity,
    log_dir: Option<PathBuf>,
    /// The contents of `myid` at startup, if the file existed.
    myid: Option<String>,
    /// Whether the file system represents the lock by a file.
    has_lock_file: bool,
    /// The lock that has replaced one whose file was deleted.
    new_lock: Arc<Mutex<Option<Box<dyn Lock>>>>,
}

impl Upkeep {
    /// Returns the destination for the files of a new repair.
    pub fn quarantine(&self) -> Quarantine {
        Quarantine::new(self.fs.clone(), &self.path, self.log_dir.as_deref())
    }

    /// Returns the directories of the server.
    pub fn directories(&self) -> Directories<'_> {
        Directories { fs: &*self.fs, data_dir: &self.path, log_dir: self.log_dir.as_deref() }
    }

    /// Checks that neither the identity file nor the vote register has been overwritten with
    /// another intact file. `register` is the value that the server has stored.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unsuitable`], which names the file.
    pub fn verify_not_overwritten(&self, register: &[u8]) -> Result<()> {
        let path = self.path.join(IDENTITY_FILE);
        let is_other = match read_identity(&*self.fs, &self.path) {
            Ok((identity, _)) => identity != self.identity,
            Err(Error::Format { .. }) => {
                read_text(&*self.fs, &path).is_ok_and(|text| has_valid_checksum(&text))
            }
            Err(_) => false,
        };
        if is_other {
            return Err(overwritten(&path));
        }
        match Register::new(self.fs.clone(), &self.path, VOTE_REGISTER).read() {
            Ok(Some(value)) if value != register => {
                Err(overwritten(&self.path.join(VOTE_REGISTER)))
            }
            _ => Ok(()),
        }
    }

    /// Checks that no intact file belongs to another cluster.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Directories::verify_cluster`].
    pub fn verify_cluster(&self) -> Result<()> {
        self.directories().verify_cluster(self.identity.cluster)
    }

    /// Returns those of `myid` and the lock file that have been deleted since startup.
    fn deleted_files(&self) -> Result<Vec<&'static str>> {
        let names = self.fs.list(&self.path).context("list", &self.path)?;
        let files = [(LOCK_FILE, self.has_lock_file), (MYID_FILE, self.myid.is_some())];
        let is_missing = |name| !names.iter().any(|present| present == name);
        let missing = files.into_iter().filter(|(name, existed)| *existed && is_missing(*name));
        Ok(missing.map(|(name, _)| name).collect())
    }

    /// Returns `true` if `myid` has changed since startup and holds no ID. Another ID is not
    /// damage, because an operator may have written it for the next start.
    fn has_lost_myid(&self) -> bool {
        let Some(original) = &self.myid else { return false };
        let is_id = |line: &str| line.trim().parse::<u64>().is_ok();
        match read_text(&*self.fs, &self.path.join(MYID_FILE)) {
            Ok(text) => text != *original && !text.lines().next().is_some_and(is_id),
            Err(error) => error.is_unreadable(),
        }
    }

    /// Checks that the identity file and `myid` are intact, and that the lock file still exists.
    ///
    /// # Errors
    ///
    /// Returns an error for which [`Error::is_unreadable`] holds if it is not, and [`Error::Io`] if
    /// it cannot be checked.
    pub fn verify_identity(&self) -> Result<()> {
        if let Some(name) = self.deleted_files()?.first() {
            return Err(Error::incomplete(&self.path, format!("{name} is missing")));
        }
        if self.has_lost_myid() {
            return Err(Error::corrupt(&self.path.join(MYID_FILE), 0, "it holds no server ID"));
        }
        match read_identity(&*self.fs, &self.path) {
            Ok((identity, _)) if identity == self.identity => Ok(()),
            Ok(_) | Err(Error::Format { .. }) => {
                Err(Error::corrupt(&self.path.join(IDENTITY_FILE), 0, "the identity has changed"))
            }
            Err(error) => Err(error.missing_as_damage()),
        }
    }

    /// Checks that the vote register is intact.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Upkeep::verify_identity`].
    pub fn verify_register(&self) -> Result<()> {
        let value = Register::new(self.fs.clone(), &self.path, VOTE_REGISTER).read()?;
        let missing = || Error::incomplete(&self.path, format!("{VOTE_REGISTER} is missing"));
        value.map(drop).ok_or_else(missing)
    }

    /// Keeps a copy of the identity file in `quarantine`, and writes the file again. Also restores
    /// a damaged or deleted `myid`, and the lock if its file has been deleted.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Locked`] if another process has taken over the directory, and
    /// [`Error::Unwritable`] or [`Error::Io`] if a file operation fails.
    pub fn rewrite_identity(&self, quarantine: &mut Quarantine) -> Result<()> {
        if self.deleted_files()?.contains(&LOCK_FILE) {
            let lock = lock(&*self.fs, &self.path)?;
            *pinfold_system::internal::lock(&self.new_lock) = Some(lock);
        }
        if let Some(id) = self.myid.as_ref().filter(|_| self.has_lost_myid()) {
            quarantine.copy(MYID_FILE)?;
            let path = self.path.join(MYID_FILE);
            let file = self.fs.create(&path).context("create", &path)?;
            file.write_at(id.as_bytes(), 0).context("write", &path)?;
            file.sync().context("sync", &path)?;
        }
        quarantine.copy(IDENTITY_FILE)?;
        write_identity(&*self.fs, &self.path, &self.identity, self.log_dir.as_deref())
    }

    /// Keeps a copy of the vote register in `quarantine`, and replaces its value.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if a file operation fails.
    pub fn rewrite_register(&self, quarantine: &mut Quarantine, value: &[u8]) -> Result<()> {
        quarantine.copy(VOTE_REGISTER)?;
        Register::new(self.fs.clone(), &self.path, VOTE_REGISTER).write(value)
    }
}

fn is_segment(name: &str) -> bool {
    Segment::parse_number(name).is_some()
}

fn is_snapshot(name: &str) -> bool {
    SnapshotId::parse(name).is_some()
}

/// Returns `true` if `path` contains a vote register, a log segment or a snapshot.
fn has_data(fs: &dyn FileSystem, path: &Path) -> bool {
    let has = |dir: &Path, matches: fn(&str) -> bool| {
        fs.list(dir).is_ok_and(|names| names.iter().any(|name| matches(name)))
    };
    has(path, |name| name == VOTE_REGISTER)
        || has(&path.join(LOG_SUBDIR), is_segment)
        || has(&path.join(SNAPSHOTS_SUBDIR), is_snapshot)
}

/// Returns `true` if `path` holds a server's data, but no identity file.
fn has_lost_identity(fs: &dyn FileSystem, path: &Path) -> bool {
    let is_identity = |name: &String| name == IDENTITY_FILE || name == RESTORING_FILE;
    fs.list(path).is_ok_and(|names| !names.iter().any(is_identity))
        && !purpose::has_manifest(fs, path)
        && has_data(fs, path)
}
