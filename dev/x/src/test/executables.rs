//! Runs Rust's test executables side by side. `cargo test` would run one after another.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use cargo_metadata::Message;

use super::level::{Level, Levels};
use super::{extended, parallel};
use crate::step;

/// While one executable waits for its slowest test, another keeps the cores busy.
const CONCURRENT_EXECUTABLES: usize = 2;

/// A command that prints the output of Rust's test harness.
struct Executable {
    name: String,
    command: Command,
}

impl Executable {
    /// Limits the command to the tests of `level`. Returns `false` if it must not run at all.
    fn select(&mut self, level: Level) -> bool {
        let tests = extended::tests_of(&self.name);
        self.command.arg("--exact");
        match level {
            Level::Basic => self.command.args(tests.iter().flat_map(|test| ["--skip", test])),
            Level::Extended => self.command.args(&tests),
        };
        level == Level::Basic || !tests.is_empty()
    }
}

/// Sets the number of threads of Rust's test harness, unless the user has chosen one.
pub(super) fn set_threads(command: &mut Command) -> &mut Command {
    const VARIABLE: &str = "RUST_TEST_THREADS";
    if std::env::var_os(VARIABLE).is_none() {
        command.env(VARIABLE, parallel::per_core(2).to_string());
    }
    command
}

/// Runs the tests of `levels` that the command from `cargo_test` would run. The documentation tests
/// are extended, because each run compiles them.
pub(super) fn run(cargo_test: impl Fn() -> Command, levels: Levels) -> Result<()> {
    let mut executables = build(cargo_test())?;
    if let Some(level) = levels.level {
        // Other platforms do not compile every test.
        if cfg!(target_env = "gnu") {
            check_extended_tests(&executables)?;
        }
        executables.retain_mut(|executable| executable.select(level));
    }
    if levels.include(Level::Extended) {
        let mut command = cargo_test();
        command.arg("--doc");
        executables.push(Executable { name: "documentation".to_owned(), command });
    }

    let total = executables.len();
    let numbered = executables.into_iter().zip(1..);
    let results = parallel::map(CONCURRENT_EXECUTABLES, numbered, |(mut executable, number)| {
        let label = format!("[{number}/{total} {}]", executable.name);
        run_executable(&mut executable.command, &label)
    });
    step::combine(results)
}

/// Builds the test executables. Integration tests come first, because they take longest.
fn build(mut cargo_test: Command) -> Result<Vec<Executable>> {
    cargo_test.args(["--no-run", "--message-format=json-render-diagnostics"]);
    let output = cargo_test.stderr(Stdio::inherit()).output().context("cannot start cargo")?;
    ensure!(output.status.success(), "cannot build the tests: {}", output.status);
    let mut artifacts = Vec::new();
    for message in Message::parse_stream(&output.stdout[..]) {
        if let Message::CompilerArtifact(artifact) = message?
            && artifact.profile.test
        {
            artifacts.push(artifact);
        }
    }
    artifacts.sort_by_key(|artifact| (!artifact.target.is_test(), artifact.target.name.clone()));

    let mut executables = Vec::new();
    for artifact in artifacts {
        let name = artifact.target.name;
        let program = artifact.executable.with_context(|| format!("{name} has no executable"))?;
        let package = artifact.manifest_path.parent().context("a manifest has no directory")?;
        let mut command = Command::new(program);
        command.current_dir(package).env("CARGO_MANIFEST_DIR", package);
        executables.push(Executable { name, command });
    }
    Ok(executables)
}

/// Fails if the list of extended tests has a name that the executables do not have.
fn check_extended_tests(executables: &[Executable]) -> Result<()> {
    let mut unknown: Vec<_> = extended::entries().collect();
    for Executable { name, command } in executables {
        let listing = step::output(Command::new(command.get_program()).arg("--list"))?;
        let tests: Vec<_> = listing.lines().filter_map(|it| it.strip_suffix(": test")).collect();
        unknown.retain(|(executable, test)| executable != name || !tests.contains(test));
    }
    ensure!(unknown.is_empty(), "rename or remove {unknown:?} in dev/x/src/test/extended.txt");
    Ok(())
}

/// Runs an executable, counts its tests and prints each line of its output after `label`.
///
/// The error repeats the report of the failed tests, which other executables' output would bury.
fn run_executable(command: &mut Command, label: &str) -> Result<()> {
    let mut report = String::new();
    let result = step::run_reading(set_threads(command), |line| {
        if !line.is_empty() {
            println!("{label} {line}");
        }
        if let Some(counts) = line.strip_prefix("test result: ") {
            let (passed, failed) = step::parse_counts(counts);
            step::count(passed, failed);
        }
        if line == "failures:" || !report.is_empty() {
            report.extend([line, "\n"]);
        }
    });
    result.with_context(|| format!("{report}{label}"))
}
