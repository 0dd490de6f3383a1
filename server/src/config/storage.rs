//! Settings for the data directories and snapshot retention.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use pinfold_storage::{Claim, DataDir, Error, FileSystem, KEPT_SNAPSHOTS};

use crate::config::Config;
use crate::config::setting::Setting;
use crate::error::ServerError;

/// The marker file that lets an empty server start, and help bootstrap an ensemble.
const INITIALIZE: &str = "initialize";
/// The marker file that lets an empty server start, but only to join an existing ensemble.
const JOIN: &str = "join";
/// The files that confirm that a directory is empty on purpose. The server deletes them once it has
/// data.
pub(crate) const MARKERS: [&str; 2] = [INITIALIZE, JOIN];

/// Settings that control where the server stores its data and how many snapshots it keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Storage {
    /// The directory that contains the log (`dataLogDir`). `None`, the default, means the data
    /// directory. In a running server, this is the location where the log was actually found.
    pub log_dir: Option<PathBuf>,
    /// Whether missing directories are created at startup (`datadir.autocreate`). Defaults to
    /// `true`.
    pub creates_directories: bool,
    /// Whether a server with an empty data directory may help bootstrap a new ensemble
    /// (`db.autocreate`). If `false`, the directory must contain a file named `initialize`.
    /// Defaults to `true`.
    pub trusts_empty_data: bool,
    /// Whether a directory without data must contain the file `initialize` or `join`
    /// (`pinfold.requireInitialize`). Defaults to `false`.
    pub requires_initialize: bool,
    /// Whether bootstrapping a new ensemble requires every voter to be reachable and empty, instead
    /// of a majority (`pinfold.bootstrapNeedsAllVoters`). Defaults to `true`.
    pub bootstrap_needs_all_voters: bool,
    /// The number of snapshots to keep (`autopurge.snapRetainCount`). The default and minimum is 3.
    pub kept_snapshots: usize,
    /// Whether older snapshots are deleted after each new one. Defaults to `true`. Setting
    /// `autopurge.purgeInterval` to 0 keeps all snapshots.
    pub purges_snapshots: bool,
    /// Whether the server repairs damaged files instead of stopping (`pinfold.autoRepair`).
    /// Defaults to `true`.
    pub auto_repair: bool,
    /// Whether the server is marked as temporary, as in a test (`pinfold.temporary`). The setting
    /// deletes no data. Defaults to `false`.
    pub is_temporary: bool,
}

impl Default for Storage {
    fn default() -> Storage {
        Storage {
            log_dir: None,
            creates_directories: true,
            trusts_empty_data: true,
            requires_initialize: false,
            bootstrap_needs_all_voters: true,
            kept_snapshots: KEPT_SNAPSHOTS,
            purges_snapshots: true,
            auto_repair: true,
            is_temporary: false,
        }
    }
}

impl Storage {
    /// Returns the number of snapshots to keep after writing a new one.
    pub(crate) fn retained_snapshots(&self) -> usize {
        if self.purges_snapshots { self.kept_snapshots.max(KEPT_SNAPSHOTS) } else { usize::MAX }
    }

    /// Returns `true` if a server with a new data directory may help bootstrap an ensemble.
    ///
    /// With `db.autocreate=false` or a `join` file, this requires the `initialize` file, because an
    /// empty directory could also mean that the disk was lost.
    pub(crate) fn may_bootstrap(&self, fs: &dyn FileSystem, directory: &Path) -> bool {
        has_file(fs, directory, INITIALIZE)
            || self.trusts_empty_data && !has_file(fs, directory, JOIN)
    }

    /// Applies a storage setting. Returns `false` if the setting is not recognized.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if the value is invalid.
    pub(crate) fn set(&mut self, setting: &Setting) -> Result<bool, ServerError> {
        match setting.name() {
            "dataLogDir" => {
                self.log_dir =
                    Some(PathBuf::from(setting.value)).filter(|_| !setting.value.is_empty());
            }
            "datadir.autocreate" => self.creates_directories = setting.is_true(),
            "db.autocreate" => self.trusts_empty_data = setting.is_true(),
            "pinfold.requireInitialize" => self.requires_initialize = setting.strict_bool()?,
            "pinfold.bootstrapNeedsAllVoters" => {
                self.bootstrap_needs_all_voters = setting.strict_bool()?;
            }
            "autopurge.snapRetainCount" | "snapRetainCount" => {
                // As in ZooKeeper, smaller values are raised to the minimum.
                self.kept_snapshots = setting.limit()?.max(KEPT_SNAPSHOTS);
            }
            // In ZooKeeper, this setting is an interval. Pinfold has no such interval. Any positive
            // value makes Pinfold purge old snapshots after each new snapshot.
            "autopurge.purgeInterval" => self.purges_snapshots = is_positive_interval(setting)?,
            "pinfold.autoRepair" => self.auto_repair = setting.strict_bool()?,
            "pinfold.temporary" => self.is_temporary = setting.strict_bool()?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// Parses an integer with one of ZooKeeper's optional time units. Returns `true` if it is above 0.
fn is_positive_interval(setting: &Setting) -> Result<bool, ServerError> {
    let value = setting.value.to_ascii_lowercase();
    let number = value.strip_suffix("ms").or_else(|| value.strip_suffix(['s', 'm', 'h', 'd']));
    match number.unwrap_or(&value).parse::<i64>() {
        Ok(number) => Ok(number > 0),
        Err(_) => {
            Err(setting.invalid("must be an integer, optionally followed by ms, s, m, h or d"))
        }
    }
}

fn has_file(fs: &dyn FileSystem, directory: &Path, name: &str) -> bool {
    fs.list(directory).is_ok_and(|names| names.iter().any(|present| present == name))
}

impl Config {
    /// Locks the data directory and locates its log. Also returns the damage, if the identity file
    /// or the `log` directory is unusable.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if a setting forbids a missing or an empty directory, and
    /// [`ServerError::Unset`] if the member list is lost. See also [`DataDir::claim_to_repair`].
    pub(crate) fn claim(
        &mut self,
        fs: &Arc<dyn FileSystem>,
    ) -> Result<(Claim, Option<Error>), ServerError> {
        if !self.storage.creates_directories {
            self.check_directories()?;
        }
        // A server without peers has no ensemble to join.
        let markers: &[&str] = if self.ensemble.has_peers() { &MARKERS } else { &[INITIALIZE] };
        let has_marker = |dir: &Path| markers.iter().any(|name| has_file(&**fs, dir, name));
        if self.storage.requires_initialize
            && DataDir::is_blank(&**fs, &self.data_dir)
            && let Some(directory) = self.directories().find(|directory| !has_marker(directory))
        {
            let join = if self.ensemble.has_peers() {
                format!("{JOIN} to copy the data of its peers, or ")
            } else {
                String::new()
            };
            let reason = format!(
                "this server has no data, and {} has no file named {}; mount the server's volume; \
                 if the server is meant to start empty, create {join}{INITIALIZE} to start a new, \
                 empty service",
                directory.display(),
                markers.join(" or ")
            );
            return Err(self.invalid("pinfold.requireInitialize", "true", reason));
        }
        self.check_missing_members(&**fs)?;
        let log_dir = self.storage.log_dir.as_deref();
        let (claim, damage) = DataDir::claim_to_repair(fs.clone(), &self.data_dir, log_dir)?;
        self.storage.log_dir = claim.log_dir().map(Path::to_owned);
        Ok((claim, damage))
    }

    /// Detects a server without data whose member list has been lost, as after a failed template.
    /// It would serve an empty tree to the clients of its ensemble, and grant locks that are held.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Unset`] if a file or a setting shows that it is meant to be a member.
    fn check_missing_members(&self, fs: &dyn FileSystem) -> Result<(), ServerError> {
        if self.ensemble.members().next().is_some() || !DataDir::is_blank(fs, &self.data_dir) {
            return Ok(());
        }
        let place = |key| self.origins.place(key).unwrap_or("settings").to_owned();
        let only_joins = |dir: &&Path| has_file(fs, dir, JOIN) && !has_file(fs, dir, INITIALIZE);

        let (place, remedy) = if let Some(directory) = self.directories().find(only_joins) {
            (directory.join(JOIN).display().to_string(), "delete this file".to_owned())
        } else if let Some(file) = self.origins.value("dynamicConfigFile") {
            (place("dynamicConfigFile"), format!("remove dynamicConfigFile={file}"))
        } else if !self.standalone_enabled {
            (place("standaloneEnabled"), "remove standaloneEnabled=false".to_owned())
        } else if !self.storage.may_bootstrap(fs, &self.data_dir) {
            let marker = self.data_dir.join(INITIALIZE);
            (place("db.autocreate"), format!("create the file {}", marker.display()))
        } else {
            return Ok(());
        };
        let reason = format!(
            "this server has no data and no members, so it would serve an empty tree; list the \
             members of its ensemble, or {remedy} to start a new standalone server"
        );
        Err(ServerError::Unset { place, key: "server.N".to_owned(), reason })
    }

    /// Returns the data directory, and `dataLogDir` if it is set.
    pub(crate) fn directories(&self) -> impl Iterator<Item = &Path> {
        [self.data_dir.as_path()].into_iter().chain(self.storage.log_dir.as_deref())
    }

    /// Returns the directory that contains the log segments.
    pub(crate) fn log_segment_dir(&self) -> PathBuf {
        self.storage.log_dir.as_ref().unwrap_or(&self.data_dir).join("log")
    }
}

#[cfg(test)]
mod tests {
    use pinfold_storage::OsFileSystem;

    use super::*;

    #[test]
    fn db_autocreate_false_requires_the_initialize_file() {
        let dir = tempfile::tempdir().unwrap();
        let may_bootstrap = |storage: &Storage| storage.may_bootstrap(&OsFileSystem, dir.path());
        assert!(may_bootstrap(&Storage::default()));
        let strict = Storage { trusts_empty_data: false, ..Storage::default() };
        assert!(!may_bootstrap(&strict));
        std::fs::write(dir.path().join("join"), "").unwrap();
        assert!(!may_bootstrap(&strict) && !may_bootstrap(&Storage::default()));
        std::fs::write(dir.path().join("initialize"), "").unwrap();
        assert!(may_bootstrap(&strict));
    }

    #[test]
    fn purge_interval_accepts_time_units() {
        let purges = |value: &str| {
            let config = Config::parse(&format!("autopurge.purgeInterval={value}"), "zoo.cfg");
            config.ok().map(|config| config.storage.purges_snapshots)
        };
        for unit in ["", "ms", "MS", "s", "m", "M", "h", "d"] {
            let all = ["30", "0", "-1", "", "1.5"].map(|number| purges(&format!("{number}{unit}")));
            assert_eq!(all, [Some(true), Some(false), Some(false), None, None], "{unit}");
        }
        assert_eq!(["1w", "1 h", "1hm"].map(purges), [None; 3]);
    }
}
