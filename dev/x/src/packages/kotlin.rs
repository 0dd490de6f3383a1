//! Builds the Kotlin jar into a Maven repository. `cargo x test kotlin` tests the jar.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use super::toolchain::Build;
use super::{Job, Kind, Step, VERSION, trial};
use crate::build::{kotlin, workspace};
use crate::step;

pub(super) const STEPS: &[Step] = &[
    Step { description: "building the jar", kind: Kind::Build, run: jar },
    Step { description: "checking the jar's licences", kind: Kind::Install, run: check_licences },
];

fn jar(job: &Job) -> Result<()> {
    step::require(kotlin::TOOLS)?;
    let mut command = Command::new(workspace::debug_dir()?.join("xtask"));
    command.envs(workspace::LINK_TIME_OPTIMISATION);
    step::run(command.arg("kotlin").args((job.build == Build::Portable).then_some("--release")))
}

fn file() -> Result<PathBuf> {
    Ok(kotlin::repository()?.join(format!("pinfold/pinfold/{VERSION}/pinfold-{VERSION}.jar")))
}

fn check_licences(job: &Job) -> Result<()> {
    let dir = job.dir("jar")?;
    step::run(Command::new("jar").current_dir(&dir).arg("-xf").arg(file()?).arg("META-INF"))?;
    trial::check_licences(&dir.join("META-INF"))
}
