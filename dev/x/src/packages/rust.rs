//! Tests that cargo can install the crates and the program from the repository's git URL.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use fs_err as fs;

use super::trial::{self, Trial};
use super::{Job, Kind, Step, sources};
use crate::build::workspace;
use crate::step;

pub(super) const STEPS: &[Step] = &[
    Step { description: "running cargo add --git", kind: Kind::FromSource, run: test_crates },
    Step { description: "running cargo install --git", kind: Kind::FromSource, run: test_program },
];

/// The arguments of `cargo add` for each third-party crate that the examples use.
const CRATES: &[&[&str]] = &[&["tokio", "--features", "full"], &["bytes"], &["serde_json"]];

fn test_crates(job: &Job) -> Result<()> {
    let dir = job.dir("rust")?;
    step::run(&mut cargo(&dir, &["init", "--quiet", "--vcs", "none", "--name", "trial"])?)?;
    let git = sources::git_url();
    let ours =
        ["add", "--quiet", "--git", &git, "pinfold-client", "pinfold-recipes", "pinfold-server"];
    step::run(&mut cargo(&dir, &ours)?)?;
    for packages in CRATES {
        step::run(cargo(&dir, &["add", "--quiet"])?.args(*packages))?;
    }
    let programs = dir.join("src/bin");
    fs::create_dir_all(&programs)?;
    let start = |source: &Path| {
        let name = source.file_name().unwrap_or_default();
        fs::rename(source, programs.join(name))?;
        let mut run = cargo(&dir, &["run", "--quiet", "--release", "--bin"])?;
        run.arg(source.file_stem().unwrap_or_default()).arg("--");
        Ok(run)
    };
    Trial { dir: &dir, extension: "rs", start: &start }.run_all_examples()
}

fn test_program(job: &Job) -> Result<()> {
    let dir = job.dir("program")?;
    let git = sources::git_url();
    let mut install = cargo(&dir, &["install", "--locked", "--git", &git, "pinfold", "--root"])?;
    step::run(install.arg(&dir))?;
    trial::check_version(Command::new(dir.join("bin/pinfold")).arg("--version"))
}

fn cargo(dir: &Path, arguments: &[&str]) -> Result<Command> {
    let mut cargo = workspace::cargo(arguments);
    cargo.current_dir(dir);
    sources::with_fast_build(cargo)
}
