//! `cargo x test guides`: runs the programs shown in the guides and in their comparison tables.

pub(crate) mod applications;
mod moving;
mod nestjs;
pub(crate) mod observability;
mod operations;
mod programs;
pub(crate) mod quick_start;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, bail};
use pinfold_process::ServerProcess;
use tempfile::TempDir;

use crate::build::{capi, kotlin, node, python, rust, workspace};
use crate::examples::Origin;
use crate::step;

/// Run the programs from the guides, and compare calls of other clients with their Pinfold versions
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run only the programs whose name contains one of these texts, such as kazoo
    filters: Vec<String>,
    /// Skip the third-party clients that are not in the cache
    #[arg(long)]
    quick: bool,
    #[command(flatten)]
    origin: Origin,
}

pub(crate) fn run(args: Args) -> Result<()> {
    let mut failures = Vec::new();
    let examples = args.origin.dir()?;
    programs::run(&args, &examples.join("guides"), &mut failures);
    applications::run(&args, &examples.join("app"), &mut failures);
    nestjs::run(&args, &examples.join("frameworks/nestjs"), &mut failures);
    observability::run(&args, &examples.join("observability"), &mut failures);
    operations::run(&args, &mut failures);
    moving::run(&args, &examples.join("moving"), &mut failures)?;
    step::fail_if_any(&failures)
}

impl Args {
    fn selects(&self, name: &str) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|filter| name.contains(filter.as_str()))
    }
}

/// Builds the Pinfold package for the language of `source` and returns a command that runs it.
fn command(source: &Path) -> Result<Command> {
    let interpreter = match source.extension().and_then(|extension| extension.to_str()) {
        Some("py") => python::interpreter()?,
        Some("mjs") => node::prepare().map(|()| PathBuf::from("node"))?,
        Some("kt") => return Ok(kotlin::program(source)?.to_command()),
        Some("rs") => return Ok(Command::new(rust::program(source)?)),
        _ => return Ok(Command::new(capi::compile(source)?)),
    };
    // We stop some programs with SIGINT. If this process runs as a background job of a shell, the
    // programs would ignore that signal. We start them through `env` to restore the signal's
    // default action.
    let mut command = Command::new("env");
    command.arg("--default-signal=INT").arg(interpreter).arg(source);
    Ok(command)
}

/// Returns a command that runs `pinfold work` with one process on the tasks in `source`.
fn work(source: &Path) -> Result<Command> {
    let (Some(dir), Some(name)) = (source.parent(), source.file_name()) else {
        bail!("{} is not a file", source.display());
    };
    let mut work = Command::new(python::interpreter()?);
    work.args(["-m", "pinfold", "work", "--processes", "1"]).current_dir(dir);
    // This also builds the package for the language.
    let program = command(source)?;
    match source.extension().and_then(|extension| extension.to_str()) {
        Some("py" | "mjs") => work.arg(name),
        _ => work.arg("--exec").arg(program.get_program()),
    };
    Ok(work)
}

/// Starts a Pinfold server on a free port, and returns it with its temporary data directory.
fn start_server() -> Result<(TempDir, ServerProcess)> {
    let data = tempfile::tempdir()?;
    let server = ServerProcess::pinfold(&workspace::server_binary()?, data.path(), 0)?;
    Ok((data, server))
}
