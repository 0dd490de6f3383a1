//! Packages the C library as archives that can be unpacked anywhere.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::toolchain::{self, Artifact, Build};
use super::trial::Trial;
use super::{Job, Kind, Step, VERSION, archive};
use crate::build::target::{OperatingSystem, Target};
use crate::build::{capi, languages, workspace};
use crate::{examples, step};

pub(super) const STEPS: &[Step] = &[
    Step { description: "building the C archive", kind: Kind::Build, run: build_full },
    Step { description: "linking the C examples", kind: Kind::Link, run: link_full },
    Step { description: "running the C examples", kind: Kind::Run, run: test_full },
];

/// The steps for a smaller library for programs that only connect to existing servers. It has
/// other features than the other packages, so it cannot share their build.
pub(super) const CLIENT_STEPS: &[Step] = &[
    Step {
        description: "building the client-only C archive",
        kind: Kind::Build,
        run: build_client,
    },
    Step {
        description: "testing the client-only C library",
        kind: Kind::Install,
        run: test_client,
    },
];

const FULL: &str = "libpinfold";
const CLIENT: &str = "libpinfold-client";

/// The features that the client-only library omits.
const CLIENT_OMITS: &str = "server,tls,key-stores,sasl,time-zones";

fn archive_name(job: &Job, library: &str) -> String {
    format!("{library}-{VERSION}-{}", job.target)
}

fn build_full(job: &Job) -> Result<()> {
    archive::pack(job, &archive_name(job, FULL), |prefix| {
        let shared = prefix.join("lib").join(capi::versioned_name(job.target, VERSION));
        job.copy_artifact(Artifact::SharedLibrary, &shared)?;
        job.copy_static_library(&prefix.join("lib/libpinfold.a"))?;
        capi::install_interface(job.target, prefix)
    })
}

/// Archives what `cargo x build capi` installs. The library requires this machine's C library or a
/// later version.
fn build_client(job: &Job) -> Result<()> {
    archive::pack(job, &archive_name(job, CLIENT), |prefix| {
        let mut command = Command::new(workspace::debug_dir()?.join("xtask"));
        command.envs(workspace::LINK_TIME_OPTIMISATION);
        command.args(["capi", "--without", CLIENT_OMITS, "--prefix"]).arg(prefix);
        step::run(command.arg(if job.build == Build::Portable { "--release" } else { "--debug" }))
    })
}

/// Links each example to the shared library, and one to the static library.
fn link_full(job: &Job) -> Result<()> {
    let prefix = archive::unpack(job, &archive_name(job, FULL))?;
    for (index, example) in examples::names()?.iter().enumerate() {
        let source = languages::source(example, "c")?;
        compile(job, &source, &prefix, false)?;
        if index == 0 {
            compile(job, &source, &prefix, true)?;
        }
    }
    Ok(())
}

fn test_full(job: &Job) -> Result<()> {
    let prefix = archive::unpack(job, &archive_name(job, FULL))?;
    let dir = job.dir("c")?;
    let shared = |source: &Path| start(job, source, &prefix, false);
    Trial { dir: &dir, extension: "c", start: &shared }.run_all_examples()?;
    let archived = |source: &Path| start(job, source, &prefix, true);
    Trial { dir: &dir, extension: "c", start: &archived }.run_hello()
}

fn test_client(job: &Job) -> Result<()> {
    let prefix = archive::unpack(job, &archive_name(job, CLIENT))?;
    let shared = |source: &Path| start(job, source, &prefix, false);
    let trial = Trial { dir: &job.dir("c")?, extension: "c", start: &shared };
    trial.run_hello_against(&workspace::server_binary()?)
}

fn start(job: &Job, source: &Path, prefix: &Path, is_static: bool) -> Result<Command> {
    Ok(Command::new(job.launcher(&compile(job, source, prefix, is_static)?)?))
}

/// Compiles a program with the flags from pkg-config, as a user would, and returns its path.
fn compile(job: &Job, source: &Path, prefix: &Path, is_static: bool) -> Result<PathBuf> {
    let libraries = prefix.join("lib");
    let mut flags = capi::package_flags(prefix, is_static)?;
    if is_static && job.target != Target::HOST && job.target.os != OperatingSystem::MacOs {
        // Unlike GCC and Clang, zig links an unwinder to a C program only on request.
        flags.push("-lunwind".to_owned());
    }
    let program = job.dir("c")?.join(source.file_stem().unwrap_or_default());
    let mut compiler = toolchain::c_compiler(job.target)?;
    // Enable the POSIX and GNU functions, which compilers do by default when no standard is given.
    compiler.arg("-std=gnu11").arg("-o").arg(&program).arg(source);
    compiler.args(flags).arg("-lpthread");
    step::output(compiler.arg(format!("-Wl,-rpath,{}", libraries.display())))?;
    Ok(program)
}
