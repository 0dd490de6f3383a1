//! Runs pytest and collects the outcome of each test.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use xtask::build::{cache, workspace};

use super::Args;
use super::outcome::Outcomes;
use crate::servers::{RunningServer, temp_dir};

/// Returns the directory with the pytest plugin, the `java` wrapper and the lists of passing tests.
pub(super) fn support_dir() -> PathBuf {
    workspace::root().join("dev/conformance/clients/suites")
}

/// Returns a pytest command in the virtual environment `venv`. The caller appends the test modules.
pub(super) fn command(venv: &str, requirements: &str, args: &Args) -> Result<Command> {
    let mut command = Command::new(cache::venv(venv, requirements)?);
    command.args(["-m", "pytest", "-q", "-p", "no:cacheprovider", "-p", "outcomes"]);
    command.args(["--timeout=180", "--pyargs"]);
    if let Some(expression) = &args.select {
        command.args(["-k", expression]);
    }
    command.env("PYTHONPATH", support_dir()).env("PYTHONDONTWRITEBYTECODE", "1");
    Ok(command)
}

/// Returns a `-k` expression that selects `tests`, which are named as in [`Outcomes`].
pub(super) fn selection(tests: &[&str]) -> String {
    let expression = |test: &&str| {
        // Parameters can contain characters that are not valid in an expression.
        let without_parameters = test.split('[').next().unwrap_or(test);
        format!("({})", without_parameters.replace("::", " and "))
    };
    tests.iter().map(expression).collect::<Vec<_>>().join(" or ")
}

/// A running pytest process.
pub(super) struct Run {
    child: Child,
    /// The server under test, or `None` if the tests start their own servers.
    _server: Option<RunningServer>,
    dir: tempfile::TempDir,
}

impl Run {
    pub(super) fn start(mut command: Command, server: Option<RunningServer>) -> Result<Run> {
        // Some tests leave files in their working directory.
        let dir = temp_dir()?;
        command.current_dir(&dir).env("OUTCOMES", dir.path().join("outcomes"));
        let log = File::create(dir.path().join("log")).context("cannot create the pytest log")?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        Ok(Run { child: command.spawn().context("cannot start pytest")?, _server: server, dir })
    }

    /// Waits for pytest to exit and returns the outcomes. If a test failed, saves the log to a file
    /// that is named after `client`.
    pub(super) fn finish(mut self, client: &str) -> Result<Outcomes> {
        let status = self.child.wait().context("cannot wait for pytest")?;
        let log = fs::read_to_string(self.dir.path().join("log")).unwrap_or_default();
        // pytest exits with status 1 if a test failed. We accept that status here, because a
        // failure only matters if the same test passes on ZooKeeper.
        ensure!(matches!(status.code(), Some(0 | 1)), "pytest failed ({status}):\n{log}");
        let text = fs::read_to_string(self.dir.path().join("outcomes"));
        let text = text.context("cannot read the outcomes of the tests")?;
        let lines = text.lines().filter_map(|line| line.split_once(' '));
        let outcomes: Outcomes =
            lines.map(|(outcome, test)| (test.to_owned(), outcome.to_owned())).collect();
        if outcomes.values().any(|outcome| outcome == "failed") {
            let path = cache::dir()?.join(format!("{client}-suite.log"));
            fs::write(&path, log).context("cannot save the pytest log")?;
            eprintln!("the output of the failed tests is in {}", path.display());
        }
        Ok(outcomes)
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        // Stop an abandoned run with SIGINT, which lets pytest stop the servers that it started.
        if matches!(self.child.try_wait(), Ok(None)) {
            let _ = kill_process(Pid::from_child(&self.child), Signal::INT);
            let _ = self.child.wait();
        }
    }
}
