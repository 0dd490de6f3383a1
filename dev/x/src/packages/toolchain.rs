//! Builds the native code for the packages.
//!
//! One cargo command builds the program and the libraries of a target, so that they share their
//! dependencies. Only the [`PYTHON_MODULE`] needs a second command.

mod apple;
mod standard_library;
pub(super) mod unwinder;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use fs_err as fs;

use super::{Job, audit, sources};
use crate::build::target::{OperatingSystem, Target};
use crate::build::workspace::PYTHON_MODULE;
use crate::build::{cache, capi, workspace};
use crate::step;

/// The kind of native build that goes into the packages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Build {
    /// The shared development build, which is meant only for this machine.
    Development,
    /// An optimised build that also runs on other machines.
    Portable,
    /// Like [`Build::Portable`], but without optimisations.
    Unoptimised,
}

/// A linked file that goes into a package.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Artifact {
    Program,
    SharedLibrary,
    NodeModule,
    PythonModule(PythonAbi),
}

/// The binary interface between the Python module and the interpreter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PythonAbi {
    /// abi3, which every CPython since 3.10 supports unless it is free-threaded.
    Stable,
    /// The interface of CPython 3.14t.
    FreeThreaded,
}

impl PythonAbi {
    /// Returns the version of the oldest interpreter with this interface.
    pub(super) fn version(self) -> &'static str {
        match self {
            PythonAbi::Stable => "3.10",
            PythonAbi::FreeThreaded => "3.14t",
        }
    }
}

/// The oldest supported glibc version. Both manylinux2014 and Rust itself require it.
pub(super) const GLIBC: (u32, u32) = (2, 17);

/// The oldest supported macOS version.
pub(super) const MACOS: (u32, u32) = (11, 0);

/// Zig compiles C and links for every target, and cargo-zigbuild makes cargo use it. cargo-zigbuild
/// has no wheel for musl, so testing a package for this machine must not need these tools.
pub(super) const CROSS_TOOLS: &str = include_str!("../../requirements/cross.txt");

/// The tools that build the Python packages.
const WHEEL_TOOLS: &str = include_str!("../../requirements/wheels.txt");

/// The crates whose outputs are the [`Artifact`]s.
pub(crate) const CRATES: &[&str] = &["pinfold", "pinfold-c", "pinfold-node", PYTHON_MODULE];

/// Returns the [`CRATES`] that are built together with the program.
pub(crate) fn crates_without_python() -> Vec<&'static str> {
    CRATES.iter().copied().filter(|name| *name != PYTHON_MODULE).collect()
}

/// Returns a command that runs a program from the environment with the [`WHEEL_TOOLS`].
pub(super) fn tool(name: &str) -> Result<Command> {
    let dir = cache::venv("wheels", WHEEL_TOOLS)?.with_file_name("");
    let mut command = Command::new(dir.join(name));
    step::prepend_path(&mut command, &dir);
    Ok(command)
}

/// Returns the interpreter of the environment with the [`CROSS_TOOLS`].
fn cross_python() -> Result<PathBuf> {
    cache::venv("cross", CROSS_TOOLS)
}

/// Returns the directory of zig, which also has the C headers of every target.
pub(crate) fn zig_dir() -> Result<PathBuf> {
    let print = "import ziglang; print(ziglang.__path__[0])";
    Ok(step::output(Command::new(cross_python()?).args(["-c", print]))?.trim().into())
}

/// Returns a command that runs clippy for another `target`. Zig compiles the dependencies' C code.
pub(crate) fn cross_clippy(target: Target) -> Result<Command> {
    let flags = serde_json::to_string(&standard_library::provide(target)?)?;
    let tools = cross_python()?.with_file_name("");

    let mut clippy = Command::new(tools.join("cargo-zigbuild"));
    clippy.current_dir(workspace::root()).args(["clippy", "--locked", "--target"]);
    clippy.arg(target.triple()).arg("--config").arg(format!("build.rustflags={flags}"));
    clippy.env("PYO3_CROSS_PYTHON_VERSION", PythonAbi::Stable.version());
    step::prepend_path(&mut clippy, &tools);
    Ok(clippy)
}

/// Returns a command that compiles and links C programs for `target`.
pub(super) fn c_compiler(target: Target) -> Result<Command> {
    if target == Target::HOST {
        return Ok(capi::compiler());
    }
    let system = match target.os {
        OperatingSystem::LinuxGnu => format!("linux-gnu.{}.{}", GLIBC.0, GLIBC.1),
        OperatingSystem::LinuxMusl => "linux-musl".to_owned(),
        OperatingSystem::MacOs => format!("macos.{}.{}", MACOS.0, MACOS.1),
    };
    let mut zig = Command::new(cross_python()?);
    zig.args(["-m", "ziglang", "cc", "-target", &format!("{}-{system}", target.arch())]);
    // By default, zig compiles its sanitizer's runtime and links it into an unoptimised program.
    zig.arg("-fno-sanitize=all");
    Ok(zig)
}

impl Job {
    /// Builds all but the Python module on first use, and returns cargo's output directory.
    pub(super) fn native_dir(&self) -> Result<PathBuf> {
        step::once(&self.native_dir, || self.compile(&crates_without_python(), PythonAbi::Stable))
    }

    /// Runs cargo and returns its output directory. A change of `python` recompiles only PyO3 and
    /// the Python module, which replaces the previous module.
    fn compile(&self, crates: &[&str], python: PythonAbi) -> Result<PathBuf> {
        if self.build == Build::Development {
            for name in crates.iter().filter(|name| **name != "pinfold") {
                workspace::library(name)?;
            }
            return workspace::debug_dir();
        }
        let target = self.target;
        // On a Mac, Apple's own compiler and linker can build for both CPUs.
        let is_apple = target.os == OperatingSystem::MacOs && cfg!(target_os = "macos");
        let subcommand = if is_apple { "build" } else { "zigbuild" };
        let mut cargo = workspace::cargo(&[subcommand, "--release", "--locked", "--target"]);
        match target.os {
            OperatingSystem::LinuxGnu => cargo.arg(format!("{target}.{}.{}", GLIBC.0, GLIBC.1)),
            _ => cargo.arg(target.triple()),
        };
        cargo.args(crates.iter().flat_map(|name| ["-p", name]));
        if target.os == OperatingSystem::MacOs && !is_apple {
            let name = target.triple().to_uppercase().replace('-', "_");
            cargo.env(format!("CARGO_TARGET_{name}_LINKER"), apple::linker(target)?);
        }
        if target.os == OperatingSystem::LinuxGnu {
            cargo.env(unwinder::VARIABLE, unwinder::stub(target)?);
        }
        let mut flags = standard_library::provide(target)?;
        if target.os == OperatingSystem::LinuxMusl {
            // rustc builds shared libraries for musl only with this flag. Zig still links the
            // program statically, which the audit verifies.
            flags.push("-Ctarget-feature=-crt-static".into());
        }
        // Stripping can damage a Mach-O file; see the audit. Unlike a setting of the profile, this
        // flag does not reach the build scripts and macros, which a Mac must be able to load.
        if target.os != OperatingSystem::MacOs {
            flags.push("-Cstrip=symbols".into());
        }
        // Cargo appends these flags to the ones in .cargo/config.toml.
        cargo.arg("--config").arg(format!("build.rustflags={}", serde_json::to_string(&flags)?));
        if self.build == Build::Unoptimised {
            cargo.envs(sources::FAST_PROFILE.iter().copied());
        } else {
            cargo.envs(workspace::LINK_TIME_OPTIMISATION);
        }
        cargo.env("MACOSX_DEPLOYMENT_TARGET", format!("{}.{}", MACOS.0, MACOS.1));
        cargo.env("PYO3_CROSS_PYTHON_VERSION", python.version());
        if !is_apple {
            // Cargo looks for its subcommands on the PATH.
            step::prepend_path(&mut cargo, &cross_python()?.with_file_name(""));
        }
        step::run(&mut cargo)?;
        Ok(workspace::target_dir()?.join(target.triple()).join("release"))
    }

    /// Builds `artifact`, copies it to the file `to`, and audits the copy.
    pub(super) fn copy_artifact(&self, artifact: Artifact, to: &Path) -> Result<()> {
        let extension = self.target.library_extension();
        let from = match artifact {
            Artifact::Program => self.native_dir()?.join("pinfold"),
            Artifact::SharedLibrary => self.native_dir()?.join(capi::shared_name(self.target)),
            Artifact::NodeModule => self.native_dir()?.join(format!("libpinfold_node.{extension}")),
            Artifact::PythonModule(abi) => {
                self.native_dir()?;
                self.compile(&[PYTHON_MODULE], abi)?.join(format!("lib_native.{extension}"))
            }
        };
        fs::create_dir_all(to.parent().unwrap_or(to))?;
        if self.build != Build::Development {
            fs::copy(from, to)?;
            return audit::check(to, artifact, self.target);
        }
        // Compressing the symbols of a development build would take a minute.
        if cfg!(target_os = "linux") && step::is_on_path("strip") {
            return step::run(Command::new("strip").args(["-S", "-x", "-o"]).arg(to).arg(from));
        }
        Ok(fs::copy(from, to).map(drop)?)
    }

    /// Builds the static C library for the target and copies it to the file `to`.
    pub(super) fn copy_static_library(&self, to: &Path) -> Result<()> {
        let from = self.native_dir()?.join("libpinfold.a");
        // Unlike the system's objcopy, this one handles files for every CPU.
        let objcopy = standard_library::bundled_program("rust-objcopy")?;
        // Apple's linker uses the local symbols to divide an object file into functions.
        if self.target.os == OperatingSystem::MacOs || !objcopy.is_file() {
            return Ok(fs::copy(from, to).map(drop)?);
        }
        step::run(Command::new(objcopy).args(capi::STRIP_OPTIONS).arg(from).arg(to))
    }
}
