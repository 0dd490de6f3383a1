//! `cargo x build python`: builds the Python package in place and tests it.

use std::env::consts::DLL_SUFFIX;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::Result;

use crate::build::{cache, workspace};
use crate::files;
use crate::step::{self, Platform, Steps};
use crate::test::level::{Level, Levels};
use crate::test::parallel;

/// The tools that are needed to install packages from PyPI.
pub const TOOLS: &[&str] = &[pinfold_prerequisites::PYTHON_VENV];

const TEST_REQUIREMENTS: &str = include_str!("../../../../python/tests/requirements.txt");
const OLD_GEVENT: &str = include_str!("../../../../python/tests/requirements-old-gevent.txt");

/// Build the Python package in python/, create the environment target/venv with the package and
/// pytest, and print the path of its interpreter
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run pytest; the extended level also checks the type stubs and tests an older gevent
    #[arg(long)]
    test: bool,
    #[command(flatten)]
    levels: Levels,
    /// Only run pytest, with these arguments
    #[arg(last = true, requires = "test")]
    pytest: Vec<String>,
}

pub(crate) fn run(args: Args) -> Result<()> {
    if !args.test {
        println!("{}", test_interpreter()?.display());
        return Ok(());
    }
    if step::skip_without(TOOLS, "the Python package") {
        return Ok(());
    }
    let has_further_checks = args.pytest.is_empty() && args.levels.include(Level::Extended);
    let mut steps = Steps::new(if has_further_checks { 4 } else { 2 });
    steps.next("building the Python package");
    let python = test_interpreter()?;

    // These checks use one core, so they run while the other parts keep the rest busy.
    let mut results = Vec::new();
    if has_further_checks {
        steps.next("checking the stubs against the native module");
        results.push(check_stubs(&python).inspect(|()| step::count(1, 0)));
        steps.next("running the tests of gevent with an older gevent");
        results.push(test_with_old_gevent(&python));
    }

    steps.next("running pytest");
    // conftest.py leaves out these tests.
    step::omit_unless(Platform::Linux, "the Python tests of resource leaks");
    results.push(test(&python, args.levels, &args.pytest));
    step::combine(results)
}

/// Builds the package in the development profile and returns an interpreter that can import it.
///
/// Only the first call in a process builds anything.
pub fn interpreter() -> Result<PathBuf> {
    static INTERPRETER: OnceLock<Result<PathBuf>> = OnceLock::new();
    step::once(&INTERPRETER, || install(&workspace::library("pinfold-python")?, "python", ""))
}

/// Like [`interpreter`], but with the tests' requirements. `target/venv` links to the environment.
pub(crate) fn test_interpreter() -> Result<PathBuf> {
    let built = workspace::library("pinfold-python")?;
    let python = install(&built, "python-tests", TEST_REQUIREMENTS)?;
    let environment = python.ancestors().nth(2).expect("the interpreter is in bin/");
    files::symlink(environment, &workspace::target_dir()?.join("venv"))?;
    Ok(python)
}

/// Like [`interpreter`], but in an environment of its own, `name`, which has `requirements`.
pub fn interpreter_with(name: &str, requirements: &str) -> Result<PathBuf> {
    install(&workspace::library("pinfold-python")?, name, requirements)
}

fn package() -> PathBuf {
    workspace::root().join("python")
}

/// Copies the native module from the directory `built` into the package's sources.
///
/// Returns the interpreter of the cached virtual environment `name`, which has `requirements` and
/// imports the package directly from the sources.
pub fn install(built: &Path, name: &str, requirements: &str) -> Result<PathBuf> {
    let sources = package().join("src");
    files::copy(
        &built.join(format!("lib_native{DLL_SUFFIX}")),
        &sources.join("pinfold/_native.abi3.so"),
    )?;
    // An environment points to the sources of one checkout, but all checkouts share the cache. We
    // therefore include a hash of the checkout's path in the environment's name.
    let mut hasher = DefaultHasher::new();
    workspace::root().hash(&mut hasher);
    let python = cache::venv(&format!("{name}-{:016x}", hasher.finish()), requirements)?;
    let path_file = site_packages(&python)?.join("pinfold.pth");
    let line = format!("{}\n", sources.display());
    if !files::has_text(&path_file, &line) {
        fs_err::write(path_file, line)?;
    }
    // pip installs the bundled `pinfold` program next to the interpreter.
    files::symlink(&workspace::debug_dir()?.join("pinfold"), &python.with_file_name("pinfold"))?;
    Ok(python)
}

/// Returns the `site-packages` directory of an interpreter.
pub fn site_packages(python: &Path) -> Result<PathBuf> {
    let script = "import sysconfig; print(sysconfig.get_path('purelib'))";
    Ok(step::output(Command::new(python).args(["-c", script]))?.trim().into())
}

fn check_stubs(python: &Path) -> Result<()> {
    let mut stubtest = Command::new(python);
    stubtest.current_dir(package()).args(["-m", "mypy.stubtest", "pinfold", "--concise"]);
    stubtest.args(["--mypy-config-file", "pyproject.toml"]);
    // Each version of Python needs only some of the entries.
    stubtest.arg("--ignore-unused-allowlist");
    step::run(stubtest.args(["--allowlist", "tests/stubtest-allowlist.txt"]))
}

/// Returns a command that runs the tests of the package in `dir` in several processes.
pub(crate) fn pytest(python: &Path, dir: &Path) -> Command {
    let mut command = Command::new(python);
    command.current_dir(dir).args(["-m", "pytest", "--quiet", "--dist=worksteal"]);
    command.arg(format!("--numprocesses={}", parallel::per_core(2)));
    // The tests start hundreds of interpreters, which should not each compile the package.
    command.env_remove("PYTHONDONTWRITEBYTECODE");
    command
}

fn test(python: &Path, levels: Levels, arguments: &[String]) -> Result<()> {
    let mut command = pytest(python, &package());
    match levels.level {
        Some(Level::Basic) => command.args(["-m", "not extended"]),
        Some(Level::Extended) => command.args(["-m", "extended"]),
        None => &mut command,
    };
    if !arguments.is_empty() {
        // A few tests start sooner in one process, where `-s` and `--pdb` also work.
        command.arg("--numprocesses=0").args(arguments);
    }
    run_and_count(&mut command)
}

fn test_with_old_gevent(python: &Path) -> Result<()> {
    let packages = site_packages(&cache::venv("old-gevent", OLD_GEVENT)?)?;
    let mut command = pytest(python, &package());
    command.args(["--numprocesses=0", "-k", "gevent"]);
    run_and_count(command.env("PYTHONPATH", packages))
}

/// Runs a [`pytest`] command and adds its tests to the report for `cargo x test`.
pub(crate) fn run_and_count(pytest: &mut Command) -> Result<()> {
    let mut summary = String::new();
    let result = step::run_inspecting(pytest, |line| {
        if line.contains(" passed") || line.contains(" failed") {
            line.clone_into(&mut summary);
        }
    });
    let (passed, failed) = step::parse_counts(&summary);
    step::count(passed, failed);
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(requirement: &str) -> &str {
        requirement.split(['=', '>']).next().unwrap()
    }

    #[test]
    fn extra_for_the_tests_has_every_pinned_package() {
        let manifest = fs_err::read_to_string(package().join("pyproject.toml")).unwrap();
        let lines = manifest.lines().skip_while(|line| *line != "test = [").skip(1);
        let extra = lines.map_while(|line| line.split('"').nth(1)).map(name);
        let pinned = cache::pins(TEST_REQUIREMENTS).into_iter().map(name);
        assert_eq!(Vec::from_iter(extra), Vec::from_iter(pinned));
    }
}
