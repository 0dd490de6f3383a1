//! Builds the Python wheels and the sdist, and tests them with this machine's Python.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use fs_err as fs;
use pinfold_process::ServerProcess;

use super::toolchain::{self, PythonAbi};
use super::trial::{self, Trial};
use super::{Job, Kind, Step, VERSION, interpreters, sources, wheel};
use crate::build::{cache, python, workspace};
use crate::guides::applications::check_sum;
use crate::{files, step};

pub(super) const STEPS: &[Step] = &[
    Step { description: "building the wheel", kind: Kind::Build, run: stable_wheel },
    Step { description: "building the sdist", kind: Kind::BuildOnce, run: sdist },
    Step { description: "installing the wheel", kind: Kind::Install, run: test_wheel },
    Step {
        description: "running the wheel",
        kind: Kind::Emulate,
        run: interpreters::test_stable_wheel,
    },
    Step {
        description: "resolving the Python package in the repository",
        kind: Kind::Install,
        run: test_metadata,
    },
    Step {
        description: "resolving a clone's new version with uv",
        kind: Kind::Install,
        run: test_new_version_in_uv,
    },
    Step { description: "installing the sdist", kind: Kind::FromSource, run: test_sdist },
    Step {
        description: "installing the Python package from git",
        kind: Kind::FromSource,
        run: test_git,
    },
];

pub(super) const FREE_THREADED_STEPS: &[Step] = &[
    Step {
        description: "building the free-threaded wheel",
        kind: Kind::Build,
        run: free_threaded_wheel,
    },
    Step {
        description: "running the free-threaded wheel",
        kind: Kind::Run,
        run: interpreters::test_free_threaded_wheel,
    },
];

/// The calls that a type checker must accept or reject.
const TYPED_USAGE: &str = "python/tests/app/typed_usage.py";

const MYPY: &str = include_str!("../../requirements/mypy.txt");
const UV: &str = include_str!("../../requirements/uv.txt");

fn package() -> PathBuf {
    workspace::root().join("python")
}

fn stable_wheel(job: &Job) -> Result<()> {
    wheel::build(job, PythonAbi::Stable)
}

fn free_threaded_wheel(job: &Job) -> Result<()> {
    wheel::build(job, PythonAbi::FreeThreaded)
}

/// Builds the sdist through the same backend call as `python -m build --sdist`.
fn sdist(job: &Job) -> Result<()> {
    const BUILD: &str = "import build_backend, sys; build_backend.build_sdist(sys.argv[1])";
    let mut python = toolchain::tool("python")?;
    python.current_dir(package()).env("PYTHONDONTWRITEBYTECODE", "1");
    step::output(python.args(["-c", BUILD]).arg(&job.out)).map(drop)
}

fn test_wheel(job: &Job) -> Result<()> {
    let dir = job.dir("wheel")?;
    let python = environment(&dir)?;
    // `--no-index` verifies that the package has no dependencies, and the empty PATH that it needs
    // no compiler.
    trial::install(
        pip(&python).env("PATH", "").arg("--no-index").arg(wheel::file(job, PythonAbi::Stable)),
    )?;
    check_licences(&python::site_packages(&python)?)?;
    let start = |source: &Path| Ok(command(&python, &[source.as_os_str()]));
    let trial = Trial { dir: &dir, extension: "py", start: &start };
    trial.run_all_examples()?;
    trial.run_hello_against(&python.with_file_name("pinfold"))?;
    test_application(&dir, &python)?;
    trial::check_version(&mut command(&python, &["-m", "pinfold", "--version"]))
}

/// Type-checks the application in `examples/app` against the installed package, and runs it.
fn test_application(dir: &Path, python: &Path) -> Result<()> {
    let sources = ["examples/app/tasks.py", "examples/app/call.py", TYPED_USAGE];
    let mut mypy = Command::new(cache::venv("mypy", MYPY)?);
    mypy.args(["-m", "mypy", "--strict", "--python-executable"]).arg(python);
    for source in sources.map(Path::new) {
        let name = source.file_name().unwrap_or_default();
        fs::copy(workspace::root().join(source), dir.join(name))?;
        mypy.arg(name);
    }
    step::run(mypy.current_dir(dir))?;
    run_task(dir, python, "tasks:app", "call.py")
}

/// Starts a server and the workers of `app` in `dir`, and checks the sum that `caller` prints.
fn run_task(dir: &Path, python: &Path, app: &str, caller: &str) -> Result<()> {
    let program = python.with_file_name("pinfold");
    let server = ServerProcess::pinfold(&program, &dir.join("application-data"), 0)?;
    let mut work = command(&program, &["work", app, "--processes", "4"]);
    work.current_dir(dir);
    check_sum(work, command(python, &[caller]).current_dir(dir), server.address())
}

/// Checks that pip finds the package both at the repository's root and in its own directory.
/// Unlike an installation from source, this compiles nothing.
fn test_metadata(_job: &Job) -> Result<()> {
    let python = PathBuf::from(toolchain::tool("python")?.get_program());
    for source in [workspace::root(), package()] {
        let mut pip = cache::pip()?;
        step::prepend_path(&mut pip, &python.with_file_name(""));
        pip.arg("--python").arg(&python);
        pip.args(["install", "--dry-run", "--no-index", "--no-build-isolation", "--report=-"]);
        let report: serde_json::Value = serde_json::from_str(&step::output(pip.arg(&source))?)?;
        let metadata = &report["install"][0]["metadata"];
        ensure!(
            metadata["name"] == "pinfold" && metadata["version"] == VERSION,
            "expected pinfold {VERSION} in {}, but pip found {metadata}",
            source.display()
        );
    }
    Ok(())
}

/// Checks that uv notices when the version of a clone changes. uv caches the metadata of a
/// directory under the same key as its wheel, so this needs no compilation.
fn test_new_version_in_uv(job: &Job) -> Result<()> {
    let dir = job.dir("uv")?;
    for file in workspace::files()? {
        files::copy(&workspace::root().join(&file), &dir.join("clone").join(&file))?;
    }
    let manifest = fs::read_to_string(dir.join("clone/Cargo.toml"))?;
    let uv = cache::venv("uv", UV)?.with_file_name("uv");
    let python = PathBuf::from(toolchain::tool("python")?.get_program());

    for version in [VERSION, "99.0.0"] {
        let updated = manifest.replace(&format!("\"{VERSION}\""), &format!("\"{version}\""));
        fs::write(dir.join("clone/Cargo.toml"), updated)?;

        // The requirements conflict unless uv finds this version in the directory.
        for source in ["./clone", "./clone/python"] {
            fs::write(dir.join("requirements.in"), format!("{source}\npinfold=={version}\n"))?;
            let mut compile = command(&uv, &["pip", "compile", "requirements.in"]);
            compile.args(["--offline", "--no-build-isolation", "--cache-dir=cache", "--python"]);
            step::prepend_path(&mut compile, &python.with_file_name(""));
            step::output(compile.arg(&python).current_dir(&dir))?;
        }
    }
    Ok(())
}

fn test_sdist(job: &Job) -> Result<()> {
    let sdist = job.out.join(format!("pinfold-{VERSION}.tar.gz"));
    install_from_source(&job.dir("sdist")?, sdist.as_os_str()).map(drop)
}

fn test_git(job: &Job) -> Result<()> {
    // pip before 23.1 rejects a `file://` URL that is prefixed with the package name.
    let address = format!("git+{}", sources::git_url());
    let python = install_from_source(&job.dir("python-git")?, address.as_ref())?;
    trial::check_version(&mut command(&python, &["-m", "pinfold", "--version"]))
}

/// Installs `package` from source into a new environment, tests it, and returns the interpreter.
fn install_from_source(dir: &Path, package: &OsStr) -> Result<PathBuf> {
    let python = environment(dir)?;
    let mut pip = sources::with_fast_build(pip(&python))?;
    step::run(pip.arg(package))?;
    check_licences(&python::site_packages(&python)?)?;
    let start = |source: &Path| Ok(command(&python, &[source.as_os_str()]));
    Trial { dir, extension: "py", start: &start }.run_hello()?;
    fs::copy(workspace::root().join("examples/guides/front/shop.py"), dir.join("shop.py"))?;
    run_task(dir, &python, "shop:app", "shop.py")?;
    Ok(python)
}

fn check_licences(site_packages: &Path) -> Result<()> {
    trial::check_licences(&site_packages.join(format!("pinfold-{VERSION}.dist-info/licenses")))
}

/// Creates a virtual environment in `dir` and returns its interpreter.
fn environment(dir: &Path) -> Result<PathBuf> {
    let environment = dir.join("environment");
    step::run(Command::new("python3").args(["-m", "venv"]).arg(&environment))?;
    Ok(environment.join("bin/python"))
}

fn command(python: &Path, arguments: &[impl AsRef<OsStr>]) -> Command {
    let mut command = Command::new(python);
    command.args(arguments);
    command
}

fn pip(python: &Path) -> Command {
    command(python, &["-m", "pip", "install", "--quiet", "--disable-pip-version-check"])
}
