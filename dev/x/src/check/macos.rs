//! Finds on Linux what would break the macOS packages, or a build on a Mac.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use cargo_metadata::MetadataCommand;

use super::{SIMULATION_TESTS, TARGETS};
use crate::build::target::{Cpu, OperatingSystem, Target};
use crate::build::{capi, workspace};
use crate::packages::{CRATES, toolchain};
use crate::{files, step};

const APPLE_SILICON: Target = Target { cpu: Cpu::Aarch64, os: OperatingSystem::MacOs };

/// The crates that only macOS uses, and with which the packages are known to link.
const LINKED: &[&str] = &["kqueue", "kqueue-sys"];

/// The ways in which a source file or a build script asks for a framework.
const FRAMEWORK_LINKS: &[&str] = &["kind = \"framework\"", "link-lib=framework", "\"-framework"];

/// Fails if a dependency of the packages links to a framework, or is specific to macOS and new.
///
/// The cross linker has only libSystem, and `cargo check` does not notice a crate that needs more.
pub(super) fn check_dependencies() -> Result<()> {
    let macos = dependencies("apple-darwin")?;
    let linux = dependencies("unknown-linux-gnu")?;
    let mut problems = Vec::new();
    for package in MetadataCommand::new().current_dir(workspace::root()).exec()?.packages {
        let id = format!("{} v{}", package.name, package.version);
        if !macos.contains(&id) {
            continue;
        }
        if links_to_framework(package.manifest_path.with_file_name("").as_std_path())? {
            problems.push(format!("{id} links to a framework, which the macOS packages cannot"));
        } else if !linux.contains(&id) && !LINKED.contains(&package.name.as_str()) {
            problems.push(format!(
                "only macOS uses {id}; run `cargo x packages --debug --no-trial --target \
                 aarch64-apple-darwin`, and then add the crate to LINKED in {}",
                file!()
            ));
        }
    }
    step::fail_if_any(&problems)
}

/// Returns `NAME vVERSION` for each crate that the packages link on `system`, with either CPU.
fn dependencies(system: &str) -> Result<BTreeSet<String>> {
    let mut tree = workspace::cargo(&["tree", "--prefix=none", "--edges=normal,no-proc-macro"]);
    tree.args(["aarch64", "x86_64"].map(|cpu| format!("--target={cpu}-{system}")));
    let text = step::output(tree.args(CRATES.iter().flat_map(|name| ["-p", name])))?;
    Ok(text.lines().filter_map(|line| line.split(" (").next()).map(str::to_owned).collect())
}

fn links_to_framework(dir: &Path) -> Result<bool> {
    for file in files::below(dir)?.iter().filter(|it| it.extension() == Some("rs".as_ref())) {
        let bytes = fs_err::read(file)?;
        let text = String::from_utf8_lossy(&bytes);
        if FRAMEWORK_LINKS.iter().any(|link| text.contains(link)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Compiles the C tests and examples against Apple's headers, of which zig has a copy.
pub(super) fn check_c_sources() -> Result<()> {
    if step::skip_without(&["clang++"], "the C programs with Apple's headers") {
        return Ok(());
    }
    let headers = toolchain::zig_dir()?.join("lib/libc/include/any-darwin-any");

    let mut clang = Command::new("clang");
    clang.current_dir(workspace::root()).args(["--target=arm64-apple-macos11", "-nostdlibinc"]);
    clang.arg("-isystem").arg(headers).args(["-Iinclude", "-std=c11", "-fsyntax-only"]);
    clang.args(capi::FLAGS).args(step::deny_warnings());
    step::run(clang.args(capi::sources_for_macos()?))
}

/// Runs clippy on every target of the workspace, including the tests and this tool.
pub(super) fn clippy() -> Result<()> {
    let mut clippy = toolchain::cross_clippy(APPLE_SILICON)?;
    clippy.args(["--workspace", "--keep-going"]).args(TARGETS).args(SIMULATION_TESTS);
    step::run(clippy.args(["--", "--deny", "warnings"]))
}
