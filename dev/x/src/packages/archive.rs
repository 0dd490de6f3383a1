//! Creates and unpacks `NAME.tar.gz` files, which contain one directory called `NAME`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::{Job, LICENCES, trial};
use crate::build::workspace;
use crate::step;

/// Returns the path of the archive in the output directory.
pub(super) fn file(job: &Job, name: &str) -> PathBuf {
    job.out.join(format!("{name}.tar.gz"))
}

/// Creates an archive with the licences and the files that `fill` writes into a directory.
pub(super) fn pack(job: &Job, name: &str, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let dir = job.dir(&format!("packed/{name}"))?;
    fill(&dir)?;
    step::run(Command::new("cp").current_dir(workspace::root()).args(LICENCES).arg(&dir))?;
    let mut tar = Command::new("tar");
    // Without this variable, the tar of macOS adds a `._` file for each file's attributes.
    tar.env("COPYFILE_DISABLE", "1").arg("-czf").arg(file(job, name));
    step::run(tar.arg("-C").arg(job.dir("packed")?).arg(name))
}

/// Unpacks the archive and checks its licences on first use, and returns its directory.
pub(super) fn unpack(job: &Job, name: &str) -> Result<PathBuf> {
    let parent = job.dir("unpacked")?;
    if !parent.join(name).exists() {
        step::run(Command::new("tar").arg("-xzf").arg(file(job, name)).arg("-C").arg(&parent))?;
        trial::check_licences(&parent.join(name))?;
    }
    Ok(parent.join(name))
}
