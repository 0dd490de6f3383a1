//! Unpacks Debian packages into the cache without installing them.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use fs_err as fs;

use crate::build::cache;
use crate::build::target::{Cpu, Target};
use crate::{files, step};

/// The release that [`system_root`] uses. Debian 12's musl cannot load Alpine's programs.
const RELEASE: &str = "trixie";

/// Returns the root of the unpacked `packages`, downloading them on first use.
pub fn unpack(name: &str, packages: &[&str]) -> Result<PathBuf> {
    step::require(&["apt-get", "dpkg"])?;
    let entry = cache::get_or_create(name, &packages.join(" "), |dir| {
        eprintln!("downloading {} from Debian", packages.join(", "));
        run_apt(Command::new("apt-get").current_dir(dir).args(["-q", "download"]).args(packages))?;
        for package in files::list(dir, ".deb")? {
            step::run(Command::new("dpkg").arg("-x").arg(package).arg(dir.join("root")))?;
        }
        Ok(())
    })?;
    Ok(entry.join("root"))
}

/// Returns the root of `packages` and all their dependencies, unpacked for the CPU of `target`.
///
/// apt keeps its state in the cache entry, so this needs no privileges and does not change the
/// machine's own package lists.
pub(crate) fn system_root(target: Target, packages: &[&str]) -> Result<PathBuf> {
    step::require(&["apt-get", "dpkg"])?;
    let architecture = if target.cpu == Cpu::X86_64 { "amd64" } else { "arm64" };
    let key = format!("{RELEASE} {}", packages.join(" "));
    let entry = cache::get_or_create(&format!("root-{target}"), &key, |dir| {
        eprintln!("downloading {} for {architecture} from Debian", packages.join(", "));
        let state = tempfile::tempdir_in(dir)?;
        let state = state.path();
        for subdirectory in ["lists/partial", "archives/partial"] {
            fs::create_dir_all(state.join(subdirectory))?;
        }
        fs::write(state.join("status"), "")?;
        fs::write(state.join("sources.list"), format!("deb {} {RELEASE} main\n", mirror()?))?;
        let options = [
            format!("Dir::Etc::SourceList={}/sources.list", state.display()),
            "Dir::Etc::SourceParts=-".to_owned(),
            format!("APT::Architecture={architecture}"),
            format!("APT::Architectures={architecture}"),
            format!("Dir::State={}", state.display()),
            format!("Dir::State::status={}/status", state.display()),
            format!("Dir::Cache={}", state.display()),
        ];
        let apt = |arguments: &[&str]| {
            let mut apt = Command::new("apt-get");
            step::output(apt.args(options.iter().flat_map(|it| ["-o", it])).args(arguments))
        };
        apt(&["update"])?;
        let download = ["install", "-y", "--download-only", "--no-install-recommends"];
        apt(&[&download[..], packages].concat())?;
        for package in files::list(&state.join("archives"), ".deb")? {
            step::run(Command::new("dpkg").arg("-x").arg(package).arg(dir.join("root")))?;
        }
        // The packages rely on these links without containing them.
        files::symlink(Path::new("usr/lib"), &dir.join("root/lib"))?;
        files::symlink(Path::new("usr/lib64"), &dir.join("root/lib64"))?;
        Ok(())
    })?;
    Ok(entry.join("root"))
}

/// Returns the address of the Debian mirror that this machine uses.
pub(crate) fn mirror() -> Result<String> {
    let list = ["indextargets", "--no-release-info", "--format", "$(REPO_URI)"];
    let addresses = step::output(Command::new("apt-get").args(list))?;
    let mirror = addresses.lines().find(|address| address.ends_with("/debian/"));
    Ok(mirror.context("apt's sources contain no Debian mirror")?.to_owned())
}

/// Runs an `apt-get` command. If it fails, updates the package lists and retries once, because a
/// fresh machine has no lists yet.
fn run_apt(command: &mut Command) -> Result<()> {
    if step::output(command).is_err() {
        step::output(Command::new("apt-get").args(["-q", "update"]))?;
        step::output(command)?;
    }
    Ok(())
}

/// Searches `dir` recursively and returns the first file called `name`.
pub fn find_file(dir: &Path, name: &str) -> Option<PathBuf> {
    files::list(dir, "").ok()?.into_iter().find_map(|path| {
        if path.is_dir() { find_file(&path, name) } else { path.ends_with(name).then_some(path) }
    })
}
