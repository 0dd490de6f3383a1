//! Runs the standard linters, formatters and type checkers for the languages other than Rust.
//!
//! The rules are in `.ruff.toml`, `.biome.jsonc`, `python/pyproject.toml`, `node/tsconfig.json` and
//! `.editorconfig`, so editors use them too. If `fix` is `true`, the tools fix what they can.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::build::{cache, maven, node, python, workspace};
use crate::guides::observability;
use crate::step::{self, Platform, combine};

const PYTHON_TOOLS: &str = include_str!("../../requirements/python-linters.txt");
/// PyPI packages that bundle the tools' executables, so that no system packages are needed.
const SHELL_TOOLS: &str = include_str!("../../requirements/shell-linters.txt");

/// The Python sources that the part `frameworks` type-checks, because it has their dependencies.
pub(crate) const FRAMEWORK_SOURCES: [&str; 2] =
    ["python/src/pinfold/django", "examples/frameworks"];

/// Runs ruff on every Python file, mypy on the package and examples, and pyright on the examples.
pub(super) fn python(fix: bool) -> Result<()> {
    if step::skip_without(python::TOOLS, "the Python linters") {
        return Ok(());
    }
    let mut results = vec![
        step::run(python_tool("ruff")?.arg("check").args(fix.then_some("--fix"))),
        step::run(python_tool("ruff")?.arg("format").args((!fix).then_some("--check"))),
        mypy(sources("python/src", "py")?),
        mypy(sources("examples", "py")?),
    ];
    if !step::skip_without(node::TOOLS, "pyright") {
        let mut pyright = python_tool("pyright")?;
        pyright.arg("--pythonpath").arg(python_tool("python")?.get_program());
        results.push(step::run(pyright.args(["--project", "python"])));
    }
    combine(results)
}

fn mypy(mut paths: Vec<PathBuf>) -> Result<()> {
    paths.retain(|path| !FRAMEWORK_SOURCES.iter().any(|dir| path.starts_with(dir)));
    let mut mypy = python_tool("mypy")?;
    mypy.args(["--config-file", "python/pyproject.toml", "--cache-dir", "target/mypy"]);
    mypy.args(FRAMEWORK_SOURCES.iter().flat_map(|dir| ["--exclude", dir]));
    step::run(mypy.env("MYPYPATH", "python/src").args(paths))
}

/// Runs Biome on every TypeScript and JavaScript file, and type-checks the Node package.
pub(super) fn javascript(fix: bool) -> Result<()> {
    if step::skip_without(node::TOOLS, "the TypeScript and JavaScript linters") {
        return Ok(());
    }
    node::dependencies()?;
    let mut biome = Command::new("node");
    biome.current_dir(workspace::root()).arg("node/node_modules/@biomejs/biome/bin/biome");
    biome.args(["check", "--error-on-warnings"]).args(fix.then_some("--write"));
    combine([step::run(&mut biome), node::check_types()])
}

/// Runs ktlint on every Kotlin file that is not generated.
pub(super) fn kotlin(fix: bool) -> Result<()> {
    if step::skip_without(maven::TOOLS, "the Kotlin linter") {
        return Ok(());
    }
    let jars = maven::jars("ktlint-1.8.0", &[("com.pinterest.ktlint", "ktlint-cli", "1.8.0")])?;
    let mut files = sources("", "kt")?;
    files.retain(|file| !first_line(file).starts_with(b"// Generated"));
    let mut ktlint = pinfold_process::java();
    ktlint.current_dir(workspace::root()).arg("-cp").arg(jars.join("*"));
    ktlint.args(["com.pinterest.ktlint.Main", "--log-level=error"]);
    step::run(ktlint.args(fix.then_some("--format")).args(files))
}

/// Runs shellcheck on shell scripts, hadolint on Dockerfiles and actionlint on GitHub workflows.
pub(super) fn shell() -> Result<()> {
    let check = "the shell, Dockerfile and workflow linters";
    if step::omit_unless(Platform::NotMusl, check) || step::skip_without(python::TOOLS, check) {
        return Ok(());
    }
    let python = cache::venv("shell-linters", SHELL_TOOLS)?;
    let files = workspace::files()?;
    // Most scripts have no file extension, so they are recognised by their shebang line.
    let is_shebang = |line: Vec<u8>| line.starts_with(b"#!") && line.ends_with(b"sh");
    let scripts = files.iter().filter(|file| is_shebang(first_line(file)));
    let dockerfiles = files.iter().filter(|file| file.ends_with("Dockerfile"));
    let mut actionlint = tool(&python, "actionlint");
    // Without shellcheck on the PATH, actionlint would silently skip the scripts in a workflow.
    step::prepend_path(&mut actionlint, &python.with_file_name(""));
    combine([
        step::run(actionlint.args(sources(".github/workflows", "yml")?)),
        step::run(tool(&python, "shellcheck").args(scripts)),
        step::run(tool(&python, "hadolint").args(dockerfiles)),
    ])
}

/// Returns the repository's files under `dir` that have the given extension.
fn sources(dir: &str, extension: &str) -> Result<Vec<PathBuf>> {
    let mut files = workspace::files()?;
    files.retain(|file| file.starts_with(dir) && file.extension() == Some(extension.as_ref()));
    Ok(files)
}

fn first_line(file: &Path) -> Vec<u8> {
    let bytes = std::fs::read(workspace::root().join(file)).unwrap_or_default();
    bytes.into_iter().take_while(|byte| *byte != b'\n').collect()
}

/// Returns a command that runs one of the [`PYTHON_TOOLS`].
fn python_tool(name: &str) -> Result<Command> {
    // The type checkers also need pytest, and the libraries that the examples import.
    let requirements = [PYTHON_TOOLS, observability::REQUIREMENTS].join("\n");
    Ok(tool(&cache::venv("linters", &requirements)?, name))
}

/// Returns a command that runs a program of `python`'s environment in the repository's root.
fn tool(python: &Path, name: &str) -> Command {
    let mut command = Command::new(python.with_file_name(name));
    command.current_dir(workspace::root());
    command
}
