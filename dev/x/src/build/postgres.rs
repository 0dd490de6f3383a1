//! Downloads and runs PostgreSQL, for the benchmarks and the tests of the outbox.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use pinfold_process::ServerProcess;
use rustix::process::Signal;
use tempfile::TempDir;

use crate::build::debian;
use crate::build::installation::Installation;
use crate::step;

const PACKAGE: &str = "postgresql=18.6";

/// An installation of PostgreSQL in the cache.
pub struct Postgres(Installation);

impl Postgres {
    /// Fetches the newest release from conda-forge if micromamba is on the `PATH`, and Debian's
    /// release otherwise.
    pub fn newest() -> Result<Postgres> {
        Installation::newest("postgresql", PACKAGE, Postgres::debian).map(Postgres)
    }

    /// Fetches `package` from conda-forge into the cache entry for `name`.
    pub(crate) fn conda_forge(name: &str, package: &str) -> Result<Postgres> {
        Installation::conda_forge(name, package).map(Postgres)
    }

    /// Returns the directory with the programs.
    pub(crate) fn programs(&self) -> &Path {
        &self.0.programs
    }

    fn debian() -> Result<Installation> {
        // The package `postgresql` only depends on the one with the release's number in its name.
        let listing = step::output(Command::new("apt-cache").args(["depends", "postgresql"]))?;
        let server = listing.split_whitespace().find(|word| word.starts_with("postgresql-"));
        let server = server.context("apt does not know PostgreSQL; run `apt-get update`")?;
        let lib = debian::unpack("postgresql", &[server, "libpq5"])?.join("usr/lib");
        let dir_of = |name| {
            let file = debian::find_file(&lib, name).map(|file| file.with_file_name(""));
            file.with_context(|| format!("the Debian packages have no {name}"))
        };
        Ok(Installation { programs: dir_of("initdb")?, libraries: dir_of("libpq.so.5")? })
    }

    fn command(&self, name: &str) -> Command {
        let mut command = Command::new(self.programs().join(name));
        if rustix::process::getuid().is_root() {
            // PostgreSQL does not run with the user ID 0, and another user could not enter root's
            // cache. In a user namespace, it has no capabilities but can read root's files.
            command = Command::new("unshare");
            command.args(["--map-user=65534", "--map-group=65534"]).arg(self.programs().join(name));
        }
        command.env("LD_LIBRARY_PATH", &self.0.libraries);
        command
    }

    /// Starts a server with default settings, and waits until it accepts connections. The server
    /// keeps its data and its log in `dir`.
    ///
    /// The superuser `postgres` has no password, so the server listens only on a Unix socket that
    /// other users cannot open. The server's address is the directory of that socket.
    pub fn start(&self, dir: &Path) -> Result<PostgresServer> {
        let mut initdb = self.command("initdb");
        initdb.args(["--username=postgres", "--auth=trust", "--encoding=UTF8", "--no-locale"]);
        step::output(initdb.arg("--no-sync").arg(dir.join("data")))?;
        // A path below `dir` could exceed the limit of 107 bytes for a socket's address.
        let sockets = tempfile::tempdir()?;
        let address = sockets.path().to_string_lossy();
        let mut command = self.command("postgres");
        command.arg("-D").arg(dir.join("data")).args(["-k", &address]).env_remove("PGPORT");
        command.args(["--listen_addresses=", "--unix_socket_permissions=0700"]);
        let process = ServerProcess::spawn(&mut command, &address, &dir.join("postgres.log"))?;
        let mut server = PostgresServer { process, _sockets: sockets };
        server.process.wait_until(|it| it.log().contains("is ready to accept connections"))?;
        Ok(server)
    }
}

/// A running PostgreSQL server. Dropping the value stops the server.
pub struct PostgresServer {
    process: ServerProcess,
    _sockets: TempDir,
}

impl PostgresServer {
    /// Returns the server's main process, which is the parent of all others.
    pub fn process(&self) -> &ServerProcess {
        &self.process
    }
}

impl Drop for PostgresServer {
    fn drop(&mut self) {
        // SIGKILL would leave the server's shared memory behind.
        let _ = self.process.signal(Signal::QUIT).and_then(|()| self.process.wait());
    }
}
