//! Runs programs for another Linux target, with qemu-user and Debian's glibc or musl.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::Job;
use crate::build::binary::Binary;
use crate::build::debian;
use crate::build::target::{Cpu, OperatingSystem, Target};
use crate::{files, step};

/// Fails, and says what is missing, unless this machine can run programs for `target`.
pub(super) fn require(target: Target) -> Result<()> {
    if target == Target::HOST {
        return Ok(());
    }
    ensure!(target.os != OperatingSystem::MacOs, "needs a Mac with that CPU");
    ensure!(cfg!(target_os = "linux"), "needs Linux");
    debian::mirror().context("needs Debian")?;
    if let Some(qemu) = qemu(target) {
        step::require(&[&qemu]).context("needs the package qemu-user")?;
    }
    Ok(())
}

fn qemu(target: Target) -> Option<String> {
    (target.cpu != Target::HOST.cpu).then(|| format!("qemu-{}", target.arch()))
}

/// Returns a directory with the C library of `target`. For glibc, it also has Python and the C++
/// library that Node needs.
pub(super) fn system_root(target: Target) -> Result<PathBuf> {
    let is_musl = target.os == OperatingSystem::LinuxMusl;
    debian::system_root(target, if is_musl { &["musl"] } else { &["libstdc++6", "python3"] })
}

impl Job {
    /// Returns an executable for this machine that runs `program`, a program for the target.
    ///
    /// For another target than this machine's, the executable is a shell script, so the kernel
    /// needs no binfmt_misc handler.
    pub(super) fn launcher(&self, program: &Path) -> Result<PathBuf> {
        let target = self.target;
        if target == Target::HOST {
            return Ok(program.to_owned());
        }
        let mut words: Vec<PathBuf> = qemu(target).into_iter().map(PathBuf::from).collect();
        if !words.is_empty() && target.cpu == Cpu::Aarch64 {
            // qemu's default CPU has pointer authentication, which is very slow to emulate.
            words.extend(["-cpu".into(), "cortex-a72".into()]);
        }
        if !Binary::read(program)?.libraries.is_empty() {
            let root = system_root(target)?;
            if target.os == OperatingSystem::LinuxMusl {
                // musl's C library is also its dynamic loader.
                words.push(root.join(format!("lib/{}-linux-musl/libc.so", target.arch())));
            } else {
                words.extend(["-L".into(), root]);
            }
        }
        words.push(program.to_owned());
        let dir = tempfile::tempdir_in(self.dir("launchers")?)?.keep();
        let script = dir.join(program.file_name().unwrap_or_default());
        files::write_wrapper(&script, &words)?;
        Ok(script)
    }
}
