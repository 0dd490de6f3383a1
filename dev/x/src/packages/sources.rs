//! Settings for installing packages from source, as users of a git URL do.

use std::process::Command;

use anyhow::Result;

use crate::build::workspace;

/// Overrides that make the release profile compile quickly. The tests run the same release builds
/// as users do, but do not need optimised code.
pub(super) const FAST_PROFILE: &[(&str, &str)] = &[
    ("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0"),
    ("CARGO_PROFILE_RELEASE_LTO", "off"),
    ("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "256"),
];

/// Configures `command` so that its cargo builds finish quickly. These builds use one target
/// directory to share their compiled dependencies.
pub(super) fn with_fast_build(mut command: Command) -> Result<Command> {
    command.env("CARGO_TARGET_DIR", workspace::target_dir()?.join("sources"));
    command.envs(FAST_PROFILE.iter().copied());
    // pip and npm would each choose how to strip, and could then not share a build.
    let strip = if cfg!(target_os = "linux") { "symbols" } else { "none" };
    command.env("CARGO_PROFILE_RELEASE_STRIP", strip);
    Ok(command)
}

/// Returns the git URL of this repository. Installations from it see only committed changes.
pub(super) fn git_url() -> String {
    format!("file://{}", workspace::root().display())
}
