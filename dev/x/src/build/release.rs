//! Names the releases, and provides the programs and the examples of the last one.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use fs_err as fs;

use crate::build::{cache, node, workspace};
use crate::{files, step};

/// The released commits, oldest first. The data of each one must stay readable.
pub const RELEASES: &[&str] = &[
    "267d2b5", "10b8943", "55977a68", "4478510d", "c7a74b13", "47c6b2b8", "76c5615f", "e6653b07",
    "2ec950d5", "a585757b", "3f4a0d97", "a50ef20c", "339c6243", "02474fab",
];

/// The commit whose examples must keep working, and whose processes must work beside current ones.
pub const LAST_RELEASE: &str = RELEASES[RELEASES.len() - 1];

const QUEUE_PROCESS: &str = "pinfold-queue-process";
const QUEUE_PROCESS_SOURCE: &str = "dev/conformance/drivers/queue_process.rs";

/// The programs of one version that the tests run beside those of another.
pub struct Programs {
    /// The `pinfold` program.
    pub pinfold: PathBuf,
    /// The working tree's queue_process.rs, compiled against the crates of the version.
    pub queue_process: PathBuf,
}

impl Programs {
    /// Builds the programs of the working tree.
    pub fn current() -> Result<Programs> {
        Ok(Programs {
            pinfold: workspace::server_binary()?,
            queue_process: workspace::binary(QUEUE_PROCESS)?,
        })
    }

    /// Returns the programs of the last release, which are built once and cached.
    pub fn released() -> Result<Programs> {
        let source = fs::read_to_string(workspace::root().join(QUEUE_PROCESS_SOURCE))?;
        let name = format!("release-{LAST_RELEASE}");
        let dir = cache::get_or_create(&name, &source, |dir| build(&source, dir))?;
        Ok(Programs { pinfold: dir.join("pinfold"), queue_process: dir.join(QUEUE_PROCESS) })
    }
}

/// Builds the last release's programs, with `queue_process` as that program's source, and copies
/// them to `destination`.
fn build(queue_process: &str, destination: &Path) -> Result<()> {
    eprintln!("building release {LAST_RELEASE}; this takes a few minutes");
    let sources = extract("sources", ".")?;
    // Cargo finds the program there, and builds none of the release's test harnesses for it.
    let programs = sources.join("core/recipes/src/bin");
    fs::create_dir_all(&programs)?;
    fs::write(programs.join(QUEUE_PROCESS).with_extension("rs"), queue_process)?;

    let output = work_dir()?.join("target");
    let mut cargo = workspace::development("build", &["pinfold", "pinfold-recipes"]);
    cargo.args(["--locked", "--bin", "pinfold", "--bin", QUEUE_PROCESS]);
    cargo.arg("--manifest-path").arg(sources.join("Cargo.toml")).arg("--target-dir").arg(&output);
    // The third-party crates come from the development build. Cargo keeps a workspace's own crates
    // apart for each wrapper, so those of the release cannot replace the current ones.
    cargo.env("CARGO_BUILD_BUILD_DIR", workspace::target_dir()?);
    step::run(cargo.env("RUSTC_WORKSPACE_WRAPPER", "env"))?;

    for program in ["pinfold", QUEUE_PROCESS] {
        fs::copy(output.join("debug").join(program), destination.join(program))?;
    }
    Ok(())
}

/// Returns a copy of the last release's `examples`, in which Node finds the current package.
pub(crate) fn examples() -> Result<PathBuf> {
    let examples = extract("manual", "examples")?.join("examples");
    files::symlink(&node::modules(), &examples.join("node_modules"))?;
    Ok(examples)
}

/// Returns `true` if `source` is one of the last release's [`examples`].
pub(crate) fn contains(source: &Path) -> bool {
    work_dir().is_ok_and(|dir| source.starts_with(dir))
}

/// Returns the directory for the last release's sources, and for the files that are built of them.
pub(crate) fn work_dir() -> Result<PathBuf> {
    Ok(workspace::target_dir()?.join("released").join(LAST_RELEASE))
}

/// Takes `path` of the last release from git on first use, and returns the directory that contains
/// it. That directory is called `name`.
fn extract(name: &str, path: &str) -> Result<PathBuf> {
    let (parent, dir) = (work_dir()?, work_dir()?.join(name));
    fs::create_dir_all(&parent)?;
    let _guard = files::lock(&dir.with_extension("lock"))?;
    if dir.exists() {
        return Ok(dir);
    }

    let archive = tempfile::NamedTempFile::new()?;
    let mut git = Command::new("git");
    git.current_dir(workspace::root()).args(["archive", "--output"]).arg(archive.path());
    step::output(git.args([LAST_RELEASE, path])).with_context(|| {
        format!(
            "cannot read release {LAST_RELEASE}; in a shallow clone, run `git fetch --unshallow`"
        )
    })?;
    let unpacked = tempfile::tempdir_in(parent)?;
    files::unpack(archive.path(), unpacked.path())?;
    fs::rename(unpacked.keep(), &dir)?;
    Ok(dir)
}
