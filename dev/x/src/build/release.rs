//! Extracts and compiles the sources of released commits.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::build::workspace;
use crate::{files, step};

/// The released commits, oldest first.
pub const RELEASES: &[&str] = &[
    "267d2b5", "10b8943", "55977a68", "4478510d", "c7a74b13", "47c6b2b8", "76c5615f", "e6653b07",
    "2ec950d5", "a585757b", "3f4a0d97", "a50ef20c",
];

/// The sources of a released commit, extracted into a temporary directory.
pub struct Release {
    /// The abbreviated hash of the commit.
    pub commit: String,
    sources: TempDir,
}

impl Release {
    /// Takes the sources of `commit` from git.
    pub fn extract(commit: &str) -> Result<Release> {
        let (archive, sources) = (tempfile::NamedTempFile::new()?, tempfile::tempdir()?);
        let mut git = Command::new("git");
        git.current_dir(workspace::root()).args(["archive", commit, "--output"]);
        step::output(git.arg(archive.path())).with_context(|| {
            format!("cannot read release {commit}; in a shallow clone, run `git fetch --unshallow`")
        })?;
        files::unpack(archive.path(), sources.path())?;
        Ok(Release { commit: commit.to_owned(), sources })
    }

    /// Returns the absolute path of a file or directory in the release's sources.
    pub fn path(&self, relative: &str) -> PathBuf {
        self.sources.path().join(relative)
    }
}

/// The target directory of the releases. No other release is built while the value exists.
pub struct TargetDir {
    path: PathBuf,
    _lock: fs_err::File,
}

impl TargetDir {
    /// Returns the absolute path of a build output.
    pub fn join(&self, relative: &str) -> PathBuf {
        self.path.join(relative)
    }
}

/// Runs cargo in `sources`, which must be a temporary copy, and returns the target directory.
///
/// All releases use one target directory and the same settings, to share compiled dependencies.
pub fn run_cargo(sources: &Path, cargo: &mut Command) -> Result<TargetDir> {
    let target = workspace::target_dir()?.join("released");
    let lock = files::lock(&target.with_extension("lock"))?;
    // Cargo detects changed sources only by modification time.
    for file in files::below(sources)? {
        fs::File::open(file)?.set_modified(SystemTime::now())?;
    }
    // The development profiles of the releases differ, and override some packages by name.
    cargo.args(["--quiet", "--locked", "--release"]).env("RUSTFLAGS", "--cfg tokio_unstable");
    cargo.env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0").env("CARGO_PROFILE_RELEASE_LTO", "false");
    cargo.env("CARGO_PROFILE_RELEASE_STRIP", "none").env_remove("RUSTC_WORKSPACE_WRAPPER");
    // rustdoc's JSON output is unstable. Build scripts read this variable, so it is always set.
    cargo.env("RUSTC_BOOTSTRAP", "1");
    step::run(cargo.current_dir(sources).arg("--target-dir").arg(&target))?;
    Ok(TargetDir { path: target, _lock: lock })
}
