//! Counts the instructions of the micro-benchmarks with valgrind.
//!
//! Instruction counts barely vary between runs, so they reveal a regression of a few percent even
//! on a busy machine. The gungraun crate is not used because it needs a runner of a matching
//! version, a second copy of each benchmark, and baseline files of several megabytes.

use anyhow::{Context, Result, anyhow, bail};
use cargo_metadata::{Message, TargetKind};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::build::workspace;
use xtask::step;

/// The callgrind option that restricts counting to the measured iteration. The benchmark's setup
/// code is not counted.
const COLLECT_OPTION: &str = "--toggle-collect=*Bencher*iter*";
/// The highest allowed ratio of an instruction count to its baseline. The margin allows for
/// differences between compilers and CPUs.
const TOLERANCE: f64 = 1.05;

/// Instructions per operation, keyed by benchmark name.
type Counts = BTreeMap<String, f64>;

/// Compares the current counts with the baseline, or replaces the baseline if `accept` is set.
pub(super) fn run(accept: bool) -> Result<()> {
    if !step::is_on_path("valgrind") {
        bail!("valgrind is not on the PATH; install it to count instructions");
    }
    let baseline = read_baseline()?;
    let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
    let mut counts = Counts::new();
    for program in build_benchmarks()? {
        for name in benchmark_names(&program)? {
            let count = count(&program, &name, &dir.path().join("counts"))?;
            println!("{}", describe(&name, count, baseline.get(&name).copied()));
            counts.insert(name, count);
        }
    }
    if accept {
        let lines = counts.iter().map(|(name, count)| format!("{name} {count:.1}\n"));
        return std::fs::write(baseline_path(), lines.collect::<String>())
            .with_context(|| baseline_path().display().to_string());
    }
    step::fail_if_any(&regressions(&counts, &baseline))
}

fn baseline_path() -> PathBuf {
    workspace::root().join("dev/bench/src/harness/instructions.txt")
}

fn read_baseline() -> Result<Counts> {
    let text = std::fs::read_to_string(baseline_path())
        .with_context(|| baseline_path().display().to_string())?;
    let counts = text.lines().filter_map(|line| line.rsplit_once(' '));
    Ok(counts.filter_map(|(name, count)| Some((name.to_owned(), count.parse().ok()?))).collect())
}

/// Builds the micro-benchmarks in release mode and returns their paths.
fn build_benchmarks() -> Result<Vec<PathBuf>> {
    let mut build = workspace::cargo(&["bench", "--no-run", "--message-format=json"]);
    build.args(["-p", "pinfold-bench", "--bench", "micro"]);
    let messages = step::output(&mut build)?;
    let programs = Message::parse_stream(messages.as_bytes()).filter_map(|message| match message {
        Ok(Message::CompilerArtifact(artifact))
            if artifact.target.kind.contains(&TargetKind::Bench) =>
        {
            artifact.executable.map(PathBuf::from)
        }
        _ => None,
    });
    Ok(programs.collect())
}

fn benchmark_names(program: &Path) -> Result<Vec<String>> {
    let text = step::output(Command::new(program).args(["--bench", "--list"]))?;
    Ok(text
        .lines()
        .filter_map(|line| line.strip_suffix(": benchmark"))
        .map(str::to_owned)
        .collect())
}

/// Runs one iteration under valgrind and returns the instructions per operation.
///
/// A benchmark's name must end with its number of operations per iteration, as in `apply/set/64`.
fn count(program: &Path, name: &str, counts: &Path) -> Result<f64> {
    let mut command = Command::new("valgrind");
    command.args(["--tool=callgrind", COLLECT_OPTION]);
    command.arg(format!("--callgrind-out-file={}", counts.display()));
    command.arg(program).args(["--test", "--exact", name]);
    step::output(&mut command)?;
    let text = std::fs::read_to_string(counts).context("cannot read the callgrind output")?;
    let total = text.lines().find_map(|line| line.strip_prefix("totals: "));
    let total =
        total.and_then(|total| total.trim().parse::<f64>().ok()).filter(|total| *total > 0.0);
    let total = total.ok_or_else(|| anyhow!("{name}: valgrind counted no instructions"))?;
    let operations = name.rsplit('/').next().and_then(|number| number.parse::<f64>().ok());
    let operations = operations
        .ok_or_else(|| anyhow!("{name}: the name must end with the number of operations"))?;
    Ok(total / operations)
}

fn describe(name: &str, count: f64, baseline: Option<f64>) -> String {
    match baseline {
        Some(before) => {
            let change = (count / before - 1.0) * 100.0;
            format!("{name:36} {count:9.1} instructions/op, baseline {before:9.1}, {change:+.1} %")
        }
        None => format!("{name:36} {count:9.1} instructions/op, no baseline"),
    }
}

fn regressions(counts: &Counts, baseline: &Counts) -> Vec<String> {
    let regressed = |(name, count): (&String, &f64)| {
        let before = baseline.get(name)?;
        let has_regressed = *count > before * TOLERANCE;
        has_regressed.then(|| format!("{name}: {count:.1} instructions/op, baseline {before:.1}"))
    };
    let missing = baseline.keys().filter(|name| !counts.contains_key(*name));
    let missing = missing.map(|name| format!("{name}: has a baseline but no benchmark"));
    counts.iter().filter_map(regressed).chain(missing).collect()
}

#[cfg(test)]
mod tests {
    use super::{Counts, regressions};

    #[test]
    fn counts_above_the_tolerance_and_missing_benchmarks_fail() {
        let counts = |a, b| Counts::from([("a/1".to_owned(), a), ("b/1".to_owned(), b)]);
        assert!(regressions(&counts(104.0, 50.0), &counts(100.0, 100.0)).is_empty());
        let regressed = regressions(&counts(106.0, 50.0), &counts(100.0, 100.0));
        assert_eq!(regressed, ["a/1: 106.0 instructions/op, baseline 100.0"]);
        let missing = regressions(&Counts::new(), &counts(1.0, 1.0));
        assert_eq!(missing.len(), 2);
    }
}
