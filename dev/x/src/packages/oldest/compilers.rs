//! Compiles the C and C++ programs with the oldest supported compilers.

use std::process::Command;

use anyhow::Result;

use super::Minimum;
use crate::build::target::{Cpu, OperatingSystem, Target};
use crate::build::{cache, workspace};
use crate::packages::Job;
use crate::{files, step};

pub(super) const COMPILERS: &[Minimum] =
    &[Minimum::new("gcc", "gxx_linux-64=8.5"), Minimum::new("clang", "clangxx=10")];

/// Checks the headers through their tests, which instantiate the templates. Nothing is linked.
pub(super) fn test(_: &Job) -> Result<()> {
    if Target::HOST != (Target { os: OperatingSystem::LinuxGnu, cpu: Cpu::X86_64 }) {
        step::skip("the oldest compilers", "they are pinned only for Linux x86-64 with glibc");
        return Ok(());
    }
    if step::skip_without(&["micromamba"], "the oldest compilers") {
        return Ok(());
    }
    let packages = Vec::from_iter(COMPILERS.iter().map(|compiler| compiler.package));
    let entry = cache::get_or_create("conda-oldest-compilers", &packages.join(" "), |dir| {
        cache::conda_forge(dir, &packages).map(drop)
    })?;

    let root = workspace::root();
    let cpp = files::list(&root.join("bindings/c/tests/cpp"), ".cpp")?;
    let c = vec![root.join("examples/01-hello/hello.c")];
    for (compiler, standard, sources) in [
        ("x86_64-conda-linux-gnu-gcc", "-std=c11", &c),
        ("x86_64-conda-linux-gnu-g++", "-std=c++17", &cpp),
        ("clang", "-std=c11", &c),
        ("clang++", "-std=c++17", &cpp),
    ] {
        let mut command = Command::new(entry.join("root/bin").join(compiler));
        command.args([standard, "-fsyntax-only", "-Wall", "-Wextra", "-Werror"]);
        step::run(command.arg("-I").arg(root.join("include")).args(sources))?;
    }
    Ok(())
}
