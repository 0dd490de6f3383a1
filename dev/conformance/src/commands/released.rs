//! `cargo x conformance released`: checks the stored data of every release, and the processes of
//! the last one.
//!
//! `dev/conformance/released` holds the data and the list of released format versions. Its README
//! names the other tests of the last release.

mod formats;
mod list;
mod shared_queue;
mod stored;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::ValueEnum;
pub(crate) use stored::tree;
use xtask::build::workspace;
use xtask::step::{self, Steps};

/// Check that the data of every release opens, and that the last release can share a task queue
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run only these checks [default: all]
    checks: Vec<Check>,
    /// Add the current format versions to the list of the last release
    #[arg(long, conflicts_with = "checks")]
    write: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Check {
    /// Check the version numbers of the storage and peer formats
    Formats,
    /// Open the data directories and backups that the released servers wrote
    Stored,
    /// Run masters, workers and operators of the last release beside current ones, and kill some
    SharedQueue,
}

pub(crate) fn run(args: Args) -> Result<()> {
    if args.write {
        return list::record(&formats::entries()?);
    }
    let checks = if args.checks.is_empty() { Check::value_variants() } else { &args.checks };

    let mut steps = Steps::new(checks.len());
    let mut failures = Vec::new();
    for check in checks {
        let value = check.to_possible_value().expect("no check is hidden");
        steps.next(value.get_name());
        match check {
            Check::Formats => step::record_result("formats", formats::check(), &mut failures),
            Check::Stored => stored::check(&mut failures)?,
            Check::SharedQueue => shared_queue::check(&mut failures)?,
        }
    }
    step::fail_if_any(&failures)
}

/// Returns the directory that holds the list of formats and the data archives.
fn fixtures() -> PathBuf {
    workspace::root().join("dev/conformance/released")
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}
