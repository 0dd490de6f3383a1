//! `cargo x check`: runs the formatters, linters and type checkers for every language.

mod linters;
mod macos;

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
pub(crate) use linters::FRAMEWORK_SOURCES;

use crate::build::{cache, workspace};
use crate::step::{self, Steps};
use crate::{tidy, tools};

/// The targets that clippy checks. `--all-targets` would also select the unit tests of targets that
/// set `test = false`, which do not compile without warnings.
const TARGETS: [&str; 4] = ["--lib", "--bins", "--tests", "--examples"];

/// The tests of the simulation, which [`TARGETS`] leaves out.
const SIMULATION_TESTS: [&str; 2] = ["--test=scenarios", "--test=planted_bugs"];

/// Run the formatters, linters and type checkers, and verify the generated files
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run only these checks [default: all except deny and those for macOS]
    #[arg(value_name = "NAME")]
    checks: Vec<Check>,
    /// Fix the problems that the tools can fix, and report the rest
    #[arg(long)]
    fix: bool,
    /// Do not run clippy on the test harnesses, the generator and the Kotlin library
    #[arg(long)]
    no_harnesses: bool,
    /// Run deny and include known vulnerabilities; downloads the RustSec database from GitHub
    #[arg(long)]
    advisories: bool,
}

/// The checks, in the order in which they run.
///
/// Fast checks come first. Formatters must precede `Generated`, which copies source files into the
/// documentation.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Check {
    /// Check the formatting of the Rust sources
    Rustfmt,
    /// Run ruff, mypy and pyright
    Python,
    /// Run Biome and the TypeScript compiler
    Javascript,
    /// Run ktlint
    Kotlin,
    /// Run shellcheck on scripts, hadolint on Dockerfiles and actionlint on workflows
    Shell,
    /// Rewrite stale generated files, and fail if there were any
    Generated,
    /// Check imports between crates and modules, file names, lock files and the manual
    Tidy,
    /// Run clippy
    Clippy,
    /// Check the dependencies' licences, sources and prebuilt programs, and their macOS libraries
    Deny,
    /// Compile the C tests and examples against Apple's headers
    MacosHeaders,
    /// Run clippy on all targets for macOS on ARM64
    MacosClippy,
}

pub(crate) fn run(args: Args) -> Result<()> {
    let mut checks = Check::value_variants().to_vec();
    checks.retain(|check| match check {
        Check::Deny => args.checks.contains(check) || args.advisories,
        Check::MacosHeaders | Check::MacosClippy => args.checks.contains(check),
        _ => args.checks.contains(check) || args.checks.is_empty(),
    });
    let mut steps = Steps::new(checks.len());
    let mut failed = Vec::new();
    for check in &checks {
        let name = check.to_possible_value().expect("no check is hidden").get_name().to_owned();
        steps.next(&name);
        // Continue after a failure, so that one run reports every problem.
        if let Err(error) = run_check(*check, &args) {
            eprintln!("{error:#}");
            failed.push(name);
        }
    }
    step::count(checks.len() - failed.len(), failed.len());
    ensure!(failed.is_empty(), "cargo x check {}", failed.join(" "));
    Ok(())
}

fn run_check(check: Check, &Args { fix, advisories, no_harnesses, .. }: &Args) -> Result<()> {
    match check {
        Check::Rustfmt => {
            step::run(workspace::cargo(&["fmt", "--all"]).args((!fix).then_some("--check")))
        }
        Check::Python => linters::python(fix),
        Check::Javascript => linters::javascript(fix),
        Check::Kotlin => linters::kotlin(fix),
        Check::Shell => linters::shell(),
        Check::Generated => tools::generate(!fix),
        Check::Tidy => tidy::check(),
        Check::Clippy => clippy(no_harnesses),
        Check::Deny => deny(advisories).and(macos::check_dependencies()),
        Check::MacosHeaders => macos::check_c_sources(),
        Check::MacosClippy => macos::clippy(),
    }
}

/// Builds the crates with their tests. Clippy is the compiler, and cargo replays the warnings of
/// up-to-date crates. A warning is an error only in CI, because each Rust release adds some.
fn clippy(no_harnesses: bool) -> Result<()> {
    step::require(&["clippy"])?;
    let mut build = workspace::development("build", &[]);
    build.args(TARGETS).arg("--color=never");
    if no_harnesses {
        build.args(workspace::HARNESSES.iter().flat_map(|name| ["--exclude", name]));
    } else {
        build.args(SIMULATION_TESTS);
    }
    let build = build.stderr(Stdio::piped()).spawn();
    let mut child = build.context("cannot start cargo build")?;
    let mut warnings = 0;
    for line in BufReader::new(child.stderr.take().expect("stderr is piped")).lines() {
        let line = line?;
        eprintln!("{line}");
        warnings += usize::from(line.starts_with("warning: "));
    }
    let status = child.wait()?;
    ensure!(status.success(), "cargo build: {status}");
    if warnings > 0 {
        ensure!(!step::is_ci(), "clippy and cargo printed {warnings} warnings");
        eprintln!("clippy and cargo printed {warnings} warnings, which are errors with CI=true");
    }
    Ok(())
}

/// Checks the dependencies against the rules in `.deny.toml`.
fn deny(advisories: bool) -> Result<()> {
    let python = cache::venv("cargo-deny", include_str!("../requirements/cargo-deny.txt"))?;
    // cargo-deny needs the dependencies for all platforms. A build downloads only the dependencies
    // for the current platform, so we fetch the rest here.
    step::run(&mut workspace::cargo(&["fetch", "--locked", "--quiet"]))?;
    let mut deny = Command::new(python.with_file_name("cargo-deny"));
    deny.current_dir(workspace::root()).args(["--log-level", "error"]);
    deny.args(if advisories { ["check", "advisories"] } else { ["--offline", "check"] });
    step::run(deny.args(["licenses", "bans", "sources"]))
}
