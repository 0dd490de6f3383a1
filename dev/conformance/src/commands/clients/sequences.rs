//! Compares each SDK with the client that it replaces, on seeded random sequences of calls.
//!
//! This module builds the drivers. `dev/conformance/clients/sequences/compare.py` runs them.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use xtask::build::third_party::{KAZOO, zookeeper_mt_program};
use xtask::build::{cache, capi, python, workspace};
use xtask::step;

use super::{script_path, skip_on_error};

pub(super) fn run_all(address: &str, seeds: u32, failures: &mut Vec<String>) {
    let kazoo = cache::venv("kazoo", KAZOO);
    let Some(interpreter) = skip_on_error("the random sequences", kazoo) else { return };
    let compare = |theirs: &Path, ours: &Path| -> Result<()> {
        let mut command = Command::new(&interpreter);
        command.env("PYTHONPATH", workspace::root().join("python/src"));
        command.arg(script_path("sequences/compare.py")).arg(address);
        step::run(command.arg(format!("0..{seeds}")).args([theirs, ours]))
    };

    let theirs = script_path("sequences/with_kazoo.py");
    let ours = script_path("sequences/with_pinfold.py");
    let result = python::interpreter().and_then(|_| compare(&theirs, &ours));
    step::record_result("random sequences with kazoo and Python", result, failures);

    let test = "random sequences with libzookeeper_mt and C";
    let theirs = zookeeper_mt_program(&script_path("sequences/with_libzookeeper.c"));
    if let Some(theirs) = skip_on_error(test, theirs) {
        let ours = capi::compile(&script_path("sequences/with_libpinfold.c"));
        step::record_result(test, ours.and_then(|ours| compare(&theirs, &ours)), failures);
    }
}
