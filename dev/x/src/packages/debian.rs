//! Builds a Debian package with the program, a systemd service and its configuration.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use fs_err as fs;

use super::toolchain::Build;
use super::trial;
use super::{Job, Kind, Step};
use crate::build::{cache, workspace};
use crate::step;

pub(super) const STEPS: &[Step] = &[
    Step { description: "building the Debian package", kind: Kind::Build, run: build_package },
    Step { description: "testing the Debian package", kind: Kind::Install, run: test_package },
];

/// Runs cargo-deb, which reads `package.metadata.deb` from the program's Cargo.toml.
fn build_package(job: &Job) -> Result<()> {
    // Without dpkg-shlibdeps, cargo-deb only prints a warning and omits the dependency on libc.
    step::require(&["dpkg-shlibdeps"])?;
    job.native_dir()?;
    let mut deb = Command::new(cache::cargo_tool("cargo-deb", "3.8.0", &["cargo-deb"])?);
    deb.current_dir(workspace::root()).args(["--no-build", "--no-strip", "-p", "pinfold"]);
    match job.build {
        Build::Portable | Build::Unoptimised => deb.args(["--target", &job.target.triple()]),
        Build::Development => deb.args(["--profile", "dev"]),
    };
    step::run(deb.arg("--output").arg(&job.out))
}

fn test_package(job: &Job) -> Result<()> {
    let dir = job.dir("debian")?;
    let package = job.package_file(".deb")?;
    step::run(Command::new("dpkg-deb").arg("-x").arg(&package).arg(&dir))?;
    let program = dir.join("usr/bin/pinfold");
    trial::check_version(Command::new(&program).arg("--version"))?;
    check_libc(&package, &program)?;
    trial::check_licences(&dir.join("usr/share/doc/pinfold"))?;
    let unit = dir.join("lib/systemd/system/pinfold.service");
    let unit =
        if unit.exists() { unit } else { dir.join("usr/lib/systemd/system/pinfold.service") };
    if step::is_on_path("systemd-analyze") {
        // systemd-analyze checks that the unit's program exists. The package is not really
        // installed, so we change the unit to point to the unpacked program.
        let text = fs::read_to_string(&unit)?;
        fs::write(&unit, text.replace("/usr/bin/pinfold", &program.display().to_string()))?;
        step::run(Command::new("systemd-analyze").args(["verify", "--man=no"]).arg(&unit))?;
    }
    Ok(())
}

/// Checks that `package` depends on a libc that has every symbol version that `program` needs.
fn check_libc(package: &Path, program: &Path) -> Result<()> {
    let depends = step::output(Command::new("dpkg-deb").arg("-f").arg(package).arg("Depends"))?;
    let symbols = step::output(Command::new("objdump").arg("-T").arg(program))?;
    let needed = newest_version(&symbols, "GLIBC_").context("the program does not use glibc")?;
    ensure!(
        newest_version(&depends, "libc6 (>= ") >= Some(needed),
        "the program needs glibc {}.{}, but the package depends on {:?}",
        needed.0,
        needed.1,
        depends.trim()
    );
    Ok(())
}

/// Returns the highest `MAJOR.MINOR` that follows an occurrence of `prefix` in `text`.
fn newest_version(text: &str, prefix: &str) -> Option<(u32, u32)> {
    let parse = |rest: &str| {
        let mut numbers = rest.split(|character: char| !character.is_ascii_digit());
        Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
    };
    text.split(prefix).skip(1).filter_map(parse).max()
}

#[cfg(test)]
mod tests {
    use super::newest_version;

    #[test]
    fn versions_are_compared_as_numbers() {
        let symbols = "(GLIBC_2.2.5) free\n(GLIBC_2.34) dlsym\n(GLIBC_2.9) pipe2\nGLIBC_PRIVATE";
        assert_eq!(newest_version(symbols, "GLIBC_"), Some((2, 34)));
        assert_eq!(newest_version("libc6 (>= 2.17), libgcc-s1", "libc6 (>= "), Some((2, 17)));
        assert_eq!(newest_version("libgcc-s1", "libc6 (>= "), None);
    }
}
