//! The tools that `cargo x` needs from the system, and the commands that install them.
//!
//! This crate has no dependencies, so that it can report a missing tool within seconds.

#[cfg(windows)]
compile_error!("Pinfold does not support Windows. Build it in WSL 2, which `wsl --install` adds.");

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::OnceLock;

/// The name under which [`check`] knows Python's ability to create an environment with pip. Debian
/// and Ubuntu package it separately.
pub const PYTHON_VENV: &str = "python3-venv";

/// The supported package managers, each with the command that installs a package.
const PACKAGE_MANAGERS: [(&str, &str); 4] = [
    ("apt-get", "sudo apt-get install"),
    ("dnf", "sudo dnf install"),
    ("apk", "sudo apk add"),
    ("brew", "brew install"),
];

struct Tool {
    name: &'static str,
    description: &'static str,
    /// A command that succeeds if the tool is usable. If it is empty, the program `name` only has
    /// to be on the `PATH`. rustup, pyenv and macOS have stubs for programs that are not installed.
    probe: &'static [&'static str],
    remedy: Remedy,
    is_usable: OnceLock<bool>,
}

enum Remedy {
    /// The tool's package for each of the [`PACKAGE_MANAGERS`].
    Package([&'static str; 4]),
    Command(&'static str),
}

const PYTHON_PROBE: &str = "import sys; sys.exit(sys.version_info < (3, 10))";
const VENV_PROBE: &str = "import ensurepip, sys; sys.exit(sys.version_info < (3, 10))";
const NODE_PROBE: &str = "process.exit(parseInt(process.versions.node) < 20 ? 1 : 0)";

static TOOLS: [Tool; 18] = [
    Tool::new("clippy", Remedy::Command("rustup component add clippy"))
        .probed("clippy", &["clippy-driver", "--version"]),
    Tool::new("rustfmt", Remedy::Command("rustup component add rustfmt"))
        .probed("rustfmt", &["rustfmt", "--version"]),
    Tool::new("python3", Remedy::Package(["python3-venv", "python3", "python3", "python"]))
        .probed("python3 3.10 or later", &["python3", "-c", PYTHON_PROBE]),
    Tool::new(PYTHON_VENV, Remedy::Package(["python3-venv", "python3", "python3", "python"]))
        .probed("python3 3.10 or later with venv", &["python3", "-c", VENV_PROBE]),
    Tool::new("node", Remedy::Package(["nodejs", "nodejs", "nodejs", "node"]))
        .probed("node 20 or later", &["node", "-e", NODE_PROBE]),
    Tool::new("npm", Remedy::Package(["npm", "nodejs-npm", "npm", "node"])),
    Tool::new("java", Remedy::Package(["default-jdk", "java-devel", "openjdk17", "temurin"]))
        .probed("java", &["java", "-version"]),
    Tool::new("mvn", Remedy::Package(["maven"; 4])),
    Tool::new("c++", Remedy::Package(["g++", "gcc-c++", "g++", "gcc"])),
    Tool::new("clang++", Remedy::Package(["clang", "clang", "clang", "llvm"])),
    Tool::new("cmake", Remedy::Package(["cmake"; 4])),
    Tool::new("make", Remedy::Package(["make"; 4])),
    Tool::new("bash", Remedy::Package(["bash"; 4])),
    Tool::new("git", Remedy::Package(["git"; 4])),
    Tool::new("ip", Remedy::Package(["iproute2", "iproute", "iproute2", "iproute2mac"])),
    Tool::new("xz", Remedy::Package(["xz-utils", "xz", "xz", "xz"])),
    Tool::new("ps", Remedy::Package(["procps", "procps-ng", "procps", "procps"]))
        .probed("ps", &["ps", "-p1"]),
    Tool::new(
        "script",
        Remedy::Package(["bsdutils", "util-linux-script", "util-linux-misc", "util-linux"]),
    ),
];

impl Tool {
    const fn new(name: &'static str, remedy: Remedy) -> Tool {
        Tool { name, description: name, probe: &[], remedy, is_usable: OnceLock::new() }
    }

    const fn probed(mut self, description: &'static str, probe: &'static [&'static str]) -> Tool {
        (self.description, self.probe) = (description, probe);
        self
    }

    fn is_usable(&self) -> bool {
        *self.is_usable.get_or_init(|| match self.probe {
            [] => find_on_path(self.name).is_some(),
            [program, arguments @ ..] => {
                let output = Command::new(program).args(arguments).stdin(Stdio::null()).output();
                output.is_ok_and(|output| output.status.success())
            }
        })
    }

    fn install_command(&self) -> String {
        match self.remedy {
            Remedy::Command(command) => command.to_owned(),
            Remedy::Package(packages) => {
                let found = PACKAGE_MANAGERS.iter().position(|it| find_on_path(it.0).is_some());
                let index = found.unwrap_or(if cfg!(target_os = "macos") { 3 } else { 0 });
                match (PACKAGE_MANAGERS[index], packages[index]) {
                    // The packages of Debian 12 and Ubuntu 24.04 are too old.
                    (("apt-get", _), "nodejs") => "nvm install --lts".to_owned(),
                    ((_, command), package) => format!("{command} {package}"),
                }
            }
        }
    }
}

/// Checks that the tool or program `name` is usable.
///
/// # Errors
/// Returns a message that names the tool and, if it is known, the command that installs it.
pub fn check(name: &str) -> Result<(), String> {
    match TOOLS.iter().find(|tool| tool.name == name) {
        Some(tool) if tool.is_usable() => Ok(()),
        Some(tool) => Err(format!(
            "{} is missing; install it with `{}`",
            tool.description,
            tool.install_command()
        )),
        None => find_on_path(name).map(drop).ok_or_else(|| format!("{name} is not on the PATH")),
    }
}

/// Searches the `PATH` for `program` and returns the first match.
pub fn find_on_path(program: &str) -> Option<PathBuf> {
    let paths = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&paths).map(|dir| dir.join(program)).find(|path| path.is_file())
}

/// Returns `true` with `CI=true`, which makes skipped checks and compiler warnings errors.
pub fn is_ci() -> bool {
    std::env::var("CI").as_deref() == Ok("true")
}

/// Returns a command that runs the cargo that started this process.
pub fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // `cargo run` sets these variables for this program, and we remove them for nested builds. Some
    // build scripts read the variables, so inheriting them would make cargo rebuild those crates.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_MANIFEST_") || text.starts_with("CARGO_PKG_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Returns the root directory of the repository.
pub fn root() -> PathBuf {
    // If several checkouts share a target directory, they also share this executable. The path
    // recorded at compile time might then belong to another checkout. We prefer the path that
    // `cargo run` sets at run time.
    let manifest_dir = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let manifest_dir = manifest_dir.unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    manifest_dir.ancestors().nth(2).unwrap_or(&manifest_dir).to_path_buf()
}
