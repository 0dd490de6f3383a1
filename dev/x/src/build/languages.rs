//! Prepares the examples and test programs that exist in several languages.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::build::{capi, kotlin, node, python, rust, workspace};
use crate::files;

/// A program that is built and ready to start.
#[derive(Debug, Clone)]
pub struct Program {
    /// The name of the language.
    pub language: &'static str,
    /// The executable, followed by its initial arguments.
    pub command: Vec<String>,
}

impl Program {
    /// Returns a command that starts the program.
    pub fn to_command(&self) -> Command {
        let mut command = Command::new(&self.command[0]);
        command.args(&self.command[1..]);
        command
    }
}

/// The languages that have both examples and test programs, in display order. Kotlin has only
/// examples.
pub const LANGUAGES: &[&str] = &["rust", "python", "node", "c"];

/// Builds the example `name`, such as `01-hello`, in the given language.
pub fn example(language: &str, name: &str) -> Result<Program> {
    example_in(&workspace::root().join("examples"), language, name)
}

/// Builds the example `name` of the directory `examples`, which may belong to the last release.
pub(crate) fn example_in(examples: &Path, language: &str, name: &str) -> Result<Program> {
    let source = |extension: &str| source_in(examples, name, extension);
    match language {
        "kotlin" => kotlin::program(&source("kt")?),
        _ => prepare(language, || rust::program(&source("rs")?), source),
    }
}

/// Builds the conformance driver for a language.
pub fn driver(language: &str) -> Result<Program> {
    tool(language, "pinfold-driver", &format!("dev/conformance/drivers/{language}/driver"))
}

/// Builds the driver that runs the conformance cases for jobs through the App of a language.
pub fn job_driver(language: &str) -> Result<Program> {
    tool(language, "pinfold-job-driver", &format!("dev/conformance/drivers/{language}/jobs"))
}

/// Builds the client program of `cargo x chaos outages` for a language.
pub fn outages(language: &str) -> Result<Program> {
    tool(language, "pinfold-outages", "dev/chaos/programs/outages")
}

/// Builds the holder of `cargo x chaos outages` for Python, Node or C.
pub fn holder(language: &str) -> Result<Program> {
    let stem = workspace::root().join("dev/chaos/programs/holders");
    let binary = || bail!("the outages scenario has no holder in Rust");
    prepare(language, binary, |extension| Ok(stem.with_extension(extension)))
}

/// Builds the partitioner's member of `cargo x chaos outages` for Python, Node or C.
pub fn member(language: &str) -> Result<Program> {
    let stem = workspace::root().join("dev/chaos/programs/members");
    let binary = || bail!("the outages scenario has no member in Rust");
    prepare(language, binary, |extension| Ok(stem.with_extension(extension)))
}

/// Builds the worker of `cargo x chaos fleet` for Python, Node or C.
pub fn fleet(language: &str) -> Result<Program> {
    let stem = workspace::root().join("dev/chaos/programs/fleet");
    let binary = || bail!("the fleet scenario has no worker in Rust");
    prepare(language, binary, |extension| Ok(stem.with_extension(extension)))
}

/// Builds a test program in the given language. For Rust, `binary` names the cargo target. For the
/// other languages, `stem` is the path of the source file without its extension.
fn tool(language: &str, binary: &str, stem: &str) -> Result<Program> {
    let stem = workspace::root().join(stem);
    prepare(language, || workspace::binary(binary), |extension| Ok(stem.with_extension(extension)))
}

/// Builds a program. For Rust, `binary` builds it and returns its path. For the other
/// languages, `source` maps a file extension to the source file.
fn prepare(
    language: &str,
    binary: impl FnOnce() -> Result<PathBuf>,
    source: impl FnOnce(&str) -> Result<PathBuf>,
) -> Result<Program> {
    let (language, command) = match language {
        "rust" => ("rust", vec![binary()?]),
        "python" => ("python", vec![python::interpreter()?, source("py")?]),
        "node" => ("node", vec![node::prepare().map(|()| "node".into())?, source("mjs")?]),
        "c" => ("c", vec![capi::compile(&source("c")?)?]),
        "cpp" => ("cpp", vec![capi::compile(&source("cpp")?)?]),
        _ => bail!("unknown language {language:?}: expected one of {}", LANGUAGES.join(", ")),
    };
    let command = command.iter().map(|path| path.to_string_lossy().into_owned()).collect();
    Ok(Program { language, command })
}

/// Returns the source file of `example` that has the given extension.
pub fn source(example: &str, extension: &str) -> Result<PathBuf> {
    source_in(&workspace::root().join("examples"), example, extension)
}

/// Like [`source`], but for an example in the directory `examples`.
pub(crate) fn source_in(examples: &Path, example: &str, extension: &str) -> Result<PathBuf> {
    let dir = examples.join(example);
    let source = files::list(&dir, &format!(".{extension}"))?.pop();
    source.with_context(|| format!("{} has no .{extension} file", dir.display()))
}

/// Returns the program in `dir` for `library` and `side`, which is `theirs` or `ours`.
///
/// The search ignores case, underscores and extensions, so it finds both `kazoo_ours.py` and
/// `CuratorOurs.kt`.
pub(crate) fn comparison(dir: &Path, library: &str, side: &str) -> Result<PathBuf> {
    let wanted = format!("{library}{side}");
    let is_wanted = |path: &PathBuf| {
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        stem.replace('_', "").eq_ignore_ascii_case(&wanted)
    };
    let files = files::list(dir, "")?;
    let file = files.into_iter().find(is_wanted);
    file.with_context(|| format!("examples/moving has no {side:?} program for {library}"))
}
