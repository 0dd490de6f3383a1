//! Tests an installed package by running the examples with it.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};
use fs_err as fs;
use pinfold_process::ServerProcess;

use super::LICENCES;
use crate::build::{languages, workspace};
use crate::{examples, step};

/// The example that serves as a smoke test.
const HELLO: &str = "01-hello";

/// An installed package, with the information needed to run the examples against it.
pub(super) struct Trial<'a> {
    /// The directory in which the package is installed. The examples are copied there.
    pub(super) dir: &'a Path,
    /// The file extension of the examples in the package's language.
    pub(super) extension: &'static str,
    /// Returns a command that runs the given source file.
    pub(super) start: &'a dyn Fn(&Path) -> Result<Command>,
}

impl Trial<'_> {
    /// Runs every example.
    pub(super) fn run_all_examples(&self) -> Result<()> {
        let mut failures = Vec::new();
        for example in examples::names()? {
            let result = self.run_example(&example, None);
            step::record_result(&format!("  {example}.{}", self.extension), result, &mut failures);
        }
        step::fail_if_any(&failures)
    }

    /// Runs only the hello example.
    pub(super) fn run_hello(&self) -> Result<()> {
        self.run_example(HELLO, None)
    }

    /// Starts `program` as a server and runs the hello example against it.
    pub(super) fn run_hello_against(&self, program: &Path) -> Result<()> {
        let log = fs::File::create(self.dir.join("server.log"))?.into_file();
        let data = self.dir.join("data");
        let server = ServerProcess::pinfold_with(program, &data, 0, &[], log.into())?;
        self.run_example(HELLO, Some(server.address()))
    }

    fn run_example(&self, example: &str, address: Option<&str>) -> Result<()> {
        let source = languages::source(example, self.extension)?;
        // We copy the example out of the checkout. Otherwise, it might import the package from the
        // checkout instead of the installed package.
        let copy = self.dir.join(source.file_name().unwrap_or_default());
        fs::copy(&source, &copy)?;
        let mut command = (self.start)(&copy)?;
        examples::check(command.current_dir(self.dir).args(address), example)
    }
}

/// Runs a command that installs a package, and prints how long it took.
pub(super) fn install(command: &mut Command) -> Result<()> {
    let started = Instant::now();
    step::run(command)?;
    println!("  installed in {:.1?}", started.elapsed());
    Ok(())
}

/// Runs a `--version` command and checks that it prints the version of this workspace.
pub(super) fn check_version(command: &mut Command) -> Result<()> {
    let expected = format!("pinfold {}\n", env!("CARGO_PKG_VERSION"));
    let output = step::output(command)?;
    ensure!(output == expected, "--version printed {output:?}, expected {expected:?}");
    Ok(())
}

/// Checks that `dir`, a directory of an installed package, has the current [`LICENCES`].
pub(super) fn check_licences(dir: &Path) -> Result<()> {
    for path in LICENCES {
        let name = Path::new(path).file_name().unwrap_or_default();
        // An npm package from a git URL keeps the layout of the repository.
        let copy = if dir.join(path).exists() { dir.join(path) } else { dir.join(name) };
        let is_current = fs::read(&copy)? == fs::read(workspace::root().join(path))?;
        ensure!(is_current, "{} differs from {path}", copy.display());
    }
    Ok(())
}
