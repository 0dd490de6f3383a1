//! `cargo x test`: runs checks and test suites, and prints the total number of tests.
//!
//! Each suite is a [`Part`], which runs as a separate `cargo x` process. [`parts`] lists them and
//! determines which run in parallel.

pub(crate) mod deadline;
mod executables;
mod extended;
pub(crate) mod handover;
pub(crate) mod level;
pub mod parallel;
mod parts;
mod progress;
pub mod tally;

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use parts::{BASIC, EXTENDED, Part, Stage};

use crate::build::{cache, workspace};
use crate::step::{self, Report};

const EXAMPLES: &str = "\
To run a single test, name its part and pass a filter after `--`:
  cargo x test rust -- config::              Arguments for `cargo test`
  cargo x test python -- -k lock             Arguments for pytest
  cargo x test node -- lock                  Part of a file name or of a test title
  cargo x test jobs -- retry                 Part of the name of a case
  cargo x test handover -- -k sigterm        Arguments for pytest
  cargo x test c -- recipes/locks            Part of a file name
  cargo x test kotlin -- HeldTest            CLASS or CLASS#METHOD
  cargo x test sim -- --debug --seeds 7..8   Options of the part's command (see --list)";

/// Run clippy and the tests of Rust, Python, Node and C, or only the named parts
#[derive(clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Run only these parts
    #[arg(value_name = "PART")]
    parts: Vec<String>,
    /// List the parts with their commands and exit
    #[arg(long)]
    list: bool,
    /// Run the other parts instead: linters, Kotlin, C++, faults, compatibility and packages
    #[arg(long, conflicts_with_all = ["parts", "all"])]
    extended: bool,
    /// Run the long form of every part, with more seeds, rounds and suites; takes several hours
    #[arg(long)]
    all: bool,
    /// Pass these arguments to a single part, instead of its default options
    #[arg(last = true, value_name = "ARGS")]
    arguments: Vec<String>,
}

/// Time limit for one part, including its builds. The slowest part needs only a fraction of it.
const TIME_LIMIT: Duration = Duration::from_secs(30 * 60);
/// Time limit for one part with `--all`.
const LONG_TIME_LIMIT: Duration = Duration::from_secs(6 * 60 * 60);
/// The number of lines at the end of a failed part's output that the summary repeats.
const REPEATED_LINES: usize = 15;

/// The result of running a part.
struct Outcome {
    name: &'static str,
    report: Report,
    duration: Duration,
    /// The captured output, which is empty if the part wrote directly to the terminal.
    output: String,
}

/// The state that all parts of one run share.
struct Runner<'a> {
    args: &'a Args,
    /// The directory for the log and the report file of each part.
    dir: &'a Path,
    started: Instant,
}

pub(crate) fn run(mut args: Args) -> Result<()> {
    if args.list {
        for (command, level) in [("cargo x test", BASIC), ("cargo x test --extended", EXTENDED)] {
            println!("{command}:");
            for part in parts::of(level) {
                let command = part.command_line(args.all, &[]).join(" ");
                let note = if part.is_long_only { " (only with --all or by name)" } else { "" };
                println!("  {:17} {}{note}", part.name, part.description);
                println!("{:21} cargo x {command}", "");
            }
        }
        return Ok(());
    }
    let is_unknown = |name: &&String| parts::all().all(|part| part.name != **name);
    if let Some(name) = args.parts.iter().find(is_unknown) {
        bail!("unknown part {name:?}: run `cargo x test --list` to see all parts");
    }
    ensure!(
        args.arguments.is_empty() || args.parts.len() == 1,
        "arguments after `--` need exactly one part, as in `cargo x test rust -- FILTER`"
    );
    args.parts = parts::select(&args.parts, &args.arguments);

    cache::dir()?;
    let dir = tempfile::tempdir()?;
    let runner = Runner { args: &args, dir: dir.path(), started: Instant::now() };
    let levels: &[&[Stage]] = if args.extended {
        &[EXTENDED]
    } else if args.all || !args.parts.is_empty() {
        &[BASIC, EXTENDED]
    } else {
        &[BASIC]
    };

    let mut outcomes = Vec::new();
    for level in levels {
        let started = Instant::now();
        let ended: Vec<_> = level.iter().flat_map(|stage| runner.run_stage(stage)).collect();
        // A run that is killed in its second level still has the summary of the first.
        if !ended.is_empty() {
            print_summary(&ended, started.elapsed().as_secs());
        }
        outcomes.extend(ended);
    }
    print_totals(&outcomes)
}

impl Runner<'_> {
    /// Runs the selected parts of a stage, with one thread for each lane.
    fn run_stage(&self, stage: &'static Stage) -> Vec<Outcome> {
        let next = AtomicUsize::new(0);
        let shared = || std::iter::from_fn(|| stage.shared.get(next.fetch_add(1, Relaxed)));
        std::thread::scope(|scope| {
            let start = |lane: &&'static [Part]| {
                let parts = lane.iter().chain(shared());
                scope.spawn(|| self.run_lane(parts))
            };
            let lanes: Vec<_> = stage.lanes.iter().map(start).collect();
            lanes.into_iter().flat_map(|lane| lane.join().expect("a lane does not panic")).collect()
        })
    }

    /// Runs the selected parts of a lane, one after another.
    fn run_lane(&self, lane: impl IntoIterator<Item = &'static Part>) -> Vec<Outcome> {
        let is_selected = |part: &&Part| part.is_selected(self.args.all, &self.args.parts);
        lane.into_iter().filter(is_selected).map(|part| self.run_part(part)).collect()
    }

    /// Runs a part, and then prints its captured output if it has failed, or with `CI=true`.
    fn run_part(&self, part: &Part) -> Outcome {
        let (name, started) = (part.name, Instant::now());
        eprintln!("==== {} s: starting {name}: {}", self.seconds(), part.description);
        if self.args.all {
            // The command has the seeds with which to repeat the run.
            eprintln!("     cargo x {}", part.command_line(true, &self.args.arguments).join(" "));
        }
        let (log, report) = (self.dir.join(name), self.dir.join(format!("{name}.report")));
        let show = |line: &str| eprintln!("     {} s: {name}: {line}", self.seconds());
        let result = progress::follow(&log, show, || self.run_command(part, &log, &report));
        let mut report = Report::read(&report);
        // If a part fails without reporting a failed test, we count one failure. If a part succeeds
        // without reporting or skipping any test, we count one pass, unless the user gave
        // arguments: a test filter might have matched no tests.
        if result.is_err() {
            report.failed = report.failed.max(1);
        } else if report.passed + report.failed + report.skipped.len() == 0
            && self.args.arguments.is_empty()
        {
            report.passed = 1;
        }
        let output = String::from_utf8_lossy(&fs::read(&log).unwrap_or_default()).into_owned();
        let error = result.err().map(|error| format!("{name}: {error:#}\n")).unwrap_or_default();
        let shown = if report.failed > 0 || step::is_ci() { output.as_str() } else { "" };
        // A single write keeps the output of the lanes from interleaving.
        eprint!("==== {} s: finished {name}\n{shown}{error}", self.seconds());
        Outcome { name, report, duration: started.elapsed(), output }
    }

    fn run_command(&self, part: &Part, log: &Path, report: &Path) -> Result<()> {
        // The path from `current_exe` becomes invalid when a build replaces this executable.
        let mut command = Command::new(workspace::debug_dir()?.join("xtask"));
        command.args(part.command_line(self.args.all, &self.args.arguments));
        command.env(step::REPORT_VARIABLE, report);
        // The tests start hundreds of interpreters, which should not each compile the package.
        command.env_remove("PYTHONDONTWRITEBYTECODE");
        // A part that runs alone writes directly to the terminal.
        if self.args.parts.len() != 1 {
            let log = File::create(log)?;
            command.stdout(log.try_clone()?).stderr(log);
        }
        deadline::run(&mut command, if self.args.all { LONG_TIME_LIMIT } else { TIME_LIMIT })
    }

    fn seconds(&self) -> u64 {
        self.started.elapsed().as_secs()
    }
}

/// Prints a row for each part of a level, and then the last lines of each failed part. Those lines
/// follow the table, because a log viewer may show only the end of the output.
fn print_summary(outcomes: &[Outcome], seconds: u64) {
    println!();
    for Outcome { name, report: Report { passed, failed, .. }, duration, .. } in outcomes {
        let (status, seconds) = (if *failed == 0 { "ok" } else { "FAILED" }, duration.as_secs());
        println!("{name:17} {status:7} {passed:6} passed {failed:4} failed {seconds:5} s");
    }
    println!("{:17} {seconds:39} s", "all");

    let failed_parts = outcomes.iter().filter(|outcome| outcome.report.failed > 0);
    for outcome in failed_parts.filter(|outcome| !outcome.output.is_empty()) {
        let lines: Vec<_> = outcome.output.lines().collect();
        let last_lines = lines[lines.len().saturating_sub(REPEATED_LINES)..].join("\n");
        println!("==== last lines of {}\n{last_lines}", outcome.name);
    }
}

/// Prints the skipped checks of all levels, and finally the line `N passed, N failed`.
fn print_totals(outcomes: &[Outcome]) -> Result<()> {
    let total_passed: usize = outcomes.iter().map(|outcome| outcome.report.passed).sum();
    let mut total_failed: usize = outcomes.iter().map(|outcome| outcome.report.failed).sum();
    for check in outcomes.iter().flat_map(|outcome| &outcome.report.omitted) {
        println!("skipped: {check}");
    }
    for check in outcomes.iter().flat_map(|outcome| &outcome.report.skipped) {
        println!("skipped: {check}");
        total_failed += usize::from(step::is_ci());
    }
    println!("{total_passed} passed, {total_failed} failed");

    // The error goes to standard error, so the totals remain the last line of standard output. It
    // names the parts, because a log viewer may show only the end of the table.
    let failed_parts = outcomes.iter().filter(|outcome| outcome.report.failed > 0);
    let names: Vec<_> = failed_parts.map(|outcome| outcome.name).collect();
    ensure!(names.is_empty(), "some tests did not pass in: {}", names.join(", "));
    ensure!(total_failed == 0, "some checks were skipped, which is an error with CI=true");
    Ok(())
}
