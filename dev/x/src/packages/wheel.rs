//! Packs a wheel with the Python sources, the native module and the `pinfold` program.
//!
//! maturin writes the metadata. `maturin build` is not used, because it cannot take a module that
//! is already built, and would compile every dependency a second time.

use std::path::PathBuf;

use anyhow::Result;
use fs_err as fs;

use super::toolchain::{self, Artifact, Build, GLIBC, MACOS, PythonAbi};
use super::{Job, VERSION};
use crate::build::target::{Cpu, OperatingSystem};
use crate::build::workspace;
use crate::{files, step};

/// Returns the Python tag and the ABI tag of the wheel.
pub(super) fn interpreter_tags(abi: PythonAbi) -> (&'static str, &'static str) {
    match abi {
        PythonAbi::Stable => ("cp310", "abi3"),
        PythonAbi::FreeThreaded => ("cp314", "cp314t"),
    }
}

/// Returns the platform tag of the wheel.
pub(super) fn platform_tag(job: &Job) -> String {
    let arch = job.target.arch();
    match job.target.os {
        OperatingSystem::MacOs => {
            let arch = if job.target.cpu == Cpu::Aarch64 { "arm64" } else { arch };
            format!("macosx_{}_{}_{arch}", MACOS.0, MACOS.1)
        }
        _ if job.build == Build::Development => format!("linux_{arch}"),
        OperatingSystem::LinuxGnu => format!("manylinux_{}_{}_{arch}", GLIBC.0, GLIBC.1),
        OperatingSystem::LinuxMusl => format!("musllinux_1_2_{arch}"),
    }
}

/// Returns the platform tag and its alias, in the sorted order of a wheel's file name.
///
/// `pip install --platform manylinux2014_x86_64`, which AWS documents for Lambda, needs the alias.
fn platform_tags(job: &Job) -> Vec<String> {
    let tag = platform_tag(job);
    let alias = tag.strip_prefix("manylinux_2_17").map(|arch| format!("manylinux2014{arch}"));
    alias.into_iter().chain([tag]).collect()
}

fn tag(abi: PythonAbi, platform: &str) -> String {
    let (python, abi) = interpreter_tags(abi);
    format!("{python}-{abi}-{platform}")
}

/// Returns the path of the wheel in the output directory.
pub(super) fn file(job: &Job, abi: PythonAbi) -> PathBuf {
    job.out.join(format!("pinfold-{VERSION}-{}.whl", tag(abi, &platform_tags(job).join("."))))
}

/// Returns the file name under which the interpreter looks for the native module.
fn module_name(job: &Job, abi: PythonAbi) -> String {
    let arch = job.target.arch();
    let suffix = match (abi, job.target.os) {
        (PythonAbi::Stable, _) => "abi3".to_owned(),
        (_, OperatingSystem::LinuxGnu) => format!("cpython-314t-{arch}-linux-gnu"),
        (_, OperatingSystem::LinuxMusl) => format!("cpython-314t-{arch}-linux-musl"),
        (_, OperatingSystem::MacOs) => "cpython-314t-darwin".to_owned(),
    };
    format!("_native.{suffix}.so")
}

/// Builds the wheel for `abi`.
pub(super) fn build(job: &Job, abi: PythonAbi) -> Result<()> {
    let dir = job.dir(&tag(abi, &platform_tag(job)))?;
    for source in workspace::files()? {
        if let Ok(relative) = source.strip_prefix("python/src") {
            files::copy(&workspace::root().join(&source), &dir.join(relative))?;
        }
    }
    let module = dir.join("pinfold").join(module_name(job, abi));
    job.copy_artifact(Artifact::PythonModule(abi), &module)?;
    // pip installs the scripts of a wheel into the environment's `bin` directory.
    job.copy_artifact(
        Artifact::Program,
        &dir.join(format!("pinfold-{VERSION}.data/scripts/pinfold")),
    )?;

    let mut maturin = toolchain::tool("maturin")?;
    maturin.current_dir(workspace::root().join("python"));
    step::output(maturin.args(["pep517", "write-dist-info", "--metadata-directory"]).arg(&dir))?;
    // maturin wrote the tag of this machine.
    let description = dir.join(format!("pinfold-{VERSION}.dist-info/WHEEL"));
    let text = fs::read_to_string(&description)?;
    let fields: Vec<&str> = text.lines().filter(|line| !line.starts_with("Tag:")).collect();
    let tags =
        platform_tags(job).into_iter().map(|platform| format!("Tag: {}\n", tag(abi, &platform)));
    fs::write(description, format!("{}\n{}", fields.join("\n"), String::from_iter(tags)))?;

    let mut wheel = toolchain::tool("wheel")?;
    step::output(wheel.arg("pack").arg(&dir).arg("--dest-dir").arg(&job.out)).map(drop)
}
