//! A Python environment with the wheel and pinned third-party libraries, for the integration tests.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::Result;

use super::toolchain::PythonAbi;
use super::{Job, wheel};
use crate::build::installation::Installation;
use crate::build::postgres::Postgres;
use crate::build::{cache, debian, node, third_party, workspace};
use crate::step;

const PG: &str = include_str!("../../../../python/tests/frameworks/node/package.json");
const MYSQL: &str = "mysql=9.6.0";

/// conda-forge has no MariaDB. Debian 13 has renamed one of its libraries.
const MARIADB: &[&str] = &[
    "mariadb-server-core",
    "mariadb-client-core",
    "mariadb-client",
    "^libaio1(t64)?$",
    "libnuma1",
    "liburing2",
];

/// A temporary environment with the wheel, on top of a cached one with the libraries.
pub(super) struct PythonEnvironment {
    name: &'static str,
    interpreter: PathBuf,
    /// The directory for compiled modules, which must not be written into the checkout.
    bytecode: PathBuf,
}

impl PythonEnvironment {
    /// Installs the package `python` from conda-forge, `requirements` from PyPI, and the wheel.
    pub(super) fn new(
        job: &Job,
        name: &'static str,
        python: &str,
        requirements: &str,
    ) -> Result<PythonEnvironment> {
        static WHEEL: OnceLock<Result<()>> = OnceLock::new();

        let programs = [python, "pip"];
        let requirements = cache::pins(requirements);
        let key = [&programs[..], &requirements].concat().join(" ");
        let entry = cache::get_or_create(&format!("conda-{name}"), &key, |dir| {
            let bin = cache::conda_forge(dir, &programs)?.join("bin");
            step::run(pip_install(&bin.join("python")).args(requirements))
        })?;

        let dir = job.dir(name)?;
        let mut venv = Command::new(entry.join("root/bin/python"));
        step::run(venv.args(["-m", "venv", "--system-site-packages", "--without-pip"]).arg(&dir))?;
        let interpreter = dir.join("bin/python");

        step::once(&WHEEL, || wheel::build(job, PythonAbi::Stable))?;
        let wheel = wheel::file(job, PythonAbi::Stable);
        step::run(pip_install(&interpreter).arg("--no-index").arg(wheel))?;
        Ok(PythonEnvironment { name, interpreter, bytecode: job.dir("bytecode")? })
    }

    /// Returns a command that runs a module in the root of the checkout.
    pub(super) fn module(&self, name: &str) -> Command {
        let mut command = Command::new(&self.interpreter);
        command.current_dir(workspace::root()).args(["-m", name]);
        command.env("PYTHONPYCACHEPREFIX", &self.bytecode);
        command
    }

    /// Returns a pytest command whose paths are relative to `python/`.
    pub(super) fn pytest(&self) -> Command {
        let mut pytest = self.module("pytest");
        pytest.current_dir(workspace::root().join("python")).arg("--quiet");
        pytest
    }

    /// Like [`Self::pytest`], but with the databases that the tests in `tests/frameworks` start.
    pub(super) fn framework_tests(&self) -> Result<Command> {
        // The tests of the outbox also run producers and relays in Node.
        node::prepare()?;
        let modules = third_party::node_modules("pg", PG)?;

        let postgres = Postgres::newest()?;
        let mysql = Installation::conda_forge("mysql", MYSQL)?;
        let path = std::env::var_os("PATH").unwrap_or_default();
        let databases = [postgres.programs().to_owned(), mysql.programs];
        let path = std::env::join_paths(databases.into_iter().chain(std::env::split_paths(&path)))?;

        let mut pytest = self.pytest();
        pytest.args(["--confcutdir", "tests/frameworks"]);
        pytest.env("PATH", path).env("NODE_PATH", modules);
        pytest.env("PINFOLD_MARIADB", debian::unpack("mariadb", MARIADB)?.join("usr"));
        Ok(pytest)
    }

    /// Makes `command` find `requirements` before the environment's own libraries. They are cached
    /// under `name`.
    pub(super) fn replace_libraries(
        &self,
        command: &mut Command,
        name: &str,
        requirements: &str,
    ) -> Result<()> {
        let version = step::output(Command::new(&self.interpreter).arg("--version"))?;
        let requirements = cache::pins(requirements);
        let key = format!("{version}{}", requirements.join(" "));
        let entry = cache::get_or_create(&format!("{}-{name}", self.name), &key, |dir| {
            step::run(pip_install(&self.interpreter).arg("--target").arg(dir).args(requirements))
        })?;
        command.env("PYTHONPATH", entry);
        Ok(())
    }
}

fn pip_install(interpreter: &Path) -> Command {
    let mut pip = Command::new(interpreter);
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile"]);
    pip
}
