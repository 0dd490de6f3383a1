//! Installs Rust's standard library for a target, and finds the programs that come with it.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::build::target::Target;
use crate::build::{cache, workspace};
use crate::step;

/// Makes the standard library for `target` available, and returns the flags that rustc needs to
/// find it. A missing library is downloaded from conda-forge into the cache. With `CI=true`, rustup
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
        cache::conda_forge(dir, &["--no-deps", &format!("{name}=={version}")]).map(drop)
    })?;
    Ok(entry.join("root"))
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
