//! Builds the Rust examples of the working tree and of the last release.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context, Result};
use cargo_metadata::Message;

use crate::build::{release, workspace};
use crate::{files, step};

/// The crates that the last release's examples import.
const DEPENDENCIES: &[&str] = &[
    "anyhow",
    "bytes",
    "pinfold_client",
    "pinfold_recipes",
    "pinfold_server",
    "serde_json",
    "tokio",
    "tracing",
    "tracing_subscriber",
];

/// Builds the program whose main file is `source` with the current crates, and returns its path.
pub(crate) fn program(source: &Path) -> Result<PathBuf> {
    if release::contains(source) {
        compile_released(source)
    } else {
        workspace::binary(&binary_name(source)?)
    }
}

/// Returns the name of the cargo target whose main file is `source`.
fn binary_name(source: &Path) -> Result<String> {
    let packages = workspace::packages()?;
    let mut targets = packages.into_iter().flat_map(|package| package.targets);
    let target = targets.find(|target| target.src_path.as_std_path() == source);
    Ok(target.with_context(|| format!("{} is not a cargo target", source.display()))?.name)
}

/// Links an example of the last release, which is no cargo target, to the development build.
fn compile_released(source: &Path) -> Result<PathBuf> {
    static LIBRARIES: OnceLock<Result<Vec<String>>> = OnceLock::new();
    let libraries = step::once(&LIBRARIES, library_arguments)?;

    let program = source.with_extension("bin");
    files::replace(&program, |output| {
        let mut rustc = Command::new("rustc");
        rustc.args(["--edition=2024", "--cap-lints=allow"]).args(libraries);
        step::run(rustc.arg(source).arg("-o").arg(output))
    })?;
    Ok(program)
}

/// Builds the [`DEPENDENCIES`] through one current example, and returns the arguments with which
/// rustc finds them.
fn library_arguments() -> Result<Vec<String>> {
    // The second run compiles nothing, but its JSON output contains the paths of the libraries.
    let mut build = workspace::development("build", &["pinfold-examples"]);
    step::run(build.args(["--bin", "hello"]))?;
    let messages = step::output(build.arg("--message-format=json"))?;

    let (mut libraries, mut search_paths) = (Vec::new(), BTreeSet::new());
    for message in Message::parse_stream(messages.as_bytes()) {
        let Message::CompilerArtifact(artifact) = message? else { continue };
        // The layout of the target directory depends on the version of cargo.
        let directories = artifact.filenames.iter().filter_map(|file| file.parent());
        search_paths.extend(directories.map(|directory| format!("-Ldependency={directory}")));
        let rlib = artifact.filenames.into_iter().find(|file| file.extension() == Some("rlib"));
        libraries.extend(rlib.map(|rlib| (artifact.target.name, artifact.features.len(), rlib)));
    }

    let mut arguments = Vec::from_iter(search_paths);
    for name in DEPENDENCIES {
        // If a build script also uses a crate, cargo builds a second copy with fewer features.
        let library = libraries.iter().filter(|(other, ..)| other == name).max();
        let (.., rlib) = library.with_context(|| format!("the build did not produce {name}"))?;
        arguments.push(format!("--extern={name}={rlib}"));
    }
    Ok(arguments)
}
