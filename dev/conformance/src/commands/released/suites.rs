//! Runs a release's own tests, unchanged, against the current build.
//!
//! The tests stay in the extracted sources of the release, where they find their fixtures and
//! examples. Only the package, library or program under test is replaced.

mod exclusions;
mod selection;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
pub(super) use selection::Selection;
use xtask::build::release::Release;
use xtask::build::{capi, node, python, workspace};
use xtask::test::{executables, parallel};
use xtask::{files, step};

use super::{read, rust};

/// The crates that the released tests of the `pinfold` program import.
const CLI_DEPENDENCIES: &[&str] = &[
    "bytes",
    "fastrand",
    "flate2",
    "jiff",
    "nix",
    "pinfold_client",
    "pinfold_proto",
    "pinfold_recipes",
    "pinfold_replication",
    "pinfold_server",
    "pinfold_state",
    "pinfold_storage",
    "pinfold_system",
    "pinfold_testkit",
    "rustix",
    "serde",
    "serde_json",
    "tempfile",
    "tokio",
];

/// Runs a prepared suite. It builds nothing in the working tree, so it can run beside any check.
pub(super) type Suite = Box<dyn FnOnce() -> Result<Outcomes> + Send>;

/// The results of a suite.
#[derive(Default)]
pub(super) struct Outcomes {
    passed: BTreeSet<String>,
    failed: BTreeSet<String>,
    /// The output that explains the failures.
    log: String,
}

impl Outcomes {
    /// Runs a test runner, and passes each line of its standard output to `parse`.
    ///
    /// `failure_status` is the status with which the runner reports failed tests. Any other failure
    /// is an error, because some tests may not have run.
    fn collect(
        command: &mut Command,
        failure_status: i32,
        parse: impl Fn(&mut Outcomes, &str),
    ) -> Result<Outcomes> {
        let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
        let mut outcomes = Outcomes::default();
        outcomes.log += &String::from_utf8_lossy(&output.stderr);
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            parse(&mut outcomes, line);
        }
        let expected_status = if outcomes.failed.is_empty() { 0 } else { failure_status };
        ensure!(
            output.status.code() == Some(expected_status),
            "{}the test runner ended with {}",
            outcomes.log,
            output.status
        );
        Ok(outcomes)
    }

    fn record(&mut self, test: &str, has_passed: bool) {
        let tests = if has_passed { &mut self.passed } else { &mut self.failed };
        tests.insert(test.to_owned());
    }

    fn log_line(&mut self, line: &str) {
        self.log.extend([line, "\n"]);
    }
}

/// Runs the suite of the check `name`, and compares its failures with the list of exclusions.
/// `is_complete` is whether the suite has all of the release's tests.
pub(super) fn run(name: &str, suite: Suite, is_complete: bool) -> Result<()> {
    let mut exclusions = exclusions::read(name)?;
    let outcomes = suite()?;
    exclusions.retain(|exclusion| is_complete || exclusion.has_run(&outcomes));
    ensure!(!outcomes.passed.is_empty(), "{}no test has passed", outcomes.log);
    let problems = exclusions::problems(&exclusions, &outcomes);
    if !problems.is_empty() {
        eprintln!("{}", outcomes.log);
    }
    eprintln!(
        "{name}: {} passed, {} failed, {} listed in {}",
        outcomes.passed.len(),
        outcomes.failed.len(),
        exclusions.len(),
        exclusions::LIST
    );
    step::fail_if_any(&problems)
}

pub(super) fn python(release: &Release, selection: &Selection) -> Result<Option<Suite>> {
    // These folders need other libraries, and pytest's settings leave them out too.
    let separate =
        ["python/tests/frameworks", "python/tests/unsupported"].map(|it| release.path(it));
    let mut tests = files::below(&release.path("python/tests"))?;
    tests.retain(|file| {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with("test_") && !separate.iter().any(|folder| file.starts_with(folder))
    });
    let tests = selection.apply(release, "python/tests", tests)?;
    if tests.is_empty() {
        return Ok(None);
    }

    // The interpreter imports the package from the working tree.
    let mut pytest = python::pytest(&python::test_interpreter()?, &release.path("python"));
    let plugin = workspace::root().join("python/tests/report_encoding.py");
    fs::copy(plugin, release.path("python/report_encoding.py"))?;
    pytest.args(["-p", "report_encoding", "--continue-on-collection-errors"]);
    pytest.args(["--color=no", "-rpfE"]);
    if let Selection::Edited(_) = selection {
        pytest.args(tests);
    }
    Ok(Some(Box::new(move || Outcomes::collect(&mut pytest, 1, parse_pytest))))
}

/// Parses a line of pytest's summary, such as `FAILED tests/a.py::test_b[case] - message`.
fn parse_pytest(outcomes: &mut Outcomes, line: &str) {
    match line.split_once(' ') {
        Some(("PASSED", test)) if test.starts_with("tests/") => outcomes.record(test, true),
        Some(("FAILED" | "ERROR", rest)) if rest.starts_with("tests/") => {
            let test = rest.split_once(" - ").map_or(rest, |(test, _)| test);
            outcomes.record(test, false);
        }
        _ => outcomes.log_line(line),
    }
}

pub(super) fn node(release: &Release, selection: &Selection) -> Result<Option<Suite>> {
    let package = release.path("node");
    let tests = selection.apply(release, "node/test", node::test_files(&package)?)?;
    if tests.is_empty() {
        return Ok(None);
    }

    node::replace_released_package(release)?;
    limit_excluded_node_tests(&package)?;
    fs::write(package.join("reporter.mjs"), include_str!("suites/reporter.mjs"))?;
    let mut runner = node::test_runner(&package);
    // This limit ends a file whose test waits for something that no longer happens.
    runner.arg("--test-timeout=300000");
    runner.args(["--test-reporter=./reporter.mjs", "--test-reporter-destination=stdout"]);
    runner.args(["--test-reporter=spec", "--test-reporter-destination=stderr"]);
    runner.args(tests);
    Ok(Some(Box::new(move || {
        Outcomes::collect(&mut runner, 1, |outcomes, line| match line.split_once(' ') {
            Some(("PASSED", test)) => outcomes.record(test, true),
            Some(("FAILED", test)) => outcomes.record(test, false),
            _ => outcomes.log_line(line),
        })
    })))
}

/// Gives each excluded test its own time limit. Node's limit applies to a whole file, so a test
/// that waits for a removed behaviour would fail the file's other tests.
fn limit_excluded_node_tests(package: &Path) -> Result<()> {
    for exclusion in exclusions::read("node-tests")? {
        let Some((file, title)) = exclusion.test.split_once("::") else { continue };
        // `run` reports an exclusion whose test does not exist.
        let Ok(source) = fs::read_to_string(package.join(file)) else { continue };
        let limited = format!("{title:?}, {{ timeout: 30_000 }}, async");
        fs::write(package.join(file), source.replace(&format!("{title:?}, async"), &limited))?;
    }
    Ok(())
}

/// Compiles the released C tests with the current header. The check `c` compares the two ABIs.
pub(super) fn c(release: &Release) -> Result<Suite> {
    let prefix = release.path("target/capi");
    capi::install_development(&prefix)?;
    let mut tests = capi::tests(&release.path(""), &release.path("target/c"))?;
    tests.retain(|test| !test.name().ends_with(".cpp"));
    Ok(Box::new(move || {
        let results = parallel::map(parallel::per_core(1), &tests, |test| test.run(&prefix));
        let mut outcomes = Outcomes::default();
        for (test, result) in tests.iter().zip(results) {
            outcomes.record(&test.name(), result.is_ok());
            if let Err(error) = result {
                outcomes.log_line(&format!("{error:#}"));
            }
        }
        Ok(outcomes)
    }))
}

/// Links the released tests of the `pinfold` program to the current crates, so that the servers
/// that they embed are current too.
pub(super) fn cli(release: &Release, selection: &Selection) -> Result<Option<Suite>> {
    let filters = cli_filters(release, selection)?;
    if filters.is_empty() {
        return Ok(None);
    }

    let package = release.path("server/cli");
    let executable = release.path("cli-tests");
    let mut rustc = Command::new("rustc");
    rustc.args(["--edition=2024", "--test", "--cap-lints=allow", "-o"]).arg(&executable);
    rustc.args(rust::extern_arguments(CLI_DEPENDENCIES)?).arg(package.join("tests/cli/main.rs"));
    rustc.env("CARGO_BIN_EXE_pinfold", workspace::server_binary()?);
    rustc.env("CARGO_MANIFEST_DIR", &package);
    Ok(Some(Box::new(move || {
        step::output(&mut rustc)?;
        let mut tests = Command::new(executable);
        executables::set_threads(tests.current_dir(package).args(filters));
        Outcomes::collect(&mut tests, 101, |outcomes, line| {
            match line.strip_prefix("test ").and_then(|rest| rest.split_once(" ... ")) {
                Some((test, "ok")) => outcomes.record(test, true),
                Some((test, "FAILED")) => outcomes.record(test, false),
                _ => outcomes.log_line(line),
            }
        })
    })))
}

/// Returns a filter for each selected module of the `pinfold` program's tests.
fn cli_filters(release: &Release, selection: &Selection) -> Result<Vec<String>> {
    let Selection::Edited(_) = selection else { return Ok(vec![String::new()]) };
    let root = release.path("server/cli/tests/cli");
    let mut modules = Vec::new();
    for file in files::below(&root)? {
        let source = read(&file)?;
        if source.contains("#[test]") || source.contains("#[tokio::test") {
            modules.push(file);
        }
    }

    let filter = |file: PathBuf| -> Result<String> {
        let module = file.strip_prefix(&root)?.with_extension("");
        Ok(format!("{}::", module.to_string_lossy().replace('/', "::")))
    };
    selection.apply(release, "server/cli/tests", modules)?.into_iter().map(filter).collect()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::{Outcomes, parse_pytest};

    #[test]
    fn runner_that_stops_early_is_an_error() {
        let collect = |output: &str, status: i32| {
            let mut runner = Command::new("sh");
            runner.arg("-c").arg(format!("echo '{output}'; exit {status}"));
            Outcomes::collect(&mut runner, 1, parse_pytest)
        };
        let failure = "FAILED tests/a.py::b[x y] - assert 1 - 1";
        assert_eq!(Vec::from_iter(collect(failure, 1).unwrap().failed), ["tests/a.py::b[x y]"]);
        assert!(collect(failure, 3).is_err());
        assert!(collect("PASSED tests/a.py::b", 1).is_err());
    }
}
