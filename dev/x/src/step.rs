//! Runs external programs and reports progress, test counts and skipped checks.
//!
//! `cargo x test` runs each of its parts as a child process. A child appends its test counts and
//! skipped checks to the file named by `PINFOLD_REPORT`, and the parent prints the totals.

use std::fmt::Display;
use std::fs::OpenOptions;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::sync::{Mutex, OnceLock};
use std::time::Instant;

use anyhow::{Context, Result, anyhow, bail, ensure};
pub use pinfold_prerequisites::{find_on_path, is_ci};

/// The environment variable that holds the path of the report file.
pub(crate) const REPORT_VARIABLE: &str = "PINFOLD_REPORT";

/// The checks that this process skipped. If the process has a report file, the checks are written
/// there and this list stays empty.
static SKIPPED: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// A progress counter that prints lines such as `[2/5 14s] building the C library`.
pub struct Steps {
    total: usize,
    done: usize,
    started: Instant,
}

impl Steps {
    /// Creates a counter for `total` steps.
    pub fn new(total: usize) -> Steps {
        Steps { total, done: 0, started: Instant::now() }
    }

    /// Prints the progress line for the next step.
    pub fn next(&mut self, description: impl Display) {
        self.done += 1;
        let seconds = self.started.elapsed().as_secs();
        eprintln!("[{}/{} {seconds}s] {description}", self.done, self.total);
    }
}

/// Runs a command without capturing its output. Fails if the exit status is not 0.
pub fn run(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| describe(command))?;
    ensure!(status.success(), "{}: {status}", describe(command));
    Ok(())
}

/// Runs a command and returns its standard output.
///
/// If the exit status is not 0, returns an error that contains both output streams.
pub fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| describe(command))?;
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}: {}\n{stdout}{stderr}", describe(command), output.status);
    Ok(stdout)
}

/// Runs a command like [`run`], and also passes each line of its standard output to `inspect`.
pub(crate) fn run_inspecting(command: &mut Command, mut inspect: impl FnMut(&str)) -> Result<()> {
    run_reading(command, |line| {
        println!("{line}");
        inspect(line);
    })
}

/// Runs a command like [`run`], but passes each line of its standard output to `read` instead of
/// printing it.
pub(crate) fn run_reading(command: &mut Command, mut read: impl FnMut(&str)) -> Result<()> {
    let mut child = command.stdout(Stdio::piped()).spawn().with_context(|| describe(command))?;
    for line in BufReader::new(child.stdout.take().expect("stdout is piped")).split(b'\n') {
        read(&String::from_utf8_lossy(&line?));
    }
    let status = child.wait()?;
    ensure!(status.success(), "{}: {status}", describe(command));
    Ok(())
}

/// Runs a command and fails unless its standard output equals the contents of the file `expected`.
pub(crate) fn expect_output(command: &mut Command, expected: &Path) -> Result<()> {
    match difference(&fs_err::read_to_string(expected)?, &output(command)?) {
        Some(difference) => bail!("output differs from {}: {difference}", expected.display()),
        None => Ok(()),
    }
}

/// Describes the first line in which two texts differ. Returns `None` if they are equal.
pub fn difference(expected: &str, actual: &str) -> Option<String> {
    if expected == actual {
        return None;
    }
    let mut lines = actual.lines();
    for (wanted, number) in expected.lines().zip(1..) {
        let found = lines.next().unwrap_or("(end of output)");
        if wanted != found {
            return Some(format!("line {number}: expected {wanted:?}, got {found:?}\n{actual}"));
        }
    }
    Some(format!("unexpected extra output: {:?}\n{actual}", lines.next().unwrap_or_default()))
}

fn describe(command: &Command) -> String {
    let program = Path::new(command.get_program()).file_name().unwrap_or_default();
    let words = std::iter::once(program).chain(command.get_args());
    words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
}

/// Returns `true` if `program` is on the `PATH`.
pub fn is_on_path(program: &str) -> bool {
    find_on_path(program).is_some()
}

/// Fails unless all of `tools` are usable. The error says how to install the first missing one.
pub(crate) fn require(tools: &[&str]) -> Result<()> {
    tools.iter().copied().try_for_each(pinfold_prerequisites::check).map_err(anyhow::Error::msg)
}

/// Adds `dir` to the front of a command's `PATH`.
pub fn prepend_path<'a>(command: &'a mut Command, dir: &Path) -> &'a mut Command {
    let mut path = dir.as_os_str().to_owned();
    path.extend([":".into(), std::env::var_os("PATH").unwrap_or_default()]);
    command.env("PATH", path)
}

/// Calls `build` on first use and stores its result in `cell`. Later calls return the same result.
pub(crate) fn once<T: Clone>(
    cell: &OnceLock<Result<T>>,
    build: impl FnOnce() -> Result<T>,
) -> Result<T> {
    cell.get_or_init(build).as_ref().cloned().map_err(|error| anyhow!("{error:#}"))
}

/// Records that `check` cannot run on this machine.
///
/// Skipped checks are listed again when the command ends. With `CI=true` they fail the command.
pub fn skip(check: impl Display, reason: impl Display) {
    let line = format!("{check} ({reason})");
    eprintln!("skipped: {line}");
    if !append_to_report(&format!("skipped {line}")) {
        SKIPPED.lock().expect("the lock is not poisoned").push(line);
    }
}

/// Records `check` as skipped and returns `true` if any of `tools` is missing.
pub fn skip_without(tools: &[&str], check: impl Display) -> bool {
    require(tools).inspect_err(|reason| skip(check, reason)).is_err()
}

/// Records `check` as omitted and returns `true` unless this is the platform that it needs.
///
/// An omitted check is listed like a skipped one, but is no failure in CI.
pub(crate) fn omit_unless(platform: Platform, check: impl Display) -> bool {
    let (name, is_present) = match platform {
        Platform::Linux => ("Linux", cfg!(target_os = "linux")),
        Platform::Glibc => ("glibc", cfg!(target_env = "gnu")),
        Platform::NotMusl => ("glibc or macOS", !cfg!(target_env = "musl")),
    };
    if !is_present {
        eprintln!("skipped: {check} (needs {name})");
        append_to_report(&format!("omitted {check} (needs {name})"));
    }
    !is_present
}

/// The platform that a check needs.
#[derive(Clone, Copy)]
pub(crate) enum Platform {
    Linux,
    Glibc,
    NotMusl,
}

/// Adds test counts to the report for `cargo x test`. Does nothing outside of `cargo x test`.
pub fn count(passed: usize, failed: usize) {
    append_to_report(&format!("count {passed} {failed}"));
}

/// Parses the passed and failed counts from the summary line of `cargo test` or pytest.
pub(crate) fn parse_counts(line: &str) -> (usize, usize) {
    let number_before = |word| line.split_once(word)?.0.rsplit(' ').next()?.parse().ok();
    (number_before(" passed").unwrap_or(0), number_before(" failed").unwrap_or(0))
}

/// Prints and counts the result of a test. If the test failed, appends its error to `failures`.
pub fn record_result(test: &str, result: Result<()>, failures: &mut Vec<String>) {
    println!("{test}: {}", if result.is_ok() { "ok" } else { "FAILED" });
    count(usize::from(result.is_ok()), usize::from(result.is_err()));
    failures.extend(result.err().map(|error| format!("{test}: {error:#}")));
}

/// Returns an error that lists `failures`, unless the list is empty.
pub fn fail_if_any(failures: &[String]) -> Result<()> {
    ensure!(failures.is_empty(), failures.join("\n"));
    Ok(())
}

/// Merges several results into one, whose error lists every failure.
pub(crate) fn combine(results: impl IntoIterator<Item = Result<()>>) -> Result<()> {
    let errors = results.into_iter().filter_map(Result::err);
    fail_if_any(&errors.map(|error| format!("{error:#}")).collect::<Vec<_>>())
}

/// Appends a line to the report file. Returns `false` if there is no report or the write fails.
fn append_to_report(line: &str) -> bool {
    let Some(path) = std::env::var_os(REPORT_VARIABLE) else { return false };
    let file = OpenOptions::new().create(true).append(true).open(path);
    // A single write keeps the lines of several threads from interleaving.
    file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes())).is_ok()
}

/// Returns the flag that makes the warnings of a C or Java compiler errors, but only in CI. A newer
/// compiler than ours may have new warnings.
pub(crate) fn deny_warnings() -> Option<&'static str> {
    is_ci().then_some("-Werror")
}

/// Reports the result of a command and returns the process's exit code.
pub fn finish(result: Result<()>) -> ExitCode {
    if let Err(error) = &result {
        eprintln!("\nfailed: {error:#}");
    }
    // The skipped checks are printed last so that they cannot scroll out of view.
    let skipped = SKIPPED.lock().expect("the lock is not poisoned");
    skipped.iter().for_each(|line| eprintln!("skipped: {line}"));
    let is_complete = skipped.is_empty() || !is_ci();
    if result.is_ok() && is_complete { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// The test counts and skipped checks of a child process.
#[derive(Default, Debug)]
pub(crate) struct Report {
    pub(crate) passed: usize,
    pub(crate) failed: usize,
    pub(crate) skipped: Vec<String>,
    /// The checks that need another platform.
    pub(crate) omitted: Vec<String>,
}

impl Report {
    /// Reads a report file. Returns an empty report if the file does not exist.
    pub(crate) fn read(path: &Path) -> Report {
        let mut report = Report::default();
        for line in std::fs::read_to_string(path).unwrap_or_default().lines() {
            if let Some(check) = line.strip_prefix("skipped ") {
                report.skipped.push(check.to_owned());
            } else if let Some(check) = line.strip_prefix("omitted ") {
                report.omitted.push(check.to_owned());
            } else if let Some(counts) = line.strip_prefix("count ") {
                let mut numbers = counts.split(' ').filter_map(|word| word.parse::<usize>().ok());
                report.passed += numbers.next().unwrap_or(0);
                report.failed += numbers.next().unwrap_or(0);
            }
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use super::parse_counts;

    #[test]
    fn parses_cargo_test_and_pytest_summaries() {
        assert_eq!(parse_counts("FAILED. 12 passed; 3 failed; 0 ignored; 0 measured"), (12, 3));
        assert_eq!(parse_counts("12 passed in 3.04s"), (12, 0));
        assert_eq!(parse_counts("1 failed, 3 passed in 1s"), (3, 1));
        assert_eq!(parse_counts("no tests ran in 0.01s"), (0, 0));
    }
}
