//! Downloads and starts Apache ZooKeeper, which the tests use as the reference implementation.

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::builder::PossibleValuesParser;
use pinfold_process::ServerProcess;

use crate::build::maven::{self, Jar};

/// Run Apache ZooKeeper in the foreground on a loopback port and print its address
#[derive(clap::Args)]
pub struct Args {
    /// Listen on this port; 0 picks a free one
    #[arg(long, default_value_t = 0)]
    port: u16,
    /// Keep the data and the log in this directory [default: a temporary directory]
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Run this release
    #[arg(long, value_name = "VERSION", default_value = VERSION)]
    #[arg(value_parser = PossibleValuesParser::new(versions()))]
    zookeeper: String,
}

/// The Apache ZooKeeper release that Pinfold's server is compared with.
pub const VERSION: &str = "3.10.0";

/// The jars that TLS needs. ZooKeeper depends on them itself before 3.10.
pub const NETTY: [Jar; 2] = [
    ("io.netty", "netty-handler", "4.1.138.Final"),
    ("io.netty", "netty-transport-classes-epoll", "4.1.138.Final"),
];

/// The ZooKeeper releases that we test the clients against, oldest first. Each release is paired
/// with its version of SLF4J.
const RELEASES: &[(&str, &str)] = &[
    ("3.4.14", "1.7.25"),
    ("3.5.10", "1.7.36"),
    ("3.6.4", "1.7.36"),
    ("3.7.2", "1.7.35"),
    ("3.8.6", "2.0.13"),
    ("3.9.7", "2.0.13"),
    (VERSION, "2.0.13"),
];

/// Returns the jars that the server and the command-line shell of the given release need.
pub(crate) fn release_jars(version: &str) -> Result<Vec<Jar>> {
    let release = RELEASES.iter().find(|(known, _)| *known == version);
    let &(version, slf4j) = release.with_context(|| format!("unknown release {version}"))?;
    let mut jars = vec![
        ("org.apache.zookeeper", "zookeeper", version),
        ("io.dropwizard.metrics", "metrics-core", "4.1.12.1"),
        ("org.xerial.snappy", "snappy-java", "1.1.10.5"),
        ("commons-cli", "commons-cli", "1.5.0"),
        ("org.slf4j", "slf4j-nop", slf4j),
    ];
    if version == VERSION {
        jars.extend(NETTY);
    }
    Ok(jars)
}

fn versions() -> impl Iterator<Item = &'static str> {
    RELEASES.iter().map(|(version, _)| *version)
}

/// The `--zookeeper` option, which selects Apache ZooKeeper releases.
#[derive(clap::Args)]
pub struct Releases {
    /// Run against these Apache ZooKeeper releases only, one after another
    #[arg(long, value_name = "VERSION", value_delimiter = ',')]
    #[arg(value_parser = PossibleValuesParser::new(versions().chain(["all"])))]
    zookeeper: Vec<String>,
}

impl Releases {
    /// Returns the selected releases, oldest first. The list is empty if the option was not given.
    pub fn chosen(&self) -> Vec<&'static str> {
        let is_chosen = |version: &&str| {
            self.zookeeper.iter().any(|chosen| chosen == version || chosen == "all")
        };
        versions().filter(is_chosen).collect()
    }
}

/// Runs `cargo x conformance zookeeper`.
pub fn run(args: Args) -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let dir = std::path::absolute(args.data_dir.as_deref().unwrap_or(temporary.path()))?;
    let mut server = ServerProcess::zookeeper(&jars_for(&args.zookeeper)?, &dir, args.port)?;
    println!("Apache ZooKeeper {}: serving on {}", args.zookeeper, server.address());
    server.wait().map(drop)
}

/// A running Apache ZooKeeper server. Dropping the value kills the server and deletes its files.
pub struct ZooKeeper {
    /// The server process.
    pub server: ServerProcess,
    /// The directory that contains zoo.cfg, the log and the `data` directory. This field is
    /// declared after `server` so that the server is killed before its files are deleted.
    pub folder: tempfile::TempDir,
}

/// Starts release [`VERSION`] on a free port.
pub fn start() -> Result<ZooKeeper> {
    start_with(VERSION, "")
}

/// Starts the given release on a free port. `settings` holds additional lines for zoo.cfg.
pub fn start_with(version: &str, settings: &str) -> Result<ZooKeeper> {
    start_in(tempfile::tempdir()?, version, settings)
}

/// Like [`start_with`], but uses an existing directory, which may already contain data.
pub fn start_in(folder: tempfile::TempDir, version: &str, settings: &str) -> Result<ZooKeeper> {
    let jars = jars_for(version)?;
    let server = ServerProcess::zookeeper_with(&jars, folder.path(), 0, settings, &[])?;
    Ok(ZooKeeper { server, folder })
}

/// Returns the reason why Apache ZooKeeper cannot run on this machine, or `None` if it can.
pub fn unavailable_reason() -> Option<String> {
    maven::unavailable_reason()
}

/// Returns the directory with the jars of release [`VERSION`], downloading them on first use.
pub fn jars() -> Result<PathBuf> {
    jars_for(VERSION)
}

/// Returns the directory with the jars of the given release, downloading them on first use.
pub fn jars_for(version: &str) -> Result<PathBuf> {
    maven::jars(&format!("zookeeper-{version}"), &release_jars(version)?)
}
