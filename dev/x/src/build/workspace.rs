//! Locates the repository and its target directory, and runs cargo builds.
//!
//! The features of a dependency depend on which packages a build selects. Whenever those features
//! change, cargo recompiles the dependency. To avoid this, all development builds in this module
//! enable the same features. They can then share compiled dependencies with each other and with
//! `cargo x` itself.

use crate::step;
use anyhow::{Context, Result};
use cargo_metadata::{MetadataCommand, Package};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The environment variable that selects the compiler for the workspace's own crates.
pub const WRAPPER: &str = "RUSTC_WORKSPACE_WRAPPER";
/// The clippy executable, which compiles like rustc and also reports lints.
pub const CLIPPY: &str = "clippy-driver";

/// The features that dev/sim and dev/fuzz enable in crates that the product also uses.
///
/// If a feature is missing from this list, builds still work but recompile more crates.
const HARNESS_FEATURES: &str = "pinfold-client/fuzz,pinfold-recipes/failpoints,\
    pinfold-replication/fuzz,pinfold-server/fuzz,pinfold-server/simulation,tokio/test-util";

/// The packages that every optimised build of a test harness or benchmark selects, so that these
/// builds share their dependencies.
const BENCHMARK_PACKAGES: [&str; 4] =
    ["pinfold", "pinfold-bench", "pinfold-python", "pinfold-node"];

/// Returns `true` if clippy is the compiler, which is the case inside `cargo x test`.
pub fn uses_clippy_wrapper() -> bool {
    std::env::var_os(WRAPPER).is_some_and(|wrapper| wrapper == CLIPPY)
}

/// Returns the command for the build that all parts of `cargo x test` share. It includes the tests.
pub fn build_everything() -> Command {
    cargo(&["build", "--workspace", "--lib", "--bins", "--tests", "--examples"])
}

/// Returns the root directory of the repository.
pub fn root() -> PathBuf {
    // If several checkouts share a target directory, they also share this executable. The path
    // recorded at compile time might then belong to another checkout. We prefer the path that
    // `cargo run` sets at run time.
    let manifest_dir = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let manifest_dir = manifest_dir.unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    manifest_dir.ancestors().nth(2).unwrap_or(&manifest_dir).to_path_buf()
}

/// Returns a cargo command that runs in the repository's root directory.
pub fn cargo(arguments: &[&str]) -> Command {
    let mut command = Command::new(std::env::var("CARGO").unwrap_or_else(|_| "cargo".into()));
    command.current_dir(root()).args(arguments);
    // `cargo run` sets these variables for this program, and we remove them for nested builds. Some
    // build scripts read the variables, so inheriting them would make cargo rebuild those crates.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_MANIFEST_") || text.starts_with("CARGO_PKG_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Returns cargo's metadata for the members of the workspace.
pub(crate) fn packages() -> Result<Vec<Package>> {
    let metadata = MetadataCommand::new().manifest_path(root().join("Cargo.toml")).no_deps().exec();
    Ok(metadata.context("cargo metadata failed")?.packages)
}

/// Returns the output directory of development builds, which is `target/debug` by default.
pub fn debug_dir() -> Result<PathBuf> {
    let executable = std::env::current_exe().context("cannot locate the target directory")?;
    Ok(executable.parent().unwrap_or(Path::new(".")).to_path_buf())
}

/// Returns cargo's target directory.
pub fn target_dir() -> Result<PathBuf> {
    Ok(debug_dir()?.parent().unwrap_or(Path::new(".")).to_path_buf())
}

/// Builds all default members, including the test harnesses, in the development profile.
///
/// Inside `cargo x test` this runs [`build_everything`] instead. Only the first call in a process
/// runs cargo.
pub fn build() -> Result<()> {
    static BUILT: OnceLock<Result<()>> = OnceLock::new();
    step::once(&BUILT, || {
        eprintln!("building the workspace");
        step::run(&mut if uses_clippy_wrapper() { build_everything() } else { cargo(&["build"]) })
    })
}

/// Builds a selection of targets in the development profile and returns the output directory.
///
/// Inside `cargo x test` the selection is ignored, because the shared build contains everything.
fn build_selection(selection: &[&str]) -> Result<PathBuf> {
    if uses_clippy_wrapper() { build() } else { step::run(cargo(&["build"]).args(selection)) }?;
    debug_dir()
}

/// Builds the library of `package` and the `pinfold` program in the development profile, without
/// compiling any test harness. Returns the output directory.
pub(crate) fn library(package: &str) -> Result<PathBuf> {
    // Cargo can select a library only with `-p`, which disables the features that other workspace
    // members enable. To restore those features, we also select `xtask` and pass
    // `HARNESS_FEATURES`. `xtask` is already built, so it adds no compile time.
    let packages = ["-p", package, "-p", "pinfold", "-p", "xtask"];
    let targets = ["--lib", "--bin", "pinfold", "--features", HARNESS_FEATURES];
    build_selection(&[&packages[..], &targets].concat())
}

/// Builds one binary of the workspace in the development profile and returns its path.
pub fn binary(name: &str) -> Result<PathBuf> {
    // Selecting a binary instead of a package keeps the features of all default members.
    Ok(build_selection(&["--bin", name])?.join(name))
}

/// Builds the `pinfold` program in the development profile and returns its path.
pub fn server_binary() -> Result<PathBuf> {
    binary("pinfold")
}

/// Builds `binaries` from `packages` in the release profile and returns the output directory. If
/// `binaries` is empty, builds the default targets of the packages.
fn build_release(packages: &[&str], binaries: &[&str]) -> Result<PathBuf> {
    let mut build = cargo(&["build", "--release"]);
    build.args(packages.iter().flat_map(|package| ["-p", package]));
    step::run(build.args(binaries.iter().flat_map(|binary| ["--bin", binary])))?;
    Ok(target_dir()?.join("release"))
}

/// Builds `packages` in the release profile and returns the output directory.
pub fn release_packages(packages: &[&str]) -> Result<PathBuf> {
    build_release(packages, &[])
}

/// Builds the server, the load generators, the Python and Node modules and the `extra` packages in
/// the release profile. Returns the output directory.
pub fn release_for_benchmarks(extra: &[&str]) -> Result<PathBuf> {
    build_release(&[&BENCHMARK_PACKAGES[..], extra].concat(), &[])
}

/// Builds `pinfold-crowd`, which runs a server with many clients, in the release profile. Returns
/// the output directory.
pub fn release_crowd() -> Result<PathBuf> {
    build_release(&["pinfold-sim"], &["pinfold-crowd"])
}

/// Builds the `pinfold` program in the release profile and returns its path.
pub fn release_server() -> Result<PathBuf> {
    Ok(build_release(&BENCHMARK_PACKAGES, &["pinfold"])?.join("pinfold"))
}

/// Returns all files that git tracks or does not ignore, sorted and relative to [`root`].
pub fn files() -> Result<Vec<PathBuf>> {
    let mut git = Command::new("git");
    git.current_dir(root()).args(["ls-files", "--cached", "--others", "--exclude-standard"]);
    let mut files: Vec<PathBuf> = step::output(&mut git)?.lines().map(PathBuf::from).collect();
    files.retain(|file| root().join(file).is_file());
    files.sort();
    files.dedup();
    Ok(files)
}
