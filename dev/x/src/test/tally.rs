//! Runs `cargo test` and adds up the results of all test binaries.

use std::process::Command;

use anyhow::{Result, ensure};

use super::executables;
use super::level::Levels;
use crate::build::workspace;
use crate::step::{self, Platform};

/// Run the unit and integration tests of the product and of `cargo x`
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run those of the test harnesses instead, including the fuzz targets' seed inputs
    #[arg(long, conflicts_with = "level")]
    harnesses: bool,
    #[command(flatten)]
    levels: Levels,
    #[command(flatten)]
    filter: Filter,
}

#[derive(clap::Args)]
pub(crate) struct Filter {
    /// Pass these arguments to `cargo test`
    #[arg(last = true)]
    arguments: Vec<String>,
}

pub(crate) fn run_workspace(args: Args) -> Result<()> {
    let arguments = args.filter.arguments;
    if args.harnesses {
        let mut test = workspace::development("test", &workspace::HARNESSES);
        return run_and_count(test.arg("--no-fail-fast").args(arguments));
    }
    // `cfg` attributes leave out these tests.
    step::omit_unless(Platform::Linux, "the Rust tests of /proc, daemons and deleted files");
    step::omit_unless(Platform::Glibc, "the Rust tests of terminals");
    if arguments.is_empty() {
        executables::run(product_tests, args.levels)
    } else {
        run_and_count(executables::set_threads(product_tests().args(arguments)))
    }
}

/// Returns a `cargo test` command for all packages except the harnesses.
fn product_tests() -> Command {
    let mut test = workspace::development("test", &[]);
    test.args(workspace::HARNESSES.iter().flat_map(|name| ["--exclude", name]));
    test.arg("--no-fail-fast");
    test
}

/// Runs the file `name` of dev/sim/tests, which is too slow for an unoptimised build.
pub(crate) fn run_simulation(name: &str, filter: Filter) -> Result<()> {
    let mut test = workspace::quick_simulation("test");
    run_and_count(test.args(["--test", name]).args(filter.arguments))
}

/// Runs a `cargo test` command and adds its tests to the report for `cargo x test`.
pub fn run_and_count(command: &mut Command) -> Result<()> {
    run(command, |passed, failed| {
        step::count(passed, failed);
        Ok(())
    })
}

/// Runs a `cargo test` command and calls `report` with the numbers of passed and failed tests.
///
/// The output of the command is shown as it arrives. Fails if `report` or the command fails, or if
/// the command's filter matches no test.
pub fn run(command: &mut Command, report: impl FnOnce(usize, usize) -> Result<()>) -> Result<()> {
    let (mut executables, mut passed, mut failed) = (0, 0, 0);
    let result = step::run_inspecting(command, |line| {
        if let Some(counts) = line.strip_prefix("test result: ").map(step::parse_counts) {
            executables += 1;
            passed += counts.0;
            failed += counts.1;
        }
    });
    report(passed, failed).and(result)?;

    // With `--list` or `--no-run`, no executable reports a result.
    ensure!(executables == 0 || passed > 0, "no test matches the filter of {command:?}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    fn run(output: &str) -> anyhow::Result<()> {
        super::run(Command::new("printf").arg(output), |_, _| Ok(()))
    }

    #[test]
    fn filter_that_matches_no_test_is_an_error() {
        let none = "test result: ok. 0 passed; 0 failed; 0 ignored; 9 filtered out\n";
        let one = "test result: ok. 1 passed; 0 failed; 0 ignored; 8 filtered out\n";
        assert!(run(none).unwrap_err().to_string().contains("no test matches"));
        run(&format!("{none}{one}")).unwrap();
        run("config::defaults: test\n").unwrap();
    }
}
