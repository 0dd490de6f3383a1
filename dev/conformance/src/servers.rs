//! Starts Pinfold and Apache ZooKeeper with equivalent settings.

use std::ffi::OsString;
use std::process::Stdio;
use std::{fmt, fs};

use anyhow::{Context, Result};
use pinfold_testkit::ServerProcess;
use pinfold_testkit::process::SUPER_DIGEST;
use tempfile::TempDir;
use xtask::build::{workspace, zookeeper};
use xtask::step;

/// The credentials of the superuser on every server that this module starts.
pub(crate) const SUPERUSER: &str = "super:admin";

/// One of the two server implementations that the tests compare.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Server {
    Pinfold,
    #[value(name = "zookeeper", alias = "oracle")]
    ZooKeeper,
}

/// A server process and its temporary directory. Dropping the value removes both.
pub(crate) struct RunningServer {
    process: ServerProcess,
    // Fields are dropped in order, so the process exits before its directory is deleted.
    _dir: TempDir,
}

impl RunningServer {
    pub(crate) fn address(&self) -> &str {
        self.process.address()
    }
}

impl Server {
    /// Returns the server named by `only`. If `only` is `None`, returns both servers, with Pinfold
    /// first.
    ///
    /// If Apache ZooKeeper cannot run on this machine, this function omits ZooKeeper and reports
    /// `test` as skipped.
    pub(crate) fn select(only: Option<Server>, test: &str) -> Vec<Server> {
        let mut servers = only.map_or(vec![Server::Pinfold, Server::ZooKeeper], |only| vec![only]);
        servers.retain(|server| *server == Server::Pinfold || can_run_zookeeper(test));
        servers
    }

    /// Starts the server on a free loopback port with the given `(name, value)` settings.
    ///
    /// TTL znodes, quota enforcement and [`SUPERUSER`] are always enabled. Pinfold writes its log
    /// to `log`, and ZooKeeper writes to a file in its temporary directory.
    pub(crate) fn start(self, settings: &[(&str, &str)], log: Stdio) -> Result<RunningServer> {
        // Pinfold accepts every setting as a system property. ZooKeeper reads some settings only
        // from zoo.cfg, where a later line overrides an earlier one.
        let config = match self {
            Server::Pinfold => String::new(),
            Server::ZooKeeper => {
                settings.iter().map(|(name, value)| format!("{name}={value}\n")).collect()
            }
        };
        self.start_with_config(&config, settings, log)
    }

    /// Like [`Server::start`], but takes the zoo.cfg lines and the system properties separately.
    pub(crate) fn start_with_config(
        self,
        config: &str,
        properties: &[(&str, &str)],
        log: Stdio,
    ) -> Result<RunningServer> {
        let features = [
            ("zookeeper.extendedTypesEnabled", "true"),
            ("zookeeper.enforceQuota", "true"),
            ("zookeeper.DigestAuthenticationProvider.superDigest", SUPER_DIGEST),
        ];
        let properties = features.iter().chain(properties);
        let mut arguments: Vec<OsString> =
            properties.map(|(name, value)| format!("-D{name}={value}").into()).collect();
        let dir = temp_dir()?;
        let process = match self {
            Server::Pinfold => {
                // We pass a zoo.cfg only if there are lines to put in it. With any zoo.cfg, even an
                // empty one, Pinfold limits connections and restricts four-letter words.
                if !config.is_empty() {
                    let path = dir.path().join("zoo.cfg");
                    fs::write(&path, config).context("cannot write zoo.cfg")?;
                    arguments.extend(["--config".into(), path.into()]);
                }
                let (binary, data_dir) = (workspace::server_binary()?, dir.path().join("data"));
                ServerProcess::pinfold_with(&binary, &data_dir, 0, &arguments, log)?
            }
            Server::ZooKeeper => {
                let jars = zookeeper::jars()?;
                ServerProcess::zookeeper_with(&jars, dir.path(), 0, config, &arguments)?
            }
        };
        Ok(RunningServer { process, _dir: dir })
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Server::Pinfold => "pinfold",
            Server::ZooKeeper => "zookeeper",
        })
    }
}

/// Returns `true` if this machine can run Apache ZooKeeper. Otherwise, reports `test` as skipped.
pub(crate) fn can_run_zookeeper(test: &str) -> bool {
    let Some(reason) = zookeeper::unavailable_reason() else { return true };
    step::skip(format!("{test} on Apache ZooKeeper"), reason);
    false
}

/// Returns the releases selected with `--zookeeper`, or the reference release by default.
pub(crate) fn releases_or_default(releases: &zookeeper::Releases) -> Vec<&'static str> {
    let chosen = releases.chosen();
    if chosen.is_empty() { vec![zookeeper::VERSION] } else { chosen }
}

pub(crate) fn temp_dir() -> Result<TempDir> {
    tempfile::tempdir().context("cannot create a temporary directory")
}
