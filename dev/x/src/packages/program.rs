//! Packages the `pinfold` program as an archive.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use super::toolchain::Artifact;
use super::{Job, Kind, Step, VERSION, archive, image, mixed, trial};
use crate::build::target::Target;

pub(super) const STEPS: &[Step] = &[
    Step { description: "building the program's archive", kind: Kind::Build, run: build_archive },
    Step { description: "running the program", kind: Kind::Run, run: test_program },
    Step {
        description: "moving a data directory between this machine and the target",
        kind: Kind::Emulate,
        run: mixed::test_data_directory,
    },
    Step {
        description: "running an ensemble of this machine and the target",
        kind: Kind::Emulate,
        run: mixed::test_ensemble,
    },
    Step { description: "running the image's commands", kind: Kind::Static, run: image::test },
];

/// Returns the name of the archive for `target`, without an extension.
pub(super) fn name(target: Target) -> String {
    format!("pinfold-{VERSION}-{target}")
}

fn build_archive(job: &Job) -> Result<()> {
    let name = name(job.target);
    archive::pack(job, &name, |dir| job.copy_artifact(Artifact::Program, &dir.join("pinfold")))
}

/// Unpacks the archive for `target` and returns the path of the program.
pub(super) fn unpack(job: &Job, target: Target) -> Result<PathBuf> {
    Ok(archive::unpack(job, &name(target))?.join("pinfold"))
}

fn test_program(job: &Job) -> Result<()> {
    trial::check_version(Command::new(job.launcher(&unpack(job, job.target)?)?).arg("--version"))
}
