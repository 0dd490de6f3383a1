//! `cargo x fuzz`: builds and runs the fuzz targets in dev/fuzz.
//!
//! cargo-fuzz builds the targets with AddressSanitizer, using `RUSTC_BOOTSTRAP` to allow its
//! unstable flags on a stable toolchain. Each run starts with the generated and the committed seed
//! inputs of dev/fuzz, plus the inputs that earlier runs added to `target/fuzz/corpus`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use clap::builder::PossibleValuesParser;

use crate::build::{cache, workspace};
use crate::step::{self, Steps};

const TARGETS: [&str; 8] =
    ["config", "entry", "jute", "log", "replication", "replies", "requests", "session"];

/// Limits inputs to 4096 bytes, and fails an input that takes over 40 seconds or 2048 MB.
const LIMITS: [&str; 3] = ["-max_len=4096", "-timeout=40", "-rss_limit_mb=2048"];

/// Fuzz the decoders and whole client sessions
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run these targets, one after another
    #[arg(value_parser = PossibleValuesParser::new(TARGETS))]
    #[arg(default_values = TARGETS, hide_possible_values = true)]
    targets: Vec<String>,
    /// Run each target for this many seconds
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Fuzz each target with this many parallel processes
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    /// Run the seed inputs through their targets as an ordinary test, without fuzzing
    #[arg(long)]
    replay: bool,
    /// Add these findings to the seed inputs; a file name must start with its target (session-NAME)
    #[arg(long, value_name = "FILE", num_args = 1..)]
    keep: Vec<PathBuf>,
}

pub(crate) fn run(args: Args) -> Result<()> {
    if args.replay {
        return step::run(workspace::development("test", &[]).args(["--test", "corpus"]));
    }
    let mut corpus_tool = workspace::cargo(&["run", "--quiet", "--example", "corpus", "--"]);
    if !args.keep.is_empty() {
        return step::run(corpus_tool.arg("keep").args(&args.keep));
    }
    let dir = workspace::target_dir()?.join("fuzz");
    let mut steps = Steps::new(1 + args.targets.len());
    steps.next("building the fuzz targets");
    let programs = build(&args.targets, &dir.join("build"))?;
    step::run(corpus_tool.arg("write").arg(dir.join("corpus")))?;
    let mut failures = Vec::new();
    for target in &args.targets {
        steps.next(format!("fuzzing {target} for {} s", args.seconds));
        step::record_result(target, fuzz(&programs, target, &dir, &args), &mut failures);
    }
    step::fail_if_any(&failures)
}

/// Builds the fuzz targets and returns the directory that contains their executables.
fn build(targets: &[String], target_dir: &Path) -> Result<PathBuf> {
    let cargo_fuzz = cache::cargo_tool("cargo-fuzz", "0.13.2", &["cargo-fuzz"])?;
    for target in targets {
        let mut build = workspace::cargo(&["fuzz", "build", "--features", "libfuzzer"]);
        build.args(["--fuzz-dir", "dev/fuzz", "--target-dir"]).arg(target_dir).arg(target);
        build.env("RUSTC_BOOTSTRAP", "1");
        step::run(step::prepend_path(&mut build, &cargo_fuzz.with_file_name("")))?;
    }
    let host = step::output(Command::new("rustc").args(["--print", "host-tuple"]))?;
    Ok(target_dir.join(host.trim()).join("release"))
}

/// Runs one fuzz target. libFuzzer prints its own progress, statistics and crash reports.
fn fuzz(programs: &Path, target: &str, dir: &Path, args: &Args) -> Result<()> {
    let (corpus, artifacts) = (dir.join("corpus").join(target), dir.join("artifacts"));
    fs_err::create_dir_all(&corpus)?;
    fs_err::create_dir_all(&artifacts)?;
    // The fuzz targets create server data directories in this temporary directory. We prefer an
    // in-memory file system for it.
    let temporary = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir())?;
    let findings = format!("{}/{target}-", artifacts.display());
    let mut fuzzer = Command::new(programs.join(target));
    fuzzer.arg(&corpus).args(LIMITS).arg(format!("-artifact_prefix={findings}"));
    fuzzer.arg(format!("-max_total_time={}", args.seconds)).arg("-print_final_stats=1");
    if args.jobs > 1 {
        // By default, fork mode would continue after a timeout or an exceeded memory limit.
        fuzzer.arg(format!("-fork={}", args.jobs)).args(["-ignore_timeouts=0", "-ignore_ooms=0"]);
    }
    // Leak detection is disabled for the `session` target. Its server is still running at exit, and
    // some of the server's memory is referenced only by the kernel's socket list. A real leak in
    // this target still shows up as growing peak memory.
    let leaks = u8::from(target != "session");
    let options = format!("detect_odr_violation=0:quarantine_size_mb=64:detect_leaks={leaks}");
    fuzzer.env("ASAN_OPTIONS", options).env("RUST_BACKTRACE", "1").env("TMPDIR", temporary.path());
    step::run(fuzzer.stdin(Stdio::null()).stdout(Stdio::null()))
        .with_context(|| format!("to keep the input, run `cargo x fuzz --keep {findings}*`"))
}
