//! Installs Rust's standard library for a target, and finds the programs that come with it.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::build::target::Target;
use crate::build::{cache, workspace};
use crate::{files, step};

/// Makes the standard library for `target` available, and returns the flags that rustc needs to
/// find it. A missing library is installed from conda-forge into the cache. With `CI=true`, rustup
/// is tried first; it changes the installed toolchain, so elsewhere that is left to the user.
pub(super) fn provide(target: Target) -> Result<Vec<String>> {
    let triple = target.triple();
    if Path::new(&rustc(&["--print", "target-libdir", "--target", &triple])?).is_dir() {
        return Ok(Vec::new());
    }
    eprintln!("installing the standard library for {target}");
    if pinfold_prerequisites::is_ci() {
        let mut rustup = Command::new("rustup");
        rustup.current_dir(workspace::root()).args(["target", "add", &triple]);
        match step::output(&mut rustup) {
            Ok(_) => return Ok(Vec::new()),
            Err(error) => eprintln!("rustup failed, so trying conda-forge: {error:#}"),
        }
    }
    let root = from_conda_forge(target).with_context(|| {
        format!("cannot get rust-std from conda-forge; run `rustup target add {triple}`")
    })?;
    Ok(vec![format!("--sysroot={}", root.display())])
}

/// Returns a system root with conda-forge's copy of the library that matches the compiler.
fn from_conda_forge(target: Target) -> Result<PathBuf> {
    let version = rustc(&["--version"])?;
    let version = version.split(' ').nth(1).context("rustc --version printed no version")?;
    let name = format!("rust-std-{target}");
    let entry = cache::get_or_create(&name, version, |dir| {
        let install = |name| cache::conda_forge(dir, &["--no-deps", &format!("{name}=={version}")]);
        match install(&*name) {
            Ok(_) => Ok(()),
            // conda-forge has no library for musl, and lacks some versions for other targets.
            Err(error) if format!("{error:#}").contains("does not exist") => {
                compile(&install("rust-src")?, target)
            }
            Err(error) => Err(error),
        }
    })?;
    Ok(entry.join("root"))
}

/// Compiles the standard library from the sources in the system root `root`, and installs it there.
fn compile(root: &Path, target: Target) -> Result<()> {
    eprintln!("compiling the standard library for {target}");
    let (triple, build) = (target.triple(), tempfile::tempdir()?);

    // Rust's own releases use the profile `dist`. A shared library would need a linker.
    let mut cargo = workspace::cargo(&["rustc", "--quiet", "--locked", "--profile=dist"]);
    cargo.arg("--manifest-path").arg(root.join("lib/rustlib/src/rust/library/std/Cargo.toml"));
    cargo.args(["--crate-type=rlib", "--features=backtrace,panic-unwind", "--target", &triple]);
    cargo.env("RUSTC_BOOTSTRAP", "1");
    cargo.env("CARGO_ENCODED_RUSTFLAGS", "-Zforce-unstable-if-unmarked");
    step::run(cargo.arg("--target-dir").arg(build.path()))?;

    let libraries = root.join("lib/rustlib").join(&triple).join("lib");
    for file in files::list(&build.path().join(&triple).join("dist/deps"), ".rlib")? {
        files::copy(&file, &libraries.join(file.file_name().unwrap_or_default()))?;
    }
    Ok(())
}

/// Returns the path of one of the LLVM programs that come with rustc.
pub(super) fn bundled_program(name: &str) -> Result<PathBuf> {
    Ok(Path::new(&rustc(&["--print", "target-libdir"])?).with_file_name("bin").join(name))
}

/// Runs the workspace's rustc and returns the line that it prints.
fn rustc(arguments: &[&str]) -> Result<String> {
    let mut rustc = Command::new("rustc");
    Ok(step::output(rustc.current_dir(workspace::root()).args(arguments))?.trim().to_owned())
}
