//! `cargo x build node`: builds the Node package in place and tests it.
//!
//! Cargo builds the native module directly, so the module shares its target directory and flags
//! with the rest of the workspace. It is then copied to `node/native` under the platform's name.

use std::env::consts::{DLL_PREFIX, DLL_SUFFIX};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::Result;
use fs_err as fs;

use crate::build::target::Target;
use crate::build::{cache, workspace};
use crate::files;
use crate::step::{self, Platform, Steps};
use crate::test::level::{Level, Levels};
use crate::test::parallel;

/// The programs that are needed to build the Node package.
pub const TOOLS: &[&str] = &["node", "npm"];

/// Build the Node package in node/
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Check the published types and run the package's tests
    #[arg(long)]
    test: bool,
    /// Run only the test files whose name contains this text or, if there are none, the tests whose
    /// title matches it
    #[arg(long, value_name = "FILTER", requires = "test", conflicts_with = "level")]
    only: Option<String>,
    #[command(flatten)]
    levels: Levels,
    /// Build the native module and the program with optimisations
    #[arg(long)]
    release: bool,
}

pub(crate) fn run(args: Args) -> Result<()> {
    if step::skip_without(TOOLS, "the Node package") {
        return Ok(());
    }
    let checks_types = args.test && args.levels.include(Level::Basic);
    let mut steps = Steps::new(2 + usize::from(checks_types) + usize::from(args.test));
    build(&mut steps, || {
        if args.release {
            workspace::release_packages(&["pinfold-node", "pinfold"])
        } else {
            workspace::library("pinfold-node")
        }
    })?;
    if !args.test {
        return Ok(());
    }
    if checks_types {
        // These programs import the published declarations as an ES module and as a CommonJS
        // module.
        steps.next("checking the published types");
        files::symlink(&package(), &package().join("test/types/node_modules/pinfold"))?;
        step::run(&mut tsc("test/types/tsconfig.json")?)?;
    }
    steps.next("running node --test");
    test(args.levels, args.only.as_deref().unwrap_or_default())
}

/// Builds the package in place, so that programs under `examples/` can import `pinfold`.
///
/// Only the first call in a process builds anything.
pub fn prepare() -> Result<()> {
    static PREPARED: OnceLock<Result<()>> = OnceLock::new();
    step::once(&PREPARED, || build(&mut Steps::new(2), || workspace::library("pinfold-node")))
}

/// Like [`prepare`], but with the module and the program in the directory `built`. The next
/// development build replaces them.
pub fn prepare_from(built: &Path) -> Result<()> {
    static PREPARED: OnceLock<Result<()>> = OnceLock::new();
    step::once(&PREPARED, || build(&mut Steps::new(2), || Ok(built.to_owned())))
}

/// Returns the `node_modules` directory into which [`prepare`] links the package.
pub fn modules() -> PathBuf {
    workspace::root().join("examples/node_modules")
}

fn package() -> PathBuf {
    workspace::root().join("node")
}

/// Builds the package. `build_module` must build the native module and return its directory.
fn build(steps: &mut Steps, build_module: impl FnOnce() -> Result<PathBuf>) -> Result<()> {
    steps.next("building the Node package's native module");
    let built = build_module()?;
    let native = package().join("native");
    let library = format!("{DLL_PREFIX}pinfold_node{DLL_SUFFIX}");
    files::copy(&built.join(library), &native.join(module_name(Target::HOST)))?;
    // A symbolic link would not do, because npm omits links when it packs or copies a package.
    files::copy(&built.join("pinfold"), &native.join("pinfold"))?;
    steps.next("compiling the Node package's TypeScript");
    compile()?;
    files::symlink(&package(), &modules().join("pinfold"))
}

/// Compiles the package's TypeScript to JavaScript, unless the output is up to date.
///
/// The compiler rewrites every file, which would break programs that are loading the package.
pub fn compile() -> Result<()> {
    let _guard = files::lock(&workspace::target_dir()?.join("typescript.lock"))?;
    let stamp = workspace::target_dir()?.join("typescript.stamp");
    let mut inputs = workspace::files()?;
    inputs.retain(|file| file.starts_with("node") && !file.starts_with("node/test"));
    let is_current = |input: &PathBuf| files::is_newer(&stamp, &workspace::root().join(input));
    if !(package().join("dist").is_dir() && inputs.iter().all(is_current)) {
        step::run(&mut tsc("tsconfig.json")?)?;
        fs::write(stamp, "")?;
    }
    Ok(())
}

/// Type-checks the package's sources without writing any output.
pub(crate) fn check_types() -> Result<()> {
    step::run(tsc("tsconfig.json")?.arg("--noEmit"))
}

/// Returns the file name under which the package loads its native module on `target`.
pub(crate) fn module_name(target: Target) -> String {
    format!("pinfold.{}.node", target.napi_suffix())
}

/// Runs `npm ci`, unless the lock file is unchanged since the last installation.
pub(crate) fn dependencies() -> Result<()> {
    let _guard = files::lock(&workspace::target_dir()?.join("npm.lock"))?;
    let lock = fs::read_to_string(package().join("package-lock.json"))?;
    let stamp = package().join("node_modules/.pinfold-lock");
    if !files::has_text(&stamp, &lock) {
        step::run(npm(&package())?.args(["ci", "--no-audit", "--no-fund", "--loglevel=error"]))?;
        fs::write(&stamp, lock)?;
    }
    Ok(())
}

/// Returns an npm command that runs in `dir` and keeps its downloads in the cache.
pub fn npm(dir: &Path) -> Result<Command> {
    let mut command = Command::new("npm");
    command.current_dir(dir).env("npm_config_cache", cache::dir()?.join("npm"));
    command.env("npm_config_update_notifier", "false");
    Ok(command)
}

/// Installs the package's dependencies and returns a command that compiles a TypeScript project.
fn tsc(project: &str) -> Result<Command> {
    dependencies()?;
    let mut command = Command::new("node");
    command.current_dir(package()).args(["node_modules/typescript/bin/tsc", "-p", project]);
    Ok(command)
}

/// Returns a `node --test` command for the package in `dir` that runs several files at once.
pub(crate) fn test_runner(dir: &Path) -> Command {
    let mut command = Command::new("node");
    command.current_dir(dir).args(["--expose-gc", "--test"]);
    command.arg(format!("--test-concurrency={}", parallel::per_core(2)));
    // No test needs these certificates, and parsing them triples the start-up time of Node.
    command.env_remove("NODE_EXTRA_CA_CERTS");
    command
}

/// Returns the test files of the package in `dir`.
fn test_files(dir: &Path) -> Result<Vec<PathBuf>> {
    let tests = dir.join("test");
    let mut files = files::list(&tests, ".test.mjs")?;
    for subdirectory in files::list(&tests, "")?.iter().filter(|path| path.is_dir()) {
        files.extend(files::list(subdirectory, ".test.mjs")?);
    }
    Ok(files)
}

/// Returns `true` if a test file imports the function that declares extended tests.
fn has_extended_tests(file: &Path) -> bool {
    fs::read_to_string(file).is_ok_and(|text| text.contains("/extended.mjs\""))
}

fn test(levels: Levels, filter: &str) -> Result<()> {
    let report = tempfile::NamedTempFile::new()?;
    let mut command = test_runner(&package());
    command.args(["--test-reporter=spec", "--test-reporter-destination=stdout"]);
    command.args(["--test-reporter=tap", "--test-reporter-destination"]).arg(report.path());
    let mut files = test_files(&package())?;
    // These tests skip themselves.
    step::omit_unless(Platform::Linux, "the Node tests of threads");
    let matches =
        |file: &PathBuf| file.file_name().unwrap_or_default().to_string_lossy().contains(filter);
    if files.iter().any(matches) {
        files.retain(matches);
    } else {
        command.arg(format!("--test-name-pattern={filter}"));
    }
    match levels.level {
        Some(Level::Basic) => {
            command.env("PINFOLD_SKIP_EXTENDED", "1");
        }
        Some(Level::Extended) => {
            files.retain(|file| has_extended_tests(file));
            command.arg(r"--test-name-pattern=\[extended\]$");
        }
        None => {}
    }
    let result = step::run(command.args(files));
    let report = fs::read_to_string(report.path())?;
    let count = |prefix| report.lines().find_map(|line| line.strip_prefix(prefix)?.parse().ok());
    step::count(count("# pass ").unwrap_or(0), count("# fail ").unwrap_or(0));
    result
}
