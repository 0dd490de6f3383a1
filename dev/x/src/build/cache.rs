//! The download cache for Python environments, npm packages, jars, Debian packages and tools.
//!
//! The cache is located at `$PINFOLD_CACHE`, or at `pinfold` in the user's cache directory. It is
//! safe to delete, because missing entries are downloaded again.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Once, OnceLock};

use anyhow::{Context, Result};
use fs_err as fs;

use crate::build::{python, workspace};
use crate::{files, step};

/// The file that marks a cache entry as complete. It contains the entry's key.
const STAMP: &str = ".content";

/// Returns the cache directory, creating it if necessary. The first call prints the path.
pub fn dir() -> Result<PathBuf> {
    static PRINTED: Once = Once::new();
    let path = location()?;
    fs::create_dir_all(&path)?;
    PRINTED.call_once(|| eprintln!("cache: {}", path.display()));
    Ok(path)
}

fn location() -> Result<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
    if let Some(path) = variable("PINFOLD_CACHE") {
        return std::path::absolute(path).context("invalid PINFOLD_CACHE");
    }
    let user_cache = variable("XDG_CACHE_HOME").or_else(|| Some(variable("HOME")?.join(".cache")));
    Ok(user_cache.context("cannot locate the cache: set PINFOLD_CACHE or HOME")?.join("pinfold"))
}

/// Returns the directory of the cache entry `name`, calling `fill` to populate it if necessary.
///
/// `key` describes the entry's contents, for example as a list of package versions. The entry is
/// recreated if the key has changed or if the previous call to `fill` did not finish.
pub fn get_or_create(
    name: &str,
    key: &str,
    fill: impl FnOnce(&Path) -> Result<()>,
) -> Result<PathBuf> {
    let entry = dir()?.join(name);
    let _guard = files::lock(&dir()?.join(format!("{name}.lock")))?;
    if !files::has_text(&entry.join(STAMP), key) {
        files::remove_dir(&entry)?;
        fs::create_dir_all(&entry)?;
        fill(&entry)?;
        fs::write(entry.join(STAMP), key)?;
    }
    Ok(entry)
}

/// Returns `true` if the cache has a complete entry called `name`.
pub fn contains(name: &str) -> bool {
    location().is_ok_and(|dir| dir.join(name).join(STAMP).is_file())
}

/// Returns the lines of a requirements file, without its comments and blank lines.
pub(crate) fn pins(requirements: &str) -> Vec<&str> {
    requirements.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect()
}

/// Returns the interpreter of a cached Python virtual environment. `requirements` is the text of a
/// requirements file.
pub fn venv(name: &str, requirements: &str) -> Result<PathBuf> {
    step::require(&["python3"])?;
    let requirements = &pins(requirements);
    let entry = get_or_create(&format!("venv-{name}"), &environment_key(requirements)?, |dir| {
        eprintln!("creating the Python environment {}", dir.display());
        step::run(Command::new(base_python()?.0).args(["-m", "venv", "--without-pip"]).arg(dir))?;
        if requirements.is_empty() {
            return Ok(());
        }
        let mut pip = pip()?;
        pip.arg("--python").arg(dir.join("bin/python"));
        step::run(pip.args(["install", "--no-compile"]).args(requirements))
    })?;
    Ok(entry.join("bin/python"))
}

/// Returns the key of a Python environment. It changes when `python3` is upgraded or replaced.
fn environment_key(requirements: &[&str]) -> Result<String> {
    let (path, version) = base_python()?;
    Ok(format!("{path}\n{version}\n{}", requirements.join("\n")))
}

/// Returns the path and the version of the interpreter behind `python3`. `python3` itself may
/// belong to an activated environment that is about to be recreated.
fn base_python() -> Result<(String, String)> {
    const SCRIPT: &str = "import os, sys; print(os.path.realpath(sys.executable), sys.hexversion)";
    static OUTPUT: OnceLock<Result<String>> = OnceLock::new();
    let output =
        step::once(&OUTPUT, || step::output(Command::new("python3").args(["-c", SCRIPT])))?;
    let (path, version) = output.trim().rsplit_once(' ').context("python3 printed no version")?;
    Ok((path.to_owned(), version.to_owned()))
}

/// Returns a quiet pip command. All environments share it, because installing pip takes seconds.
pub(crate) fn pip() -> Result<Command> {
    /// The first release with the option `--python`.
    const PIP: &str = "pip>=22.3";
    let command = |dir: &Path| {
        let mut pip = Command::new(dir.join("bin/python"));
        pip.args(["-m", "pip", "--quiet", "--disable-pip-version-check"]);
        pip
    };
    step::require(python::TOOLS)?;
    let entry = get_or_create("pip", &environment_key(&[PIP])?, |dir| {
        step::run(Command::new(base_python()?.0).args(["-m", "venv"]).arg(dir))?;
        step::run(command(dir).args(["install", PIP]))
    })?;
    Ok(command(&entry))
}

/// Installs `packages` from conda-forge below the cache entry `dir`, and returns their prefix.
pub(crate) fn conda_forge(dir: &Path, packages: &[&str]) -> Result<PathBuf> {
    step::require(&["micromamba"])?;
    eprintln!("downloading {} from conda-forge", packages.join(" "));
    let mut create = Command::new("micromamba");
    create.args(["create", "--yes", "--channel", "conda-forge", "--prefix"]).arg(dir.join("root"));
    step::output(create.args(packages))?;
    Ok(dir.join("root"))
}

/// Returns the path of the cached program `name`, running `cargo install` with `args` if necessary.
pub(crate) fn cargo_tool(name: &str, version: &str, args: &[&str]) -> Result<PathBuf> {
    let entry = get_or_create(name, version, |dir| {
        eprintln!("installing {name} {version}");
        let mut install =
            workspace::cargo(&["install", "--quiet", "--locked", "--version", version]);
        // The tool is not part of this workspace, so it is not built in `target`.
        install.env_remove("CARGO_TARGET_DIR");
        // Stripping can damage the tool and its macros on macOS; see the profiles in Cargo.toml.
        install.env("CARGO_PROFILE_DEV_STRIP", "none").env("CARGO_PROFILE_RELEASE_STRIP", "none");
        step::run(install.args(args).arg("--root").arg(dir))
    })?;
    Ok(entry.join("bin").join(name))
}
